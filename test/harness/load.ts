/**
 * Clients that write and read keys at every served version. They compare each response with a ledger of
 * acknowledged writes, and of writes whose outcome is unknown.
 */
import { setTimeout as delay } from 'node:timers/promises'
import type { Client } from '../../node/client.ts'
import { CallError } from '../../src/errors.ts'
import type { Generator } from '../../src/prng.ts'
import type { CallRequest, Value } from '../../src/versions/author-api.ts'

/** Describes how the versions of a key-value class relate to each other. */
export interface Model<State> {
  /** State of a key that was never written. */
  readonly absent: State
  /** Returns the state after a write at a version. A null value is a deletion. */
  write(state: State, version: number, value: string | null): State
  /** Returns the result of a read at a version. */
  read(state: State, version: number): string | null
}

/** Describes how to call a key-value class. */
export interface Subject<State> extends Model<State> {
  className(version: number): string
  canDelete(version: number): boolean
  get(call: Call, version: number, key: string): Promise<string | null>
  set(call: Call, version: number, key: string, value: string | null): Promise<void>
}
type Call = (method: string, ...args: Value[]) => Promise<Value>

/** A subject throws this if a response proves that a key has a wrong value. The load records that key, and continues. */
export class WrongValue extends Error {}

/** Tracks the possible states of each key. Only one operation uses a key at a time, so a read must return one of these states. */
export class Ledger<State> {
  readonly #model: Model<State>
  readonly #possible = new Map<string, readonly State[]>()
  readonly #used = new Set<string>()
  /** A description for each key that was found in an unexpected state. */
  readonly wrong = new Map<string, string>()
  acknowledged = 0
  /** The number of writes whose outcome is unknown. Their keys are not written again, because the write may still take effect. */
  inDoubt = 0

  constructor(model: Model<State>) {
    this.#model = model
  }

  get keys(): string[] {
    return [...this.#possible.keys()]
  }

  /** Runs `use` with exclusive access to the key. Does nothing if another operation is using the key. */
  async alone(key: string, use: () => Promise<void>): Promise<void> {
    if (this.#used.has(key)) return
    this.#used.add(key)
    if (await use().then(() => !this.#isInDoubt(key))) this.#used.delete(key)
  }

  /** @param send resolves to whether the write is known to have been executed */
  async write(key: string, version: number, value: string | null, send: () => Promise<boolean>): Promise<void> {
    const before = this.#of(key)
    const after = before.map((state) => this.#model.write(state, version, value))
    this.#possible.set(key, [...before, ...after])
    if (await send()) {
      this.#possible.set(key, after)
      this.acknowledged += 1
    } else this.inDoubt += 1
  }

  check(key: string, version: number, found: string | null): void {
    const expected = this.#of(key).map((state) => this.#model.read(state, version))
    if (expected.includes(found)) return
    const texts = [...new Set(expected)].map((one) => JSON.stringify(one))
    this.wrong.set(
      key,
      `a read of ${key} at version ${version} found ${JSON.stringify(found)}, not ${texts.join(' or ')}`
    )
  }

  #of(key: string): readonly State[] {
    return this.#possible.get(key) ?? [this.#model.absent]
  }

  #isInDoubt(key: string): boolean {
    return this.#of(key).length > 1
  }
}

export interface Key {
  name: string
  /** The target that holds the key. */
  to: NonNullable<CallRequest['to']>
  /** The versions that support the key. @default all */
  versions?: readonly number[]
}

export interface LoadInit<State> {
  /** The prefix of the call ids. Loads that call the same object need different names. @default load */
  name?: string
  client: Client
  subject: Subject<State>
  keys: readonly Key[]
  random: Generator
  workers: number
  /** Pause of a worker between two calls. */
  pauseMs: number
  /** The timeout of one call. */
  timeoutMs: number
  /** For this long, a call that was not executed or whose outcome is unknown is retried with the same id. */
  patienceMs: number
}

export interface Waits {
  calls: number
  medianMs: number
  p99Ms: number
  longestMs: number
}

const REPEATED: ReadonlySet<string> = new Set(['Unavailable', 'OutcomeUnknown', 'DeadlineExceeded'])
const REPEAT_MS = 100
/** The number of concurrent calls while all keys are written or read. Concurrent calls share their syncs. */
const AT_ONCE = 64
/** The fraction of writes that are deletions. */
const DELETIONS = 0.1

export class Load<State> {
  readonly ledger: Ledger<State>
  /** Calls by version and outcome, as `2 ok`. */
  readonly outcomes = new Map<string, number>()
  /** Errors of failed calls. */
  readonly failures = new Map<string, number>()
  /** The latencies of the workers' calls by version, in milliseconds. */
  readonly #waitsMs = new Map<number, number[]>()
  readonly #init: LoadInit<State>
  #workers: Promise<void>[] = []
  #versions: readonly number[] = []
  repeated = 0
  reads = 0
  #calls = 0

  constructor(init: LoadInit<State>) {
    this.#init = init
    this.ledger = new Ledger(init.subject)
  }

  /** Writes every key once. */
  async fill(version: number): Promise<void> {
    const known = this.#init.keys.filter((key) => isKnown(key, version))
    await each(known, (key) => this.ledger.alone(key.name, () => this.#write(key, version, `first ${key.name}`)))
  }

  /** Keeps writing and reading at these versions until `stop`, or another `start`. */
  async start(versions: readonly number[]): Promise<void> {
    await this.stop()
    this.#versions = versions
    this.#workers = Array.from({ length: this.#init.workers }, async () => {
      while (this.#versions === versions) {
        await this.#operate()
        await delay(this.#init.pauseMs)
      }
    })
  }

  async stop(): Promise<void> {
    this.#versions = []
    await Promise.all(this.#workers.splice(0))
  }

  /** Reads every written key at each of these versions that supports the key. @returns the number of successful reads */
  async check(versions: readonly number[]): Promise<number> {
    const before = this.reads
    const written = new Set(this.ledger.keys)
    const wanted = this.#init.keys
      .filter(({ name }) => written.has(name))
      .flatMap((key) => versions.filter((one) => isKnown(key, one)).map((version) => ({ key, version })))
    await each(wanted, async ({ key, version }) => {
      if (!(await this.#read(key, version)))
        this.ledger.wrong.set(key.name, `no answer for ${key.name} at version ${version}`)
    })
    return this.reads - before
  }

  /** Resolves when a read at this version succeeds. */
  async answers(to: Key['to'], version: number): Promise<void> {
    const found = await this.#attempt({ name: 'nothing', to }, version, (call) =>
      this.#init.subject.get(call, version, 'nothing')
    )
    if (found === undefined) throw new Error(`no answer from ${JSON.stringify(to)} within ${this.#init.patienceMs} ms`)
  }

  waits(version: number): Waits {
    const sorted = (this.#waitsMs.get(version) ?? []).toSorted((a, b) => a - b)
    const at = (share: number): number => sorted[Math.floor(share * (sorted.length - 1))] ?? 0
    return { calls: sorted.length, medianMs: at(0.5), p99Ms: at(0.99), longestMs: at(1) }
  }

  async #operate(): Promise<void> {
    const { random, keys, subject } = this.#init
    const key = random.pick(keys)
    const version = random.pick(this.#versions)
    if (!isKnown(key, version)) return
    await this.ledger.alone(key.name, async () => {
      if (random.chance(0.5)) await this.#read(key, version)
      else {
        const isDeletion = subject.canDelete(version) && random.chance(DELETIONS)
        await this.#write(key, version, isDeletion ? null : `${version}.${this.#calls}`)
      }
    })
  }

  async #write(key: Key, version: number, value: string | null): Promise<void> {
    const { subject } = this.#init
    await this.ledger.write(key.name, version, value, async () => {
      const done = await this.#attempt(key, version, (call) => subject.set(call, version, key.name, value))
      return done !== undefined
    })
  }

  /** @returns whether the read succeeded */
  async #read(key: Key, version: number): Promise<boolean> {
    const found = await this.#attempt(key, version, (call) => this.#init.subject.get(call, version, key.name))
    if (found === undefined) return false
    this.ledger.check(key.name, version, found.result)
    this.reads += 1
    return true
  }

  /** Returns undefined if the call failed, its outcome is unknown, or the subject has found a wrong value. */
  async #attempt<Result>(
    { name, to }: Key,
    version: number,
    use: (call: Call) => Promise<Result>
  ): Promise<{ result: Result } | undefined> {
    const { subject, timeoutMs } = this.#init
    const begunMs = performance.now()
    const isTimed = this.#versions.length > 0
    let outcome = 'ok'
    try {
      const request = { class: subject.className(version), version, to, timeoutMs }
      return { result: await use((method, ...args) => this.#call({ ...request, method, args })) }
    } catch (error) {
      if (error instanceof WrongValue) {
        this.ledger.wrong.set(name, error.message)
        return undefined
      }
      if (!(error instanceof CallError)) throw error
      outcome = error.name
      count(this.failures, `${error.name}: ${error.message}`)
      return undefined
    } finally {
      count(this.outcomes, `${version} ${outcome}`)
      if (isTimed) {
        if (!this.#waitsMs.has(version)) this.#waitsMs.set(version, [])
        this.#waitsMs.get(version)!.push(performance.now() - begunMs)
      }
    }
  }

  async #call(request: CallRequest): Promise<Value> {
    const { name = 'load', client, patienceMs } = this.#init
    this.#calls += 1
    const id = `${name}-${this.#calls}`
    for (const endMs = performance.now() + patienceMs; ;) {
      try {
        return await client.call({ ...request, id })
      } catch (error) {
        if (!REPEATED.has((error as Error).name) || performance.now() >= endMs) throw error
        this.repeated += 1
        await delay(REPEAT_MS)
      }
    }
  }
}

const isKnown = ({ versions }: Key, version: number): boolean => versions === undefined || versions.includes(version)

function count(counts: Map<string, number>, what: string): void {
  counts.set(what, (counts.get(what) ?? 0) + 1)
}

async function each<Item>(items: readonly Item[], use: (item: Item) => Promise<unknown>): Promise<void> {
  const left = items.values()
  const next = async (): Promise<void> => {
    for (const item of left) await use(item)
  }
  await Promise.all(Array.from({ length: AT_ONCE }, next))
}

export interface TimedCall {
  /** On the clock of `performance.now()`. */
  begunMs: number
  tookMs: number
  error: string | null
}

/** Starts calls at a fixed interval, without waiting for responses. @returns a function that stops the calls and resolves to all of them */
export function callSteadily(call: () => Promise<unknown>, everyMs: number): () => Promise<TimedCall[]> {
  const calls: Promise<TimedCall>[] = []
  const timer = setInterval(() => {
    const begunMs = performance.now()
    const end = (error: string | null): TimedCall => ({ begunMs, tookMs: performance.now() - begunMs, error })
    const ended = call().then(
      () => end(null),
      (error: Error) => end(`${error.name}: ${error.message}`)
    )
    calls.push(ended)
  }, everyMs)
  return async () => {
    clearInterval(timer)
    return await Promise.all(calls)
  }
}
