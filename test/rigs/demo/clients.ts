/** The clients of the demo and of `scripts/hosts`, run by a `Worker`: they use the example's store at both of its versions. */
import { type Client, type Credentials, createClient } from '../../../node/client.ts'
import { Generator } from '../../../src/prng.ts'
import { type Key, Load, type Subject, type Waits, WrongValue } from '../../harness/load.ts'

export type Version = 1 | 2

export interface Progress {
  written: number
  read: number
  calls: Record<Version, number>
  failed: number
  longestMs: number
}

export interface LoadReport {
  /** Operations of the whole run: filling, load and check. */
  calls: { version: number; outcome: string; count: number }[]
  /** Calls repeated with the same id. */
  repeated: number
  /** While the load ran, by the version called. */
  waits: Record<Version, Waits>
  /** Keys with an acknowledged write. */
  acknowledged: number
  /** One sentence for each key that was found with a wrong value. */
  lost: string[]
  /** Errors of failed calls. */
  failures: string[]
}

export const IDLE: Progress = { written: 0, read: 0, calls: { 1: 0, 2: 0 }, failed: 0, longestMs: 0 }

/** Keys of a namespace that only version 2 knows: the future SO stores them, the TF passes them on. */
const NAMED_KEYS = 200
const CART = /^cart-/
const namespaceOf = (key: string): string => (CART.test(key) ? 'carts' : 'default')
/** Calls would rather wait than fail. */
const TIMEOUT_MS = 30_000
const PATIENCE_MS = 90_000
/** The load leaves most of two cores to the fleet, which starts three processes a peer. */
const PAUSE_MS = 120
const WORKERS_FOR_EACH_GROUP = 8
const MOST_WORKERS = 16

interface Found {
  value: string
  version: string
}

export const store: Subject<string | null> = {
  absent: null,
  write: (_state, _version, value) => value,
  read: (state) => state,
  className: (version) => (version === 1 ? 'KV' : 'KV2'),
  canDelete: (version) => version === 1,
  async get(call, version, key) {
    if (version === 1) return (await call('get', key)) as string | null
    return ((await call('get', namespaceOf(key), key)) as Found | null)?.value ?? null
  },
  async set(call, version, key, value) {
    if (version === 1) return void (await (value === null ? call('delete', key) : call('put', key, value)))
    const found = (await call('get', namespaceOf(key), key)) as Found | null
    const outcome = await call('compareAndSet', namespaceOf(key), key, found?.version ?? null, value)
    // One operation at a time uses a key.
    if (!(outcome as { ok: boolean }).ok)
      throw new WrongValue(`${key} changed between a read and a write, although only one client uses it`)
  }
}

let client: Client
let load: Load<string | null>

/** @param patient calls that were not executed, or whose outcome is unknown, are repeated */
export async function open(init: {
  root: string
  peers: string[]
  groups: string[]
  keys: number
  patient: boolean
  credentials?: Credentials | undefined
}): Promise<void> {
  const { root, peers, groups, keys, patient, credentials } = init
  client = await createClient({ root, peers, credentials })
  const key = (name: string, index: number, versions?: number[]): Key => ({
    name,
    to: { group: groups[index % groups.length]!, key: name },
    ...(versions && { versions })
  })
  load = new Load({
    ...{ client, subject: store, random: new Generator(keys) },
    keys: [
      ...Array.from({ length: keys }, (_, index) => key(`key-${String(index).padStart(5, '0')}`, index)),
      ...Array.from({ length: NAMED_KEYS }, (_, index) => key(`cart-${index}`, index, [2]))
    ],
    ...{ workers: Math.min(WORKERS_FOR_EACH_GROUP * groups.length, MOST_WORKERS), pauseMs: PAUSE_MS },
    ...{ timeoutMs: TIMEOUT_MS, patienceMs: patient ? PATIENCE_MS : 0 }
  })
}

export const fill = (): Promise<void> => load.fill(1)
export const start = (versions: Version[]): Promise<void> => load.start(versions)
export const stop = (): Promise<void> => load.stop()

export function progress(): Progress {
  const calls = outcomes()
  const count = (of: typeof calls) => of.reduce((sum, one) => sum + one.count, 0)
  return {
    written: load.ledger.keys.length,
    read: load.reads,
    calls: { 1: count(calls.filter((one) => one.version === 1)), 2: count(calls.filter((one) => one.version === 2)) },
    failed: count(calls.filter(({ outcome }) => outcome !== 'ok')),
    longestMs: Math.max(load.waits(1).longestMs, load.waits(2).longestMs)
  }
}

/** Reads every key at every version that knows it. */
export async function check(): Promise<LoadReport> {
  await load.check([1, 2])
  return {
    calls: outcomes(),
    repeated: load.repeated,
    waits: { 1: load.waits(1), 2: load.waits(2) },
    acknowledged: load.ledger.keys.length,
    lost: [...load.ledger.wrong.values()],
    failures: [...load.failures.keys()].slice(0, 20)
  }
}

export async function close(): Promise<void> {
  await client?.close()
}

const outcomes = (): LoadReport['calls'] =>
  [...load.outcomes].map(([name, count]) => {
    const [version, outcome] = name.split(' ')
    return { version: Number(version), outcome: outcome!, count }
  })
