/**
 * Holds what a peer knows about the runs of `migrateOnce` (SPEC L41). The upgrade log and the directives say which runs exist, and
 * the facts say how far each has come. Facts only ever advance, so peers agree once they have exchanged them.
 *
 * The ledger stays small although every release has a run, because one fact can *cover* earlier runs, whose own facts are then
 * dropped. A covered run is over:
 * - A success covers all runs of the entries before it.
 * - A beginning covers the runs that those entries have ordered themselves, because its peer has waited for them.
 * - A renunciation covers those of them that name the same peer, because a peer renounces its runs in order.
 *
 * A run that a success covers is *settled*. That is final, so no query looks at such a run again, and its directive may be deleted.
 * Until then, the ledger stores and publishes that a run is overridden, because the directive that says so may be dropped (T20).
 */

import { type Directive, runOrderOf, stoppedRunOf } from '../../../statements/statement.ts'
import { runIdOf } from '../../../upgrade/application/migrate-once.ts'
import type { UpgradeLog } from '../../../upgrade/log.ts'
import type { Entry } from '../../../upgrade/manifest.ts'
import type { RunStage } from '../../../upgrade/standing/evidence.ts'
import { decodeVersion } from '../../../upgrade/version-facts.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import { abbreviateHash, jsonBytes } from '../../protocol/annex.ts'
import {
  MAX_PUBLISHED_OVERRIDES,
  MAX_RUN_FACTS,
  RUN_STATES,
  type RunFact,
  type RunFacts,
  type RunState
} from '../../protocol/run-facts.ts'

export interface Run {
  readonly id: string
  readonly object: string
  readonly entry: Entry
  readonly peer: string
  readonly startId: string
  /** The sequence number of the operator's directive, or 0 if the entry itself has ordered the run. */
  readonly sequence: number
  /** Whether an operator has ordered the run without a hand-over. */
  readonly takesOver: boolean
}

const BEGUN: ReadonlySet<RunState | undefined> = new Set(['running', 'interrupted', 'stopped', 'failed', 'succeeded'])
const OVER: ReadonlySet<RunState | undefined> = new Set(['renounced', 'stopped', 'failed', 'succeeded'])
/** The share of the annex for the reasons of failures. */
const REASON_BYTES = 900

export const isUnbegun = (state: RunState | undefined): boolean => state === undefined || state === 'asked'

/** The order in which runs take their turns. All peers that know two runs agree on it. */
export const compareRuns = (a: Run, b: Run): number =>
  a.entry.version - b.entry.version || a.sequence - b.sequence || Number(a.id > b.id) - Number(a.id < b.id)

/** Whether a fact with this state can end or cover a run. */
const isDecisive = (state: RunState | undefined): boolean => BEGUN.has(state) || state === 'renounced'

/** A new run usually comes last, so the search starts at the end. */
function insertInOrder(runs: Run[], run: Run): void {
  runs.splice(runs.findLastIndex((other) => compareRuns(other, run) < 0) + 1, 0, run)
}

export class RunLedger {
  /** Rises with every change of the facts. */
  revision = 0
  readonly #log: UpgradeLog
  /** The number of entries that have been searched for runs. The upgrade log only grows. */
  #entriesRead = 0
  readonly #runs = new Map<string, Run>()
  /** The runs of directives. */
  readonly #ordered = new Set<Run>()
  /** These lists are in the order of the runs. */
  readonly #byEntry = new Map<string, Run[]>()
  readonly #byObject = new Map<string, Run[]>()
  #unsettled: Run[] = []
  readonly #overridden: Set<string>
  #stopped = new Set<string>()
  /** A stored fact is kept even if its run is not known, because a damaged entry or directive is fetched again. */
  readonly #facts: Map<string, RunFact>
  readonly #broken: Map<string, number>
  #open: Run[] | undefined
  /** Caches the runs that have a decisive fact, by object and in their order. */
  #decided: Map<string, Run[]> | undefined

  constructor(log: UpgradeLog, stored: RunFacts | undefined) {
    this.#log = log
    this.#facts = new Map(stored?.facts.map((fact) => [fact.run, fact]))
    this.#overridden = new Set(stored?.overridden)
    this.#broken = new Map(Object.entries(stored?.broken ?? {}))
  }

  get isEmpty(): boolean {
    return this.#runs.size === 0
  }

  /** Finds the runs. It must be called after the upgrade log or the directives have changed. */
  readOrders(directives: readonly Directive[]): void {
    for (const entry of [...this.#log.entries()].slice(this.#entriesRead)) {
      const run = this.#findSigned(entry)
      if (run !== undefined) this.#add(run)
    }
    this.#entriesRead = this.#log.size
    const held = new Set(directives.map(runIdOf))
    for (const run of this.#ordered) if (!held.has(run.id)) this.#remove(run)
    const overridden = directives.flatMap((directive) => this.#readOrder(directive))
    this.#stopped = new Set(directives.flatMap(({ body }) => stoppedRunOf(body) ?? []))
    this.#dropSettled()
    for (const id of overridden) this.learnOverridden(id)
  }

  /** Adds the run that a directive orders, and returns the runs that it overrides. */
  #readOrder(directive: Directive): readonly string[] {
    const order = runOrderOf(directive.body)
    const first = order && this.runsOf(order.target)[0]
    if (order === undefined || first === undefined) return []
    const id = runIdOf(directive)
    const { peer, startId, overrides } = order
    const { sequence } = directive.body
    if (!this.#runs.has(id)) this.#add({ ...first, id, peer, startId, sequence, takesOver: true })
    return overrides
  }

  #add(run: Run): void {
    this.#runs.set(run.id, run)
    if (run.sequence > 0) this.#ordered.add(run)
    const ofEntry = this.#byEntry.getOrInsertComputed(run.entry.hash, (): Run[] => [])
    const ofObject = this.#byObject.getOrInsertComputed(run.object, (): Run[] => [])
    for (const runs of [ofEntry, ofObject, this.#unsettled]) insertInOrder(runs, run)
  }

  #remove(run: Run): void {
    this.#runs.delete(run.id)
    this.#ordered.delete(run)
    for (const runs of [this.#byEntry.get(run.entry.hash)!, this.#byObject.get(run.object)!, this.#unsettled])
      if (runs.includes(run)) runs.splice(runs.indexOf(run), 1)
  }

  /** It must be called after the runs or their decisive facts have changed. */
  #dropSettled(): void {
    this.#open = undefined
    this.#decided = undefined
    const { settled = [], unsettled = [] } = Object.groupBy(this.#unsettled, (run) =>
      this.isSettled(run) ? 'settled' : 'unsettled'
    )
    this.#unsettled = unsettled
    for (const run of settled) if (!this.#mayBeCustodian(run)) this.#overridden.delete(run.id)
  }

  /** A run on an abandoned branch can have a higher version than the success that has settled it. */
  #mayBeCustodian({ object, entry }: Run): boolean {
    return !this.#listDecided(object).some(
      (later) => this.stateOf(later) === 'succeeded' && later.entry.version > entry.version
    )
  }

  /** `deploy` releases one service at a time, so an entry has at most one run. */
  #findSigned(entry: Entry): Run | undefined {
    const upgrade = entry.manifest.classes.find((one) => decodeVersion(one).runHost !== undefined)
    if (upgrade === undefined) return undefined
    const { peer, startId, takesOver = false } = decodeVersion(upgrade).runHost!
    const object = this.#log.schemaOf(entry.hash).find(upgrade.to, entry.version)?.object ?? upgrade.to
    return { id: runIdOf(entry), object, entry, peer, startId, sequence: 0, takesOver }
  }

  /** Returns the runs of a release, oldest first. */
  runsOf(entry: string): readonly Run[] {
    return this.#byEntry.get(entry) ?? []
  }

  get(id: string): Run | undefined {
    return this.#runs.get(id)
  }

  /** Returns the release whose run has to succeed before a version starts. For a rollback, that is the release with its code. */
  findNeeded({ upgrade, entry }: Pick<LineageVersion, 'upgrade' | 'entry'>): Entry | undefined {
    if (this.isEmpty) return undefined
    if (decodeVersion(upgrade).runHost !== undefined) return entry
    const { repeats = entry.version } = decodeVersion(upgrade)
    if (repeats >= entry.version) return undefined
    const schema = this.#log.schemaOf(entry.hash)
    const restored = schema.at(schema.find(upgrade.to, entry.version)?.object ?? upgrade.to, repeats)
    return restored && this.findNeeded(restored)
  }

  factOf({ id }: Run): RunFact | undefined {
    return this.#facts.get(id)
  }

  stateOf(run: Run): RunState | undefined {
    return this.factOf(run)?.state
  }

  /** Sums up the runs of a release. @param isAborted whether an abort explains why its run was renounced */
  stageOf(entry: Entry, isAborted: boolean): RunStage {
    const run = this.runsOf(entry.hash).at(-1)
    if (run === undefined) return 'pending'
    // The success of a later run says nothing about a release that it has overtaken.
    if (this.findSuccess(entry)?.entry === entry) return 'succeeded'
    const state = this.stateOf(run)
    const isOpen = this.isOpen(run)
    if (isOpen && isUnbegun(state)) return 'pending'
    if (isOpen && state === 'running') return 'running'
    if (this.#overridden.has(run.id) || this.findNewestBegun(run.object) > entry.version) return 'overtaken'
    // An operator stops a run to let the next one begin.
    if (state === 'stopped') return 'overtaken'
    // A run that has ended without a fact is covered by a later one that its peer has renounced, and was renounced too.
    const isRenounced = state === 'renounced' || isUnbegun(state)
    if (isRenounced && !isAborted) return 'overtaken'
    return BEGUN.has(state) ? 'failed' : 'stuck'
  }

  isStopOrdered({ id }: Run): boolean {
    return this.#stopped.has(id)
  }

  /** The runs that may be in progress, or may still begin, in their order. */
  get open(): readonly Run[] {
    this.#open ??= this.#unsettled.filter((run) => this.isOpen(run))
    return this.#open
  }

  isOpen(run: Run): boolean {
    const state = this.stateOf(run)
    if (OVER.has(state) || this.#overridden.has(run.id) || this.#isCovered(run, state)) return false
    return state === 'running' || !this.hasSucceeded(run.entry)
  }

  /** Whether the run of a later release has succeeded. */
  isSettled(run: Run): boolean {
    return this.#isCovered(run, 'succeeded')
  }

  /** Whether a peer that lacks the directive of this run could come to another decision than this peer. */
  needsOrder(run: Run): boolean {
    if (this.isOpen(run)) return true
    const siblings = this.runsOf(run.entry.hash)
    const isLast = siblings.at(-1) === run
    // The last order for a release makes the peers of its other runs renounce them.
    if (isLast && siblings.some((other) => this.isOpen(other))) return true
    const follows = (other: Run): boolean => compareRuns(other, run) > 0 && this.leadsTo(run.entry, other.entry)
    const decided = this.#listDecided(run.object)
    if (decided.findLast((other) => BEGUN.has(this.stateOf(other)) && follows(other)) !== undefined) return false
    // It also names the host that owes the next hand-over.
    if (isLast && !this.#overridden.has(run.id)) return true
    // The fact of this run may be all that is left of the runs that it covers.
    const state = this.stateOf(run)
    if (state !== 'renounced') return BEGUN.has(state)
    return !decided.some((other) => other.peer === run.peer && follows(other))
  }

  /** Whether a release may start, because its own run or that of a later release has succeeded. */
  hasSucceeded(entry: Entry): boolean {
    return this.findSuccess(entry) !== undefined
  }

  /** Returns the newest successful run that lets a release start. */
  findSuccess(entry: Entry): Run | undefined {
    const [own] = this.runsOf(entry.hash)
    if (own === undefined) return undefined
    return this.#listDecided(own.object).findLast(
      (run) => this.stateOf(run) === 'succeeded' && this.leadsTo(entry, run.entry)
    )
  }

  /** Returns the newest version of an object whose run has begun, or 0 if there is none. */
  findNewestBegun(object: string): number {
    return this.#listDecided(object).findLast((run) => BEGUN.has(this.stateOf(run)))?.entry.version ?? 0
  }

  /** Returns a string that changes whenever another run of the object may have changed the database. */
  stampSchemaFor(run: Run): string {
    const begun = this.#listDecided(run.object).filter((other) => BEGUN.has(this.stateOf(other)))
    return [run, ...begun].map(({ id }) => id).join()
  }

  /** Returns the runs that have to be over before this one may begin. */
  listBlockers(run: Run): Run[] {
    const blocks = (other: Run): boolean =>
      compareRuns(other, run) < 0 || !this.isOnChain(other) || !isUnbegun(this.stateOf(other))
    return this.open.filter((other) => other !== run && other.object === run.object && blocks(other))
  }

  /**
   * Returns the peers on which a competing release could have its run: that of the last run that has had its hand-over, and those of
   * all runs since then, on any branch of a fork.
   * @param release the release that needs their hand-over. @default the next release
   */
  listCustodians(object: string, release?: Entry): string[] {
    const isEarlier = ({ entry }: Run): boolean => release === undefined || !this.leadsTo(release, entry)
    const hasCustody = (run: Run): boolean => run.takesOver || BEGUN.has(this.stateOf(run))
    const runs = this.#byObject.get(object) ?? []
    // No version before the last hand-over on the chain can matter.
    const from = runs.findLast((run) => hasCustody(run) && this.isOnChain(run) && isEarlier(run))?.entry.version ?? 0
    const earlier = runs.slice(runs.findLastIndex(({ entry }) => entry.version < from) + 1).filter(isEarlier)
    const handedOver = earlier.filter(hasCustody)
    const last = earlier.findLast(
      (run) => this.isOnChain(run) && handedOver.some(({ entry }) => this.leadsTo(run.entry, entry))
    )
    const isSince = (run: Run): boolean =>
      last === undefined || (run.entry === last.entry ? run === last : run.entry.version >= last.entry.version)
    const since = earlier.filter((run) => isSince(run) && !this.#overridden.has(run.id))
    return [...new Set(since.map(({ peer }) => peer))]
  }

  /** The objects that have runs. */
  get objects(): string[] {
    return [...this.#byObject.keys()]
  }

  isOnChain({ entry }: Run): boolean {
    return this.#log.at(entry.version) === entry
  }

  /** Whether a renunciation of this run would also cover a run that is not over. */
  wouldCoverOpen(run: Run): boolean {
    return this.open.some((other) => this.#covers(run, 'renounced', other))
  }

  /** Whether a run has to be over before its peer can renounce a run on the losing branch of a resolved fork. */
  holdsUpAbandoned(run: Run): boolean {
    if (this.#log.fork.length > 0) return false
    const abandoned = this.open.filter((other) => !this.isOnChain(other) && isUnbegun(this.stateOf(other)))
    return abandoned.some((other) => this.#covers(other, 'renounced', run))
  }

  /** Adds a fact, unless its run is unknown or the fact says nothing new. */
  learn(fact: RunFact): void {
    const run = this.#runs.get(fact.run)
    if (run === undefined) return
    const known = this.stateOf(run)
    const isStale = known !== undefined && RUN_STATES.indexOf(known) >= RUN_STATES.indexOf(fact.state)
    if (isStale || this.#isCovered(run, fact.state)) return
    this.#facts.set(run.id, fact)
    this.revision += 1
    if (!isDecisive(fact.state)) return
    this.#decided = undefined
    const covered = this.#listKnown().filter((other) => this.#isCovered(other, this.stateOf(other)))
    for (const { id } of covered) this.#facts.delete(id)
    this.#dropSettled()
    // A peer that joins later may never get the directive, for example after a rotation of the keys.
    if (fact.state === 'succeeded' && run.sequence > 0) this.learn({ ...fact, run: runIdOf(run.entry) })
  }

  /** Records that an operator has declared a run to be over, unless the run is unknown or no longer matters. */
  learnOverridden(id: string): void {
    const run = this.#runs.get(id)
    if (run === undefined || this.#overridden.has(id)) return
    if (this.isSettled(run) && !this.#mayBeCustodian(run)) return
    this.#overridden.add(id)
    this.#open = undefined
    this.revision += 1
  }

  /** For each object, the newest version whose code is known to fail on the migrated database. */
  get broken(): Record<string, number> {
    return Object.fromEntries(this.#broken)
  }

  learnBroken(object: string, version: number): void {
    const isNews = version > (this.#broken.get(object) ?? 0)
    if (!isNews || version >= this.findNewestBegun(object)) return
    this.#broken.set(object, version)
    this.revision += 1
  }

  get stored(): RunFacts {
    const overridden = [...this.#overridden]
    return { facts: [...this.#facts.values()], broken: this.broken, ...(overridden.length > 0 && { overridden }) }
  }

  /**
   * Selects what fits into an annex. The successes come first, because every late host needs them. The runs of dropped directives come
   * last, unless a peer still lists the directive and so has yet to learn what became of it.
   * @param listed the abbreviated hashes of the directives that other peers list
   */
  selectPublished(listed: ReadonlySet<string>): RunFacts {
    const rank = (run: Run): number => {
      const state = this.stateOf(run)
      if (this.#isCovered(run, state)) return 0
      if (run.sequence === 0) return state === 'succeeded' ? 3 : 2
      return this.needsOrder(run) ? 2 : Number(listed.has(abbreviateHash({ hash: run.id })))
    }
    const select = (runs: readonly Run[], count: number): Run[] =>
      runs
        .map((run) => ({ run, rank: rank(run) }))
        .sort((a, b) => b.rank - a.rank || compareRuns(b.run, a.run))
        .slice(0, count)
        .map(({ run }) => run)
    const declared = [...this.#overridden].flatMap((id) => this.#runs.get(id) ?? [])
    const overridden = select(declared, MAX_PUBLISHED_OVERRIDES).map(({ id }) => id)
    let reasonBytes = 0
    const facts = select(this.#listKnown(), MAX_RUN_FACTS).map((run): RunFact => {
      const { reason, ...fact } = this.factOf(run)!
      reasonBytes += reason === undefined ? 0 : jsonBytes(reason)
      return reason === undefined || reasonBytes > REASON_BYTES ? fact : { ...fact, reason }
    })
    return { facts, broken: this.broken, ...(overridden.length > 0 && { overridden }) }
  }

  /** Lists the runs that have a fact. */
  #listKnown(): Run[] {
    return [...this.#facts.keys()].flatMap((id) => this.#runs.get(id) ?? [])
  }

  #listDecided(object: string): readonly Run[] {
    if (this.#decided === undefined) {
      const decided = this.#listKnown().filter((run) => isDecisive(this.stateOf(run)))
      this.#decided = Map.groupBy(decided.sort(compareRuns), (run) => run.object)
    }
    return this.#decided.get(object) ?? []
  }

  /** Only a later success makes a success redundant. */
  #isCovered(run: Run, state: RunState | undefined): boolean {
    return this.#listDecided(run.object).some((later) => {
      if (later.entry === run.entry) return false
      const its = this.stateOf(later)
      return (state !== 'succeeded' || its === 'succeeded') && this.#covers(later, its, run)
    })
  }

  #covers(later: Run, state: RunState | undefined, run: Run): boolean {
    if (later.object !== run.object || later.entry === run.entry) return false
    const isAwaited = BEGUN.has(state) || (state === 'renounced' && later.peer === run.peer)
    if (state !== 'succeeded' && !(isAwaited && run.sequence === 0)) return false
    return this.leadsTo(run.entry, later.entry) || this.#isReplacedBy(run.entry, later.entry)
  }

  /** Whether an entry is `later` or one of its ancestors. The answer never changes, even if a fork retracts the chain. */
  leadsTo(entry: Entry, later: Entry): boolean {
    for (let one: Entry | undefined = later; one !== undefined; one = this.#log.get(one.parent)) {
      if (one.version <= entry.version) return one === entry
      if (this.#log.at(one.version) === one) return this.#log.at(entry.version) === entry
    }
    return false
  }

  /** Whether `later` or one of its ancestors replaces an entry. A peer cannot have such an entry without the replaced one. */
  #isReplacedBy(entry: Entry, later: Entry): boolean {
    if (this.#log.at(entry.version) === entry && this.#log.at(later.version) === later) return false
    for (let one: Entry | undefined = later; one !== undefined; one = this.#log.get(one.parent))
      if (one.manifest.replaces?.includes(entry.hash) === true) return true
    return false
  }
}
