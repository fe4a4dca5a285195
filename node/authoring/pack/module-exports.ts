/**
 * Reads the exports of built modules in a child process, since the modules of authors may keep handles open, print or loop.
 * `inspect` is the side of the parent; started as a program, this file is the child.
 */
import { type ChildProcess, fork } from 'node:child_process'
import { serialize } from 'node:v8'
import { Refusal, receivedRefusal } from '../../../src/errors.ts'
import { forwardedBy } from '../../../src/versions/adapter.ts'
import { metricsFault } from '../../../src/versions/class-metrics.ts'
import { versionsLike } from '../../../src/versions/form-methods.ts'
import { ASYNCHRONOUS_VALID, isAsync } from '../../library/conversions/author-functions.ts'
import { DERIVED, isStateForm, type StateForm } from '../../library/forms/form.ts'
import { type FormReport, tryForm } from '../../library/forms/laws.ts'
import { adaptersOf, TAKES_ADAPTER } from '../../library/forms/older-adapters.ts'
import { type ReplicatedFacts, replicatedFactsOf } from '../../library/replicated/form-keys.ts'
import { ended } from '../../os/process-exit.ts'
import { statusOf } from '../../os/processes.ts'
import { LOADING } from '../../startup/package.ts'

/** Decides what the default export of a module must be. */
export type ModuleRole = 'upgrade' | 'class' | 'transform' | 'schedule' | 'specification'

/** Static fields of a class, not validated. */
export interface Statics {
  methods: unknown
  calls: unknown
  intercepts: unknown
  /** Why `context.metrics` cannot count what "static metrics" names. The static itself may be anything, also what cannot be sent. */
  metricsFault?: string | undefined
  /** Methods that the prototype has. */
  implemented: string[]
  /** Methods that it passes to its delegate unchanged (`adapterOf`). */
  forwarded?: string[]
  /** The forms of a replicated class. */
  replicated?: ReplicatedFacts | undefined
  /** Whether its code seems to write to `context.state`. This is a guess, and only good for a hint to the author. */
  writesState?: boolean
  /** Earlier versions that are the same release. */
  sameAs?: readonly number[]
  /** Of a past SO: older version → the methods of the adapter that it brings for that version. */
  adapters?: Record<number, string[]>
  /** Whether it follows from a form, and can run such an adapter in place of its class. */
  takesAdapter?: boolean
  /** How its state differs from that of the version before (`upstart-peer/forms`); absent if it has no form. */
  form?: Pick<StateForm, 'number' | 'through'> & { prefixes: string[]; laws: FormReport }
}

interface Question {
  role: ModuleRole
  /** Absolute path of a built module. */
  path: string
  /** Name in messages. */
  name: string
}

type Outcome = { ok: true; found: unknown } | { ok: false; name: string; message: string }
/** `isBusy`: a module has left handles open, so the process cannot be reused. */
type Answer = Outcome & { isBusy: boolean }

/** As for code under check: a loop is told by its processor time, so that a busy machine is not taken for one. */
const LOOPING_MS = 30_000
const WAITING_MS = 300_000
const POLL_MS = 1_000
/** Of `/proc`, on every Linux. */
const TICK_MS = 10

/** 0 where the system does not tell. */
const processorMsOf = ({ pid }: ChildProcess): number =>
  process.platform === 'linux' && pid !== undefined ? (statusOf(pid)?.ticks ?? 0) * TICK_MS : 0

interface Reader {
  child: ChildProcess
  /** Exit code or signal, in words. */
  ended: Promise<string>
}

/** Packing needs two to five answers, and starting a process takes longer than most of them, so one process is reused. */
let idle: Reader | undefined

function start(): Reader {
  // Modules may print while they are imported. Stdout is reserved for the answer of the command.
  const child = fork(import.meta.filename, ['--inspect'], { execArgv: [...LOADING], stdio: ['ignore', 2, 2, 'ipc'] })
  const reader = { child, ended: ended(child) }
  const drop = () => {
    if (idle === reader) idle = undefined
  }
  reader.ended.then(drop, drop)
  return reader
}

/** @returns one answer for each question, in order @throws Refusal that names the module and its fault */
export async function inspect(questions: readonly Question[]): Promise<unknown[]> {
  const reader = idle ?? start()
  idle = undefined
  const { child } = reader
  child.ref()
  child.channel?.ref()
  try {
    const answer = await answerOf(reader, questions)
    if (!answer.isBusy && idle === undefined) {
      idle = reader
      // An idle process does not keep this one from exiting, and exits with it.
      child.unref()
      child.channel?.unref()
    }
    if (!answer.ok) throw receivedRefusal(answer.name, answer.message)
    return answer.found as unknown[]
  } finally {
    if (idle !== reader) child.kill('SIGKILL')
  }
}

async function answerOf({ child, ended }: Reader, questions: readonly Question[]): Promise<Answer> {
  const { promise, resolve, reject } = Promise.withResolvers<Answer>()
  const [beganMs, usedMs] = [performance.now(), processorMsOf(child)]
  const refuse = (what: string, fix: string) =>
    reject(new Refusal('Malformed', `importing ${questions.map((one) => one.name).join(', ')} ${what}`, { fix }))
  const timer = setInterval(() => {
    if (processorMsOf(child) - usedMs > LOOPING_MS)
      refuse(`took more than ${LOOPING_MS / 1000} s of processor time`, 'remove loops at their top level')
    else if (performance.now() - beganMs > WAITING_MS)
      refuse(`has not ended after ${WAITING_MS / 1000} s`, 'remove what waits at their top level, or free the machine')
  }, POLL_MS)
  child.once('message', resolve)
  ended.then(
    (how) =>
      reject(
        new Refusal('Malformed', `a module ended its process (${how}) while it was imported`, {
          fix: 'remove what exits'
        })
      ),
    reject
  )
  // A failure to send means that the process has ended, which is reported above.
  child.send(questions, () => undefined)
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

/** Also in classes that it extends. The state of what follows from a form is known to the transform function. */
function writesState(exported: unknown): boolean {
  if (typeof exported !== 'function' || exported === Function.prototype || Object.hasOwn(exported, DERIVED))
    return false
  return /\bstate\.put\(/.test(String(exported)) || writesState(Object.getPrototypeOf(exported))
}

async function answerTo({ role, path, name }: Question): Promise<unknown> {
  const { default: exported } = await import(path)
  if (role === 'upgrade') {
    if (!Array.isArray(exported?.classes)) {
      throw new Refusal(
        'Malformed',
        `${name}: its default export must be made by defineUpgrade({ version, description, classes })`
      )
    }
    return exported
  }
  if (role === 'specification') {
    const { observersOf } = await import('../../../src/spec/judge.ts')
    // JSON would lose bytes and large integers.
    return serialize(observersOf(exported)).toString('base64')
  }
  if (typeof exported !== 'function') {
    const what = { class: 'the class', transform: 'the transform function', schedule: 'the schedule function' }[role]
    throw new Refusal(
      'Malformed',
      `${name}: its default export must be ${what}; it is ${exported === undefined ? 'missing' : typeof exported}`
    )
  }
  return role === 'class' ? staticsOf(exported) : null
}

/** @param exported a class */
export function staticsOf(exported: any): Statics {
  const { methods, calls, intercepts, metrics } = exported
  const implemented = implementedBy(exported.prototype)
  const { form } = exported
  return {
    methods,
    calls,
    intercepts,
    metricsFault: metricsFault(metrics),
    implemented,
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
            laws: lawsOf(exported, form)
          }
        }
      : {})
  }
}

function lawsOf({ prototype, methods }: any, form: StateForm): FormReport {
  const report = tryForm(form)
  if (isAsync(prototype.valid) && !Object.hasOwn(Object(methods), 'valid')) report.broken.push(ASYNCHRONOUS_VALID)
  return report
}

async function answerAll(questions: Question[]): Promise<Outcome> {
  const found: unknown[] = []
  for (const question of questions) {
    try {
      found.push(await answerTo(question))
    } catch (error) {
      const { name, message } = error as Error
      // The built upgrade has its own copy of the class Refusal, so `instanceof` does not work.
      if (typeof (error as Refusal).code === 'string' && (error as Refusal).code === name)
        return { ok: false, name, message }
      return { ok: false, name: 'Malformed', message: `${question.name}: importing it failed: ${message}` }
    }
  }
  return { ok: true, found }
}

/** Resources of a process without work: its channel and its outputs. */
const IDLE_RESOURCES: ReadonlySet<string> = new Set(['PipeWrap', 'TTYWrap'])

if (process.argv[2] === '--inspect' && process.argv[1] === import.meta.filename && process.send !== undefined) {
  process.on('message', async (questions: Question[]) => {
    const outcome = await answerAll(questions)
    const isBusy = process.getActiveResourcesInfo().some((one) => !IDLE_RESOURCES.has(one))
    process.send!({ ...outcome, isBusy } satisfies Answer)
  })
  process.on('disconnect', () => process.exit())
}
