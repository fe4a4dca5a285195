/**
 * Asks the invariants of a class at the end of generated histories (SPEC Q50). The laws of a group compare two versions, so they say
 * nothing about a method that changes on purpose. An invariant needs no second run.
 */
import { Generator } from '../../prng.ts'
import { withClientsOf } from './cross-reads.ts'
import { UpgradeGenerator } from './generated-upgrades.ts'
import type { GroupCheckInit } from './group-check.ts'
import { type BrokenInvariant, describeBrokenInvariant, type GroupFinding, GroupFindings } from './group-findings.ts'
import {
  type ClientCall,
  type GroupHistory,
  type GroupRun,
  type GroupService,
  type GroupSetup,
  isInvariant,
  isTrue,
  isUpgraded,
  LONGEST_INTERVAL_MS,
  listClientCalls,
  listInvariantReads,
  listMoves,
  type PlayOptions,
  playGroup,
  shortenGroup
} from './group-histories.ts'
import { LongGenerator } from './long-histories.ts'
import { findRealPace, LongComparison } from './long-laws.ts'
import { RaceGenerator } from './races.ts'
import { EXPLORATION_SHARE, Explorer, explore, titleOf } from './scripts.ts'
import { withOddNumbers, withUnusualContents } from './unusual-values.ts'

export interface InvariantEvidence {
  names: string[]
  /** The number of histories after which the invariants were asked. */
  histories: number
  /** The mutators that clients have called successfully in them. */
  mutators: string[]
}

export interface InvariantsReport {
  classes: (InvariantEvidence & { className: string; findings: GroupFinding[]; notes: string[] })[]
  gaps: string[]
}

type Side = GroupHistory['uniform']

const RACE_SHARE = 0.4
/** The numbers of short and of long histories, as shares of those of a group. A long one takes about five times as long. */
const SHORT_SHARE = 0.5
const LONG_SHARE = 0.06
/** The share of the short histories without a race in which a day passes before one step, so that leases and offers expire. */
const WAIT_SHARE = 0.3
/** The histories with unusual values come on top of the others. */
const UNUSUAL_SHARE = 0.5
/** The share of the histories in which all peers upgrade first, so that only the new code runs. */
const UPGRADED_SHARE = 0.4

/** Lists the methods that the clients of these histories must not call. An observer would only cost time. */
function listExcluded({ objects }: GroupSetup, own: GroupService): string[] {
  return objects.flatMap(({ service }) =>
    service.versions.flatMap(({ methods }, level) =>
      methods
        .filter(({ name, kind }) => service !== own || kind === 'observer' || own.reserved.has(name))
        .map(({ name }) => titleOf(service, name, level))
    )
  )
}

function withWait(history: GroupHistory, draws: Generator): GroupHistory {
  const places = history.steps.flatMap((step, at) => (step.do === 'call' ? [at] : [])).slice(1)
  if (places.length === 0) return history
  return { ...history, steps: history.steps.toSpliced(draws.pick(places), 0, { do: 'wait', ms: LONGEST_INTERVAL_MS }) }
}

/** The search for one class. It ends at the first finding that fails the check. */
class InvariantSearch {
  readonly findings: GroupFinding[] = []
  readonly mutators = new Set<string>()
  histories = 0
  /** Why a history has last failed to reach its end. */
  obstacle: string | undefined
  readonly service: GroupService
  readonly #setup: GroupSetup
  readonly #draws: Generator
  readonly #names: readonly string[]
  #next: () => GroupHistory | undefined = () => undefined
  #nextLong: (isUnusual: boolean) => Promise<GroupHistory[]> = async () => []
  #hasEnded = false

  constructor({ setup, seed, excluded }: GroupCheckInit, service: GroupService) {
    this.service = service
    this.#setup = setup
    this.#draws = new Generator(seed)
    this.#names = service.invariants.new.filter((name) => !excluded.has(titleOf(service, name, service.levels.new)))
    this.#hasEnded = this.#names.length < service.invariants.new.length
    if (this.#hasEnded) this.obstacle = 'one of them does not return'
  }

  async explore(init: GroupCheckInit): Promise<void> {
    const { setup } = init
    const draws = this.#draws
    const explorer = new Explorer(setup, draws, new Set([...init.excluded, ...listExcluded(setup, this.service)]))
    const scripts = await explore(explorer, init, this.service.isAdded ? ['new'] : undefined)
    const upgrades = new UpgradeGenerator(setup, draws, explorer, scripts)
    const races = new RaceGenerator(setup, draws, explorer, scripts)
    this.#next = () => {
      const race = draws.chance(RACE_SHARE) ? races.next() : undefined
      if (race !== undefined) return race
      const history = upgrades.next()
      return history !== undefined && draws.chance(WAIT_SHARE) ? withWait(history, draws) : history
    }
    const long = new LongGenerator(setup, draws, explorer)
    const isCallable = ({ object: { service }, method, level }: ClientCall): boolean =>
      service === this.service && !init.excluded.has(titleOf(service, method.name, level))
    this.#nextLong = async (isUnusual) => {
      const ofOld = this.#hasPrevious && draws.chance(0.7) ? await long.next('old', isCallable, isUnusual) : []
      return ofOld.length > 0 ? ofOld : await long.next('new', isCallable, isUnusual)
    }
    this.obstacle ??= explorer.failure?.text
  }

  /** @param share the share of the histories and of the budget */
  async run({ histories, usedBudget, progress }: GroupCheckInit, share: number, isUnusual: boolean): Promise<void> {
    const count = histories * share * SHORT_SHARE
    const comparison = new LongComparison(this.#setup)
    let longCount = 0
    for (let made = 0; made < count && usedBudget() < share && !this.#hasEnded; made++) {
      progress(EXPLORATION_SHARE + (made / count) * (1 - EXPLORATION_SHARE))
      const history = this.#next()
      if (history === undefined) return
      await this.#examine(this.#adapt(isUnusual ? this.#vary(history) : history))
      if (this.#hasEnded || longCount + comparison.cost > (made * LONG_SHARE) / SHORT_SHARE) continue
      longCount += 1
      for (const one of await this.#nextLong(isUnusual)) if (!this.#hasEnded) await this.#examineLong(one, comparison)
    }
  }

  async #examineLong(history: GroupHistory, comparison: LongComparison): Promise<void> {
    const mixed = await playGroup(this.#setup, history, 'mixed')
    if (mixed.failure !== undefined) return
    const probe = listClientCalls(history).find((one) => isInvariant(one) && !isTrue(mixed, one))
    if (probe === undefined) return this.#count(history, mixed)
    for (const end of [history.steps.indexOf(probe), undefined]) {
      const steps = history.steps.slice(0, end).filter((step) => step.do !== 'call' || !isInvariant(step))
      if (!this.#hasEnded) await this.#examine({ ...history, steps, reads: this.#listReads(this.#names, 'new') })
    }
    if (this.#hasEnded || history.uniform === 'new') return
    const uniform = await playGroup(this.#setup, history, 'uniform')
    const violation = await comparison.findViolation({ history, mixed, uniform })
    if (violation === undefined || !isInvariant(violation.spot.call)) return
    this.findings.push(new GroupFindings(this.#setup.objects).differentState(violation))
    this.#hasEnded = true
  }

  get #hasPrevious(): boolean {
    return !this.service.isAdded && this.#setup.objects.some(({ service }) => isUpgraded(service))
  }

  #count(history: GroupHistory, { responses }: GroupRun): void {
    this.histories += 1
    for (const call of listClientCalls(history))
      if (call.method.kind === 'mutator' && responses.get(call)!.kind === 'value') this.mutators.add(call.method.name)
  }

  #vary(history: GroupHistory): GroupHistory {
    return withOddNumbers(history, this.#draws) ?? withUnusualContents(history, this.#draws) ?? history
  }

  /**
   * Leaves out the rollbacks, because the previous version's invariants need not know what a declared change has stored. A repeated
   * call gets an id of its own, since only an idempotent method is ever retried.
   */
  #adapt(history: GroupHistory): GroupHistory {
    const calls = listClientCalls(history)
    const isRetry = (call: ClientCall): boolean => calls.find(({ seed }) => seed === call.seed) !== call
    const steps = history.steps
      .filter((step) => step.do !== 'move' || step.phase === 'new')
      .map((step) => (step.do === 'call' && isRetry(step) ? { ...step, seed: step.seed + 1 } : step))
    const first = this.#draws.chance(UPGRADED_SHARE) ? listMoves(this.#setup, 'new') : []
    return { ...history, steps: [...first, ...steps], last: 'new', reads: this.#listReads(this.#names, 'new') }
  }

  #listReads(names: readonly string[], side: Side): ClientCall[] {
    return listInvariantReads(this.#setup, this.service, side).filter(({ method }) => names.includes(method.name))
  }

  async #examine(history: GroupHistory): Promise<void> {
    const run = await playGroup(this.#setup, history, 'mixed', { reseedsStarts: true })
    if (run.failure !== undefined) {
      this.obstacle = run.failure.text
      // Each call that does not return costs seconds.
      this.#hasEnded = run.failure.obstacle === 'waits' && run.responses.has(history.reads[0]!)
      return
    }
    this.#count(history, run)
    for (const name of new Set(history.reads.filter((read) => !isTrue(run, read)).map(({ method }) => method.name)))
      if (!this.#hasEnded) await this.#report({ ...history, reads: this.#listReads([name], 'new') })
  }

  async #report(history: GroupHistory): Promise<void> {
    const found = await this.#judge(history)
    if (found === undefined || (found.isCorrected && this.findings.length > 0)) return
    const shows = async (one: GroupHistory): Promise<boolean> =>
      (await this.#judge(one))?.isCorrected === found.isCorrected
    const short = await shortenGroup(history, shows)
    const real = short.pace === undefined ? short : await findRealPace(short, shows)
    const confirmed = real && (await this.#judge(real, { isFresh: true }))
    if (confirmed === undefined) return
    this.findings.push(describeBrokenInvariant(confirmed))
    this.#hasEnded = !confirmed.isCorrected
  }

  /** @param history a history that asks one invariant @returns undefined if that invariant holds */
  async #judge(history: GroupHistory, options?: PlayOptions): Promise<BrokenInvariant | undefined> {
    const play = async (one: GroupHistory, kind: 'mixed' | 'uniform') => {
      const run = await playGroup(this.#setup, one, kind, { ...options, reseedsStarts: true, waitsLonger: true })
      return { run, read: run.failure === undefined ? one.reads.find((read) => !isTrue(run, read)) : undefined }
    }
    const { run, read } = await play(history, 'mixed')
    if (read === undefined) return undefined
    // An adapter would bring in the code of the other version, so the clients change too.
    // If the previous version lacks the invariant, the new one is asked about what the previous one has left.
    const last = this.service.invariants.old.includes(read.method.name) ? 'old' : 'new'
    const old = { ...withClientsOf('old', history), last, reads: this.#listReads([read.method.name], last) } as const
    const isInherited = this.#hasPrevious && (await play(old, 'uniform')).read !== undefined
    const isCorrected = isInherited && (await play(withClientsOf('new', history), 'uniform')).read === undefined
    return { history, run, read, isInherited, isCorrected }
  }
}

export async function checkInvariants(init: GroupCheckInit): Promise<InvariantsReport> {
  const services = [...new Set(init.setup.objects.map(({ service }) => service))]
  const searches = services
    .filter(({ invariants }) => invariants.new.length > 0)
    .map((one) => new InvariantSearch(init, one))
  /** Returns how much of its part of the budget a search has used from now on. */
  const measure = (): (() => number) => {
    const before = init.usedBudget()
    return () => (init.usedBudget() - before) * searches.length
  }
  for (const search of searches) {
    const usedBudget = measure()
    await search.explore({ ...init, usedBudget })
    await search.run({ ...init, usedBudget }, 1, false)
  }
  init.beginLarge?.()
  // Any further progress would hide from the parent that large values are being tried.
  for (const search of init.beginLarge === undefined ? [] : searches)
    await search.run({ ...init, usedBudget: measure(), progress: () => undefined }, UNUSUAL_SHARE, true)
  const idle = searches.filter(({ histories }) => histories === 0)
  return {
    classes: searches.map(({ service, histories, mutators, findings }) => {
      const { name, invariants } = service
      const notes = invariants.isRepeated
        ? []
        : [`repeat "static invariants" in ${name}, or the next version will have none`]
      return { className: name, names: [...invariants.new], histories, mutators: [...mutators].sort(), findings, notes }
    }),
    gaps: idle.map(({ service, obstacle = 'no generated call has changed its state' }) => {
      return `the invariants of ${service.name}, because ${obstacle}`
    })
  }
}
