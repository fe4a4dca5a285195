/**
 * Tests a real peer against full disks. While a client writes, the disk is filled just before one step of an
 * upgrade. This is repeated for every step and for every way of creating the new state. The upgrade must either finish or be
 * postponed. The version must not be marked as failed, no write may be lost, and no files may be left behind.
 */
import { execFileSync } from 'node:child_process'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { pino } from 'pino'
import { configurationSchema } from '../../../node/peer/config/settings.ts'
import type { RunningPeer } from '../../../node/peer/daemon/daemon.ts'
import type { Host, ObjectProcess, TransformProcess } from '../../../node/peer/process-protocol/host.ts'
import { ProcessHost } from '../../../node/peer/processes/process-host.ts'
import { startPeer } from '../../../node/platform/daemon.ts'
import { CallError } from '../../../src/errors.ts'
import { LiveFleet, until } from '../../harness/fleet.ts'
import { type SmallDisk, smallDisk } from '../../node/peer/store/small-disk.ts'
import { audit, callNotes, NOTES, reachHead, sourceOf, VERSIONS } from './audit.ts'

/** Somewhat more than the free space that a copy must leave in reserve. */
const DISK_MIB = 96
const WRITE_MS = 20

/** The steps in order, named after the host's methods. `last` is the final round of changes, after the object has stopped. */
const STEPS = ['warmTransform', 'copyFiles', 'copyStore', 'convert', 'follow', 'last', 'run', 'start'] as const
type StepName = (typeof STEPS)[number]

export interface FullDisks {
  /** The number of times that the disk was filled, and the number of upgrades that were postponed as a result. */
  filled: number
  postponed: number
  acknowledged: number
  broken: string[]
}

/** A host that invokes a callback before each step of an upgrade. */
class WatchedHost extends ProcessHost {
  onStep: (step: StepName) => void = () => undefined
  #isStopped = false

  #before<Args extends unknown[], Result>(step: () => StepName, run: (...args: Args) => Result) {
    return (...args: Args): Result => {
      this.onStep(step())
      return run(...args)
    }
  }

  override async warm(...[plan, outward]: Parameters<Host['warm']>): Promise<ObjectProcess> {
    const object = await super.warm(plan, outward)
    const stop = object.stop.bind(object)
    object.stop = (...args) => {
      this.#isStopped = true
      return stop(...args)
    }
    if (plan.ahead) object.start = this.#before(() => 'start', object.start.bind(object))
    return object
  }

  override async warmTransform(...args: Parameters<Host['warmTransform']>): Promise<TransformProcess> {
    this.#isStopped = false
    this.onStep('warmTransform')
    const transform = await super.warmTransform(...args)
    const following = transform.following!
    return {
      ...transform,
      run: this.#before(() => 'run', transform.run),
      following: {
        ...following,
        copyFiles: this.#before(() => 'copyFiles', following.copyFiles),
        copyStore: this.#before(() => 'copyStore', following.copyStore),
        convert: this.#before(() => 'convert', following.convert),
        follow: this.#before(() => (this.#isStopped ? 'last' : 'follow'), following.follow)
      }
    }
  }
}

class Trial {
  readonly result: FullDisks = { filled: 0, postponed: 0, acknowledged: 0, broken: [] }
  readonly #fleet: LiveFleet
  readonly #disk: SmallDisk
  readonly #data: string
  readonly #acknowledged: number[] = []
  #written = 0

  constructor(fleet: LiveFleet, disk: SmallDisk) {
    this.#fleet = fleet
    this.#disk = disk
    this.#data = join(disk.directory, 'p0')
  }

  /** Starts a new peer for each try, so that the test does not wait out the 30 seconds of a postponement. */
  async #withPeer(onStep: WatchedHost['onStep'], use: (peer: RunningPeer) => Promise<void>): Promise<void> {
    const compiledDirectory = join(this.#fleet.directory, 'compiled')
    const host = new WatchedHost({ directory: join(this.#data, 'host'), sandbox: 'none', compiledDirectory })
    host.onStep = onStep
    const settings = configurationSchema.parse({ data: this.#data, http: 'off', root: 'given as bytes' })
    const { rootBytes } = this.#fleet.keys
    const peer = await startPeer({ ...settings, rootBytes, log: pino({ level: 'silent' }), host })
    await use(peer).finally(() => peer.close())
  }

  async #inject(peer: RunningPeer, version: number): Promise<void> {
    if (peer.status().head.version >= version) return
    if (version > 1) await callNotes(peer, version - 1, 'file', 2 * version, 2 * version + 1)
    const client = await this.#fleet.client(peer.addresses())
    await client.injectUpgrade(await this.#fleet.pack('', sourceOf(version)))
    await client.close()
  }

  async #write(peer: RunningPeer, over: AbortSignal): Promise<void> {
    while (!over.aborted) {
      this.#written += 1
      try {
        await peer.call({ class: NOTES, version: 1, method: 'insert', args: [this.#written], timeoutMs: 1_000 })
        this.#acknowledged.push(this.#written)
        this.result.acknowledged += 1
      } catch (error) {
        // Writes may fail, because the object's disk is full too.
        if (!(error instanceof CallError)) throw error
      }
      await delay(WRITE_MS)
    }
  }

  /** Attempts the upgrade, and fills the disk at the given step. @returns whether the upgrade succeeded anyway */
  async #tryAt(version: number, step: StepName): Promise<boolean> {
    let disk: 'empty' | 'full' | 'freed' = 'empty'
    const onStep = (reached: StepName): void => {
      if (reached !== step || disk !== 'empty') return
      disk = 'full'
      this.#disk.fill(0)
      this.result.filled += 1
    }
    let isUpgraded = false
    await this.#withPeer(onStep, async (peer) => {
      const object = () => peer.status().objects[NOTES]!
      await until('it serves', () => peer.status().objects[NOTES]?.serving === true, 60_000, object)
      const over = new AbortController()
      const writes = this.#write(peer, over.signal)
      try {
        await this.#inject(peer, version)
        const hasAlarm = () => peer.status().alarms.some(({ name }) => /^Upgrade(Postponed|Failed)$/.test(name))
        await until('the attempt ends', () => hasAlarm() || object().version === version, 60_000, object)
        if (disk !== 'full') throw new Error('the step was not reached')
      } finally {
        disk = 'freed'
        this.#disk.free()
        over.abort()
        await writes
      }
      await until('it serves again', () => object().serving && /idle|waiting/.test(object().phase), 60_000, object)
      if (object().failed.length > 0) throw new Error(`the version is blamed: ${object().failed[0]!.reason}`)
      isUpgraded = object().version === version
      if (!isUpgraded) this.result.postponed += 1
      await audit(peer, this.#data, object().version, this.#acknowledged)
    })
    return isUpgraded
  }

  /** Saves the data of the stopped peer. @returns a function that restores the data */
  #save(): () => void {
    const saved = join(this.#fleet.directory, 'saved')
    const writes = this.#acknowledged.length
    const replace = (from: string, to: string): void => {
      rmSync(to, { recursive: true, force: true })
      execFileSync('cp', ['-a', from, to])
    }
    replace(this.#data, saved)
    return () => {
      replace(saved, this.#data)
      this.#acknowledged.length = writes
    }
  }

  async #upgrade(version: number): Promise<void> {
    await this.#withPeer(
      () => undefined,
      async (peer) => {
        await this.#inject(peer, version)
        await audit(peer, this.#data, await reachHead(peer, version), this.#acknowledged)
      }
    )
  }

  async run(told: (filled: number) => void): Promise<void> {
    await this.#upgrade(1)
    for (const version of VERSIONS.slice(1)) {
      for (const step of STEPS) {
        try {
          const restore = this.#save()
          // The upgrade may succeed by using the peer's reserved space. The later steps then need the old version back.
          if (await this.#tryAt(version, step)) restore()
        } catch (error) {
          this.result.broken.push(`version ${version}, full before ${step}: ${(error as Error).message}`.slice(0, 600))
          return
        }
        told(this.result.filled)
      }
      await this.#upgrade(version)
    }
  }
}

/** @returns the results, or undefined if this process is not allowed to mount a file system */
export async function fillDisks(told: (filled: number) => void = () => undefined): Promise<FullDisks | undefined> {
  const disk = smallDisk(DISK_MIB)
  if (disk === undefined) return undefined
  const fleet = await LiveFleet.create()
  try {
    const trial = new Trial(fleet, disk)
    await trial.run(told)
    return trial.result
  } finally {
    await fleet.close()
    disk.remove()
  }
}
