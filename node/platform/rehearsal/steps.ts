/** Runs the steps of a rehearsal, and decides whether the failure of a step is a finding or only a reason for a gap. */
import { lacksSpace } from '../../base/os/system-errors.ts'
import type { SharedCode } from './applications/shared-code.ts'
import type { Why } from './coverage.ts'
import { excused, type Finding, type Moment } from './findings.ts'
import type { RehearsalPlan } from './plan.ts'
import { LACKS_NEEDS, mayLackNeeds } from './replay/evidence.ts'
import { emptyLeg, type Leg } from './report.ts'
import { isHostFailure, Stage } from './stage.ts'
import { NotInspected } from './state/inspector.ts'

const CALLS_OUTWARD = 'the version called another object, which may be the cause'

/** This says something about the host, and nothing about the release. */
export const UNKNOWN_REVERT: Why = {
  cause: 'scope',
  reason: 'this host has skipped the version that "revert" returns to'
}

/** Keeps the failures of one rehearsal. Its methods reject only if the rehearsal was stopped. */
export class Steps {
  readonly stage: Stage
  readonly findings: Finding[] = []
  readonly legs: { upgrade: Leg; rollback: Leg | null } = { upgrade: emptyLeg(), rollback: null }
  oldFailure: Leg['failure'] = null
  readonly #plan: RehearsalPlan

  constructor(plan: RehearsalPlan, code?: SharedCode) {
    this.#plan = plan
    this.stage = new Stage(plan, code)
  }

  /** Runs a step of the old version, whose failure says nothing about the upgrade. Returns why it failed, if it did. */
  async tryOld(step: () => Promise<void>): Promise<Why | undefined> {
    try {
      await step()
      return undefined
    } catch (error) {
      this.#plan.signal?.throwIfAborted()
      this.oldFailure = this.stage.describeFailure(error)
      return this.explain(error, 'the old version failed on the copy')
    }
  }

  /**
   * Runs a step of the upgrade or of the rollback. Returns why it failed, if it did.
   * @param given an excuse for any failure of this step
   */
  async try(after: Moment, step: () => Promise<void>, given?: string): Promise<Why | undefined> {
    const { isIsolated, signal } = this.#plan
    this.legs[after] ??= emptyLeg()
    try {
      await step()
      return undefined
    } catch (error) {
      signal?.throwIfAborted()
      if (after === 'rollback' && (error as Error).name === 'UnknownRevert') return UNKNOWN_REVERT
      const failure = this.stage.describeFailure(error)
      this.legs[after]!.failure ??= failure
      if (!isIsolated || !isHostFailure(error)) {
        const found = { kind: 'failure', after, subject: failure.step, count: 1, of: 1, unit: 'call' } as const
        // A peer publishes this message when the upgrade itself fails, and it says which line the service file lacks.
        const cause = (error as Error).name === 'StrayFiles' ? { cause: failure.reason } : {}
        const idSubject = this.stage.earlierNames.get(failure.step)
        const finding = {
          ...found,
          ...cause,
          ...(idSubject && { idSubject }),
          fields: [],
          halts: true,
          examples: [failure.reason]
        }
        const hasCalledOutward = isIsolated && this.stage.outwardCalls > 0
        const excuse = mayLackNeeds(this.#plan) ? LACKS_NEEDS : hasCalledOutward ? CALLS_OUTWARD : given
        this.findings.push(excuse === undefined ? finding : excused(finding, excuse))
      }
      return this.explain(error, `the ${after} failed on the copy`)
    }
  }

  /** @param otherwise the reason if the host is not to blame */
  explain(error: unknown, otherwise: string): Why {
    if (error instanceof NotInspected && !lacksSpace(error))
      return { cause: 'error', reason: 'the process that compares the data failed' }
    return isHostFailure(error)
      ? { cause: 'space', reason: `the host lacked space or other resources in the step "${this.stage.step}"` }
      : { cause: 'error', reason: otherwise }
  }
}
