/** Runs one step of a history on the simulated clock, and turns whatever the author's code does into a response. */
import { subscribe } from 'node:diagnostics_channel'
import { errorMessage, hasCode } from '../../../src/error-codes.ts'
import type { Obstacle, Response } from '../../../src/spec/invisibility/paired-histories.ts'
import { NeedsDirectory } from '../../../src/spec/stages/stage.ts'
import type { Value } from '../../../src/versions/author-api.ts'
import { MigrationFailed } from './chain-code.ts'
import { codeClock } from './code-clock.ts'
import { repeatably } from './repeatable.ts'
import type { Watchdog } from './watchdog.ts'

export interface HistoryStep {
  /** The name under which the step is reported if it hangs. */
  what: string
  seed: number
  run(): Promise<unknown>
  /** Identifies the code that has run. It is empty if the step has reached none. */
  route(): string
  /** The obstacle to report if the code throws. By default an error counts as a normal response. */
  failure: Obstacle | undefined
}

/** The real `setTimeout`, saved before the check replaces the global function with a simulated one. */
const { setTimeout: realTimeout } = globalThis
/** A step that is still running after this long is assumed to be waiting for something that the check never provides. */
const STEP_TIMEOUT_MS = 2_000
/** If a call is waiting for a timer whose delay is at most this long, the timer fires immediately. */
export const HURRIED_MS = 1_000
/** After this many rounds of firing timers early, the clock starts to advance, so that a call that keeps retrying reaches its deadline. */
const HURRIED_ROUNDS = 10
const MAX_ROUNDS = 70

/** The first conversion error of the current step. Forms publish the error even if the class then catches it. */
let conversionError: { error: unknown } | undefined
subscribe('upstart-peer:conversion-failed', (error) => {
  conversionError ??= { error }
})

const RETRIED: ReadonlySet<string> = new Set(['Unavailable', 'OutcomeUnknown', 'NotCommitted'])

class Waits extends Error {}

/** @throws NeedsDirectory if the code asks for a directory, and there is none */
export async function runStep(
  { watchdog, directory }: { watchdog: Watchdog; directory: string | undefined },
  { what, seed, run, route, failure }: HistoryStep
): Promise<Response> {
  conversionError = undefined
  let response: Response
  try {
    const value = await watchdog.watch(what, () => repeatably(() => settled(run(), directory !== undefined), seed))
    response = { kind: 'value', value: (value ?? null) as Value, route: route() }
  } catch (error) {
    if (listCauses(error).some((one) => one instanceof NeedsDirectory)) throw new NeedsDirectory(errorMessage(error))
    if (error instanceof Waits) return { kind: 'none', obstacle: 'waits', text: error.message }
    response = classifyError(error, route(), failure)
  }
  const thrown = conversionError as { error: unknown } | undefined
  return thrown === undefined
    ? response
    : { ...conversionFailure(thrown.error), mayHaveEffect: response.kind === 'value' }
}

function listCauses(error: unknown): Error[] {
  const causes: Error[] = []
  for (let one = error; one instanceof Error && !causes.includes(one); one = one.cause) causes.push(one)
  return causes
}

/** Whether an error says that the callee cannot serve the call now, so that a real caller would retry. */
export const isOutage = (error: unknown): boolean => listCauses(error).some((one) => RETRIED.has(one.name))

function conversionFailure(error: unknown): Extract<Response, { kind: 'none' }> {
  const isBad = listCauses(error).some(({ name }) => name === 'BadConversion')
  return { kind: 'none', obstacle: isBad ? 'badConversion' : 'conversion', text: errorMessage(error) }
}

function classifyError(error: unknown, route: string, failure: Obstacle | undefined): Response {
  const causes = listCauses(error)
  const none = (obstacle: Obstacle, text = errorMessage(error)): Response => ({ kind: 'none', obstacle, text })
  const denied = causes.find((one) => hasCode(one, 'ERR_ACCESS_DENIED'))
  if (denied !== undefined) return none('outside', 'it uses the network, other programs or files on the host')
  if (error instanceof MigrationFailed) return conversionFailure(error.cause)
  if (failure !== undefined) return none(failure)
  // An error that the class throws synchronously has not been wrapped yet.
  const { name } = causes[0] ?? {}
  if (name === 'Disallowed' && route.length > 0) return none('refused')
  if (route.length === 0 && (name === 'Unavailable' || name === 'Retired')) return none('unserved')
  // A real caller would retry after these errors, so they do not count as the call's response.
  if (isOutage(error)) return { kind: 'none', obstacle: 'unavailable', text: errorMessage(error), mayHaveEffect: true }
  // Unwrap the error. The chain's wrapper includes the link's name, and that name differs between versions.
  const own = name === 'ApplicationError' && causes[0]!.cause !== undefined ? causes[0]!.cause : error
  const text = `${own instanceof Error && own.name !== 'Error' ? `${own.name}: ` : ''}${errorMessage(own)}`
  return { kind: 'error', label: /^[A-Z]\w*(?=:)/.exec(text)?.[0] ?? '', text, route }
}

const usesDisk = (): boolean => process.getActiveResourcesInfo().some((name) => /^(FSReq|CloseReq)/.test(name))

/**
 * Waits for a step to finish, firing the timers that it is waiting for.
 * @param hasFiles whether to wait for its background writes as well
 * @throws Waits if the step does not finish
 */
async function settled<Result>(step: Promise<Result>, hasFiles: boolean): Promise<Result> {
  let isSettled = false
  let wake = (): void => undefined
  const end = () => {
    isSettled = true
    wake()
  }
  step.then(end, end)
  const pause = (schedule: (resume: () => void) => unknown) =>
    new Promise<void>((resume) => {
      wake = resume
      schedule(resume)
    })
  await pause((resume) => setImmediate(resume))
  for (let waitedMs = 0, rounds = 0; !isSettled; waitedMs++) {
    if (waitedMs >= STEP_TIMEOUT_MS) throw new Waits('it does not return')
    if (!usesDisk() && rounds < MAX_ROUNDS)
      await (rounds++ < HURRIED_ROUNDS ? codeClock.hurry(HURRIED_MS) : codeClock.elapse(HURRIED_MS))
    if (!isSettled) await pause((resume) => realTimeout(resume, 1))
  }
  for (let waitedMs = 0; hasFiles && waitedMs < STEP_TIMEOUT_MS && usesDisk(); waitedMs++)
    await pause((resume) => realTimeout(resume, 1))
  return await step
}
