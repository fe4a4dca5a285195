/** Runs one object through its upgrades, using packed upgrade files and the peers' real runtime, but without a fleet. */
import { mkdirSync } from 'node:fs'
import { basename, join } from 'node:path'
import { unpackBundle } from '../../../../node/peer/bundles/archive.ts'
import { openUpgradeFile, type UpgradeFile } from '../../../../node/peer/bundles/upgrade-file.ts'
import { chainLinks, futureLink, transformPlan } from '../../../../node/peer/processes/chain-plan.ts'
import { ObjectRuntime } from '../../../../node/peer/runtime/object-runtime.ts'
import { Transform } from '../../../../node/peer/runtime/transform.ts'
import { UpgradeLog } from '../../../../src/upgrade/log.ts'
import type { Value } from '../../../../src/versions/author-api.ts'

/** The runtime code to use. It is that of the current release unless a test passes an earlier release's. */
export interface Runtimes {
  ObjectRuntime: typeof ObjectRuntime
  Transform: typeof Transform
}

const outward = {
  // A call of another class responds with the version at which it was made.
  call: async ({ version }: { version: number }) => version,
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
  /** A conversion to the next version that was started while the object was serving. */
  #ahead: { to: number; directory: string; transform: Transform; futures: number; isConverted: boolean } | undefined
  /** The number of upgrades that used such a conversion. */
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

  /** Makes another version known to the node. */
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

  /** The object's state directory. */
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

  /** Calls a method. As on a real peer, a call for a newer version starts the future simulation objects up to that version. */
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

  /** Starts converting the state while the object is serving. */
  async convertAhead(to: number): Promise<void> {
    await this.copyAhead(to)
    await this.convertCopy()
  }
  /** Runs only the copy step of `convertAhead`. */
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
  /** Applies recent changes to the new state, and returns whether it is now up to date. */
  async follow(): Promise<boolean> {
    try {
      const { state } = this.#runtime
      while ((await this.#ahead!.transform.follow(state.changes())).left > 0);
      return true
    } catch (error) {
      // The object's process was killed in the meantime.
      if ((error as Error).message === 'changes are not being tracked') return false
      throw error
    }
  }

  /** Upgrades to the next version, or to a later version `to` that replaces the versions in between. */
  async upgrade(to: number = this.version + 1): Promise<void> {
    await this.#runtime.stop(1000)
    this.#isRunning = false
    const ahead = this.#ahead
    if (ahead !== undefined) await this.convertCopy()
    // A peer discards the copy if a future simulation object has started whose state is not in the transform's plan.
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

  /** Restarts the object as if its process had been killed. */
  async restart(): Promise<void> {
    this.#runtime.crash(new Error('killed'))
    await this.#start()
  }

  /** Stops serving this version and all earlier versions. */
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
