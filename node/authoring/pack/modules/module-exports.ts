/**
 * Reads the exports of built modules in a child process, because the author's modules may keep handles open, print or loop. The
 * parent calls `inspect`, which starts this same file as the child.
 */
import { type ChildProcess, fork } from 'node:child_process'
import { hash } from 'node:crypto'
import { flushCompileCache } from 'node:module'
import { serialize } from 'node:v8'
import { errorCode } from '../../../../src/error-codes.ts'
import { type ErrorParts, partsOf, Refusal, type RefusalName } from '../../../../src/errors.ts'
import type { ClassDefinition } from '../../../../src/upgrade/define.ts'
import { forwardedBy } from '../../../../src/versions/adapter.ts'
import { metricsFault } from '../../../../src/versions/class-metrics.ts'
import { versionsLike } from '../../../../src/versions/form-methods.ts'
import { ended } from '../../../base/os/process-exit.ts'
import { statusOf } from '../../../base/os/processes.ts'
import { LOADING, sharingCompiled } from '../../../base/startup/loading.ts'
import { ASYNCHRONOUS_VALID, isAsync } from '../../../library/conversions/author-functions.ts'
import { DERIVED, isStateForm, type StateForm } from '../../../library/forms/form.ts'
import { type FormReport, tryForm } from '../../../library/forms/laws.ts'
import { adaptersOf, TAKES_ADAPTER } from '../../../library/forms/older-adapters.ts'
import { type ReplicatedFacts, replicatedFactsOf } from '../../../library/replicated/form-keys.ts'

/** The role of a module, which determines what its default export must be. */
export type ModuleRole = 'upgrade' | 'class' | 'transform' | 'schedule' | 'specification'

/** The static fields of a class, before validation. */
export interface Statics {
  methods: unknown
  calls: unknown
  intercepts: unknown
  /** The value of `static interchangeable`. */
  interchangeable?: boolean | 'invalid'
  servesOldClients?: boolean
  invariants?: string[] | 'invalid'
  /** Why `static metrics` is invalid, if it is. The child validates the field, because its value may not be serializable. */
  metricsFault?: string | undefined
  /** The methods that the class implements or inherits. */
  implemented: string[]
  /** A hash of the source of each of those methods. */
  code?: Record<string, string>
  /** The methods that the class forwards to its delegate unchanged (see `adapterOf`). */
  forwarded?: string[]
  /** The forms of a replicated class. */
  replicated?: ReplicatedFacts | undefined
  /** Whether the code seems to write to `context.state`. This is a guess, and is only used for a hint to the author. */
  writesState?: boolean
  /** The earlier versions that this version restores or reintroduces. */
  sameAs?: readonly number[]
  /** For a past simulation object that supplies adapters for older versions, maps each of those versions to its adapter's methods. */
  adapters?: Record<number, string[]>
  /** Whether this is a derived simulation object that can run an adapter from `adapters` instead of the simulated class. */
  takesAdapter?: boolean
  /** How the state differs from the previous version's state (see `upstart-peer/forms`). It is absent if the class has no form. */
  form?: Pick<StateForm, 'number' | 'through'> & { prefixes: string[]; laws: FormReport }
}

export interface Inspection {
  role: ModuleRole
  /** The absolute path of a built module. */
  path: string
  /** The name of the module in error messages. */
  name: string
}

type Outcome = { ok: true; found: unknown } | ({ ok: false; name: RefusalName } & ErrorParts)
/** The child's response. `isBusy` is true if a module has left handles open, in which case the process cannot be reused. */
type InspectionResult = Outcome & { isBusy: boolean }

/** The CPU time after which an import is treated as an infinite loop. Elapsed time would give false alarms on a busy machine. */
const LOOPING_MS = 30_000
const WAITING_MS = 300_000
const POLL_MS = 1_000
/** The unit of the CPU times in `/proc`, which is the same on every Linux system. */
const TICK_MS = 10

/** Returns the CPU time that a child has used, in milliseconds, or 0 if the system does not report it. */
const readCpuMs = ({ pid }: ChildProcess): number =>
  process.platform === 'linux' && pid !== undefined ? (statusOf(pid)?.ticks ?? 0) * TICK_MS : 0

interface Reader {
  child: ChildProcess
  /** Resolves with a description of the exit code or signal. */
  ended: Promise<string>
}

/**
 * A child that is waiting for the next request. It is reused because packing makes two to five requests, and starting a process
 * takes longer than most requests.
 */
let idle: Reader | undefined

function start(): Reader {
  // Modules may print while they are imported. Send that to stderr, because stdout is reserved for the command's own output.
  const child = fork(import.meta.filename, ['--inspect'], {
    env: sharingCompiled(),
    execArgv: [...LOADING],
    stdio: ['ignore', 2, 2, 'ipc']
  })
  const reader = { child, ended: ended(child) }
  const drop = () => {
    if (idle === reader) idle = undefined
  }
  reader.ended.then(drop, drop)
  return reader
}

/** An idle child must not keep this process alive. The child exits when this process does. */
function setAside(reader: Reader): void {
  idle = reader
  reader.child.unref()
  reader.child.channel?.unref()
}

/** Starts the child ahead of the first request, so that it loads while this process does other work. */
export function prepareInspection(): void {
  if (idle === undefined) setAside(start())
}

/**
 * Imports the given modules in the child, and returns one result for each, in order.
 * @throws Refusal that names the module and its problem
 */
export async function inspect(inspections: readonly Inspection[]): Promise<unknown[]> {
  const reader = idle ?? start()
  idle = undefined
  const { child } = reader
  child.ref()
  child.channel?.ref()
  try {
    const answer = await requestExports(reader, inspections)
    if (!answer.isBusy && idle === undefined) setAside(reader)
    if (!answer.ok) throw new Refusal(answer.name, answer.problem, { fix: answer.fix })
    return answer.found as unknown[]
  } finally {
    if (idle !== reader) child.kill('SIGKILL')
  }
}

async function requestExports({ child, ended }: Reader, inspections: readonly Inspection[]): Promise<InspectionResult> {
  const { promise, resolve, reject } = Promise.withResolvers<InspectionResult>()
  const beganMs = performance.now()
  const usedMs = readCpuMs(child)
  const refuse = (what: string, fix: string) =>
    reject(new Refusal('Malformed', `importing ${inspections.map((one) => one.name).join(', ')} ${what}`, { fix }))
  const timer = setInterval(() => {
    if (readCpuMs(child) - usedMs > LOOPING_MS)
      refuse(
        `took more than ${LOOPING_MS / 1000} s of CPU time`,
        'remove long-running loops from the top level of the module'
      )
    else if (performance.now() - beganMs > WAITING_MS)
      refuse(
        `did not finish within ${WAITING_MS / 1000} s`,
        'remove top-level code that waits, or reduce the load on this machine'
      )
  }, POLL_MS)
  child.once('message', resolve)
  ended.then(
    (how) =>
      reject(
        new Refusal('Malformed', `a module terminated the process (${how}) while it was being imported`, {
          fix: 'remove the code that terminates the process'
        })
      ),
    reject
  )
  // Sending fails only if the process has exited, which is reported above.
  child.send(inspections, () => undefined)
  try {
    return await promise
  } finally {
    clearInterval(timer)
    child.off('message', resolve)
  }
}

function implementedBy(prototype: object | null): string[] {
  if (prototype === null || prototype === Object.prototype) return []
  const own = Object.getOwnPropertyNames(prototype).filter((name) => {
    const property = Object.getOwnPropertyDescriptor(prototype, name)
    return name !== 'constructor' && typeof property?.value === 'function'
  })
  return [...own, ...implementedBy(Object.getPrototypeOf(prototype))]
}

/**
 * Guesses whether a class or one of its base classes writes to `context.state`. Classes that are derived from a form are
 * ignored, because the transform function already handles their state.
 */
function writesState(exported: unknown): boolean {
  if (typeof exported !== 'function' || exported === Function.prototype || Object.hasOwn(exported, DERIVED))
    return false
  return /\bstate\.put\(/.test(String(exported)) || writesState(Object.getPrototypeOf(exported))
}

function encodeExamples({ to, examples }: ClassDefinition, name: string): string {
  try {
    return serialize(examples).toString('base64')
  } catch (cause) {
    throw new Refusal('Malformed', `${name}: class ${to}: "examples" contains a value that cannot be sent in a call`, {
      fix: 'use only strings, numbers, booleans, bigints, dates, bytes, lists and plain objects',
      cause
    })
  }
}

async function inspectModule({ role, path, name }: Inspection): Promise<unknown> {
  const { default: exported } = await import(path)
  if (role === 'upgrade') {
    if (!Array.isArray(exported?.classes)) {
      throw new Refusal(
        'Malformed',
        `${name}: its default export must be the result of defineUpgrade({ version, description, classes })`
      )
    }
    // JSON would lose the bytes, dates and bigints in the examples.
    const classes = exported.classes.map((one: ClassDefinition) => {
      return one.examples === undefined ? one : { ...one, examples: encodeExamples(one, name) }
    })
    return { ...exported, classes }
  }
  if (role === 'specification') {
    const { observersOf } = await import('../../../../src/spec/judge/judge.ts')
    // JSON cannot represent byte arrays and bigints.
    return serialize(observersOf(exported)).toString('base64')
  }
  if (typeof exported !== 'function') {
    const what = { class: 'the class', transform: 'the migration function', schedule: 'the schedule function' }[role]
    throw new Refusal(
      'Malformed',
      `${name}: its default export must be ${what}, but it is ${exported === undefined ? 'missing' : typeof exported}`
    )
  }
  return role === 'class' ? staticsOf(exported) : null
}

/** A subclass may have replaced the method with a getter, which must not run. */
function hashMethod(prototype: object, name: string): string {
  const property = Object.getOwnPropertyDescriptor(prototype, name)
  if (property === undefined) return hashMethod(Object.getPrototypeOf(prototype), name)
  return hash('sha256', String(property.value))
}

const listInvariants = ({ invariants = [] }: any): string[] | 'invalid' =>
  Array.isArray(invariants) && invariants.every((one) => typeof one === 'string') ? invariants : 'invalid'

/** Collects the static fields of a class, and other facts about it that `pack` needs. */
export function staticsOf(exported: any): Statics {
  const { methods, calls, intercepts, metrics, interchangeable = false } = exported
  const implemented = implementedBy(exported.prototype)
  const { form } = exported
  return {
    methods,
    calls,
    intercepts,
    interchangeable: typeof interchangeable === 'boolean' ? interchangeable : 'invalid',
    servesOldClients: exported.servesOldClients === true,
    invariants: listInvariants(exported),
    metricsFault: metricsFault(metrics),
    implemented,
    code: Object.fromEntries(implemented.map((name) => [name, hashMethod(exported.prototype, name)])),
    forwarded: forwardedBy(exported),
    replicated: replicatedFactsOf(exported),
    writesState: writesState(exported),
    sameAs: versionsLike(exported),
    adapters: Object.fromEntries(
      Object.entries(adaptersOf(exported) ?? {}).map(([version, { prototype }]) => [version, implementedBy(prototype)])
    ),
    takesAdapter: TAKES_ADAPTER in exported,
    ...(isStateForm(form)
      ? {
          form: {
            number: form.number,
            through: form.through,
            prefixes: Object.keys(form.entries),
            laws: testLaws(exported, form)
          }
        }
      : {})
  }
}

function testLaws({ prototype, methods }: any, form: StateForm): FormReport {
  const report = tryForm(form)
  if (isAsync(prototype.valid) && !Object.hasOwn(Object(methods), 'valid')) report.broken.push(ASYNCHRONOUS_VALID)
  return report
}

async function inspectModules(inspections: Inspection[]): Promise<Outcome> {
  const found: unknown[] = []
  for (const inspection of inspections) {
    try {
      found.push(await inspectModule(inspection))
    } catch (error) {
      const { name, message } = error as Error
      // The built upgrade has its own copy of the Refusal class, so `instanceof` does not work.
      if (errorCode(error) === name) return { ok: false, name: name as RefusalName, ...partsOf(error) }
      return { ok: false, name: 'Malformed', problem: `${inspection.name}: importing it failed: ${message}` }
    }
  }
  return { ok: true, found }
}

/** The resources that an idle child still has: its IPC channel and its output streams. */
const IDLE_RESOURCES: ReadonlySet<string> = new Set(['PipeWrap', 'TTYWrap'])

if (process.argv[2] === '--inspect' && process.argv[1] === import.meta.filename && process.send !== undefined) {
  process.on('message', async (inspections: Inspection[]) => {
    const outcome = await inspectModules(inspections)
    const isBusy = process.getActiveResourcesInfo().some((one) => !IDLE_RESOURCES.has(one))
    process.send!({ ...outcome, isBusy } satisfies InspectionResult)
  })
  flushCompileCache()
  // A normal exit would add the inspected modules to the compile cache, although their paths never recur.
  process.on('disconnect', () => process.kill(process.pid, 'SIGKILL'))
}
