/** Two services from Debian's packages, with a client for each that records which writes were acknowledged. */
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { mkdir, readdir, writeFile } from 'node:fs/promises'
import { connect } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { promisify } from 'node:util'

const run = promisify(execFile)
const REQUEST_MS = 20_000

export interface PackagedService {
  /** The name of its package, its unit and its program in /usr/bin. */
  package: string
  /** Its class. */
  name: string
  /** What an operator has written to its file in /etc/default. */
  settings: string
  /** The options of `upstart init` that the unit does not provide. */
  options: string
  /** Stores a value. @returns its receipt, or undefined if the service did not acknowledge it */
  write(host: string, value: string): Promise<string | undefined>
  /** @param written value → receipt @returns the values that the service lacks */
  findLost(host: string, written: ReadonlyMap<string, string>): Promise<string[]>
  /** The release that the service reports. */
  release(host: string): Promise<string>
}

const askGateway = (host: string, path: string, init: RequestInit = {}): Promise<Response> =>
  fetch(`http://${host}:9091${path}`, { ...init, signal: AbortSignal.timeout(REQUEST_MS) })

async function askQueue(host: string, commands: string): Promise<string> {
  const socket = connect({ host, port: 11_300, signal: AbortSignal.timeout(REQUEST_MS) })
  await once(socket, 'connect')
  socket.write(`${commands}quit\r\n`)
  return await text(socket)
}

export const PACKAGED: readonly PackagedService[] = [
  {
    // Written in Go. It serves HTTP, so its clients go through the peer. It saves its metrics when it gets SIGTERM.
    package: 'prometheus-pushgateway',
    name: 'Pushgateway',
    settings: 'ARGS="--persistence.file=/var/lib/prometheus/pushgateway.data"',
    options: '--writes /var/lib/prometheus --each-host',
    async write(host, value) {
      const response = await askGateway(host, `/metrics/job/${value}`, { method: 'PUT', body: 'written 1\n' })
      await response.arrayBuffer()
      return response.status === 200 ? '' : undefined
    },
    async findLost(host, written) {
      const metrics = await (await askGateway(host, '/metrics')).text()
      return [...written.keys()].filter((value) => !metrics.includes(`written{instance="",job="${value}"} 1\n`))
    },
    async release(host) {
      const metrics = await (await askGateway(host, '/metrics')).text()
      return /^pushgateway_build_info\{.*\bversion="([^"]+)"/m.exec(metrics)![1]!
    }
  },
  {
    // Written in C. It has a protocol of its own, so it becomes a server.
    package: 'beanstalkd',
    name: 'Queue',
    settings:
      'BEANSTALKD_LISTEN_ADDR=0.0.0.0\nBEANSTALKD_LISTEN_PORT=11300\nBEANSTALKD_EXTRA="-b /var/lib/beanstalkd -f 0"',
    options: '--server --writes /var/lib/beanstalkd',
    write: async (host, value) =>
      /^INSERTED (\d+)/.exec(await askQueue(host, `put 0 0 60 ${value.length}\r\n${value}\r\n`))?.[1],
    async findLost(host, written) {
      const jobs = await askQueue(host, [...written.values()].map((id) => `peek ${id}\r\n`).join(''))
      const isThere = ([value, id]: [string, string]) => jobs.includes(`FOUND ${id} ${value.length}\r\n${value}\r\n`)
      return [...written].filter((one) => !isThere(one)).map(([value]) => value)
    },
    release: async (host) => /^version: "?([^"\n]+)/m.exec(await askQueue(host, 'stats\r\n'))![1]!
  }
]

/**
 * Downloads the packages of the hosts' Debian with their dependencies to `old`, and unpacks those of the next Debian to `new`.
 * @param base the file system of the hosts, whose installed packages are not downloaded
 */
export async function downloadPackages(directory: string, base: string): Promise<void> {
  for (const [name, suite] of Object.entries({ old: 'bookworm', new: 'trixie' })) {
    const place = join(directory, name)
    const apt = await openArchives(`debian ${suite}`, place, join(directory, `${name}-apt`), base)
    const packages = PACKAGED.map((one) => one.package)
    if (name === 'old') await apt('install', '--download-only', '--no-install-recommends', ...packages)
    else {
      await apt('download', ...packages)
      for (const file of await readdir(place))
        if (file.endsWith('.deb')) await run('dpkg', ['--extract', join(place, file), place])
    }
  }
}

/**
 * Returns a function that runs `apt-get` on one suite, without touching this machine's own lists.
 * @param suite the name of an archive and of a suite, such as "debian bookworm"
 * @param place the directory for the downloads
 * @param state the directory for the lists
 */
export async function openArchives(suite: string, place: string, state: string, base: string) {
  for (const one of [place, join(state, 'lists')]) await mkdir(join(one, 'partial'), { recursive: true })
  await writeFile(join(state, 'sources.list'), `deb http://deb.debian.org/${suite} main\n`)
  const settings = {
    'Dir::Etc::SourceList': join(state, 'sources.list'),
    'Dir::Etc::SourceParts': '/dev/null',
    'Dir::State::Lists': join(state, 'lists'),
    'Dir::State::status': join(base, 'var/lib/dpkg/status'),
    'Dir::Cache': state,
    'Dir::Cache::archives': place,
    'Debug::NoLocking': 'true',
    'Acquire::Languages': 'none'
  }
  const options = Object.entries(settings).map(([key, value]) => `--option=${key}=${value}`)
  const apt = (...args: string[]) => run('apt-get', ['-qq', ...options, ...args], { cwd: place })
  await apt('update')
  return apt
}
