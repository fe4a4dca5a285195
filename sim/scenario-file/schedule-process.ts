/**
 * Runs the module of a custom condition, in the confined process that `confined-schedule.ts` starts. It exchanges lines of JSON
 * with the simulator, and imports no other file, because it may read none.
 */
import { readSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { fileURLToPath } from 'node:url'
import { createContext, runInContext, Script } from 'node:vm'

/** The simulator notes which of these a function uses, so the process asks for them only then. */
export type Variable = 'now' | 'callsPerSecond' | 'random'
export type Reply = { value?: unknown } | { failure: string } | { reads: Variable }

/** A peer allows a function the same time. The limit also ends a process whose simulator has been killed. */
const TIME_LIMIT_MS = 10_000
const MAX_LINE_BYTES = 64 * 1024 * 1024
const NEWLINE = 10

/** Exchanges values over blocking descriptors. The two sides take turns, so a line is never followed by another. */
export class LineChannel {
  readonly #input: number
  readonly #output: number
  readonly #buffer = Buffer.allocUnsafe(64 * 1024)

  constructor(input: number, output: number) {
    this.#input = input
    this.#output = output
  }

  /** If the other process has exited, the next `receive` says so. */
  send(value: unknown): void {
    try {
      writeFileSync(this.#output, `${JSON.stringify(value)}\n`)
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EPIPE') throw error
    }
  }

  /** Returns undefined if the other process has exited. */
  receive(): unknown {
    const parts: Buffer[] = []
    for (let total = 0; parts.at(-1)?.at(-1) !== NEWLINE;) {
      const length = readSync(this.#input, this.#buffer)
      total += length
      if (length === 0 || total > MAX_LINE_BYTES) return undefined
      parts.push(Buffer.from(this.#buffer.subarray(0, length)))
    }
    return JSON.parse(Buffer.concat(parts).toString())
  }
}

/** The result of a promise. It has neither field while the promise is pending. */
interface Settled {
  value?: unknown
  error?: unknown
}

/** This runs inside the context, because a promise job joins the queue of the context in which its handler was created. */
const WATCH = `(promise) => {
  const settled = {}
  promise.then((value) => { settled.value = value }, (error) => { settled.error = error })
  return settled
}`
const EMPTY_SCRIPT = new Script('')

/**
 * Evaluates a bundled module and returns its default export as a synchronous function, because a run never yields. The module
 * gets a context with its own queue of promise jobs, which any script in that context empties.
 * @throws Error if the default export is not a function
 */
function evaluateModule(text: string): (facts: object) => unknown {
  const context = createContext({}, { microtaskMode: 'afterEvaluate' })
  const builtIn = new Set<string>(runInContext('Object.getOwnPropertyNames(globalThis)', context))
  // A new context has only the globals of the language, and its console prints nothing.
  builtIn.delete('console')
  for (const name of Object.getOwnPropertyNames(globalThis))
    if (!builtIn.has(name)) Object.defineProperty(context, name, { get: () => Reflect.get(globalThis, name) })
  const made: { exports: { default?: unknown } } = { exports: {} }
  runInContext(`(module, exports, require) => {${text}\n}`, context)(made, made.exports, createRequire(import.meta.url))
  const exported = made.exports.default
  if (typeof exported !== 'function') throw new Error('the default export of the module is not a function')
  const watch: (promise: unknown) => Settled = runInContext(WATCH, context)
  return (facts) => {
    const returned = exported(facts)
    if (typeof returned?.then !== 'function') return returned
    const settled = watch(returned)
    EMPTY_SCRIPT.runInContext(context)
    if ('error' in settled) throw settled.error
    if ('value' in settled) return settled.value
    throw new Error('it awaits a timer or I/O, which the simulator cannot run')
  }
}

/** The first request is the text of the module, and each later one has the facts of a call. */
function serve(channel: LineChannel): void {
  const read = (reads: Variable): unknown => {
    channel.send({ reads })
    return channel.receive()
  }
  const variables: PropertyDescriptorMap = {
    now: { get: () => read('now'), enumerable: true },
    callsPerSecond: { get: () => read('callsPerSecond'), enumerable: true },
    random: { value: () => read('random'), enumerable: true }
  }
  let decide: (facts: object) => unknown
  const handle = (request: string | object): unknown => {
    if (typeof request !== 'string') return decide(Object.defineProperties(request, variables))
    decide = evaluateModule(request)
    return undefined
  }
  const limited = createContext({ handle })
  const call = new Script('handle(request)')
  channel.send({})
  for (limited['request'] = channel.receive(); limited['request'] !== undefined; limited['request'] = channel.receive())
    try {
      channel.send({ value: call.runInContext(limited, { timeout: TIME_LIMIT_MS }) })
    } catch (error) {
      channel.send({ failure: (error as Error | undefined)?.message ?? String(error) })
    }
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  serve(new LineChannel(3, 4))
  // A timer of the module must not keep the process alive.
  process.exit()
}
