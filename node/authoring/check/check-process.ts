/**
 * Runs checks in a child process, because the author's code may loop, print or exit. The parent calls `runChecks`,
 * which starts this same file as the child.
 */

import { type ChildProcess, fork } from 'node:child_process'
import { flushCompileCache } from 'node:module'
import { dirname, join } from 'node:path'
import { setFlagsFromString } from 'node:v8'
import { errorCode } from '../../../src/error-codes.ts'
import { type ErrorParts, partsOf, Refusal, type RefusalName } from '../../../src/errors.ts'
import { type CheckReport, check, type Effort, interceptionsOf } from '../../../src/spec/check.ts'
import { isModelled } from '../../../src/spec/histories/kept-steps.ts'
import { stepsOf } from '../../../src/spec/histories/shorten.ts'
import { isOfGroup } from '../../../src/spec/histories/steps.ts'
import { type JudgeOptions, judge } from '../../../src/spec/judge/judge.ts'
import { differences, matrixOf } from '../../../src/spec/method-matrix.ts'
import { keyOf } from '../../../src/spec/model/deep-equality.ts'
import type { Specification } from '../../../src/spec/model/specification.ts'
import { GroupStage, isReplicated } from '../../../src/spec/stages/group-stage.ts'
import { MemoryStage } from '../../../src/spec/stages/memory-stage.ts'
import { type CheckedCode, NeedsDirectory, type Stage } from '../../../src/spec/stages/stage.ts'
import { StandIn } from '../../../src/spec/stages/stand-in.ts'
import { suggest, suggestInterceptors } from '../../../src/spec/suggest.ts'
import { asCalled } from '../../../src/versions/form-methods.ts'
import { withTemporaryDirectory } from '../../base/files/temporary-directories.ts'
import { LOADING, sharingCompiled } from '../../base/startup/loading.ts'
import { importDefault } from '../../peer/runtime/object-runtime.ts'
import type { ClassPlan } from './check-input.ts'
import { awaitOutcome, type Progress, type ProgressMessage, SHORT_CHECK_FLAGS } from './child-process.ts'
import { linkedCode, loadCode } from './code.ts'
import { codeClock } from './code-clock.ts'
import { DiskStage, parentDirectory } from './disk-stage.ts'
import { ProcessStage } from './process-stage.ts'
import { interceptChance, repeatably } from './repeatable.ts'
import { type ClassReport, type KeptHistory, type Replay, stepText, type TracedStep } from './report.ts'
import { importStandIn } from './stand-in-module.ts'
import { STUCK_MS, stuckIn, Watchdog } from './watchdog.ts'

interface Work {
  classes: ClassPlan[]
  /** The directory for the state of peers whose code uses files. The parent removes it, because the child may be killed. */
  stateDirectory?: string
  /** The directory for the working files of the check. The caller removes it. */
  directory: string
  effort: Effort
  suggest: boolean
  /** Histories that failed in earlier checks. */
  known?: readonly KeptHistory[]
  /** If set, only this history is replayed, with a trace. */
  replay?: KeptHistory
  /** The time limit for one call, in milliseconds. @default 30,000 */
  stuckMs?: number
}

type Outcome = { result: ClassReport[] | Replay } | { failed: ErrorParts & { name: RefusalName } }

/** Histories of this size are enough to reveal most violations. */
const SUGGEST_BOUNDS = { mutators: 4, alike: 1 }

/** A call takes about 30 times as long on disk as in memory, so a check on disk runs fewer calls and histories. */
const DISK_CALLS_DIVISOR = 10
const DISK_HISTORIES_DIVISOR = 30
const MIN_DISK_HISTORIES = 10
const DISK_STEPS = 60

const COMPILE_CACHE = 'NODE_COMPILE_CACHE'
/**
 * This flag tells the child that it shares the parent's compile cache. The code under check must not be cached, because its
 * paths change with every run.
 */
const SHARED_CACHE_FLAG = '--lent-cache'

/**
 * Almost everything that a history allocates is garbage when the history ends. If the young generation grows quickly, few
 * collections are needed, and they need no helper threads.
 */
const HEAP_FLAGS = ['--semi-space-growth-factor=16', '--no-parallel-scavenge']
/** A check with at most this many calls is too short to benefit from the optimizing compiler. */
const FEW_CALLS = 20_000

/** Checks each class and returns the reports. @throws Refusal if something cannot be checked */
export async function runChecks(work: Work, progress: Progress): Promise<ClassReport[]> {
  return (await runChild(work, progress)) as ClassReport[]
}

/** Replays one history, and returns a trace of what each link did. */
export async function replay(work: Omit<Work, 'effort' | 'suggest'> & { replay: KeptHistory }): Promise<Replay> {
  const effort = { calls: 0, histories: 0, killed: 0, seed: 0 }
  return (await runChild({ ...work, effort, suggest: false }, () => undefined)) as Replay
}

async function runChild(work: Work, progress: Progress): Promise<ClassReport[] | Replay> {
  const outcome = await withTemporaryDirectory(join(await parentDirectory(), 'upstart-states-'), (stateDirectory) =>
    awaitOutcome<Outcome>(startChild(), { ...work, stateDirectory }, progress)
  )
  if ('result' in outcome) return outcome.result
  if ('failed' in outcome) throw new Refusal(outcome.failed.name, outcome.failed.problem, { fix: outcome.failed.fix })
  const stuck = stuckIn(work.directory)
  if (stuck !== null) throw new Refusal('Malformed', `the code under check hangs: ${stuck}`)
  throw new Refusal('Malformed', `the code under check made its process exit (${outcome.exit})`, {
    fix: 'remove the code that terminates the process'
  })
}

function startChild(): ChildProcess {
  const flags = process.env[COMPILE_CACHE] === undefined ? [SHARED_CACHE_FLAG] : []
  return fork(import.meta.filename, ['--check', ...flags], {
    execArgv: [...LOADING],
    env: sharingCompiled(),
    stdio: ['ignore', 2, 2, 'ipc'],
    // Arguments may be bigints, dates or infinities, which JSON cannot represent.
    serialization: 'advanced'
  })
}

const arities = (code: { prototype?: Record<string, unknown> }, names: readonly string[]): Record<string, number> =>
  Object.fromEntries(
    names.flatMap((name) => {
      const method = code.prototype?.[name]
      return typeof method === 'function' ? [[name, method.length]] : []
    })
  )

/**
 * Returns a note that lists the methods missing from the specification. Without the note, an author who added a method only to
 * the class would assume that the method had been checked.
 */
function notModelled({ from, to, old, new: next, internal }: ClassPlan, spec: Specification): string[] {
  const sides = [
    { version: from, offered: old.interface, model: spec.old },
    { version: to, offered: next.interface, model: spec.new }
  ]
  const names = sides.flatMap(({ version, offered, model }) =>
    Object.keys(asCalled(offered).methods)
      .filter((method) => !(method in model.methods) && !internal.includes(method))
      .map((method) => `${method}@${version}`)
  )
  return names.length === 0 ? [] : [`not checked, because the specification does not model them: ${names.join(', ')}`]
}

async function checkClass(
  plan: ClassPlan,
  { directory, stateDirectory, effort, known: kept = [], suggest: isAsked }: Work,
  watchdog: Watchdog,
  progress: Progress
): Promise<ClassReport> {
  const Old = await importDefault(plan.old.module)
  const New = await importDefault(plan.new.module)
  const code = await loadCode(plan)
  const old = asCalled(plan.old.interface)
  const next = asCalled(plan.new.interface)
  const known = { old: arities(Old, Object.keys(old.methods)), new: arities(New, Object.keys(next.methods)) }
  const spec = plan.spec === null ? null : await loadSpec(plan.spec)
  const stages = await createStages(plan, spec, { directory, stateDirectory }, watchdog)
  const failed = kept.filter((one) => one.className === plan.new.className).map(({ steps }) => steps)
  const report = (pass: string, share: number) =>
    progress(`${plan.old.className} → ${plan.new.className}: ${pass}`, share)
  const found = spec === null ? null : await checkInStage(spec, code, stages, { ...effort, known: failed }, report)
  // Disallowing a method cannot fix a violation in a replica group, so such violations get no suggestion.
  const isViolated = found?.report.passes.some(({ violation }) => violation && !isOfGroup(stepsOf(violation))) === true
  const canSuggest = isAsked && isViolated && found?.stage === stages.memory(code).name
  const suggested = canSuggest && spec !== null ? await suggestionsFor(spec, code, stages) : {}
  return {
    className: plan.old.className,
    becomes: plan.new.className,
    from: plan.from,
    to: plan.to,
    matrix: matrixOf({ ...code, old: { ...code.old, interface: old }, new: { ...code.new, interface: next } }, spec),
    differences: differences(old, next, known),
    stage: found?.stage ?? null,
    check:
      found === null || spec === null
        ? null
        : { ...found.report, notes: [...found.report.notes, ...notModelled(plan, spec)] },
    ...suggested
  }
}

async function suggestionsFor(
  spec: Specification,
  code: CheckedCode,
  { memory }: Stages
): Promise<Pick<ClassReport, 'suggestion' | 'suggestionGaveUp' | 'interceptors'>> {
  let suggestionGaveUp = false
  const gaveUp = () => {
    suggestionGaveUp = true
  }
  const suggestion = (await suggest(spec, code, memory, { ...SUGGEST_BOUNDS, gaveUp })) ?? null
  return { suggestion, suggestionGaveUp, interceptors: suggestInterceptors(spec, interceptionsOf(code)) }
}

/**
 * Replays a history in memory, where the trace shows everything that the links do. Code that uses files is replayed on disk,
 * where the trace shows only the responses.
 */
async function play(plan: ClassPlan, work: Work, { steps }: KeptHistory, watchdog: Watchdog): Promise<Replay> {
  if (plan.spec === null) throw new Refusal('Malformed', `class ${plan.new.className} no longer has a specification`)
  const spec = await loadSpec(plan.spec)
  const code = await loadCode(plan)
  if (!(await isModelled(spec, steps)))
    throw new Refusal(
      'Usage',
      'the specification no longer allows the calls in this history; the next check will delete the history'
    )
  const { from, to, future, past } = code
  const did: string[] = []
  const traced: TracedStep[] = []
  const trace: JudgeOptions['trace'] = (line, must, { old, next }) =>
    traced.push({
      step: stepText(line, code),
      got: line.got,
      must,
      did: did.splice(0),
      old: keyOf(old),
      next: keyOf(next)
    })
  const setup = { spec, from, to, future: future !== null, past: past !== null }
  const { memory, group, disk } = await createStages(plan, spec, work, watchdog, (text) => did.push(text))
  const stage = isOfGroup(steps) ? group(code) : memory(code)
  if (stage === undefined)
    throw new Refusal(
      'Usage',
      'this history needs a replica group, but the class is no longer checked in a group; the next check will delete the history'
    )
  const violation = await judge({ ...setup, stage }, steps, { trace }).catch((error: unknown) => {
    if (!(error instanceof NeedsDirectory)) throw error
    traced.length = 0
    return judge({ ...setup, stage: disk }, steps, { trace })
  })
  return { steps: traced, violates: violation === undefined ? null : `${violation.rule}: ${violation.text}` }
}

interface Stages {
  /** Returns the in-memory stage for one class upgrade, or for several consecutive ones. */
  memory(codes: CheckedCode | readonly CheckedCode[]): Stage
  /** Returns the stage for a replica group, or undefined if the class is not checked in a group. */
  group(code: CheckedCode): Stage | undefined
  disk: Stage
  processes: Stage
}

async function createStages(
  plan: ClassPlan,
  spec: Specification | null,
  { directory, stateDirectory }: Pick<Work, 'directory' | 'stateDirectory'>,
  watchdog: Watchdog,
  trace?: (text: string) => void
): Promise<Stages> {
  const rerun = { repeatably, opaque: spec?.opaque }
  const others = spec?.others
  const standIn = await importStandIn(plan.standIn)
  const openStandIn = (): StandIn => new StandIn(standIn)
  const shared = { rerun, others, openStandIn, clock: codeClock }
  codeClock.isRead = false
  const isTicking = spec?.madeUp !== undefined
  const around = { ...shared, defer: queueMicrotask, isTicking, ...(trace === undefined ? {} : { trace }) }
  const code = linkedCode(plan)
  const links = [code.old, code.new, code.future, code.past]
  const modules = [...links.map((link) => link?.module ?? null), code.transform]
  const directories = modules.flatMap((module) => (module === null ? [] : [dirname(module)]))
  return {
    memory: (codes) => watchdog.wrap(new MemoryStage(codes, around)),
    group: (code) =>
      isReplicated(code) && spec?.inGroup !== false ? watchdog.wrap(new GroupStage(code, around)) : undefined,
    disk: watchdog.wrap(new DiskStage(code, { ...shared, parent: stateDirectory })),
    // This stage needs no watchdog, because calls to processes have their own time limit.
    processes: new ProcessStage(code, directory, [...new Set(directories)], shared)
  }
}

/** Runs the check in memory, and falls back to a smaller check on disk if the code uses files. */
async function checkInStage(
  spec: Specification,
  code: CheckedCode,
  { memory, group, disk, processes }: Stages,
  effort: Effort,
  progress: Progress
): Promise<{ stage: string; report: CheckReport }> {
  try {
    const stages = { main: memory(code), processes, stacked: memory, group: group(code) }
    return { stage: stages.main.name, report: await check(spec, code, stages, effort, progress) }
  } catch (error) {
    if (!(error instanceof NeedsDirectory)) throw error
    const less = {
      ...effort,
      calls: effort.calls / DISK_CALLS_DIVISOR,
      histories: MIN_DISK_HISTORIES + Math.ceil(effort.histories / DISK_HISTORIES_DIVISOR),
      steps: DISK_STEPS,
      isSlow: true
    }
    const report = await check(spec, code, { main: disk, processes }, less, progress)
    if (group(code) !== undefined) report.notes.push('not checked in a replica group, because the class uses files')
    return { stage: disk.name, report }
  }
}

async function loadSpec(path: string): Promise<Specification> {
  const { default: spec } = (await import(path)) as { default?: Specification }
  if (typeof spec?.invariant !== 'function' || typeof spec.disallows !== 'object')
    throw new Refusal('Malformed', 'spec: the default export must be the result of defineSpec({ old, new, … })')
  return spec
}

if (process.argv[2] === '--check' && process.argv[1] === import.meta.filename && process.send !== undefined) {
  const send = (message: Outcome | ProgressMessage) => process.send!(message)
  process.once('message', async (work: Work) => {
    // Save the compile cache now, because the parent kills this process at the end.
    flushCompileCache()
    for (const flag of [...HEAP_FLAGS, ...(work.effort.calls <= FEW_CALLS ? SHORT_CHECK_FLAGS : [])])
      setFlagsFromString(flag)
    interceptChance()
    try {
      const reports: ClassReport[] = []
      const watchdog = new Watchdog(work.directory, work.stuckMs ?? STUCK_MS)
      if (process.argv.includes(SHARED_CACHE_FLAG)) delete process.env[COMPILE_CACHE]
      const { replay } = work
      const played = replay && work.classes.find((plan) => plan.new.className === replay.className)
      if (replay !== undefined && played === undefined)
        throw new Refusal(
          'UnknownClass',
          `the upgrade has no class ${replay.className}, so its history cannot be replayed`,
          { fix: 'check the version from which the history comes' }
        )
      if (replay !== undefined) return void send({ result: await play(played!, work, replay, watchdog) })
      for (const plan of work.classes)
        reports.push(await checkClass(plan, work, watchdog, (progress, share) => send({ progress, share })))
      send({ result: reports })
    } catch (error) {
      const { name, message } = error as Error
      const isOurs = errorCode(error) === name
      if (isOurs) send({ failed: { name: name as RefusalName, ...partsOf(error) } })
      else send({ failed: { name: 'Malformed', problem: `${name}: ${message}` } })
    } finally {
      // Stay alive until the parent kills this process. A normal exit would add the code under check to the compile cache.
      process.channel?.ref()
    }
  })
}
