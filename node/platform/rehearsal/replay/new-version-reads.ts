/**
 * Repeats the sampled reads at the new version (SPEC Q49). With a form, the old class serves the old clients, so their requests never
 * run the new class. Only an error counts, because units and fields may differ between the versions.
 */

import { isCall, type Sample, type SampledCall } from '../../../peer/daemon/sampling/samples.ts'
import type { Outcome } from '../coverage.ts'
import { applyDeclarations, DECLARED, excused, type Finding, isDeclared, MAX_EXAMPLES } from '../findings.ts'
import type { RehearsalPlan } from '../plan.ts'
import type { Gap, Place } from '../report.ts'
import { describeSample } from '../responses/responses.ts'
import { currentOf } from '../stage.ts'
import { explainUnanswered, LACKS_NEEDS, mayLackNeeds } from './evidence.ts'
import type { Observation } from './player.ts'
import { LIVE_DATA } from './unsettled-calls.ts'

/** An error counts if it occurs this many more times, and the client's own version succeeds before and after each. */
const RECURRENCES = 3

/** A read during which background work has called another object says nothing, so it is sent up to this many times. */
const ATTEMPTS = 8

const UNINFORMED =
  'the rehearsal cannot tell whether that is because the start or the background work got no replies from other objects'

type Play = (sample: Sample) => Promise<Observation | undefined>
type Plan = Pick<RehearsalPlan, 'old' | 'next' | 'declared' | 'isIsolated'>

const hasThrown = (seen: Observation | undefined): boolean => seen?.status === 'ApplicationError'
/** The read may have waited for a call that the rehearsal cannot attribute to it. */
export const isDisturbed = (seen: Observation | undefined): boolean =>
  seen?.status === 'Unavailable' && seen.withheld === undefined

const undisturbed =
  (play: Play): Play =>
  async (sample) => {
    let seen = await play(sample)
    for (let left = ATTEMPTS - 1; left > 0 && isDisturbed(seen); left--) seen = await play(sample)
    return seen
  }

const subjectOf = ({ method, version }: SampledCall): string => `${method}@${version}`
const placeOf = (call: SampledCall): Place => ({ kind: 'route', name: subjectOf(call) })

export class NewVersionReads {
  /** Whether the copy may lack data because calls outside of requests were refused. That excuses nothing, since any timer would then do so. */
  isUninformed = false
  readonly #plan: Plan
  readonly #returned: SampledCall[] = []
  readonly #thrown: SampledCall[] = []
  readonly #gaps: Gap[] = []

  constructor(plan: Plan) {
    this.#plan = plan
  }

  /** The number of reads that have run the new code to an end. */
  get count(): number {
    return this.#returned.length + this.#thrown.length
  }

  isRepeatable(sample: Sample): sample is SampledCall {
    return isCall(sample) && this.#plan.declared.repeatedReads?.[sample.version]?.includes(sample.method) === true
  }

  /** @param read a read that has succeeded, or has been disturbed, on the copy which `playOnce` calls */
  async repeat(read: SampledCall, playOnce: Play): Promise<void> {
    const play = undisturbed(playOnce)
    const { className, version } = currentOf(this.#plan.next)
    const call = { class: className, version, method: read.method, args: read.args }
    const seen = await play(call)
    if (seen?.outcome === 'success') this.#returned.push(call)
    else if (!hasThrown(seen)) this.#gaps.push({ ...placeOf(call), ...explainUnanswered(seen) })
    else if (await this.#recurs(read, call, play)) this.#thrown.push(call)
    else this.#gaps.push({ ...placeOf(call), ...LIVE_DATA })
  }

  async #recurs(read: SampledCall, call: SampledCall, play: Play): Promise<boolean> {
    const before = await play(read)
    if (before?.outcome !== 'success') return false
    for (let left = RECURRENCES; left > 0; left--) {
      if (!hasThrown(await play(call))) return false
      if ((await play(read))?.outcome !== 'success') return false
    }
    return true
  }

  /** No place is listed as equal, because no responses were compared. */
  conclude(): Pick<Outcome, 'findings' | 'gaps'> {
    const findings = [...Map.groupBy(this.#thrown, subjectOf)].map(([subject, calls]) => {
      const returned = this.#returned.filter((one) => subjectOf(one) === subject)
      const examples = calls.slice(0, MAX_EXAMPLES).map((one) => `${describeSample(one, false)} throws an error`)
      const counts = { count: calls.length, of: calls.length + returned.length }
      const found = { kind: 'fails', after: 'upgrade', unit: 'call', halts: true } as const
      return this.#excuse({ ...found, ...counts, subject, fields: [], examples }, calls[0]!.method)
    })
    return { findings, gaps: this.#gaps }
  }

  #excuse(finding: Finding, method: string): Finding {
    const { declared } = this.#plan
    if (isDeclared(declared.changes, method)) return excused(finding, DECLARED)
    if (mayLackNeeds(this.#plan)) return excused(finding, LACKS_NEEDS)
    return applyDeclarations(this.isUninformed ? { ...finding, cause: UNINFORMED } : finding, declared)
  }
}
