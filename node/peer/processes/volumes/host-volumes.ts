/** The directories that the operator allows as volumes on this host (SPEC Y61). */
import { isSystemError } from '../../../../src/error-codes.ts'
import { listWritable, type Volumes } from '../../../../src/upgrade/application/volumes.ts'
import { NotStarted } from '../../../base/os/not-started.ts'
import { repeat } from '../../../base/os/repeating.ts'
import { obstacle } from '../../../base/os/system-errors.ts'
import type { MountMemory } from './mount-memory.ts'
import { findOwnPath } from './own-directories.ts'
import {
  describeError,
  describeForbidden,
  describeOwn,
  describeReplaced,
  describeUnchecked,
  describeUnmounted,
  HANGING,
  PINNED,
  type VolumeFault
} from './volume-faults.ts'
import { type Sight, startProbe, type VolumeProbe } from './volume-probe.ts'
import type { OpenVolumes, VolumeSource, VolumeUser } from './volume-source.ts'

export interface HostVolumesInit {
  mounts: MountMemory
  /** Returns the peer's own files and directories, without symlinks. */
  listOwnPaths(): string[]
  /** @default a child process */
  startProbe?: typeof startProbe
  /** How long a directory may take to respond, in milliseconds. @default 10 s */
  limitMs?: number
}

export interface FaultyVolume extends VolumeFault {
  directory: string
  /** It is undefined if no service has the directory as a volume. */
  object?: string
}

type Usable = Required<Pick<Sight, 'real' | 'identity'>>
type Verdict = Usable | VolumeFault

const LIMIT_MS = 10_000
/** Each check starts Node, which takes about 40 ms of CPU time. */
const POLL_MS = 15_000
/** A service may be down until the next check of a directory that has a fault. */
const FAULT_POLL_MS = 3_000

/** Compares two identities. A directory on another disk may be read-only for the host too. */
const isAnotherOnDisk = (one = '', other = ''): boolean => one !== other && one.split(':')[0] === other.split(':')[0]

const listObjects = (users: readonly { object: string }[]): string[] => [...new Set(users.map(({ object }) => object))]

/**
 * Checks each directory when it is allowed, before each process that gets it, and from time to time. The peer's own process makes no
 * system call on such a directory, and every check has a verdict within the time limit.
 */
export class HostVolumes implements VolumeSource {
  /** Called when a directory can be used again, with the services that have asked for it. */
  onRecovered: ((objects: string[]) => void) | undefined
  readonly #init: HostVolumesInit
  #allowed: readonly string[] = []
  readonly #verdicts = new Map<string, Verdict>()
  readonly #checks = new Map<string, Promise<Verdict>>()
  /** The processes that have not exited, each with its directory and the mounts that it has started on. */
  readonly #probes = new Map<VolumeProbe, string>()
  /** The directories that running processes have got. */
  readonly #used = new Set<Usable & { object: string; directory: string; isMounted: boolean }>()
  /** The identity that each directory had when it was last usable. */
  readonly #identities = new Map<string, string>()
  /** The versions that have asked for a directory. */
  readonly #users = new Map<string, { object: string; version: number; directory: string }>()
  #endPolls: (() => void)[] = []

  constructor(init: HostVolumesInit) {
    this.#init = init
  }

  /** @param allowed all values of the setting `allow` */
  allow(allowed: readonly string[]): void {
    this.#allowed = [...new Set(listWritable(allowed))]
    for (const end of this.#endPolls.splice(0)) end()
    if (this.#allowed.length === 0) return
    this.#endPolls = [repeat(POLL_MS, () => void this.checkAll()), repeat(FAULT_POLL_MS, () => this.#checkFaulty())]
    void this.checkAll()
  }

  #checkFaulty(): void {
    for (const directory of this.#allowed) if (this.#hasFault(directory)) void this.#check(directory)
  }

  #hasFault(directory: string): boolean {
    return 'cause' in (this.#verdicts.get(directory) ?? {})
  }

  /** Returns what the last check of a directory has found. */
  findFault(directory: string): VolumeFault | undefined {
    if (!this.#allowed.includes(directory)) return describeForbidden(directory)
    const verdict = this.#verdicts.get(directory)
    return verdict !== undefined && 'cause' in verdict ? verdict : undefined
  }

  async checkAll(): Promise<void> {
    await Promise.all(this.#allowed.map((directory) => this.#check(directory)))
  }

  async open(volumes: Volumes, { object, version }: VolumeUser): Promise<OpenVolumes> {
    const opened = await Promise.all(
      Object.entries(volumes).map(async ([path, directory]) => {
        this.#users.set(`${object} ${version} ${directory}`, { object, version, directory })
        const verdict = await this.#checkForStart(directory)
        if ('cause' in verdict) throw new NotStarted(`the volume ${directory} ${verdict.cause}`, { fix: verdict.fix })
        return { object, path, directory, ...verdict }
      })
    )
    const usedUntil = (ended: Promise<unknown>, isMounted: boolean): void => {
      for (const one of opened) {
        const use = { ...one, isMounted }
        this.#used.add(use)
        void ended.then(() => this.#used.delete(use))
      }
    }
    return { directories: Object.fromEntries(opened.map(({ path, real }) => [path, real])), usedUntil }
  }

  /**
   * Returns what the last checks have found, once for each service that is affected.
   * @param isWanted whether the host runs a version, or is about to
   */
  listFaults(isWanted: (object: string, version: number) => boolean): FaultyVolume[] {
    for (const [key, { object, version }] of this.#users) if (!isWanted(object, version)) this.#users.delete(key)
    const users = Map.groupBy(this.#users.values(), ({ directory }) => directory)
    return [...new Set([...this.#allowed, ...users.keys()])].flatMap((directory): FaultyVolume[] => {
      const verdict = this.#allowed.includes(directory) ? this.#verdicts.get(directory) : describeForbidden(directory)
      if (verdict === undefined) return []
      if (!('cause' in verdict)) return this.#listStale(directory, verdict)
      const fault = { directory, ...verdict }
      return users.has(directory) ? listObjects(users.get(directory)!).map((object) => ({ ...fault, object })) : [fault]
    })
  }

  #listStale(directory: string, { real, identity }: Usable): FaultyVolume[] {
    const stale = [...this.#used]
      .filter((one) => one.directory === directory)
      .filter((one) => (one.isMounted ? one.identity !== identity : one.real !== real))
    return listObjects(stale).map((object) => ({ directory, object, ...describeReplaced(object) }))
  }

  close(): void {
    this.onRecovered = undefined
    this.allow([])
    for (const probe of this.#probes.keys()) probe.kill()
  }

  /** A check that is already running may have looked before the directory changed, so a start waits for a later one. */
  async #checkForStart(directory: string): Promise<Verdict> {
    const earlier = await this.#checks.get(directory)
    if (!this.#allowed.includes(directory)) return describeForbidden(directory)
    return earlier === HANGING ? HANGING : await this.#check(directory)
  }

  #check(directory: string): Promise<Verdict> {
    return this.#checks.getOrInsertComputed(directory, () =>
      this.#examine(directory)
        .catch((error: unknown) => {
          if (!isSystemError(error)) throw error
          return describeUnchecked(obstacle(error))
        })
        .then((verdict) => {
          this.#checks.delete(directory)
          this.#record(directory, verdict)
          return verdict
        })
    )
  }

  #record(directory: string, verdict: Verdict): void {
    const hadFault = this.#hasFault(directory)
    this.#verdicts.set(directory, verdict)
    if ('cause' in verdict) return
    this.#identities.set(directory, verdict.identity)
    if (hadFault)
      this.onRecovered?.(listObjects([...this.#users.values()].filter((one) => one.directory === directory)))
  }

  async #examine(directory: string): Promise<Verdict> {
    const sight = await this.#look(directory)
    if (sight === undefined) return HANGING
    if ('failure' in sight) return describeUnchecked(sight.failure)
    const { real, identity, code } = sight
    const own = findOwnPath(real ?? directory, this.#init.listOwnPaths())
    if (own !== undefined) return describeOwn(own)
    // This comes first, because the advice for the other faults would make the operator prepare the empty mount point.
    const absent = this.#init.mounts.check(directory, real)
    if (absent !== undefined) return describeUnmounted(absent)
    if (this.#init.mounts.isPinned(real ?? directory)) return PINNED
    // The unit makes only the directory writable that had this path when the peer started.
    if (code === 'EROFS' && isAnotherOnDisk(identity, this.#identities.get(directory))) return PINNED
    return code === undefined ? { real: real!, identity: identity! } : describeError(directory, code)
  }

  /** Returns undefined if the directory does not respond in time. */
  async #look(directory: string): Promise<Awaited<VolumeProbe['ended']> | undefined> {
    const { mounts, startProbe: start = startProbe, limitMs = LIMIT_MS } = this.#init
    const place = `${mounts.stamp()} ${directory}`
    // Further processes would only pile up behind one that even SIGKILL does not end.
    if ([...this.#probes.values()].includes(place)) return undefined
    const probe = start(directory)
    this.#probes.set(probe, place)
    const { promise, resolve } = Promise.withResolvers<Awaited<VolumeProbe['ended']> | undefined>()
    const timer = setTimeout(() => {
      resolve(undefined)
      probe.kill()
    }, limitMs)
    void probe.ended.then((sight) => {
      this.#probes.delete(probe)
      clearTimeout(timer)
      resolve(sight)
    })
    return await promise
  }
}
