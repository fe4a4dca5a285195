/**
 * The part of a rehearsal that sends the sampled requests to each version (SPEC Q34).
 *
 * 1. The old version gets the reads, the writes, and the reads again. What it serves in its share of the time is the sample.
 * 2. The new version gets the sample. If anything differs, the old version runs again at once, to show what differs anyway.
 * 3. The rolled-back version gets the sample. The new version's writes are rolled back too, and read once more.
 * 4. If the copies have read from the fleet, a version that differs runs again, with fresh replies (SPEC Q48).
 * 5. While a difference remains, the old version runs again.
 *
 * For a release from a service file, the values that the writes have stored are compared too (`stored-writes.ts`).
 *
 * The old version runs first and last, so a time that has changed for the new version has also changed for the old version.
 */

import { setTimeout as delay } from 'node:timers/promises'
import { isCall, routeOf, type Sample } from '../../../peer/daemon/sampling/samples.ts'
import { findReplacedResponses, type IsReplaced } from '../applications/sampled-assets.ts'
import { ALL_RESPONSES, type Outcome, type Why } from '../coverage.ts'
import { excused, isDeclared, type Moment, type Unconfirmed } from '../findings.ts'
import type { RehearsalPlan } from '../plan.ts'
import type { Compared, FirstFailure, Gap } from '../report.ts'
import { isHostFailure, type Run } from '../stage.ts'
import { compareStoredWrites, STORED_VALUES } from '../state/stored-writes.ts'
import type { Written } from '../state/written-values.ts'
import type { Steps } from '../steps.ts'
import {
  DIVERGED,
  Evidence,
  explainUnanswered,
  type Judgement,
  LACKS_NEEDS,
  mayLackNeeds,
  mergePhases,
  type Phase
} from './evidence.ts'
import { isDisturbed, NewVersionReads } from './new-version-reads.ts'
import { type Observation, Player, type Round, type Target } from './player.ts'
import { RequestOutput } from './request-output.ts'

/** Further runs of the old version make it unlikely that a random value is the same in all of them. */
const MAX_CONTROL_RUNS = 3
/** In each such run, a few reads of each finding are sent several times. */
const REPEATED_READS = 2
const REPEATS = 4
/** After this pause, a time in whole seconds has changed. */
const TICK_MS = 1100
/**
 * The share of the remaining time that one list of requests may take. The sample is sent to as many as eight processes. A later
 * version may be slower than the old one, but must leave time for the confirmation.
 */
const SHARES = { sample: 1 / 8, later: 1 / 3, repeat: 1 / 32 }
/** A rollback gets requests only if this many runs still fit: its migration, its own run, and the confirmation. */
const RUNS_FOR_ROLLBACK = 3

const SHRUNK: Why = { cause: 'time', reason: 'the sample was cut to fit the time limit' }
const DECLARED: Why = { cause: 'scope', reason: 'upgrade.ts lists these writes in "changes"' }
const UNSENT: Why = { cause: 'scope', reason: 'a request lacks a credential, or is for a version that is not served' }
const NO_TIME: Why = { cause: 'time', reason: 'too little time was left' }
const REFUSED: Why = { cause: 'scope', reason: 'the old version refused the reads on the copy' }
const NOT_RECURRED: Why = {
  cause: 'error',
  reason: 'a difference may be due to live data, and could not be tried again'
}
const AT_NEW_VERSION = { ...ALL_RESPONSES, element: 'some reads at the new version' }
export const AFTER_ROLLBACK = { ...ALL_RESPONSES, element: 'responses after the rollback' }

/** Sends requests, and returns those that there was time for. @param share @default no limit */
type Send = (phase: Phase, samples: readonly Sample[], share?: number) => Promise<readonly Sample[]>
type Script = (send: Send) => Promise<unknown>
/** Lists what has been written to a state, or returns why that failed. */
export type ListWritten = (directory: string) => Promise<Written | Why>
/** `repeat` is the second run of the new version. The roles with `again` show whether a difference recurs. */
type Role = Moment | 'old' | 'repeat' | `${Moment} again`

const momentOf = (role: Role): Moment => (role.startsWith('rollback') ? 'rollback' : 'upgrade')

const ACTIVITIES: Readonly<Record<Moment | 'old' | 'repeat', string>> = {
  old: 'replaying requests on the old version',
  upgrade: 'replaying requests on the new version',
  rollback: 'replaying requests after the rollback',
  repeat: 'repeating requests to confirm a difference'
}

/** Puts one read of each route first, so that a sample that is cut short still covers as many routes as possible. */
function interleave(reads: readonly Sample[]): Sample[] {
  const turns = [...Map.groupBy(reads, (one) => routeOf(one)).values()].flatMap((some) => [...some.entries()])
  return turns.sort(([a], [b]) => a - b).map(([, sample]) => sample)
}

/** Records each response as it arrives, so that whatever was seen counts even if the rehearsal is stopped. */
export class Replay {
  readonly #plan: RehearsalPlan
  readonly #steps: Steps
  readonly #evidence: Evidence
  readonly #player: Player
  readonly #newReads: NewVersionReads
  readonly #output = new RequestOutput()
  readonly #checkpoint: () => Promise<void>
  readonly #endsAt: number
  #reads: readonly Sample[]
  #writes: readonly Sample[]
  readonly #unsent = new Map<Sample, Why>()
  readonly #gaps: Gap[] = []
  #isReplaced: IsReplaced = () => false
  /** The reads for which the peer would send an asset. */
  readonly #leftToPeer = new Set<Sample>()
  /** When the first run of the old version ended, and how long it took. */
  #reference = { endedAt: 0, tookMs: 0 }
  /** The state on which the new version has got the sample, and why that run did not finish. */
  #served: { directory: string; failure: Why | undefined } | undefined
  #controls = 0
  #hasFailedControl = false
  #listWritten: ListWritten | undefined
  /** What the writes have stored in each run of the old version, and in both runs of the new version. */
  readonly #stored: { old: (Written | Why)[]; now?: Written | Why; again?: Written } = { old: [] }

  /** @param checkpoint is called whenever the findings may have changed */
  constructor(plan: RehearsalPlan, steps: Steps, checkpoint: () => Promise<void>) {
    const { reads, writes, declared, credentials, limitMs } = plan
    this.#plan = plan
    this.#steps = steps
    this.#checkpoint = checkpoint
    this.#evidence = new Evidence(plan)
    this.#newReads = new NewVersionReads(plan)
    this.#player = new Player([...reads, ...writes], credentials)
    this.#endsAt = performance.now() + (limitMs ?? Number.POSITIVE_INFINITY)
    this.#reads = limitMs === undefined ? reads : interleave(reads)
    // After a write whose behaviour changes on purpose, no response would be comparable.
    for (const one of writes) if (isDeclared(declared.changes, routeOf(one))) this.#unsent.set(one, DECLARED)
    this.#writes = writes.filter((one) => !this.#unsent.has(one))
  }

  get hasSample(): boolean {
    return this.#plan.reads.length + this.#plan.writes.length > 0
  }

  get #leftMs(): number {
    return this.#endsAt - performance.now()
  }

  /**
   * Sends the sample to the old version and the new one. Returns why the new version did not get all of it, if it did not.
   * @param upgraded the migrated state, which stays unchanged if a rollback needs it
   * @param listWritten @default the values that writes store are not compared
   */
  async tryUpgrade(upgraded: string, listWritten?: ListWritten): Promise<Why | undefined> {
    if (this.#reads.length + this.#writes.length === 0) return undefined
    this.#listWritten = listWritten
    this.#isReplaced = await findReplacedResponses(this.#plan)
    const directory = (await this.#takeReference()) ?? (await this.#copyForRequests(upgraded))
    if (typeof directory !== 'string') return directory
    const failure = await this.#try('upgrade', { version: this.#plan.next, directory }, this.#sendSample)
    this.#served = { directory, failure }
    if (this.#listWritten !== undefined && this.#writes.length > 0)
      this.#stored.now = failure ?? (this.#evidence.hasSameWrites ? await this.#listWritten(directory) : DIVERGED)
    await this.#confirm()
    return failure
  }

  async #copyForRequests(upgraded: string): Promise<string | Why> {
    if (this.#plan.rollback === undefined) return upgraded
    return await this.#steps.stage.copy(upgraded).catch((error: unknown) => {
      this.#plan.signal?.throwIfAborted()
      return this.#steps.explain(error, 'the migrated data could not be copied')
    })
  }

  /** @param restored the state after the rollback, or the reason why the rollback cannot serve */
  async finish(restored: string | Why | undefined): Promise<void> {
    if (this.#served === undefined) return
    const { directory: served, failure } = this.#served
    const missed = typeof restored === 'string' ? await this.#tryRollback(served, restored, failure) : restored
    if (missed !== undefined) this.#gaps.push({ ...AFTER_ROLLBACK, ...missed })
    for (const directory of [served, restored])
      if (typeof directory === 'string') await this.#steps.stage.remove(directory)
    await this.settle()
  }

  /** Repeats the requests until no further run could explain a difference. */
  async settle(): Promise<void> {
    await this.#repeatWrites()
    await this.#repeatDifferences()
    while (await this.#confirm()) await this.#repeatWrites()
  }

  /** Takes the same steps as before with new copies, and sends the reads that have differed several times. */
  async #repeatDifferences(): Promise<void> {
    const { snapshot, next, rollback } = this.#plan
    const { stage } = this.#steps
    const open = this.#evidence.judge().responses.filter(({ finding, isPending }) => finding.halts && isPending)
    if (open.length === 0) return
    const insist =
      (script: Script): Script =>
      (send) =>
        script(async (phase, samples, share) => {
          const sent = await send(phase, samples, share)
          const differing = new Set(
            open.flatMap((one) => (one.phase === phase && phase !== 'writes' ? one.samples : []))
          )
          for (let left = REPEATS; left > 0 && differing.size > 0; left--)
            await send(phase, [...differing], SHARES.repeat)
          return sent
        })
    const tryBoth = async (upgrade: Script, back: Script | undefined): Promise<void> => {
      const from = await stage.newDirectory()
      const directory = await stage.newDirectory()
      const failure = await this.#try('upgrade again', { version: next, from: snapshot, directory: from }, upgrade)
      if (failure === undefined && back !== undefined)
        await this.#try('rollback again', { version: rollback!, from, directory }, insist(back))
      for (const one of [from, directory]) await stage.remove(one)
    }
    const phases = open.flatMap(({ finding, phase }) => (finding.after === 'rollback' ? [phase] : []))
    await tryBoth(insist(this.#sendSample), phases.includes(this.#lastPhase) ? this.#sendLastReads : undefined)
    if (phases.some((one) => one !== this.#lastPhase)) await tryBoth(async () => undefined, this.#sendSample)
  }

  async #takeReference(): Promise<Why | undefined> {
    const begun = performance.now()
    const share = SHARES.sample / (this.#writes.length === 0 ? 1 : 3)
    const failure = await this.#tryOld(async (send) => {
      this.#reads = this.#withoutWithheld(await send('reads', this.#reads, share))
      if (this.#writes.length === 0) return
      this.#writes = await send('writes', this.#writes, share)
      await send('rereads', this.#reads)
    })
    this.#reference = { endedAt: performance.now(), tookMs: performance.now() - begun }
    if (failure === undefined || this.#evidence.old.writes.length === 0) return failure
    // The old version has failed only after the reads, so those can still be compared.
    for (const one of this.#writes) this.#unsent.set(one, failure)
    this.#writes = []
    return undefined
  }

  /** A read whose calls the old version could not make has nothing to be compared with, so no other version gets it. */
  #withoutWithheld(reads: readonly Sample[]): Sample[] {
    for (const [sample, seen] of this.#evidence.old.reads[0]!)
      if (seen.withheld !== undefined) this.#unsent.set(sample, explainUnanswered(seen))
    return reads.filter((one) => !this.#unsent.has(one))
  }

  /** The phase of the reads that follow the rollback of what the new version has served. */
  get #lastPhase(): Phase {
    return this.#writes.length > 0 ? 'restarted' : 'reads'
  }

  readonly #sendLastReads: Script = (send) => send(this.#lastPhase, this.#reads, SHARES.later)

  readonly #sendSample: Script = async (send) => {
    await send('reads', this.#reads, SHARES.later)
    if (this.#writes.length === 0) return
    await send('writes', this.#writes, SHARES.later)
    await send('rereads', this.#reads, SHARES.later)
  }

  /** @param failure why the new version did not finish its run */
  async #tryRollback(from: string, directory: string, failure: Why | undefined): Promise<Why | undefined> {
    const run = { version: this.#plan.rollback!, directory }
    const lacksTime = () => this.#leftMs < RUNS_FOR_ROLLBACK * this.#reference.tookMs
    const hasWrites = this.#writes.length > 0
    if (lacksTime()) return NO_TIME
    const missed = (hasWrites ? await this.#try('rollback', run, this.#sendSample) : undefined) ?? failure
    if (missed !== undefined || lacksTime()) return missed ?? NO_TIME
    // Even without writes, the new version may have converted the data that it has read.
    await this.#steps.stage.remove(directory)
    return await this.#try('rollback', { ...run, from }, this.#sendLastReads)
  }

  /** Runs the old version again if that may explain a difference. Returns whether it did so. */
  async #confirm(): Promise<boolean> {
    const { signal } = this.#plan
    const open = this.#evidence
      .judge()
      .responses.filter(({ finding: { halts, kind }, controls, isConfirmed }) =>
        halts ? !isConfirmed || controls < MAX_CONTROL_RUNS : kind === 'order' && controls === 0
      )
    const isStoredOpen = this.#judgeStored().isOpen && this.#stored.old.length <= MAX_CONTROL_RUNS
    if (open.length === 0 && !isStoredOpen) return false
    const needsWrites = isStoredOpen || open.some(({ phase }) => phase !== 'reads')
    const phases: Phase[] = needsWrites ? ['reads', 'writes', 'rereads'] : ['reads']
    const repeated = open.flatMap(({ phase, samples }) => (phase === 'reads' ? samples.slice(0, REPEATED_READS) : []))
    const again: Script = async (send) => {
      await delay(Math.max(0, this.#reference.endedAt + TICK_MS - performance.now()), undefined, signal && { signal })
      await send('reads', this.#reads)
      for (let left = REPEATS; left > 0; left--) await send('reads', [...new Set(repeated)], SHARES.repeat)
      if (!phases.includes('writes')) return
      await send('writes', this.#writes)
      await send('rereads', this.#reads)
    }
    // The other versions have been started more often than the reference, and a response may show that.
    const scripts = ++this.#controls === 2 ? [async () => undefined, again] : [again]
    if (open.some(({ phase }) => phase === 'restarted')) {
      phases.push('restarted')
      scripts.push((send) => send('restarted', this.#reads))
    }
    const failure = await this.#tryOld(...scripts)
    this.#hasFailedControl = failure !== undefined
    if (failure === undefined) this.#evidence.confirm(phases)
    await this.#checkpoint()
    return failure === undefined
  }

  /** Sends the sample to the new version a second time, if its own random values may explain a finding. */
  async #repeatWrites(): Promise<void> {
    const { snapshot: from, next: version } = this.#plan
    const { repeated } = this.#evidence
    const { responses } = this.#evidence.judge()
    const isOpen = responses.some(
      ({ finding, phase, isConfirmed }) => finding.halts && isConfirmed && phase !== 'reads'
    )
    const storesOtherValues = this.#judgeStored().findings.some(({ halts }) => halts)
    if (!(isOpen || storesOtherValues) || repeated.writes !== undefined) return
    repeated.writes = new Map()
    const directory = await this.#steps.stage.newDirectory()
    const failure = await this.#try('repeat', { version, from, directory }, this.#sendSample)
    const again = failure ?? (storesOtherValues ? await this.#listWritten!(directory) : undefined)
    if (again !== undefined && !('cause' in again)) this.#stored.again = again
    await this.#steps.stage.remove(directory)
  }

  /** Runs the old version on a fresh copy of the snapshot, with one process for each script. */
  #tryOld(...scripts: Script[]): Promise<Why | undefined> {
    const { snapshot, old: version } = this.#plan
    return this.#steps.tryOld(() =>
      this.#steps.stage.withCopy(snapshot, async (directory) => {
        const written = this.#evidence.old.writes.length
        for (const script of scripts) await this.#serve('old', { version, directory }, script)
        if (this.#listWritten !== undefined && this.#evidence.old.writes.length > written)
          this.#stored.old.push(await this.#listWritten(directory))
      })
    )
  }

  async #try(role: Exclude<Role, 'old'>, run: Run, script: Script): Promise<Why | undefined> {
    const failure = await this.#steps.try(momentOf(role), () => this.#serve(role, run, script))
    if (role === 'upgrade') this.#steps.legs.upgrade.said = this.#steps.stage.said
    await this.#checkpoint()
    return failure
  }

  async #serve(role: Role, run: Run, script: Script): Promise<void> {
    const { stage } = this.#steps
    const after = momentOf(role)
    const isControl = role === 'old' ? this.#controls > 0 : role !== after
    this.#plan.activity?.(ACTIVITIES[isControl ? 'repeat' : role === 'old' ? role : after])
    const rounds: Map<Sample, Observation>[] = []
    const use = async (target: Target): Promise<void> => {
      stage.begin(`requests ${role === 'old' ? 'before' : 'after'} the ${after}`)
      await this.#player.play(target, this.#player.logins)
      await script(async (phase, samples, share) => {
        const round = new Map<Sample, Observation>()
        rounds.push(round)
        if (role === 'old') this.#evidence.old[phase].push(round)
        else if (role === after) this.#evidence.add(after, phase, round)
        else if (role !== 'repeat') this.#evidence.addAgain(after, phase, round)
        else if (phase !== 'reads') this.#evidence.repeated[phase] = round
        const listen = (sample: Sample): void => {
          if (role === 'old') stage.onLine = this.#output.addOldLine
          else if (role === after) stage.onLine = this.#output.begin({ after, phase, sample, round })
        }
        target.calls?.renewBudget(role === 'old' && !isControl && phase === 'reads')
        const count = await this.#fill(role, round, target, samples, listen, share)
        if (!isControl) for (const one of samples.slice(count)) this.#unsent.set(one, SHRUNK)
        return samples.slice(0, count)
      })
      if (role === 'upgrade') await this.#readAtNewVersion(target, rounds.at(-1)!)
    }
    try {
      await stage.run({ ...run, use })
    } catch (error) {
      // The last requests of a dying process fail for that reason alone. Only a crash of a later version is evidence.
      if (role === 'old' || isHostFailure(error)) dropLastFailures(rounds)
      throw error
    }
  }

  /** This comes last, so that whatever the new class caches or counts cannot change a response that is compared. */
  async #readAtNewVersion(target: Target, lastReads: Round): Promise<void> {
    const endsAt = performance.now() + SHARES.sample * this.#leftMs
    const play = async (one: Sample): Promise<Observation | undefined> =>
      (await this.#player.play(target, [one])).get(one)
    target.calls?.renewBudget(false)
    for (const [sample, seen] of lastReads) {
      const mayWork = seen.outcome === 'success' || isDisturbed(seen)
      if (!mayWork || !this.#newReads.isRepeatable(sample)) continue
      if (performance.now() > endsAt) return void this.#gaps.push({ ...AT_NEW_VERSION, ...NO_TIME })
      await this.#newReads.repeat(sample, play)
      this.#newReads.isUninformed = target.calls?.isUninformed ?? target.outwardCalls() > 0
    }
  }

  /** Sends requests until they have used their share of the time. Returns how many were sent. */
  async #fill(
    role: Role,
    round: Map<Sample, Observation>,
    target: Target,
    samples: readonly Sample[],
    beforeEach: (sample: Sample) => void,
    share?: number
  ): Promise<number> {
    const code = role === 'old' || momentOf(role) === 'rollback' ? 'old' : 'next'
    let spentMs = 0
    for (const [at, sample] of samples.entries()) {
      if (share !== undefined && spentMs > share * (this.#leftMs + spentMs)) return at
      beforeEach(sample)
      const begun = performance.now()
      const seen = (await this.#player.play(target, [sample])).get(sample)
      if (seen !== undefined && this.#isReplaced(sample, seen, code)) this.#leftToPeer.add(sample)
      else if (seen !== undefined) round.set(sample, seen)
      // A route that has timed out is not tried again, so it costs later runs nothing.
      if (seen?.status !== 'DeadlineExceeded') spentMs += performance.now() - begun
      this.#steps.stage.progress((at + 1) / samples.length)
    }
    return samples.length
  }

  /** @param unfinished why the new version has not got the writes, if it has not */
  #judgeStored(unfinished?: Why): ReturnType<typeof compareStoredWrites> {
    const { old, now = unfinished, again } = this.#stored
    const skip = (why: Why) => ({ findings: [], gaps: [{ ...STORED_VALUES, ...why }], isOpen: false })
    const [reference] = old
    if (reference === undefined || now === undefined) return { findings: [], gaps: [], isOpen: false }
    if ('cause' in now) return skip(now)
    if ('cause' in reference) return skip(reference)
    const runs = old.flatMap((one) => ('cause' in one ? [] : [one]))
    const stored = compareStoredWrites(runs, now, again)
    if (!mayLackNeeds(this.#plan)) return stored
    return { ...stored, findings: stored.findings.map((one) => excused(one, LACKS_NEEDS)) }
  }

  /** @param unfinished why the replay did not begin or did not end */
  conclude(unfinished: Why | undefined): Replayed {
    const judgement = this.#evidence.judge()
    const { responses, compared, ignored } = judgement
    const unconfirmed = explainUnconfirmed(this.#hasFailedControl, unfinished)
    const { pending = [], settled = [] } = Object.groupBy(responses, ({ finding, isPending }) =>
      finding.halts && isPending ? 'pending' : 'settled'
    )
    const judged = settled.map((one) => {
      const { finding, isConfirmed } = one
      if (isConfirmed || !finding.halts || finding.kind === 'fails') return one
      return { ...one, finding: { ...finding, unconfirmed } }
    })
    const [reads, writes] = [this.#reads, this.#writes].map((some) => some.filter((one) => compared.upgrade.has(one)))
    const countRefused = (samples: readonly Sample[], [round]: readonly Round[]) =>
      samples.filter((one) => round?.get(one)?.outcome !== 'success').length
    const countSent = (samples: ReadonlySet<Sample>) => {
      const calls = [...samples].filter(isCall).length
      return { calls, requests: samples.size - calls }
    }
    const refused = reads!.filter((one) => this.#evidence.old.reads[0]!.get(one)?.outcome !== 'success')
    const tested = [...compared.upgrade].filter((one) => !refused.includes(one))
    const undecided = [
      ...refused.map((one) => ({ ...this.#evidence.placeOf(one), ...REFUSED })),
      ...pending.map(({ samples }) => ({ ...this.#evidence.placeOf(samples[0]!), ...NOT_RECURRED }))
    ]
    const repeated = this.#newReads.conclude()
    const stored = this.#judgeStored(unfinished)
    const storesOtherValues = stored.findings.some(({ halts }) => halts)
    return {
      firstFailure: this.#output.findFirstFailure(judged, storesOtherValues),
      findings: [...mergePhases(judged), ...repeated.findings, ...stored.findings],
      compared: tested.map((one) => this.#evidence.placeOf(one)),
      // Of two gaps in one place that have the same cause, the first is shown.
      gaps: [
        judgement.gaps,
        undecided,
        this.#listMissed(judgement, unfinished),
        repeated.gaps,
        this.#gaps,
        stored.gaps
      ].flat(),
      uncomparedReads: reads!.length > refused.length ? undefined : (this.#evidence.old.reads[0]?.size ?? 0),
      counts: {
        reads: reads!.length,
        writes: writes!.length,
        refusedReads: refused.length,
        ...(this.#newReads.count > 0 && { repeatedReads: this.#newReads.count }),
        refusedWrites: countRefused(writes!, this.#evidence.old.writes)
      },
      legs: { upgrade: countSent(compared.upgrade), rollback: countSent(compared.rollback) },
      ignored,
      lacking: [...this.#player.lacking]
    }
  }

  #listMissed({ compared }: Judgement, unfinished: Why | undefined): Gap[] {
    const { reads, writes, isIsolated, scope } = this.#plan
    const missed = [...reads, ...writes].flatMap((one): Gap[] => {
      if (this.#leftToPeer.has(one)) return []
      const why = this.#unsent.get(one) ?? (compared.upgrade.has(one) ? undefined : (unfinished ?? UNSENT))
      return why === undefined ? [] : [{ ...this.#evidence.placeOf(one), ...why }]
    })
    const rest = compared.upgrade.size === 0 ? ALL_RESPONSES : { ...ALL_RESPONSES, element: 'the remaining responses' }
    if (unfinished !== undefined) missed.push({ ...rest, ...unfinished })
    if (!isIsolated || scope !== 'all' || (reads.length > 0 && writes.length > 0)) return missed
    const lacking =
      reads.length + writes.length === 0
        ? { reason: 'the peer had no requests to replay' }
        : { element: reads.length === 0 ? 'reads' : 'writes', reason: 'the peer had none to replay' }
    return [...missed, { ...ALL_RESPONSES, cause: 'scope', ...lacking }]
  }
}

/** @param unfinished why the rehearsal has not taken its remaining steps */
export const explainUnconfirmed = (hasFailed: boolean, unfinished: Why | undefined): Unconfirmed =>
  hasFailed ? 'failure' : unfinished?.cause === 'time' ? 'time' : 'end'

export interface Replayed extends Outcome {
  firstFailure: FirstFailure | undefined
  counts: Pick<Compared, 'reads' | 'writes' | 'refusedReads' | 'refusedWrites' | 'repeatedReads'>
  uncomparedReads: number | undefined
  legs: Record<Moment, { calls: number; requests: number }>
  ignored: string[]
  lacking: string[]
}

function dropLastFailures(rounds: readonly Map<Sample, Observation>[]): void {
  for (const round of rounds.toReversed())
    for (const [sample, { outcome }] of [...round].reverse()) {
      if (outcome === 'success') return
      round.delete(sample)
    }
}
