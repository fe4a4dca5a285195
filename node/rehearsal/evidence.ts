/** Keeps what a rehearsal has observed, and derives the findings from it. It starts no process and reads no file. */
import { listNeeds, missingPermissions } from '../../src/upgrade/permissions.ts'
import { ROOT } from './fields.ts'
import { applyDeclarations, excused, type Finding, type Moment, mergeFindings } from './findings.ts'
import { combineLosses, withoutOwnChanges } from './losses.ts'
import type { RehearsalPlan } from './plan.ts'
import type { Round } from './player.ts'
import { type Comparison, comparableWrites, compareRounds, type Noise } from './responses.ts'
import type { Sample } from './samples.ts'
import { hasCurrentRules } from './settings.ts'

/** `rereads` follow the writes in the same process, and `restarted` are the same reads in the next process. */
export type Phase = 'reads' | 'writes' | 'rereads' | 'restarted'

interface Observed {
  after: Moment
  phase: Phase
  round: Round
}

export interface Judgement {
  /** The findings about responses, each with its phase and the samples that show it. */
  responses: { finding: Finding; phase: Phase; samples: Sample[] }[]
  losses: Finding[]
  /** The samples whose responses were compared. */
  compared: Record<Moment, Set<Sample>>
  ignored: string[]
  skipped: string[]
}

type EvidencePlan = Pick<RehearsalPlan, 'old' | 'next' | 'rollback' | 'declared' | 'isIsolated'>

export const LACKS_NEEDS = 'the new version may need access that a rehearsal does not grant'
const MISSES_RANDOM_IDS = 'the new version seems to assign random ids, which replayed requests cannot refer to'

const noiseIn = (old: readonly Round[], isLegacy: boolean): Noise =>
  compareRounds({ old, now: old[0]!, after: 'upgrade', subtypes: [], isLegacy }).noise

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
  /** The losses that counting shows after the upgrade. */
  counted: Finding[] = []
  /** The losses after the rollback, or undefined if the rollback was not compared. */
  restored: Finding[] | undefined
  /** The changes that the old version makes to its data by merely running. */
  readonly ownChanges: Finding[] = []
  readonly #observed: Observed[] = []
  readonly #plan: EvidencePlan
  readonly #isLegacy: boolean

  constructor(plan: EvidencePlan) {
    this.#plan = plan
    this.#isLegacy = !hasCurrentRules(plan.declared)
  }

  add(after: Moment, phase: Phase, round: Round): void {
    this.#observed.push({ after, phase, round })
  }

  /** Whether the new version needs something that the old version does not need, and that isolation may withhold. */
  get mayLackNeeds(): boolean {
    const { old, next, isIsolated } = this.#plan
    return isIsolated && missingPermissions(next.needs ?? {}, listNeeds(old.needs)).length > 0
  }

  judge(): Judgement {
    const { declared } = this.#plan
    const compared = { upgrade: new Set<Sample>(), rollback: new Set<Sample>() }
    const responses: Judgement['responses'] = []
    const [ignored, reasons] = [new Set<string>(), new Set<string>()]
    let hasDiverged = false
    for (const observed of this.#observed) {
      const { after, phase } = observed
      const comparison = this.#compare(observed)
      hasDiverged ||= comparison === undefined
      for (const sample of comparison?.compared ?? []) compared[after].add(sample)
      for (const { cause, reason } of comparison?.notCompared ?? []) if (cause === 'format') reasons.add(reason)
      for (const [route, paths] of comparison?.noise ?? [])
        for (const path of paths) ignored.add(path === ROOT ? route : `${route} ${path}`)
      for (const { finding, samples } of comparison?.findings ?? []) {
        const excuse = this.#excuseFor(finding, observed)
        const judged = applyDeclarations(finding, declared)
        responses.push({ finding: excuse === undefined ? judged : excused(judged, excuse), phase, samples })
      }
    }
    const losses = combineLosses(this.counted, this.restored)
      .flatMap((one) => withoutOwnChanges(one, this.ownChanges))
      .map((one) => applyDeclarations(one, declared))
    const skipped = [
      ...(hasDiverged ? ['the responses after a write that only one of the versions carried out'] : []),
      ...[...reasons].map((reason) => `parts of some responses, because ${reason}`)
    ]
    return { responses, losses, compared, ignored: [...ignored], skipped }
  }

  #excuseFor({ kind }: Finding, { after, phase }: Observed): string | undefined {
    if (this.mayLackNeeds && (kind === 'fails' || phase !== 'reads')) return LACKS_NEEDS
    const followsNewWrites = phase === 'restarted' || (phase !== 'reads' && after === 'upgrade')
    return followsNewWrites && this.#missesRandomIds() ? MISSES_RANDOM_IDS : undefined
  }

  /** Whether a write fails only in the new version, and may have failed because an earlier write got a random id there. */
  #missesRandomIds(): boolean {
    const [old, again] = [this.old.writes[0]!, this.repeated.writes ?? []]
    if (![...again].some(([sample, { outcome }]) => outcome === 'refusal' && old.get(sample)?.outcome === 'success'))
      return false
    const known = noiseIn(this.old.writes, this.#isLegacy)
    return [...this.#newNoise('writes')!].some(([route, paths]) =>
      [...paths].some((path) => !known.get(route)?.has(path))
    )
  }

  #newNoise(phase: Phase): Noise | undefined {
    const first = this.#observed.find((one) => one.after === 'upgrade' && one.phase === phase)?.round
    const second = this.repeated[phase]
    return first && second && noiseIn([first, second], this.#isLegacy)
  }

  /** Returns undefined if the round follows writes that have left the two versions with different data. */
  #compare({ after, phase, round }: Observed): Comparison | undefined {
    const { next, rollback } = this.#plan
    const { links } = after === 'upgrade' ? next : rollback!
    const subtypes = links.flatMap(({ version, module }) => (module === null ? [version] : []))
    // The reads after a restart follow the writes of the new version, which the rollback has converted.
    const writer = phase === 'restarted' ? 'upgrade' : after
    const written = this.#observed.find((one) => one.after === writer && one.phase === 'writes')
    const writes = phase === 'reads' ? undefined : comparableWrites(this.old.writes[0]!, written!.round)
    if (phase !== 'writes' && writes?.isComplete === false) return undefined
    const old = phase === 'restarted' ? [...this.old.rereads, ...this.old.restarted] : this.old[phase]
    const noise = writer === 'upgrade' ? this.#newNoise(phase === 'restarted' ? 'rereads' : phase) : undefined
    return compareRounds({
      old,
      now: phase === 'writes' ? writes!.round : round,
      after,
      subtypes,
      noise,
      isLegacy: this.#isLegacy
    })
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
