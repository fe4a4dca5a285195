/**
 * Checks a simulation object's `effects` method against the shadows in the specification. That method is called only
 * when another simulation object is stacked on top, which never happens with just two versions. The check therefore stacks a
 * probe on top, which records the effects that it receives.
 */

import type { Coverage } from './histories/coverage.ts'
import { mutatorSequences } from './histories/histories.ts'
import { formatCall, type Line, type Violation, versionOf } from './histories/steps.ts'
import {
  after,
  type Call,
  effectOf,
  expect,
  initialPair,
  isDisallowed,
  methodOf,
  type Phase,
  simulatedSide,
  stateKey
} from './model/model.ts'
import { mutatorsOf, type Specification } from './model/specification.ts'
import { type CheckedCode, type CheckedSimulation, NeedsDirectory, type Stage, type Subject } from './stages/stage.ts'

type StageOf = (codes: readonly CheckedCode[]) => Stage

/** The maximum number of mutators in a history. */
const LENGTH = 2

/**
 * Whether a phase's simulation object has an `effects` method. The phase 'before' uses the future simulation object, and
 * 'after' uses the past simulation object.
 */
export function emits({ future, past }: CheckedCode, phase: Phase): boolean {
  const so = phase === 'before' ? future : past
  return so !== null && so !== 'subtype' && so.effects === true
}

/** Returns the first history in which the effects and the shadow lead to different states, or undefined if there is none. */
export async function checkEffects(
  spec: Specification,
  code: CheckedCode,
  phase: Phase,
  stageOf: StageOf,
  coverage: Coverage
): Promise<Violation | undefined> {
  const recorded: Call[] = []
  const side = simulatedSide(phase)
  const stage = stageOf(withProbe(code, phase, spec, (method, args) => recorded.push({ side, method, args })))
  for (let length = 1; length <= LENGTH; length++) {
    for (const calls of mutatorSequences(spec, length)) {
      if (calls.at(-1)!.side === side) continue
      coverage.begin(calls.length)
      const violation = await checkHistory(spec, code, phase, stage, calls, recorded)
      if (violation !== undefined) return violation
    }
  }
  return undefined
}

async function checkHistory(
  spec: Specification,
  code: CheckedCode,
  phase: Phase,
  stage: Stage,
  calls: readonly Call[],
  recorded: Call[]
): Promise<Violation | undefined> {
  const subject = await stage.open()
  const lines: Line[] = []
  try {
    await begin(subject, phase)
    let pair = initialPair(spec)
    for (const call of calls) {
      if (isDisallowed(spec, pair, phase, call)) return undefined
      recorded.length = 0
      await subject.call(versionOf(code, call.side), call.method, call.args)
      lines.push({ step: { do: 'call', ...call }, got: '' })
      const { pair: next } = expect(spec, pair, phase, call)
      const above = simulatedSide(phase)
      if (call.side !== above) {
        const state = above === 'new' ? pair.next : pair.old
        const wanted = above === 'new' ? after(spec, pair, call).next : after(spec, pair, call).old
        const got = recorded.reduce((left, one) => effectOf(methodOf(spec, one), left, one.args), state)
        const made = stateKey(got)
        const must = stateKey(wanted)
        if (made !== must) {
          const effects = recorded.map((one) => formatCall(code, one)).join(', ') || 'nothing'
          const text = `"effects" translates ${formatCall(code, call)} into ${effects}, which leads to ${made}, but the shadow leads to ${must}`
          return { rule: 'effects', lines, expected: must, text }
        }
      }
      pair = next
    }
    return undefined
  } catch (error) {
    if (error instanceof NeedsDirectory) throw error
    return { rule: 'effects', lines, expected: 'no failure', text: (error as Error).message }
  } finally {
    await subject.close()
  }
}

async function begin(subject: Subject, phase: Phase): Promise<void> {
  // For 'before', start the simulation object and then the probe. For 'after', run the probe's upgrade and then the upgrade
  // under test.
  if (phase === 'before') {
    await subject.simulate()
    await subject.simulate()
    return
  }
  await subject.upgrade()
  await subject.upgrade()
}

/** Adds a probe version next to the simulation object's version. The probe does nothing but intercept all mutators of that version. */
function withProbe(
  code: CheckedCode,
  phase: Phase,
  spec: Specification,
  record: (method: string, args: any[]) => void
): CheckedCode[] {
  const intercepts = mutatorsOf(spec[simulatedSide(phase)])
  const nothing = { methods: {}, calls: {} }
  const probe: CheckedSimulation = {
    interface: nothing,
    intercepts,
    construct: () =>
      ({
        intercept(method: string, args: any[]) {
          record(method, args)
          return []
        }
      }) as never
  }
  const empty = { className: 'Probe', interface: nothing, construct: () => ({}) }
  if (phase === 'before') {
    const above = {
      from: code.to,
      to: code.to + 1,
      old: code.new,
      new: empty,
      future: probe,
      past: null,
      transform: null
    }
    return [code, above]
  }
  // Give the probe the lowest version, so that the other versions keep their numbers.
  return [
    { from: code.from - 1, to: code.from, old: empty, new: code.old, future: null, past: probe, transform: null },
    code
  ]
}
