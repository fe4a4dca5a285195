/**
 * Runs `upstart check` on the unbundled code of a class upgrade, and reports the result in the notation of
 * test/fixtures/broken-examples.md.
 */
import { join } from 'node:path'
import type { Family, Parts, Place, Variant } from '../../../examples/sets/variants/variant.ts'
import type { ClassPlan } from '../../../node/authoring/check/check-input.ts'
import { linkedCode, loadCode } from '../../../node/authoring/check/code.ts'
import { DiskStage } from '../../../node/authoring/check/disk-stage.ts'
import { readStatics } from '../../../node/authoring/pack/checks/interfaces.ts'
import { importDefault } from '../../../node/peer/runtime/object-runtime.ts'
import { interceptionsOf } from '../../../src/spec/check.ts'
import { findBreaches } from '../../../src/spec/consistency/laws.ts'
import type { Interceptions } from '../../../src/spec/consistency/needed-refusals.ts'
import { type Droppable, findDroppable } from '../../../src/spec/consistency/needed-refusals.ts'
import { checkEffects, emits } from '../../../src/spec/effects.ts'
import { Coverage } from '../../../src/spec/histories/coverage.ts'
import {
  crashAnywhere,
  cutAnywhere,
  simulateAnywhere,
  togetherAnywhere,
  tryWithin,
  upgradeAnywhere,
  type Weave
} from '../../../src/spec/histories/histories.ts'
import type { CheckSetup } from '../../../src/spec/histories/steps.ts'
import { formatCall, type Line, type Rule, type Violation } from '../../../src/spec/histories/steps.ts'
import type { Specification } from '../../../src/spec/model/specification.ts'
import { mutatorsOf } from '../../../src/spec/model/specification.ts'
import { callersStage } from '../../../src/spec/stages/caller-side-stage.ts'
import { MemoryStage } from '../../../src/spec/stages/memory-stage.ts'
import type { CheckedCode } from '../../../src/spec/stages/stage.ts'

export interface Loaded {
  bench: CheckSetup
  code: CheckedCode
  sight: Interceptions
}

/** Loads the modules of one class upgrade for checking. @param where the setting to check in; the default is in memory */
export async function load(
  directory: string,
  { from, to }: Pick<Family, 'from' | 'to'>,
  parts: Omit<Parts, 'transform'> & Partial<Parts>,
  spec: Specification,
  where?: Place
): Promise<Loaded> {
  const plan: ClassPlan = {
    from,
    to,
    old: { className: 'Old', ...(await declared(directory, parts.old)) },
    new: { className: 'New', ...(await declared(directory, parts.new)) },
    future: await declared(directory, parts.future),
    past: parts.past === 'subtype' ? 'subtype' : await declared(directory, parts.past),
    transform: parts.transform === undefined ? null : join(directory, parts.transform),
    needs: undefined,
    internal: [],
    spec: null
  }
  const code = await loadCode(plan)
  const memory = new MemoryStage(code, { defer: (callback) => queueMicrotask(callback) })
  const onCallers = where === 'callers' ? callersStage(code, memory) : memory
  const stage = where === 'disk' ? new DiskStage(linkedCode(plan)) : onCallers
  return { bench: { spec, from, to, future: true, past: true, stage }, code, sight: interceptionsOf(code) }
}

async function declared(directory: string, path: string) {
  const module = join(directory, path)
  const statics = await importDefault(module)
  const { methods, calls, intercepts } = statics
  const hooks = typeof statics.prototype.effects === 'function' ? ['effects'] : []
  const implemented = [...Object.keys(methods), ...hooks]
  return { ...readStatics(path, { methods, calls, intercepts, implemented }), module }
}

/** The maximum number of mutators in a history, and how many values to use from each domain of interchangeable values. */
interface Bounds {
  mutators: number
  alike?: number
}
export type Pass = readonly [weave: Weave, bounds: Bounds]

/**
 * Bounds on the length of histories. `short` is enough to expose every incorrect design. Correct designs must pass `full`, and
 * the tests check them with `quick`.
 */
export type Extent = Readonly<Record<Place | 'memory', readonly Pass[]>>
const one = (mutators: number): Bounds => ({ mutators, alike: 1 })
const elsewhere = (cut: number): Omit<Extent, 'memory'> => ({
  disk: [[cutAnywhere, one(cut)]],
  restarts: [[crashAnywhere, one(1)]],
  callers: [[upgradeAnywhere, one(3)]]
})
export const EXTENTS: Readonly<Record<'quick' | 'short' | 'full', Extent>> = {
  quick: {
    memory: [
      [upgradeAnywhere, one(3)],
      [simulateAnywhere, one(2)],
      [togetherAnywhere, one(1)],
      [crashAnywhere, one(1)],
      [cutAnywhere, one(1)]
    ],
    ...elsewhere(1)
  },
  short: {
    memory: [
      [upgradeAnywhere, one(3)],
      [simulateAnywhere, one(2)],
      [togetherAnywhere, one(2)],
      [crashAnywhere, one(1)],
      [cutAnywhere, one(1)]
    ],
    ...elsewhere(2)
  },
  full: {
    memory: [
      [upgradeAnywhere, one(5)],
      [upgradeAnywhere, { mutators: 4 }],
      [simulateAnywhere, one(3)],
      [togetherAnywhere, one(2)],
      [crashAnywhere, one(2)],
      [cutAnywhere, one(2)]
    ],
    ...elsewhere(2)
  }
}

export interface Found {
  rule: Rule
  /** The calls, and the events between asterisks. */
  history: string[]
  answers: string
  must: string
  calls: number
}

export interface Verdict {
  found: Found | null
  /** The errors in the specification itself. */
  laws: string[]
  /**
   * `droppable` lists the rejections that this design does not need. `needless` lists the rejections that would be unnecessary
   * if the design intercepted every call.
   */
  droppable: string[]
  needless: string[]
  coverage: { histories: number; calls: number }
}

/**
 * If `effects` is true, the `effects` methods of the simulation objects are checked too. A design for only two versions does
 * not need to implement them correctly.
 */
export async function verdictOf(
  { bench, code, sight }: Loaded,
  passes: readonly Pass[],
  { effects = false }: { effects?: boolean } = {}
): Promise<Verdict> {
  const coverage = new Coverage(bench.spec)
  const everything = { before: mutatorsOf(bench.spec.old), after: mutatorsOf(bench.spec.new) }
  let violation: Violation | undefined
  for (const [weave, { mutators, alike }] of passes) {
    // With an unlimited budget, every history is tried.
    const budget = { calls: Number.POSITIVE_INFINITY, least: 0, most: mutators, alike, seed: 0, growth: 1 }
    violation ??= (await tryWithin(bench, budget, weave, coverage)).violation
  }
  for (const phase of ['before', 'after'] as const)
    if (effects && emits(code, phase)) violation ??= await checkEffects(bench.spec, code, phase, stacked, coverage)
  return {
    found: violation === undefined ? null : foundIn(violation, bench),
    laws: findBreaches(bench.spec).map(({ law, text }) => `${law}: ${text}`),
    droppable: findDroppable(bench.spec, sight).map(refusal),
    needless: findDroppable(bench.spec, everything).map(refusal),
    coverage: { histories: coverage.histories, calls: coverage.calls }
  }
}

const stacked = (codes: readonly CheckedCode[]): MemoryStage =>
  new MemoryStage(codes, { defer: (callback) => queueMicrotask(callback) })

function foundIn({ rule, lines, expected }: Violation, versions: Pick<Family, 'from' | 'to'>): Found {
  const calls = lines.reduce((sum, { step }) => sum + ({ call: 1, cut: 1, together: 2 }[step.do as string] ?? 0), 0)
  const history = lines.flatMap((line) => stepWords(line, versions))
  return { rule, history, answers: bare(lines.at(-1)!.got), must: bare(expected), calls }
}

/** Formats a step. The start of the future simulation object is omitted, because the first call at its version implies it. */
function stepWords({ step }: Line, versions: Pick<Family, 'from' | 'to'>): string[] {
  switch (step.do) {
    case 'call':
      return [formatCall(versions, step)]
    case 'together':
      return [`${formatCall(versions, step.first)} || ${formatCall(versions, step.second)}`]
    case 'cut':
      return [`${formatCall(versions, step.first)} killed`]
    case 'simulate':
      return []
    default:
      return [`*${step.do}*`]
  }
}

const bare = (value: string): string => value.replaceAll('"', '')
const refusal = ({ method, phase, args }: Droppable): string =>
  `${method}${args === null ? '' : `(${args.join(', ')})`} ${phase}`

const withoutArguments = (refused: string): string => refused.replace(/\(.*\)/, '')

/** Counts the calls in a formatted history. */
const callsIn = (history: readonly string[]): number =>
  history.filter((step) => !step.startsWith('*')).reduce((sum, step) => sum + step.split(' || ').length, 0)

/** Returns the differences between a verdict and the expected verdict. The list is empty if the check is right. */
export function disagreements(
  { expected }: Pick<Variant, 'expected'>,
  { found, laws, droppable, needless }: Verdict
): string[] {
  const wrong = [...laws]
  if (expected.is === 'correct') {
    if (found !== null) wrong.push(`it is correct, and the check found ${found.history.join('; ')}`)
    const { droppable: expectedRefusals = [] } = expected
    for (const one of expectedRefusals)
      if (!droppable.includes(one) && !needless.includes(one)) wrong.push(`the refusal of ${one} can be dropped`)
    // Arguments are ignored, because this design may be able to serve a method for some arguments but not for all.
    for (const one of droppable.map(withoutArguments))
      if (!expectedRefusals.includes(one)) wrong.push(`the refusal of ${one} is needed, and was called droppable`)
    return wrong
  }
  if (found === null) return [...wrong, 'it is wrong, and the check found nothing']
  if (found.rule !== expected.rule) wrong.push(`it violates ${expected.rule}, and the check says ${found.rule}`)
  const atMost = callsIn(expected.history)
  if (found.calls > atMost) wrong.push(`${atMost} calls suffice, and the check found ${found.calls}`)
  return wrong
}
