/**
 * Runs a service with a breaking release (`test/fixtures/shelf`) on a peer in this process, with a port for the clients of each
 * release. Commands are run exactly as the operator and the author would type them.
 */
import assert from 'node:assert/strict'
import { cp, mkdir, mkdtemp, readFile, symlink, writeFile } from 'node:fs/promises'
import { request } from 'node:http'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { text } from 'node:stream/consumers'
import { createPeer, type RunningPeer } from '../../node/index.ts'
import { inProcess } from '../node/cli/in-process.ts'
import { removeDirectory } from './removal.ts'

type PeerConfiguration = Parameters<typeof createPeer>[0]

const SHELF = resolve(import.meta.dirname, '../fixtures/shelf')

interface Answer {
  status: number
  /** Undefined if a simulation object produced the response. */
  release: unknown
  body: any
}

function ask(socketPath: string, method: string, path: string, body?: string, headers = {}): Promise<Answer> {
  const answered = Promise.withResolvers<Answer>()
  const length = body === undefined ? {} : { 'content-length': Buffer.byteLength(body) }
  const sent = request({ socketPath, method, path, headers: { ...headers, ...length }, agent: false })
  sent.once('response', async (response) => {
    const release = response.headers['x-release']
    answered.resolve({ status: response.statusCode!, release, body: JSON.parse(await text(response)) })
  })
  sent.once('error', answered.reject).end(body)
  return answered.promise
}

export class ShelfService {
  readonly directory: string
  readonly #configuration: PeerConfiguration
  #peer: RunningPeer

  private constructor(directory: string, peer: RunningPeer, configuration: PeerConfiguration) {
    this.directory = directory
    this.#peer = peer
    this.#configuration = configuration
  }

  /** Starts a peer that runs release 1 as version 1. Sources of version 2 are in `up/v2`, its upgrade file is v2.upgrade. */
  static async start({
    listeners = [],
    ...more
  }: {
    recordRequests?: string
    listeners?: string[]
  } = {}): Promise<ShelfService> {
    const directory = await mkdtemp(join(tmpdir(), 'upstart-shelf-'))
    const at = (name: string) => join(directory, name)
    await run(directory, 'keygen me')
    await run(directory, 'root new --open --root me.pub --sign me')
    const proxy = [`Shelf@1=unix:${at('old')}`, `Shelf@2=unix:${at('young')}`, ...listeners]
    const configuration = {
      data: at('p'),
      root: at('root.json'),
      sandbox: 'none' as const,
      http: 'off',
      proxy,
      ...more
    }
    const peer = await createPeer(configuration)
    Object.assign(process.env, { UPSTART_ROOT: 'root.json', UPSTART_PEER: peer.addresses()[0]! })
    const shelf = new ShelfService(directory, peer, configuration)
    await shelf.#writeVersions()
    await shelf.upstart('inject v1.upgrade')
    await shelf.upstart('wait 1 --for 60s --interval 50ms')
    return shelf
  }

  /** Restarts the peer after it has stopped. */
  async restart(): Promise<void> {
    this.#peer = await createPeer(this.#configuration)
    process.env['UPSTART_PEER'] = this.#peer.addresses()[0]!
  }

  async close(): Promise<void> {
    for (const name of ['UPSTART_ROOT', 'UPSTART_PEER']) delete process.env[name]
    await this.#peer.close()
    removeDirectory(this.directory)
  }

  async #writeVersions(): Promise<void> {
    await this.install('release-1', 'service')
    await mkdir(this.at('service/data'))
    const command = ['--command', 'node_modules/.bin/shelf data 3000', '--port', '3000', '--writes', 'data']
    await run(this.directory, ...['init', 'up', '--code', 'service', '--service', 'Shelf', '--each-host', ...command])
    await this.upstart('pack up/v1 --sign me -o v1.upgrade')
    await this.upstart('init up --parent v1.upgrade')
    await cp(join(SHELF, 'upgrade'), this.at('up/v2'), { recursive: true })
    removeDirectory(this.at('up/v2/service/node_modules'))
    await this.install('release-2', 'up/v2/service')
    const definition = await readFile(this.at('up/v2/upgrade.ts'), 'utf8')
    await writeFile(
      this.at('up/v2/upgrade.ts'),
      definition.replace("// transform: './t", "transform: './t").replace("'subtype'", "'./past-shelf.ts'")
    )
    const packed = await this.upstart('pack up/v2 --parent v1.upgrade --sign me -o v2.upgrade')
    assert.match(packed, /undo\/bundle\.tar/)
  }

  /** Installs a release of the service as npm would. */
  async install(release: string, to: string): Promise<void> {
    const packages = this.at(to, 'node_modules')
    await cp(join(SHELF, release), join(packages, 'shelf'), { recursive: true })
    await mkdir(join(packages, '.bin'), { recursive: true })
    await symlink('../shelf/lib/shelf.js', join(packages, '.bin/shelf'))
  }

  at(...path: string[]): string {
    return join(this.directory, ...path)
  }

  /** Runs a command and returns its output. */
  async upstart(line: string): Promise<string> {
    return await run(this.directory, ...line.split(' '))
  }

  status(): ReturnType<RunningPeer['status']> {
    return this.#peer.status()
  }

  /** A client of release 1. */
  old(method: string, body?: string): Promise<Answer> {
    return ask(this.at('old'), method, '/books', body)
  }

  /** A client of release 2. */
  young(method: string, path = '/api/books', body?: object): Promise<Answer> {
    return ask(this.at('young'), method, path, body && JSON.stringify(body), { authorization: 'Bearer shelf' })
  }
}

async function run(directory: string, ...words: string[]): Promise<string> {
  const args = words.length === 1 ? words[0]!.split(' ') : words
  const { code, out, error } = await inProcess(directory, args, 'upstart')
  assert.equal(code, 0, `${args.join(' ')}: ${out}${error}`)
  return out.trim()
}
