/**
 * Recognises a fleet that merely waits for its schedule (SPEC M18). Custom code, an approval, a low load or a lock may keep a
 * peer waiting forever without any fault in the protocol, so a user's scenario reports this as a result instead of a violation.
 */

import type { ObjectRecord } from '../../src/overlay/protocol/version-vector.ts'
import type { ScheduleContext } from '../../src/schedule/custom-api.ts'
import { readAnswer } from '../../src/schedule/custom-condition.ts'
import { kindsWith } from '../../src/schedule/leaf-conditions.ts'
import { combinedCondition, conditionsOf, type Schedule } from '../../src/schedule/schedule.ts'
import { propertiesOf } from '../../src/wait-kinds.ts'
import { summarizeReason } from '../checks/reason-summary.ts'
import type { Machine } from '../machine/machine.ts'
import type { AnswerEvent } from '../machine/simulated-signatures.ts'
import { isUpgrade, type Scenario, schedulesOf } from '../scenario.ts'
import type { Convergence } from './convergence.ts'
import type { Fleet } from './fleet.ts'

/** The conditions that need not ever hold. */
const OPEN_ENDED: ReadonlySet<string> = new Set(kindsWith('isOpenEnded'))
/** These reasons do not say which of their conditions causes the wait. */
const COMBINED: ReadonlySet<string> = new Set(['any', 'not', 'notWhile'])
/** How long a function that polls the clock is simulated without progress. Most such functions wait for a time of day. */
const POLLING_MS = 24 * 3_600_000
const SEARCH_MS = 60_000
const NO_ANSWER: Answer = { hasFailed: false, isTimed: false }

export interface Waits {
  /** The virtual time at which any peer last made progress. */
  atMs: number
  peers: number
  /** The most common reason. If the code of the schedule fails, this is the failure. */
  why: string
  /** Whether a longer run might end differently. */
  mayEnd: boolean
  /** Whether the code of the schedule threw an error, or returned an invalid value. */
  hasFailed: boolean
}

/** The last result of a peer's custom code. It is timed if the code may decide differently on the same input, and runs again. */
interface Answer {
  hasFailed: boolean
  isTimed: boolean
}

interface Waiter {
  machine: Machine
  object: string
  record: ObjectRecord
}

const hasKind = (schedule: Schedule | undefined, isWanted: (kind: string) => boolean): boolean =>
  schedule !== undefined && [...conditionsOf(combinedCondition(schedule))].some(({ kind }) => isWanted(kind))

const isOpenEnded = (kind: string): boolean => OPEN_ENDED.has(kind)

/** Whether any schedule of a scenario may wait forever by design. */
export const mayWaitForever = ({ actions }: Scenario): boolean =>
  actions
    .filter(isUpgrade)
    .flatMap(schedulesOf)
    .some((one) => hasKind(one, isOpenEnded))

/** Observes the runs of custom code, and decides from them whether more simulated time can change anything. */
export class ScheduleWaits {
  readonly #fleet: Fleet
  readonly #convergence: Convergence
  /** The last answers by peer, and then by object and module. */
  readonly #answers = new Map<string, Record<string, Answer>>()
  /** The virtual time of the next search for a peer that can still make progress. */
  #searchAtMs = 0

  constructor(fleet: Fleet, convergence: Convergence) {
    this.#fleet = fleet
    this.#convergence = convergence
  }

  /** Runs custom code through `ask`, and notes whether the code reads the clock or a random number. */
  observe(module: string, context: ScheduleContext, ask: (context: ScheduleContext) => AnswerEvent): AnswerEvent {
    let isVariable = false
    const noting = <T>(value: T): T => {
      isVariable = true
      return value
    }
    // A copy of the context would read the load.
    const { now, random } = context
    const event = ask(
      Object.defineProperties(context, { now: { get: () => noting(now) }, random: { value: () => noting(random()) } })
    )
    const { hasFailed, inMs } = readEvent(event)
    // A peer runs code again by itself if it has failed or has read the load.
    const runsAgain = hasFailed || inMs !== undefined || event.readsLoad === true
    const followsLoad = event.readsLoad === true && this.#fleet.scenario.calls.overDay !== undefined
    const isTimed = runsAgain && (isVariable || followsLoad)
    if (isTimed) this.#convergence.allowWait(Math.max(POLLING_MS, inMs ?? 0))
    const { peer } = context.self
    this.#answers.set(peer, { ...this.#answers.get(peer), [`${context.object} ${module}`]: { hasFailed, isTimed } })
    return event
  }

  /** Ends the run once nothing can change any more. A search reads every machine, so searches are rare. */
  check(): void {
    const { now } = this.#fleet.kernel
    if (now < this.#searchAtMs || this.#convergence.isReached) return
    this.#searchAtMs = now + SEARCH_MS
    if (this.#isFinal()) this.#convergence.giveUp()
  }

  /** Whether all unfinished peers wait for their schedule, and neither a timer nor news on its way can end a wait. */
  #isFinal(): boolean {
    if (!this.#convergence.isQuiet) return false
    return this.#listWaiters()?.every((one) => !this.#mayEnd(one)) === true
  }

  /** Returns undefined unless all unfinished peers wait for their schedule. */
  describe(): Waits | undefined {
    const waiters = this.#listWaiters()
    if (waiters === undefined) return undefined
    const failing = waiters.filter((one) => this.#answerOf(one).hasFailed)
    const causes = failing.length > 0 ? failing : waiters.filter((one) => this.#isOpenEnded(one))
    const byReason = Map.groupBy(causes, ({ record }) => summarizeReason(record.reason))
    const [most] = [...byReason.values()].toSorted((a, b) => b.length - a.length)
    return {
      atMs: Math.round(this.#convergence.progressMs),
      peers: new Set(waiters.map(({ machine }) => machine)).size,
      why: most![0]!.record.reason,
      mayEnd: !this.#isFinal(),
      hasFailed: failing.length > 0
    }
  }

  /** Returns the waiting objects, or undefined if a peer is unfinished for another reason or no wait is open-ended. */
  #listWaiters(): Waiter[] | undefined {
    if (!this.#convergence.hasActed) return undefined
    const waiters: Waiter[] = []
    for (const machine of this.#fleet.machines) {
      if (this.#convergence.whyNot(machine) === undefined) continue
      const own: Waiter[] = []
      const isExcused = (object: string, record: ObjectRecord): boolean => {
        const waiter = { machine, object, record }
        if (!this.#isOpenEnded(waiter) && !propertiesOf(record.why).awaitsRecords) return false
        own.push(waiter)
        return true
      }
      if (this.#convergence.whyNot(machine, isExcused) !== undefined) return undefined
      waiters.push(...own)
    }
    return waiters.some((one) => this.#isOpenEnded(one)) ? waiters : undefined
  }

  #isOpenEnded({ object, record: { why, target } }: Waiter): boolean {
    const kind = why?.kind ?? ''
    return COMBINED.has(kind) ? hasKind(this.#convergence.findSchedule(object, target), isOpenEnded) : isOpenEnded(kind)
  }

  #mayEnd(waiter: Waiter): boolean {
    const { machine, object, record } = waiter
    // A peer that is offline has not seen the latest state of its neighbours.
    if (!machine.up) return true
    const schedule = this.#convergence.findSchedule(object, record.target)
    // The timer of a custom wait may be mere polling, unless the schedule has an alternative such as a deadline.
    const isOnlyCustom = record.why?.kind === 'custom' && !hasKind(schedule, (kind) => kind === 'any')
    if (isOnlyCustom) return this.#answerOf(waiter).isTimed
    // The load may vary over the day.
    return machine.isWaitTimed(object) || hasKind(schedule, (kind) => kind === 'quiet')
  }

  /** Combines the last answers of all modules of an object. */
  #answerOf({ machine, object }: Waiter): Answer {
    const all = Object.entries(this.#answers.get(machine.id) ?? {})
    return all
      .filter(([key]) => key.startsWith(`${object} `))
      .reduce((a, [, b]) => ({ hasFailed: a.hasFailed || b.hasFailed, isTimed: a.isTimed || b.isTimed }), NO_ANSWER)
  }
}

function readEvent({ value, failure }: AnswerEvent): { hasFailed: boolean; inMs?: number | undefined } {
  if (failure !== undefined) return { hasFailed: true }
  try {
    return { hasFailed: false, inMs: readAnswer(value).inMs }
  } catch {
    // The peer rejects the value too, and puts the message into its reason.
    return { hasFailed: true }
  }
}
