/** One object through its upgrades, by packed upgrade files and the code with which peers run objects. There is no fleet around it. */
import { mkdirSync } from 'node:fs'
import { basename, join } from 'node:path'
import { unpackBundle } from '../../../../node/bundles/archive.ts'
import { openUpgradeFile, type UpgradeFile } from '../../../../node/bundles/upgrade-file.ts'
import { chainLinks, futureLink, transformPlan } from '../../../../node/daemon/chain-plan.ts'
import { ObjectRuntime } from '../../../../node/runtime/object-runtime.ts'
import { Transform } from '../../../../node/runtime/transform.ts'
import { UpgradeLog } from '../../../../src/upgrade/log.ts'
import type { Value } from '../../../../src/versions/author-api.ts'

/** Both are those of the present release, unless a test gives those of an earlier one. */
export interface Runtimes {
  ObjectRuntime: typeof ObjectRuntime
  Transform: typeof Transform
}

const outward = {
  call: async () => null,
  members: () => [],
  log: () => undefined,
  progress: () => undefined,
  faulty: () => undefined,
  fatal: (error: Error) => {
    throw error
  }
}

export class PackedNode {
  readonly object: string
  readonly #directory: string
  readonly #files: UpgradeFile[]
  readonly #log: UpgradeLog
  readonly #runtimes: Runtimes
  readonly #unpacked = new Map<string, Promise<string>>()
  version: number
  #attempt = 0
  #futures: number[] = []
  #oldest = 1
  #calls = 0
  #isRunning = false
  #runtime!: ObjectRuntime
  /** A conversion to the next version that began while the object served. */
  #ahead: { to: number; directory: string; transform: Transform; futures: number; isConverted: boolean } | undefined
  /** How often such a conversion was of use. */
  convertedAhead = 0

  private constructor(directory: string, object: string, version: number, files: UpgradeFile[], runtimes: Runtimes) {
    this.#directory = directory
    this.object = object
    this.version = version
    this.#files = files
    this.#runtimes = runtimes
    this.#log = new UpgradeLog(files[0]!.envelope.content.fleet)
    for (const { envelope } of files) this.#add(envelope)
  }

  static async start(
    directory: string,
    object: string,
    paths: readonly string[],
    runtimes: Runtimes = { ObjectRuntime, Transform },
    version = 1
  ): Promise<PackedNode> {
    const files = await Promise.all(paths.map((path) => openUpgradeFile(path)))
    const node = new PackedNode(directory, object, version, files, runtimes)
    await node.#start()
    return node
  }

  /** A further version is known. */
  async learn(path: string): Promise<void> {
    const file = await openUpgradeFile(path)
    this.#files.push(file)
    this.#add(file.envelope)
  }

  #add(envelope: UpgradeFile['envelope']): void {
    const { version, parent } = envelope.content
    this.#log.add({ ...envelope, version, parent, manifest: envelope.content })
  }

  readonly #path = (sha256: string): Promise<string> => {
    const known = this.#unpacked.get(sha256) ?? this.#unpack(sha256)
    this.#unpacked.set(sha256, known)
    return known
  }
  async #unpack(sha256: string): Promise<string> {
    const file = this.#files.find(({ envelope }) => envelope.content.bundle.sha256 === sha256)!
    const directory = join(this.#directory, 'code', sha256)
    await unpackBundle(file.bundle(), directory, file.envelope.content.bundle)
    return directory
  }

  /** The directory of its state. */
  get state(): string {
    return join(this.#directory, 'state', String(this.#attempt))
  }

  async #start(): Promise<void> {
    const { schema } = this.#log
    const past = schema.past(this.object, this.version).filter((version) => version >= this.#oldest)
    const versions = { past, current: this.version, future: this.#futures }
    const links = await chainLinks(schema, () => schema, this.object, versions, this.#path)
    mkdirSync(this.state, { recursive: true })
    const plan = { object: this.object, peer: 'p', group: null, attemptDirectory: this.state, links }
    this.#runtime = await this.#runtimes.ObjectRuntime.warm(plan, outward)
    await this.#runtime.start()
    this.#runtime.serve()
    this.#isRunning = true
  }

  /** Calls above the version start the future SOs up to theirs, as in a peer. */
  async call(version: number, method: string, ...args: Value[]): Promise<any> {
    for (const next of this.#log.schema.versions(this.object).map((one) => one.version))
      if (next > this.version && next <= version && !this.#futures.includes(next)) {
        await this.#runtime.simulate(await futureLink(this.#log.schema, this.object, next, this.#path))
        this.#futures.push(next)
      }
    this.#calls += 1
    const callId = `call-${this.#calls}`
    return await this.#runtime.call({ version, method, args, callId, held: false, leftMs: () => 10_000 })
  }

  async #warmTransform(to: number, newDirectory: string): Promise<Transform> {
    const { schema } = this.#log
    const from = { version: this.version, to, future: this.#futures }
    const plan = await transformPlan({ old: schema, new: schema }, this.object, from, this.#path)
    const common = { object: this.object, peer: 'p', group: null, oldDirectory: this.state, newDirectory }
    return await this.#runtimes.Transform.warm({ ...plan, ...common }, outward)
  }

  /** Begins to convert the state while the object serves. */
  async convertAhead(to: number): Promise<void> {
    await this.copyAhead(to)
    await this.convertCopy()
  }
  /** The first half of that. Changes that are followed before the second half have to wait. */
  async copyAhead(to: number): Promise<void> {
    const directory = join(this.#directory, 'state', String(this.#attempt + 1))
    const transform = await this.#warmTransform(to, directory)
    await transform.copyApart(0, false)
    await this.#runtime.state.listChanges(true)
    await transform.copyApart(0, true)
    this.#runtime.state.releaseFile()
    this.#ahead = { to, directory, transform, futures: this.#futures.length, isConverted: false }
  }
  async convertCopy(): Promise<void> {
    const ahead = this.#ahead!
    if (!ahead.isConverted) await ahead.transform.convertAhead(0)
    ahead.isConverted = true
  }
  get isConverting(): boolean {
    return this.#ahead !== undefined
  }
  /** @returns whether the new state has all changes */
  async follow(): Promise<boolean> {
    try {
      const { state } = this.#runtime
      while ((await this.#ahead!.transform.follow(state.changes())).left > 0);
      return true
    } catch (error) {
      // It was killed meanwhile.
      if ((error as Error).message === 'no changes are listed') return false
      throw error
    }
  }

  /** To the next version, or with `to` to a later one that replaces those between. */
  async upgrade(to: number = this.version + 1): Promise<void> {
    await this.#runtime.stop(1000)
    this.#isRunning = false
    const ahead = this.#ahead
    if (ahead !== undefined) await this.convertCopy()
    // A peer gives up a copy when a future SO starts, whose state the plan of the TF does not name (SPEC L6).
    const isConverted = ahead?.to === to && ahead.futures === this.#futures.length && (await this.follow())
    if (isConverted) this.convertedAhead += 1
    const newDirectory = join(
      this.#directory,
      'state',
      String(this.#attempt + (ahead === undefined || isConverted ? 1 : 2))
    )
    const transform = isConverted ? ahead.transform : await this.#warmTransform(to, newDirectory)
    await transform.run(0, isConverted)
    this.#attempt = Number(basename(newDirectory))
    this.#ahead = undefined
    this.version = to
    this.#futures = this.#futures.filter((version) => version > to)
    await this.#start()
  }

  /** As if its process had been killed. */
  async restart(): Promise<void> {
    this.#runtime.crash(new Error('killed'))
    await this.#start()
  }

  /** No version up to this one is served any more. */
  async retire(version: number): Promise<void> {
    const served = this.#log.schema.past(this.object, this.version).filter((one) => one >= this.#oldest)
    await this.#runtime.remove(served.filter((one) => one <= version))
    this.#oldest = version + 1
  }

  async close(): Promise<void> {
    if (this.#isRunning) await this.#runtime.stop(1000)
    for (const file of this.#files) await file.close()
  }
}
