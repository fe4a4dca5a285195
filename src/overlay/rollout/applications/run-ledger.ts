/**
 * Holds what a peer knows about the runs of `migrateOnce` (SPEC L41). The upgrade log and the directives say which runs exist, and
 * the facts say how far each has come. Facts only ever advance, so peers agree once they have exchanged them.
 *
 * The ledger stays small although every release has a run, because one fact can *cover* earlier runs, whose own facts are then
 * dropped. A covered run is over:
 * - A success covers all runs of the entries before it.
 * - A beginning covers the runs that those entries have ordered themselves, because its peer has waited for them.
 * - A renunciation covers those of them that name the same peer, because a peer renounces its runs in order.
 */

import { type Directive, runOrderOf, stoppedRunOf } from '../../../statements/statement.ts'
import { runIdOf } from '../../../upgrade/application/migrate-once.ts'
import type { UpgradeLog } from '../../../upgrade/log.ts'
import type { Entry } from '../../../upgrade/manifest.ts'
import { decodeVersion } from '../../../upgrade/version-facts.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import { jsonBytes } from '../../protocol/annex.ts'
import { MAX_RUN_FACTS, RUN_STATES, type RunFact, type RunFacts, type RunState } from '../../protocol/run-facts.ts'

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

export class RunLedger {
  /** Rises with every change of the facts. */
  revision = 0
  readonly #log: UpgradeLog
  /** All known runs, in their order. */
  #runs = new Map<string, Run>()
  #byEntry = new Map<string, Run[]>()
  #overridden = new Set<string>()
  #stopped = new Set<string>()
  /** A stored fact is kept even if its run is not known, because a damaged entry or directive is fetched again. */
  readonly #facts: Map<string, RunFact>
  readonly #broken: Map<string, number>
  #open: Run[] | undefined

  constructor(log: UpgradeLog, stored: RunFacts | undefined) {
    this.#log = log
    this.#facts = new Map(stored?.facts.map((fact) => [fact.run, fact]))
    this.#broken = new Map(Object.entries(stored?.broken ?? {}))
  }

  get isEmpty(): boolean {
    return this.#runs.size === 0
  }

  /** Finds the runs. It must be called after the upgrade log or the directives have changed. */
  readOrders(directives: readonly Directive[]): void {
    const signed = [...this.#log.entries()].flatMap((entry) => this.#findSigned(entry) ?? [])
    const ordered: Run[] = []
    this.#overridden = new Set()
    for (const directive of directives) {
      const order = runOrderOf(directive.body)
      const first = order && signed.find(({ entry }) => entry.hash === order.target)
      if (order === undefined || first === undefined) continue
      const { peer, startId, overrides } = order
      const { sequence } = directive.body
      ordered.push({ ...first, id: runIdOf(directive), peer, startId, sequence, takesOver: true })
      for (const id of overrides) this.#overridden.add(id)
    }
    const all = [...signed, ...ordered].sort(compareRuns)
    this.#runs = new Map(all.map((run) => [run.id, run]))
    this.#byEntry = Map.groupBy(all, ({ entry }) => entry.hash)
    this.#stopped = new Set(directives.flatMap(({ body }) => stoppedRunOf(body) ?? []))
    this.#open = undefined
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

  isStopOrdered({ id }: Run): boolean {
    return this.#stopped.has(id)
  }

  /** The runs that may be in progress, or may still begin, in their order. */
  get open(): readonly Run[] {
    this.#open ??= [...this.#runs.values()].filter((run) => !this.#isOver(run))
    return this.#open
  }

  #isOver(run: Run): boolean {
    const state = this.stateOf(run)
    if (OVER.has(state) || this.#overridden.has(run.id) || this.#isCovered(run, state)) return true
    return state !== 'running' && this.hasSucceeded(run.entry)
  }

  /** Whether a release may start, because its own run or that of a later release has succeeded. */
  hasSucceeded(entry: Entry): boolean {
    return this.findSuccess(entry) !== undefined
  }

  /** Returns the newest successful run that lets a release start. */
  findSuccess(entry: Entry): Run | undefined {
    const [own] = this.runsOf(entry.hash)
    if (own === undefined) return undefined
    const isProof = ([run, state]: [Run, RunState]): boolean =>
      state === 'succeeded' && run.object === own.object && this.leadsTo(entry, run.entry)
    const proofs = this.#listKnown().filter(isProof)
    return proofs
      .map(([run]) => run)
      .sort(compareRuns)
      .at(-1)
  }

  /** Returns the newest version of an object whose run has begun, or 0 if there is none. */
  findNewestBegun(object: string): number {
    const begun = this.#listKnown().filter(([run, state]) => run.object === object && BEGUN.has(state))
    return Math.max(0, ...begun.map(([run]) => run.entry.version))
  }

  /** Whether the newest run that has begun has failed. Its cause, such as a database that is down, may also make the old code fail. */
  hasNewestFailed(object: string): boolean {
    const begun = this.#listKnown().filter(([run, state]) => run.object === object && BEGUN.has(state))
    return begun.sort(([a], [b]) => compareRuns(a, b)).at(-1)?.[1] === 'failed'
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
    const earlier = [...this.#runs.values()].filter((run) => run.object === object && isEarlier(run))
    const settled = earlier.filter((run) => run.takesOver || BEGUN.has(this.stateOf(run)))
    const last = earlier.findLast(
      (run) => this.isOnChain(run) && settled.some(({ entry }) => this.leadsTo(run.entry, entry))
    )
    const isSince = (run: Run): boolean =>
      last === undefined || (run.entry === last.entry ? run === last : run.entry.version >= last.entry.version)
    const since = earlier.filter((run) => isSince(run) && !this.#overridden.has(run.id))
    return [...new Set(since.map(({ peer }) => peer))]
  }

  /** The objects that have runs. */
  get objects(): string[] {
    return [...new Set([...this.#runs.values()].map(({ object }) => object))]
  }

  isOnChain({ entry }: Run): boolean {
    return this.#log.at(entry.version) === entry
  }

  /** Whether a renunciation of this run would also cover a run that is not over. */
  wouldCoverOpen(run: Run): boolean {
    return this.open.some((other) => this.#covers(run, 'renounced', other))
  }

  /** Adds a fact, unless its run is unknown or the fact says nothing new. */
  learn(fact: RunFact): void {
    const run = this.#runs.get(fact.run)
    if (run === undefined) return
    const known = this.stateOf(run)
    const isStale = known !== undefined && RUN_STATES.indexOf(known) >= RUN_STATES.indexOf(fact.state)
    if (isStale || this.#isCovered(run, fact.state)) return
    this.#facts.set(run.id, fact)
    for (const [other, state] of this.#listKnown()) if (this.#isCovered(other, state)) this.#facts.delete(other.id)
    this.#open = undefined
    this.revision += 1
    // A peer that joins later may never get the directive, for example after a rotation of the keys.
    if (fact.state === 'succeeded' && run.sequence > 0) this.learn({ ...fact, run: runIdOf(run.entry) })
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
    return { facts: [...this.#facts.values()], broken: this.broken }
  }

  /** Selects what fits into an annex: first the successes, which every late host needs, and then the newest facts. */
  get published(): RunFacts {
    const rank = ([, state]: [Run, RunState]): number => Number(state === 'succeeded')
    const chosen = this.#listKnown()
      .sort((a, b) => rank(b) - rank(a) || compareRuns(b[0], a[0]))
      .slice(0, MAX_RUN_FACTS)
    let reasonBytes = 0
    const facts = chosen.map(([run]): RunFact => {
      const { reason, ...fact } = this.factOf(run)!
      reasonBytes += reason === undefined ? 0 : jsonBytes(reason)
      return reason === undefined || reasonBytes > REASON_BYTES ? fact : { ...fact, reason }
    })
    return { facts, broken: this.broken }
  }

  #listKnown(): [Run, RunState][] {
    return [...this.#facts.values()].flatMap(({ run: id, state }): [Run, RunState][] => {
      const run = this.#runs.get(id)
      return run === undefined ? [] : [[run, state]]
    })
  }

  /** Only a later success makes a success redundant. */
  #isCovered(run: Run, state: RunState | undefined): boolean {
    return this.#listKnown().some(
      ([later, its]) => (state !== 'succeeded' || its === 'succeeded') && this.#covers(later, its, run)
    )
  }

  #covers(later: Run, state: RunState, run: Run): boolean {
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
