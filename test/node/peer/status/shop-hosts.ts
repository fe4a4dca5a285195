/**
 * Three hosts that run an HTTP service under steady traffic. Each host has a disk of its own, and a directory of its own that appears at
 * the same path on every host, like /etc. So a test can damage one host, and repair it as an operator would.
 */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { Agent, get } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { stringify } from 'yaml'
import { createClient } from '../../../../node/index.ts'
import type { Status } from '../../../../node/peer/status/report/status.ts'
import { type Daemon, Daemons, freePort } from '../../../harness/daemons.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { runUpstart } from '../../cli/run-upstart.ts'

export const NAMES = ['web-1', 'web-2', 'web-3']
const REQUEST_EVERY_MS = 80
/** Clients wait this long unless a test makes them impatient, so that a busy machine causes no failures. */
export const PATIENCE_MS = 60_000
const SLOW_MS = 500
const REMEMBERED_REQUESTS = 20

export type Defect = 'fail' | 'hang' | 'slow' | 'crash'

/** The defect is either part of the version, or comes from the file `trouble` on one host, which the service then names in its output. */
const serviceSource = (etc: string, defect: Defect | null): string => `import os, sys, tempfile, time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
def settings():
    with open("${etc}/settings") as file: return file.read()
def defect():
    if not os.path.exists("${etc}/trouble"): return "${defect ?? ''}"
    print("cannot work while ${etc}/trouble exists", file=sys.stderr, flush=True)
    with open("${etc}/trouble") as file: return file.read()
class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    def do_GET(self):
        what = defect() if self.path == "/orders" else ""
        if what == "crash": os._exit(1)
        time.sleep({"hang": 5, "slow": 1}.get(what, 0))
        try:
            with tempfile.TemporaryFile(dir=os.environ["UPSTART_STATE"], buffering=0) as file: file.write(settings().encode())
        except OSError: what = "fail"
        try:
            self.send_response(500 if what == "fail" else 200); self.send_header("content-length", "0"); self.end_headers()
        except OSError: pass
    def log_message(self, *_): pass
settings()
ThreadingHTTPServer.request_queue_size = 128
ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
`

export interface Host {
  readonly name: string
  readonly disk: string
  readonly data: string
  /** What this host has at the path `ShopHosts.etc`. */
  readonly etc: string
  readonly port: number
  /** Whether each of the last requests got a timely 200. */
  readonly outcomes: boolean[]
  patienceMs: number
  settings: { proxy: string[]; allow: string[] }
  daemon: Daemon
}

export class ShopHosts {
  readonly directory = mkdtempSync(join(tmpdir(), 'upstart-shop-'))
  readonly etc = join(this.directory, 'etc')
  readonly hosts: Host[] = []
  readonly daemons = new Daemons(this.directory, this.#at('root.json'))
  readonly #agent = new Agent({ keepAlive: true })
  readonly #mounted: string[] = []
  #traffic: NodeJS.Timeout | undefined
  #client: Awaited<ReturnType<typeof createClient>> | undefined

  #at(name: string): string {
    return join(this.directory, name)
  }

  /** The peer that all tools ask. No test damages its host. */
  get asked(): Host {
    return this.hosts[0]!
  }

  /** @returns false if this user may not mount file systems */
  async start(): Promise<boolean> {
    mkdirSync(this.etc)
    writeFileSync(this.#at('package.json'), '{"type":"module"}')
    await this.succeed('keygen', this.#at('key'))
    const key = ['--root', this.#at('key.pub'), '--sign', this.#at('key')]
    await this.succeed('root', 'new', '--open', ...key, '-o', this.#at('root.json'))
    for (const name of NAMES) if (!(await this.#addHost(name))) return false
    this.#client = await createClient({ root: readFileSync(this.#at('root.json')), peers: this.asked.daemon.addresses })
    await this.succeed('wait', '--peers', '3', ...this.fleet)
    await this.succeed('roster', '--group', 'shop', ...this.signed)
    await this.release(null)
    await this.succeed('wait', '1', ...this.fleet)
    this.#traffic = setInterval(() => {
      for (const host of this.hosts) this.#request(host)
    }, REQUEST_EVERY_MS)
    return true
  }

  async #addHost(name: string): Promise<boolean> {
    const disk = this.#at(name)
    const etc = this.#at(`${name}-etc`)
    for (const path of [disk, etc]) mkdirSync(path)
    if (spawnSync('mount', ['-t', 'tmpfs', '-o', 'size=400m', 'tmpfs', disk]).status !== 0) return false
    this.#mounted.push(disk)
    writeFileSync(join(etc, 'settings'), 'open')
    const port = await freePort()
    const settings = { proxy: [`Shop@1=127.0.0.1:${port}`], allow: [this.etc] }
    const host = {
      name,
      disk,
      data: join(disk, 'data'),
      etc,
      port,
      outcomes: [],
      patienceMs: PATIENCE_MS,
      settings
    } as unknown as Host
    this.configure(host, settings)
    host.daemon = await this.daemons.spawn({
      name: join(name, 'data'),
      group: 'shop',
      bootstrap: this.hosts.slice(0, 1).flatMap(({ daemon }) => daemon.addresses),
      inside: ['unshare', '--mount', 'sh', '-c', `mount --bind ${etc} ${this.etc} && exec "$@"`, 'sh'],
      flags: [
        ...['--name', name, '--label', `name=${name}`, '--sandbox', 'bwrap', '--config', this.#at(`${name}.yaml`)],
        ...['--report-interval', '500ms'],
        ...['--listen', `/ip4/127.0.0.1/tcp/${await freePort()}`, '--http', `127.0.0.1:${await freePort()}`]
      ]
    })
    this.hosts.push(host)
    return true
  }

  #request({ port, outcomes, patienceMs }: Host): void {
    const begun = performance.now()
    const note = (isGood: boolean): void => {
      outcomes.push(isGood && performance.now() - begun < SLOW_MS)
      if (outcomes.length > REMEMBERED_REQUESTS) outcomes.shift()
    }
    const signal = AbortSignal.timeout(patienceMs)
    get({ host: '127.0.0.1', port, path: '/orders', agent: this.#agent, signal }, (response) => {
      note(response.statusCode === 200)
      response.on('error', () => note(false)).resume()
    }).on('error', () => note(false))
  }

  /** The share of the last requests to a host that failed or were slow. */
  suffering({ outcomes }: Host): number {
    return outcomes.length < REMEMBERED_REQUESTS ? Number.NaN : outcomes.filter((one) => !one).length / outcomes.length
  }

  /** The options of a command that asks the first peer, and of a command that also signs. */
  get fleet(): string[] {
    return ['--root', this.#at('root.json'), '--peer', this.asked.daemon.addresses[0]!]
  }
  get signed(): string[] {
    return [...this.fleet, '--sign', this.#at('key')]
  }

  async upstart(...args: string[]): Promise<{ code: number; text: string }> {
    const { code, out, error } = await runUpstart(args, (root, peers) => createClient({ root, peers }))
    return { code, text: out + error }
  }

  async succeed(...args: string[]): Promise<string> {
    const { code, text } = await this.upstart(...args)
    assert.equal(code, 0, `upstart ${args.join(' ')}\n${text}`)
    return text
  }

  status(): Promise<Status> {
    return this.#client!.status()
  }

  /** Returns the status that the dashboard of a host gets, or null if the first peer cannot reach that host. */
  async statusAt({ daemon }: Host): Promise<Status | null> {
    const { peers } = await this.status()
    if (peers.some(({ peer, missed }) => peer === daemon.peer && missed)) return null
    return (await (await fetch(new URL('/api/status', daemon.http))).json()) as Status
  }

  /** Changes the configuration file, which a running peer reads again. */
  configure(host: Host, change: Partial<Host['settings']>): void {
    host.settings = { ...host.settings, ...change }
    writeFileSync(this.#at(`${host.name}.yaml`), stringify(host.settings))
  }

  /** @param meanwhile runs while the peer is stopped */
  async restart({ daemon }: Host, meanwhile: () => unknown = () => undefined): Promise<void> {
    await this.daemons.stop(daemon, 'SIGTERM')
    await meanwhile()
    await this.daemons.restart(daemon)
  }

  /** Injects the next version. A version with a defect goes to the canary first, and the others wait for an hour. */
  async release(defect: Defect | null, canary?: Host): Promise<number> {
    const version = (await this.status()).head.version + 1
    const source = this.#at(`v${version}`)
    mkdirSync(source)
    writeFileSync(join(source, 'server.py'), serviceSource(this.etc, defect))
    const when = canary === undefined ? 'immediately()' : `canary({ where: { name: '${canary.name}' }, soak: '1h' })`
    // On a busy machine a good version can be slow too, and its roll-out must not halt.
    const limits = `failedAbove: 0, unhealthyAbove: 0, worseThanBaseline: true${defect === 'slow' ? ', slowerThanBaseline: true' : ''}`
    // A rehearsal would find the defect before any client suffers from it.
    const schedule = `past: 'subtype', rehearse: 'none', schedule: { when: ${when}, constraints: [guard({ ${limits} })] },`
    writeFileSync(
      join(source, 'upgrade.ts'),
      `import { canary, defineUpgrade, guard, immediately } from 'upstart-peer'
export default defineUpgrade({ version: ${version}, description: 'version ${version}', classes: { Shop: {
  ${version === 1 ? '' : schedule}
  needs: { files: ['${this.etc}', '${this.etc}/settings'] },
  object: { command: ['python3', './server.py'], listen: 'port', http: true } } } })`
    )
    const files = Array.from({ length: version }, (_, at) => this.#at(`v${at + 1}.upgrade`))
    for (const [at, file] of files.slice(0, -1).entries())
      if (!existsSync(file)) await this.succeed('fetch', `${at + 1}`, '-o', file, ...this.fleet)
    const parents = files.slice(0, -1).flatMap((file) => ['--parent', file])
    await this.succeed(
      'pack',
      source,
      ...parents,
      '--no-check',
      '--root',
      this.#at('root.json'),
      '--sign',
      this.#at('key'),
      '-o',
      files.at(-1)!
    )
    await this.succeed('inject', files.at(-1)!, '--no-wait', ...this.fleet)
    return version
  }

  async close(): Promise<void> {
    clearInterval(this.#traffic)
    this.#agent.destroy()
    await this.#client?.close()
    await this.daemons.end('SIGTERM')
    for (const disk of this.#mounted) spawnSync('umount', ['-l', disk])
    removeDirectory(this.directory)
  }
}
