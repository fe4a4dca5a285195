/** The two servers of the shop that the peers do not run: PostgreSQL and nginx. Both listen on the loopback interface only. */
import { type ChildProcess, execFile, execFileSync, type SpawnOptions, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chownSync, globSync, mkdirSync, mkdtempSync, openSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { until } from '../../../harness/fleet.ts'
import { freePort } from '../../../harness/free-port.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import type { Project } from '../project.ts'

const run = promisify(execFile)
const START_MS = 60_000
/** Every role other than the first one needs its password. */
const ACCESS_RULES = 'host all shop 127.0.0.1/32 trust\nhost all all 127.0.0.1/32 scram-sha-256\n'

type Stop = () => Promise<void>

/** Starts a server that stops at once on `options.killSignal`, by default SIGINT. */
export function startServer(
  stack: AsyncDisposableStack,
  log: string,
  command: string[],
  options: SpawnOptions = {}
): Stop {
  const output = openSync(log, 'a')
  const server: ChildProcess = spawn(command[0]!, command.slice(1), { ...options, stdio: ['ignore', output, output] })
  const exited = once(server, 'exit')
  const stop: Stop = async () => {
    server.kill(options.killSignal ?? 'SIGINT')
    await exited
  }
  stack.defer(stop)
  return stop
}

/** PostgreSQL refuses to run as root. */
function chooseAccount(): { uid: number; gid: number } {
  if (process.getuid!() !== 0) return { uid: process.getuid!(), gid: process.getgid!() }
  const read = (flag: string): number => Number(execFileSync('id', [flag, 'postgres']))
  return { uid: read('-u'), gid: read('-g') }
}

export class Database {
  readonly url: string
  readonly #psql: string
  readonly #launch: () => Stop
  #stop: Stop | undefined

  private constructor(url: string, psql: string, launch: () => Stop) {
    this.#launch = launch
    this.url = url
    this.#psql = psql
  }

  static async start(project: Project, stack: AsyncDisposableStack): Promise<Database> {
    await project.require('ls /usr/lib/postgresql/*/bin/initdb', 'run "apt-get install postgresql"')
    const programs = globSync('/usr/lib/postgresql/*/bin').sort().at(-1)!
    const directory = stack.adopt(mkdtempSync(join(tmpdir(), 'upstart-shop-')), removeDirectory)
    const options = { ...chooseAccount(), cwd: directory }
    chownSync(directory, options.uid, options.gid)
    await run(join(programs, 'initdb'), ['--no-sync', '--auth=trust', '--username=shop', 'data'], options)
    writeFileSync(join(directory, 'data/pg_hba.conf'), ACCESS_RULES)
    const port = await freePort()
    const command = [join(programs, 'postgres'), '-D', 'data', '-h', '127.0.0.1', '-p', String(port), '-k', '']
    const launch = (): Stop => startServer(stack, project.path('../postgres.log'), command, options)
    const database = new Database(`postgres://shop@127.0.0.1:${port}/postgres`, join(programs, 'psql'), launch)
    await database.resume()
    return database
  }

  async stop(): Promise<void> {
    await this.#stop?.()
  }

  async resume(): Promise<void> {
    this.#stop = this.#launch()
    const isUp = () =>
      this.query('SELECT 1').then(
        () => true,
        () => false
      )
    await until('PostgreSQL accepts connections', isUp, START_MS)
  }

  /** Returns the rows, each as a list of strings. */
  async query(sql: string): Promise<string[][]> {
    const flags = ['--no-psqlrc', '--quiet', '--no-align', '--tuples-only', '--command', sql, this.url]
    const { stdout } = await run(this.#psql, flags, { maxBuffer: 2 ** 28 })
    return stdout.split('\n').flatMap((line) => (line === '' ? [] : [line.split('|')]))
  }
}

/** nginx never tries another host, because that would hide a failed request. The parameter `host` chooses one by its position. */
const configure = (port: number, upstreams: readonly number[]): string => `daemon off;
master_process off;
pid nginx.pid;
events {}
http {
  access_log off;
  ${['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((kind) => `${kind}_temp_path temporary;`).join(' ')}
  upstream all { ${upstreams.map((one) => `server 127.0.0.1:${one} max_fails=0;`).join(' ')} }
  map $arg_host $chosen { default all; ${upstreams.map((one, at) => `${at} 127.0.0.1:${one};`).join(' ')} }
  server {
    listen 127.0.0.1:${port};
    location / {
      proxy_pass http://$chosen;
      proxy_next_upstream off;
      proxy_set_header Host $host;
      add_header X-Upstream $upstream_addr always;
    }
  }
}
`

/** @param upstreams the ports of the hosts' listeners @returns the origin of nginx */
export async function startBalancer(
  project: Project,
  stack: AsyncDisposableStack,
  upstreams: readonly number[]
): Promise<string> {
  await project.require('test -x /usr/sbin/nginx', 'run "apt-get install nginx"')
  const directory = project.path('../nginx')
  const port = await freePort()
  mkdirSync(directory)
  writeFileSync(join(directory, 'nginx.conf'), configure(port, upstreams))
  const command = ['/usr/sbin/nginx', '-p', directory, '-c', 'nginx.conf', '-e', 'stderr']
  startServer(stack, project.path('../nginx.log'), command)
  const origin = `http://127.0.0.1:${port}`
  const isUp = () => fetch(origin, { method: 'HEAD' }).then(Boolean, () => false)
  await until('nginx accepts connections', isUp, START_MS)
  return origin
}
