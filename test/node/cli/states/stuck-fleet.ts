/** A fleet of real peers for the table of states. The daemons and the commands run in this process, and the services in their own. */
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { pino } from 'pino'
import { FleetContext } from '../../../../node/cli/context/context-file.ts'
import { configurationSchema } from '../../../../node/peer/config/settings.ts'
import type { RunningPeer } from '../../../../node/peer/daemon/daemon.ts'
import { loadPeerKey } from '../../../../node/peer/keys/peer-key.ts'
import { ownDirectory } from '../../../../node/peer/store/data-directory.ts'
import { startPeer } from '../../../../node/platform/daemon.ts'
import type { RemedyOption } from '../../../../src/remedy.ts'
import { until } from '../../../harness/fleet.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { followOption } from '../follow-remedy.ts'
import { inProcess } from '../in-process.ts'
import { correctSources, NOTE, type Service } from './services.ts'

const BOUND_MS = 120_000
const SETTINGS = { UPSTART_SETTLE: '1s', UPSTART_EFFORT: 'short', XDG_CACHE_HOME: '' }

/** Every test gets new peers and a new directory. The tests of a suite share the fleet's keys, so equal versions are packed once. */
export class StuckFleet {
  readonly peers = new Map<string, RunningPeer>()
  /** The commands of the current test, for the message of a failure. */
  readonly #commands: string[] = []
  #shared = ''
  /** What the last command has printed on stderr. */
  said = ''

  /** Registers the hooks of the enclosing suite. */
  constructor() {
    const saved = { ...process.env }
    before(async () => {
      Object.assign(process.env, SETTINGS)
      this.#shared = mkdtempSync(join(tmpdir(), 'upstart-states-'))
      process.env['XDG_CACHE_HOME'] = join(this.#shared, 'cache')
      mkdirSync(this.path())
      await this.upstart('fleet new shop')
      writeFileSync(this.path('package.json'), '{ "type": "module" }')
      cpSync(this.path(), join(this.#shared, 'template'), { recursive: true })
    })
    afterEach(async () => {
      await Promise.all([...this.peers.values()].map((peer) => peer.close()))
      this.peers.clear()
      this.#commands.length = 0
      for (const path of [this.path(), this.dataOf('')]) removeDirectory(path)
      cpSync(join(this.#shared, 'template'), this.path(), { recursive: true })
    })
    after(() => {
      for (const name of Object.keys(SETTINGS)) {
        if (saved[name] === undefined) delete process.env[name]
        else process.env[name] = saved[name]
      }
      removeDirectory(this.#shared)
    })
  }

  path = (...names: string[]): string => join(this.#shared, 'work', ...names)
  dataOf = (name: string): string => join(this.#shared, 'peers', name)
  status = (name = 'a') => this.peers.get(name)!.status()

  /** Runs a command with `--json`, whatever its outcome. */
  run = async (args: string[]): Promise<any> => {
    this.#commands.push(args.join(' '))
    const { out, error } = await inProcess(this.path(), [...args, '--json'], 'upstart')
    this.said = error
    return JSON.parse(out)
  }

  /** Runs a command that must not be refused. @param at the peer that receives it, if that is not the first one */
  async upstart(line: string, at?: string): Promise<any> {
    const json = await this.run([
      ...line.split(' '),
      ...(at === undefined ? [] : ['--peer', this.peers.get(at)!.addresses()[0]!])
    ])
    assert.equal(json.error, undefined, `${json.error?.message}, after: ${this.#commands.join('; ')}`)
    return json
  }

  follow = (option: RemedyOption): Promise<void> =>
    followOption(option, { run: this.run, correct: async (directory) => correctSources(this.path(directory)) })

  /** Starts or restarts a peer as the only member of its group, unless the settings name a group, whose roster the test then signs. */
  async start(name: string, settings: Record<string, unknown> = {}): Promise<void> {
    await this.peers.get(name)?.close()
    const data = this.dataOf(name)
    const isNew = !this.peers.delete(name)
    ownDirectory(data)
    if (isNew) await this.upstart(`admit ${(await loadPeerKey(join(data, 'peer.key'))).peer} -o ${name}.ticket`)
    const bootstrap = this.peers.get('a')?.addresses() ?? []
    const given = {
      data,
      name,
      group: name,
      ticket: this.path(`${name}.ticket`),
      bootstrap,
      http: 'off',
      allow: ['network']
    }
    const root = this.path('.upstart/root.json')
    const configuration = configurationSchema.parse({ ...given, root, sandbox: 'none', ...settings })
    const peer = await startPeer({ ...configuration, rootBytes: readFileSync(root), log: pino({ level: 'silent' }) })
    this.peers.set(name, peer)
    if (name === 'a')
      await (await FleetContext.read(this.path('upstart-fleet.yaml'))).saveHosts({
        name,
        group: name,
        address: peer.addresses()[0]!
      })
    if (isNew && settings['group'] === undefined) await this.upstart(`roster --group ${name}`, name)
  }

  write(directory: string, sources: Record<string, string>): void {
    for (const [name, text] of Object.entries(sources)) {
      mkdirSync(dirname(this.path(directory, name)), { recursive: true })
      writeFileSync(this.path(directory, name), text)
    }
  }

  /** Writes and packs the version that follows `parents`, and returns the path of its file. */
  async pack(service: string, sources: Record<string, string>, parents: readonly string[]): Promise<string> {
    const directory = `${service}/v${parents.length + 1}`
    const file = `${directory}.upgrade`
    this.write(directory, sources)
    const key = createHash('sha256').update(JSON.stringify(sources))
    for (const parent of parents) key.update(readFileSync(this.path(parent)))
    const packed = join(this.#shared, key.digest('hex'))
    if (existsSync(packed)) cpSync(packed, this.path(file))
    else {
      const more = parents.map((one) => `--parent ${one}`)
      await this.upstart([`pack ${directory} --no-check --sign .upstart/release -o ${file}`, ...more].join(' '))
      cpSync(this.path(file), packed)
    }
    return file
  }

  /** Installs the first version of a service on every peer, stores the note, and returns the path of the upgrade file. */
  async install(service: Service, parents: readonly string[] = []): Promise<string> {
    const sources = service.first(parents.length + 1)
    const file = service.hasServiceFile
      ? await this.#deployFirst(service.directory, sources)
      : await this.pack(service.directory, sources, parents)
    for (const name of this.peers.keys()) await this.upstart(`inject ${file}`, name)
    for (const [name, peer] of this.peers) {
      await this.until(`${name} runs ${service.name}`, () => this.runs(name, service, parents.length + 1))
      await service.store(peer, this.dataOf(name))
    }
    return file
  }

  /** Deploys a service file to the first peer, and returns the path of an upgrade file for the peers that it cannot reach. */
  async #deployFirst(directory: string, sources: Record<string, string>): Promise<string> {
    this.write(directory, sources)
    await this.upstart(`deploy ${directory}`)
    await this.upstart('fetch 1 -o first.upgrade')
    return 'first.upgrade'
  }

  runs(name: string, service: Service, version: number): boolean {
    const object = this.status(name).objects[service.name]
    return object?.version === version && object.serving && ['idle', 'waiting'].includes(object.phase)
  }

  until(what: string, condition: () => boolean | Promise<boolean>): Promise<void> {
    return until(what, condition, BOUND_MS, () => {
      const { concerns = [], peers, continuesByItself } = this.status()
      const problems = concerns.map(({ text, cause, fix }) => [text, cause, fix])
      return { commands: this.#commands, continuesByItself, problems, objects: peers.map(({ objects }) => objects) }
    })
  }

  /** Waits until every peer runs a version, and still has the note. */
  async untilAllRun(service: Service, version: number): Promise<void> {
    for (const [name, peer] of this.peers) {
      await this.until(`${name} runs version ${version}`, () => this.runs(name, service, version))
      await this.until(`${name} has its note`, async () => (await service.read(peer, this.dataOf(name))) === NOTE)
    }
  }
}
