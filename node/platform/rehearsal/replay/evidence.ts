/** Keeps the responses that a rehearsal has observed, and derives findings and gaps from them. It starts no process and reads no file. */
import { listNeeds, missingPermissions } from '../../../../src/upgrade/permissions.ts'
import { routeOf, type Sample } from '../../../peer/daemon/sampling/samples.ts'
import type { Why } from '../coverage.ts'
import { applyDeclarations, excused, type Finding, type Moment, mergeFindings } from '../findings.ts'
import { WITHHELD } from '../fleet/fleet-access.ts'
import type { RehearsalPlan } from '../plan.ts'
import type { Gap, Place } from '../report.ts'
import { ROOT } from '../responses/fields.ts'
import { type Comparison, comparableWrites, compareRounds, type Noise } from '../responses/responses.ts'
import type { Observation, Round } from './player.ts'
import { findUnsettled, LIVE_DATA } from './unsettled-calls.ts'

/** `rereads` follow the writes in the same process, and `restarted` are the same reads in the next process. */
export type Phase = 'reads' | 'writes' | 'rereads' | 'restarted'

interface Observed {
  after: Moment
  phase: Phase
  round: Round
  /** Whether the old version has gone through this phase again since. */
  isConfirmed: boolean
  /** The last comparison, and the sizes of the rounds that it was made from. */
  cached?: { sizes: string; comparison: Comparison | Why }
}

export interface Judgement {
  /** The findings, each with the samples that show it, and with the number of times that the old version has repeated its phase. */
  responses: {
    finding: Finding
    phase: Phase
    samples: Sample[]
    isConfirmed: boolean
    controls: number
    /** Whether live data may explain the difference, so that it counts only once it has recurred (SPEC Q48). */
    isPending: boolean
  }[]
  /** The samples whose responses were compared. */
  compared: Record<Moment, Set<Sample>>
  ignored: string[]
  gaps: Gap[]
}

type EvidencePlan = Pick<RehearsalPlan, 'old' | 'next' | 'rollback' | 'declared' | 'isIsolated' | 'addsVolume'>

export const LACKS_NEEDS = 'the new version may need access that a rehearsal does not grant'
export const EMPTY_VOLUME = 'a rehearsal gets an empty volume, which may be the cause'
const REFUSED_ALIKE = 'the new version refuses them too'
const MISSES_RANDOM_IDS = 'the new version seems to assign random ids, which replayed requests cannot refer to'

export const DIVERGED: Why = { cause: 'scope', reason: 'only one of the versions carried out an earlier write' }
const UNANSWERED: Why = {
  cause: 'scope',
  reason: 'requests timed out, got no response, or led to a call to another object'
}

export const explainUnanswered = (...seen: (Observation | undefined)[]): Why => {
  const withheld = seen.find((one) => one?.withheld !== undefined)?.withheld
  return withheld === undefined ? UNANSWERED : WITHHELD[withheld]
}

/** Whether the new version needs something that the old version does not need, and that isolation may withhold. */
export const mayLackNeeds = ({ old, next, isIsolated }: Pick<EvidencePlan, 'old' | 'next' | 'isIsolated'>): boolean =>
  isIsolated && missingPermissions(next.needs ?? {}, listNeeds(old.needs)).length > 0

const noiseIn = (old: readonly Round[]): Noise =>
  compareRounds({ old, now: old[0]!, after: 'upgrade', subtypes: [] }).noise

/**
 * The observations of one rehearsal. A further run of the old version can only remove findings, because it shows more of what
 * varies without any upgrade.
 */
export class Evidence {
  /** The rounds of the old version. The first round of each phase is the reference. */
  readonly old: Record<Phase, Round[]> = { reads: [], writes: [], rereads: [], restarted: [] }
  /**
   * A second run of the writes on the new version. The new version may assign random ids where the old version counted. That
   * explains differences only after the writes, because the existing data must keep its ids.
   */
  readonly repeated: Partial<Record<Phase, Round>> = {}
  readonly #controls: Record<Phase, number> = { reads: 0, writes: 0, rereads: 0, restarted: 0 }
  readonly #observed: Observed[] = []
  /** The rounds of further processes of the later versions, which show whether a difference recurs with fresh replies. */
  readonly #again: Observed[] = []
  readonly #plan: EvidencePlan

  constructor(plan: EvidencePlan) {
    this.#plan = plan
  }

  placeOf(sample: Sample): Place {
    return { kind: 'route', name: routeOf(sample) }
  }

  add(after: Moment, phase: Phase, round: Round): void {
    this.#observed.push({ after, phase, round, isConfirmed: false })
  }

  /** The old version has to run once more after such a round. */
  addAgain(after: Moment, phase: Phase, round: Round): void {
    this.#again.push({ after, phase, round, isConfirmed: false })
    for (const one of this.#observed) if (one.after === after && one.phase === phase) one.isConfirmed = false
  }

  /** A response without calls of its own may depend on live data too, through a cache or an earlier write. */
  get #hasLiveData(): boolean {
    const rounds = [...Object.values(this.old).flat(), ...this.#observed.map(({ round }) => round)]
    return rounds.some((round) => [...round.values()].some(({ reads }) => reads !== undefined))
  }

  #listAgain({ after, phase }: Observed): Observed[] {
    return this.#again.filter((one) => one.after === after && one.phase === phase)
  }

  /** Notes that the old version has gone through these phases again. */
  confirm(phases: readonly Phase[]): void {
    for (const phase of phases) this.#controls[phase] += 1
    for (const one of this.#observed) one.isConfirmed ||= phases.includes(one.phase)
  }

  /** Whether the old version and the new version got the same requests, and carried out the same writes. */
  get hasSameWrites(): boolean {
    return (['reads', 'writes', 'rereads'] as const).every((phase) => {
      const [old] = this.old[phase]
      const now = this.#observed.find((one) => one.after === 'upgrade' && one.phase === phase)?.round
      if (old === undefined || old.size !== now?.size) return false
      const isAlike = ([sample, { outcome }]: [Sample, Observation]) =>
        outcome !== 'unknown' && outcome === now.get(sample)?.outcome
      return phase !== 'writes' || [...old].every(isAlike)
    })
  }

  judge(): Judgement {
    const compared = { upgrade: new Set<Sample>(), rollback: new Set<Sample>() }
    const responses: Judgement['responses'] = []
    const gaps: Gap[] = []
    const hasLiveData = this.#hasLiveData
    for (const observed of this.#observed) {
      const { after, phase, round, isConfirmed } = observed
      const isPending = hasLiveData && !(isConfirmed && this.#listAgain(observed).length > 0)
      const comparison = this.#compareOnce(observed)
      if ('cause' in comparison) {
        for (const sample of round.keys()) gaps.push({ ...this.placeOf(sample), ...comparison })
        continue
      }
      for (const sample of comparison.compared) compared[after].add(sample)
      for (const gap of comparison.notCompared) gaps.push(gap)
      for (const { finding: found, samples } of comparison.findings) {
        const excuse = this.#excuseFor(found, observed, samples)
        const judged = applyDeclarations(found, this.#plan.declared)
        const finding = excuse === undefined ? judged : excused(judged, excuse)
        responses.push({ finding, phase, samples, isConfirmed, isPending, controls: this.#controls[phase] })
      }
    }
    const ignored = gaps
      .filter(({ cause }) => cause === 'varies')
      .map(({ name, element = ROOT }) => (element === ROOT ? name : `${name} ${element}`))
    return { responses, compared, ignored: [...new Set(ignored)], gaps }
  }

  #compareOnce(observed: Observed): Comparison | Why {
    const rounds = [observed.round, ...Object.values(this.old).flat(), ...Object.values(this.repeated)]
    const sizes = [...rounds, ...this.#again.map(({ round }) => round)].map(({ size }) => size).join()
    if (observed.cached?.sizes !== sizes) observed.cached = { sizes, comparison: this.#compareRecurring(observed) }
    return observed.cached.comparison
  }

  /** Leaves out the samples whose difference is missing from the first further round, or from any later one that has the sample. */
  #compareRecurring(observed: Observed): Comparison | Why {
    const first = this.#compare(observed, this.#observed)
    if ('cause' in first) return first
    const passing = this.#listAgain(observed).flatMap((again, at) => {
      const second = this.#compare(again, this.#again)
      const findings = 'cause' in second ? [] : second.findings
      return first.findings.flatMap(({ finding: { kind }, samples }) => {
        const shown = new Set(findings.flatMap((one) => (one.finding.kind === kind ? one.samples : [])))
        return samples.filter((one) => !shown.has(one) && (at === 0 || again.round.has(one)))
      })
    })
    return passing.length === 0 ? first : this.#compare(observed, this.#observed, passing)
  }

  /** Whether the new version refuses these requests as the rolled-back version does, for example because their rows are gone. */
  #isRefusedAlike({ phase, round }: Observed, samples: readonly Sample[]): boolean {
    const before = phase === 'restarted' ? 'rereads' : phase
    const upgraded = this.#observed.find((one) => one.after === 'upgrade' && one.phase === before)?.round
    return samples.every((sample) => {
      const { status } = round.get(sample)!
      return status.startsWith('4') && upgraded?.get(sample)?.status === status
    })
  }

  #excuseFor({ kind }: Finding, observed: Observed, samples: readonly Sample[]): string | undefined {
    const { after, phase } = observed
    const breaksRollback = kind === 'fails' && after === 'rollback' && this.#plan.declared.release !== undefined
    if (breaksRollback && this.#isRefusedAlike(observed, samples)) return REFUSED_ALIKE
    if (this.#plan.addsVolume === true) return EMPTY_VOLUME
    if (mayLackNeeds(this.#plan) && (kind === 'fails' || phase !== 'reads')) return LACKS_NEEDS
    const followsNewWrites = phase === 'restarted' || (phase !== 'reads' && after === 'upgrade')
    return followsNewWrites && this.#missesRandomIds() ? MISSES_RANDOM_IDS : undefined
  }

  /** Whether a write fails only in the new version, and may have failed because an earlier write got a random id there. */
  #missesRandomIds(): boolean {
    const old = this.old.writes[0]!
    const again = this.repeated.writes ?? []
    if (![...again].some(([sample, { outcome }]) => outcome === 'refusal' && old.get(sample)?.outcome === 'success'))
      return false
    const known = noiseIn(this.old.writes)
    return [...this.#newNoise('writes')!].some(([route, paths]) =>
      [...paths].some((path) => !known.get(route)?.has(path))
    )
  }

  #newNoise(phase: Phase): Noise | undefined {
    const first = this.#observed.find((one) => one.after === 'upgrade' && one.phase === phase)?.round
    const second = this.repeated[phase]
    return first && second && noiseIn([first, second])
  }

  /**
   * Returns a reason instead if the round follows writes that have left the two versions with different data.
   * @param runs the list that has the round, and the writes before it
   * @param passing the samples whose differences have not recurred
   */
  #compare(
    { after, phase, round }: Observed,
    runs: readonly Observed[],
    passing: readonly Sample[] = []
  ): Comparison | Why {
    const { next, rollback } = this.#plan
    const { links } = after === 'upgrade' ? next : rollback!
    const subtypes = links.flatMap(({ version, module }) => (module === null ? [version] : []))
    // The reads after a restart follow the writes of the new version, which the rollback has converted.
    const writer = phase === 'restarted' ? 'upgrade' : after
    const written =
      phase === 'writes' ? round : runs.findLast((one) => one.after === writer && one.phase === 'writes')?.round
    const writes = phase === 'reads' ? undefined : comparableWrites(this.old.writes[0]!, written ?? new Map())
    if (phase !== 'writes' && writes?.isComplete === false) return DIVERGED
    const old = phase === 'restarted' ? [...this.old.rereads, ...this.old.restarted] : this.old[phase]
    const noise = writer === 'upgrade' ? this.#newNoise(phase === 'restarted' ? 'rereads' : phase) : undefined
    const comparable = phase === 'writes' ? writes!.round : round
    const unsettled = new Set([...passing, ...(this.#hasLiveData ? findUnsettled(old, comparable) : [])])
    const now = new Map([...comparable].filter(([sample]) => !unsettled.has(sample)))
    const explain = (one: Sample): Why => {
      if (unsettled.has(one)) return LIVE_DATA
      return now.has(one) ? explainUnanswered(old[0]!.get(one), now.get(one)) : DIVERGED
    }
    const comparesForms = after === 'upgrade' && this.#plan.declared.release !== undefined
    const followsWrites = phase === 'rereads' || phase === 'restarted'
    const otherReads = followsWrites ? this.old.reads : [...this.old.rereads, ...this.old.restarted]
    const elsewhere = phase === 'writes' ? [] : otherReads
    const rules = { after, subtypes, noise, comparesForms, followsWrites }
    // The clients of an application usually name no version and so use the first one, which reads as if that release had responded.
    const omitsVersions = this.#plan.declared.release?.hasAdapter === false
    const comparison = compareRounds({ old, now, elsewhere, omitsVersions, ...rules })
    const compared = new Set(comparison.compared)
    const missed = [...round.keys()]
      .filter((one) => !compared.has(one) && old[0]?.has(one))
      .map((one) => ({ ...this.placeOf(one), ...explain(one) }))
    return { ...comparison, notCompared: [...comparison.notCompared, ...missed] }
  }
}

/** Merges the findings of all phases. A read that is sent in several phases counts once. */
export function mergePhases(responses: Judgement['responses']): Finding[] {
  const keyOf = ({ kind, after, subject, excuse }: Finding) => [kind, after, subject, excuse].join('\n')
  return [...Map.groupBy(responses, ({ finding }) => keyOf(finding)).values()].map((group) => {
    const count = new Set(group.flatMap(({ samples }) => samples)).size
    const findings = group.map(({ finding }) => finding)
    return { ...mergeFindings(findings)[0]!, count, of: Math.max(count, ...findings.map(({ of }) => of)) }
  })
}
