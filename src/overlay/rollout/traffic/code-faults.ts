/**
 * Attributes a failed call to the version that shipped the failing code (SPEC S68). A canary's traffic report covers neither its
 * outgoing calls nor its version's adapters on other peers. Only the peer that runs such code has the counts, so that peer applies the
 * guard's limits itself.
 */
import { setAsNewest } from '../../../caches.ts'
import { shortHash } from '../../../names.ts'
import type { CodeFault } from '../../../schedule/guard.ts'
import type { Worse } from '../../../schedule/schedule.ts'
import {
  type CallCounts,
  DECISIVE_FAILURES,
  exceedsLimits,
  failsMore,
  MOST_WEIGHT,
  mostlyFails
} from '../../../schedule/traffic-comparison.ts'
import { SmallMap } from '../../../small-map.ts'
import type { Entry } from '../../../upgrade/manifest.ts'
import { decodeVersion } from '../../../upgrade/version-facts.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import { changedFields } from '../../protocol/annex.ts'
import {
  type AdaptedCalls,
  MAX_CODE_FAULTS,
  MAX_SOURCE_LENGTH,
  type MissingCalls,
  type PublishedFault
} from '../../protocol/code-faults.ts'
import type { ObjectState } from '../../protocol/lifecycle.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import { isSameJson } from '../../protocol/same-json.ts'
import { CALL_BASELINES, CODE_FAULTS } from '../../protocol/snapshot.ts'
import type { HaltReports } from '../standing/halt-reports.ts'
import type { Standings } from '../standing/standings.ts'

/** The size limit of each table. A client can make up any number of missing methods if an object forwards its calls. */
const MAX_ROWS = 256
const STORE_MS = 15 * 60_000
/** An adapter's fault ends after a run of successes in which its earlier failure rate would have caused this many failures. */
const EXPECTED_FAILURES = 100
const NO_CALLS: CallCounts = { calls: 0, failed: 0 }

interface FaultOwner {
  readonly context: PeerContext
  readonly standings: Standings
  readonly halts: Pick<HaltReports, 'listCodeFaults'> | undefined
  readonly laterComparisons: { listFaults(state: ObjectState): PublishedFault[] } | undefined
  isTakenBack(object: string, entry: string): boolean
}

/** The code of one version, as it is used by one source of calls. */
interface Suspect {
  readonly object: string
  readonly release: LineageVersion
  readonly source: string
}

interface StoredBaselines {
  readonly callers: [key: string, counts: CallCounts][]
  readonly missing: [key: string, entry: string][]
  readonly unwatched?: [object: string, version: number][]
}

const keyOf = ({ object, release, source }: Suspect): string => `${object} ${release.entry.hash} ${source}`

/** Older calls lose their weight, so that a late change still shows. */
function add(known: CallCounts, calls: number, failed: number): CallCounts {
  const weight = Math.min(1, MOST_WEIGHT / (known.calls + calls))
  return { calls: weight * (known.calls + calls), failed: weight * (known.failed + failed) }
}

const round = ({ calls, failed }: CallCounts): CallCounts => ({ calls: Math.round(calls), failed: Math.round(failed) })

const isTooSmall = ({ calls }: CallCounts): boolean => calls < DECISIVE_FAILURES

function isWorse(now: CallCounts, before: CallCounts, limits: Worse): boolean {
  if (now.failed < DECISIVE_FAILURES) return false
  if (isTooSmall(before)) return mostlyFails(now)
  const areEnough = now.calls >= limits.calls || mostlyFails(now)
  return areEnough && failsMore(now, before, limits)
}

/** Returns undefined if failed calls do not halt the version. */
function findLimits({ upgrade }: LineageVersion): Worse | undefined {
  const { kind, schedule } = decodeVersion(upgrade)
  if (kind === 'rollback') return undefined
  return schedule.constraints.flatMap((one) => (one.kind === 'guard' && one.worse) || [])[0]
}

/** Tracks these faults on one peer. A fault is persisted in the step that publishes it, but the counts that lead to it are not. */
export class CodeFaults {
  readonly #owner: FaultOwner
  readonly #context: PeerContext
  /** For each object and caller, the calls in which no adapter of a version that is being rolled out took part. */
  readonly #baselines: SmallMap<string, CallCounts>
  /** For each object and missing method, the entry of the first version that has called the method. */
  readonly #firstCallers: SmallMap<string, string>
  /** For each object, the end of the upgrade log at the time when this peer began to count its calls. */
  readonly #unwatched: SmallMap<string, number>
  readonly #counts = new SmallMap<string, CallCounts>()
  #faults: ReadonlyMap<string, PublishedFault>
  /** They are published here too, but are stored with their objects. */
  #blankings: readonly PublishedFault[] | undefined
  #storedAt: number

  constructor(owner: FaultOwner, snapshot: ReadonlyMap<string, unknown>) {
    const stored = snapshot.get(CALL_BASELINES) as StoredBaselines | undefined
    this.#owner = owner
    this.#context = owner.context
    this.#baselines = new SmallMap(stored?.callers)
    this.#firstCallers = new SmallMap(stored?.missing)
    this.#unwatched = new SmallMap(stored?.unwatched)
    this.#faults = new SmallMap(snapshot.get(CODE_FAULTS) as [string, PublishedFault][] | undefined)
    this.#storedAt = owner.context.time
    if (this.#faults.size > 0) this.#publish()
  }

  onMissing({ object, version, method, calls, error }: MissingCalls): void {
    const { log } = this.#context
    const release = log.schema.at(object, version)
    if (release === undefined) return
    this.#beginCounting()
    const key = `${object} ${method}`
    const firstVersion = this.#findExcusing(object, log.get(this.#firstCallers.get(key) ?? ''))
    if (firstVersion === undefined || version < firstVersion) {
      setAsNewest(this.#firstCallers, key, release.entry.hash, MAX_ROWS)
      this.#storeBaselines()
    } else if (firstVersion < version) return
    const suspect = { object, release, source: method.slice(0, MAX_SOURCE_LENGTH) }
    if (!this.#wasWatching(object, version)) return
    const { failed } = this.#count(suspect, calls, calls)
    if (failed >= DECISIVE_FAILURES && this.#isGuarded(object, release)) this.#raise(suspect, { failed, error })
  }

  /** A version that has been taken back excuses no missing method, unless this peer cannot know whether that version introduced it. */
  #findExcusing(object: string, first: Entry | undefined): number | undefined {
    if (first === undefined) return undefined
    const isToBlame = this.#owner.isTakenBack(object, first.hash) && this.#wasWatching(object, first.version)
    return isToBlame ? undefined : first.version
  }

  onAdapted(window: AdaptedCalls): void {
    const { object, caller, isSent, called, executed } = window
    const source = `${isSent ? 'sent' : 'served'} ${caller}`
    this.#beginCounting()
    // Older past adapters are not judged again, because they were judged during the roll-out of their own versions.
    const lowest = called < executed ? executed : executed + 1
    const suspects = this.#context.log.schema
      .versions(object)
      .filter(({ version }) => lowest <= version && version <= Math.max(called, executed))
      .filter((release) => this.#isGuarded(object, release))
    for (const release of suspects) this.#judge({ object, release, source }, window)
    if (suspects.length > 0) return
    // A replaced adapter's failures stay out of the baseline, or the corrected adapter could fail just as often unnoticed.
    const blamed = this.#context.log.at(window.culprit ?? 0)
    if (blamed !== undefined && this.#owner.isTakenBack(object, blamed.hash)) return
    const key = `${object} ${source}`
    const known = this.#baselines.get(key) ?? NO_CALLS
    const sum = add(known, window.calls, window.failed)
    setAsNewest(this.#baselines, key, sum, MAX_ROWS)
    const hasDoubled = Math.clz32(sum.calls) < Math.clz32(known.calls) && 2 * known.calls < MOST_WEIGHT
    if (hasDoubled || this.#context.time - this.#storedAt >= STORE_MS) this.#storeBaselines()
  }

  #judge(suspect: Suspect, { calls, failed, culprit, error = '' }: AdaptedCalls): void {
    const { object, release, source } = suspect
    const isGuilty = culprit === release.version
    const open = this.#faults.get(keyOf(suspect))
    if (open !== undefined && !open.hasEnded) return this.#awaitRecovery(suspect, open, calls - failed, isGuilty)
    const now = round(this.#count(suspect, calls, isGuilty ? failed : 0))
    const before = round(this.#baselines.get(`${object} ${source}`) ?? NO_CALLS)
    const limits = findLimits(release)!
    if (!isGuilty || !isWorse(now, before, limits)) return
    if (isTooSmall(before) && !this.#mayJudgeWithoutBaseline(suspect)) return
    // If the running version fails just as often, the cause may be a shared dependency, such as a database.
    const running = this.#context.objects.get(object)?.publishedTraffic?.recent ?? NO_CALLS
    if (exceedsLimits(now, running, limits))
      this.#raise(suspect, { failed: now.failed, adapter: { calls: now.calls, before }, error })
  }

  #awaitRecovery(suspect: Suspect, fault: PublishedFault, successes: number, hasFailed: boolean): void {
    if (hasFailed) return void this.#counts.delete(keyOf(suspect))
    const needed = Math.min(MOST_WEIGHT - 1, (EXPECTED_FAILURES * fault.adapter!.calls) / fault.failed)
    if (this.#count(suspect, successes, 0).calls >= needed) this.#record(suspect, { ...fault, hasEnded: true })
  }

  #count(suspect: Suspect, calls: number, failed: number): CallCounts {
    const sum = add(this.#counts.get(keyOf(suspect)) ?? NO_CALLS, calls, failed)
    setAsNewest(this.#counts, keyOf(suspect), sum, MAX_ROWS)
    return sum
  }

  /** An object whose first call comes on a cleared version has nothing to compare with, although it has run earlier versions. */
  #beginCounting(): void {
    const { objects, log } = this.#context
    for (const [object, unwatched] of [...this.#unwatched]) {
      const running = log.schema.at(object, objects.get(object)?.state.current?.version ?? 0)
      if (running === undefined || running.version <= unwatched || this.#hasCounted(object)) continue
      if (this.#owner.standings.at(object, running).isCleared) this.#unwatched.set(object, running.version)
    }
  }

  #hasCounted(object: string): boolean {
    const isOwn = (key: string): boolean => key.startsWith(`${object} `) || key.endsWith(` sent ${object}`)
    return [...this.#baselines.keys(), ...this.#firstCallers.keys()].some(isOwn)
  }

  /** Whether this peer counted calls before it received the version. Otherwise it cannot know which calls have always failed. */
  #wasWatching(object: string, version: number): boolean {
    // A peer that only calls the object has counted those calls since its first object began to run.
    const unwatched = this.#unwatched.get(object) ?? Math.min(...this.#unwatched.values())
    return version > unwatched
  }

  /** The hosts that have cleared a version may have had a baseline, so their verdict outweighs one without it. */
  #mayJudgeWithoutBaseline({ object, release }: Suspect): boolean {
    return this.#wasWatching(object, release.version) && !this.#owner.standings.at(object, release).isCleared
  }

  /** Whether a fault would stop some host on an older version from installing this one. */
  #isGuarded(object: string, release: LineageVersion): boolean {
    if (findLimits(release) === undefined || this.#isObsolete(object, release.entry.hash, release.version)) return false
    const held = this.#owner.standings.hosts.list(object).map(({ objects }) => objects[object]!.version)
    return held.some((version) => version > 0 && version < release.version)
  }

  #isObsolete(object: string, entry: string, version: number): boolean {
    const { objects, removed } = this.#context
    if (removed.has(object) || this.#owner.isTakenBack(object, entry)) return true
    return (objects.get(object)?.state.current?.version ?? 0) > version
  }

  #raise(suspect: Suspect, fault: CodeFault): void {
    const { object, release, source } = suspect
    const { statements, self } = this.#context
    const known = this.#faults.get(keyOf(suspect))
    if (known !== undefined && !known.hasEnded) return
    // An operator who has accepted a fault on one host need not do so again for every other host.
    const reported = this.#owner.halts?.listCodeFaults(release.entry, object) ?? []
    const retries = statements.retries(release.entry.hash, self)
    if (reported.some((one) => one.source === source && one.retries < retries)) return
    const entry = shortHash(release.entry.hash)
    this.#record(suspect, { ...fault, object, version: release.version, entry, source, retries })
  }

  #record(suspect: Suspect, fault: PublishedFault): void {
    const others = [...this.#faults].filter(([key]) => key !== keyOf(suspect))
    this.#counts.delete(keyOf(suspect))
    this.#keep([...others, [keyOf(suspect), fault] as const].slice(-MAX_ROWS))
  }

  tick(objects: readonly { readonly state: ObjectState }[]): void {
    for (const { state } of objects) this.#watch(state)
    this.#dropObsolete()
    const { laterComparisons } = this.#owner
    const blankings = laterComparisons && objects.flatMap(({ state }) => laterComparisons.listFaults(state))
    if (isSameJson(blankings ?? [], this.#blankings ?? [])) return
    this.#blankings = blankings
    this.#publish()
  }

  #watch({ object, current }: ObjectState): void {
    const isRunning = current !== null
    if (isRunning === this.#unwatched.has(object)) return
    if (isRunning) this.#unwatched.set(object, this.#context.log.head.version)
    else this.#unwatched.delete(object)
    this.#storeBaselines()
  }

  /** Drops the faults that can no longer hold a host back. */
  #dropObsolete(): void {
    if (this.#faults.size === 0) return
    const { log } = this.#context
    const needed = [...this.#faults].filter(([, { object, version, entry }]) => {
      const hash = log.at(version)?.hash
      return hash?.startsWith(entry) !== true || !this.#isObsolete(object, hash, version)
    })
    if (needed.length < this.#faults.size) this.#keep(needed)
  }

  #keep(faults: readonly (readonly [string, PublishedFault])[]): void {
    this.#faults = new SmallMap(faults)
    this.#context.outbox.persist(CODE_FAULTS, faults)
    this.#publish()
  }

  /**
   * Publishes only the newest faults, because other peers store the reports that they have received. Each version gets one slot in the
   * annex before any version gets a second.
   */
  #publish(): void {
    const all = [...(this.#blankings ?? []), ...[...this.#faults.values()].reverse()]
    const newest = all.sort((a, b) => Number(!b.hasEnded) - Number(!a.hasEnded))
    const groups = [...Map.groupBy(newest, ({ object, entry }) => `${object} ${entry}`).values()]
    const listed = [...groups.map((some) => some[0]!), ...groups.flatMap((some) => some.slice(1))].slice(
      0,
      MAX_CODE_FAULTS
    )
    this.#context.annex = changedFields(this.#context.annex, { codeFaults: listed.length === 0 ? undefined : listed })
  }

  #storeBaselines(): void {
    this.#storedAt = this.#context.time
    const stored: StoredBaselines = {
      callers: [...this.#baselines],
      missing: [...this.#firstCallers],
      unwatched: [...this.#unwatched]
    }
    this.#context.outbox.persist(CALL_BASELINES, stored)
  }
}
