/**
 * The clients of one region, run by a `Worker`. They have their own keys in every group, and use each group independently, so
 * that a group that is out of reach does not stop the calls to the others.
 */
import { type Client, type Credentials, createClient } from '../../../../node/client.ts'
import { Generator } from '../../../../src/prng.ts'
import { type Key, Load } from '../../../harness/load.ts'
import { store, type Version } from '../../demo/clients.ts'

const PAUSE_MS = 1_500
const TIMEOUT_MS = 20_000
/** A call is retried for longer than a region is cut off. */
const PATIENCE_MS = 240_000

export interface ClientsInit {
  region: string
  root: string
  credentials: Credentials
  peers: string[]
  groups: string[]
  keysPerGroup: number
}

export interface ClientsReport {
  calls: number
  retries: number
  acknowledged: number
  longestWaitMs: number
  /** One sentence for each kind of failed call, and for each key that was found with a wrong value. */
  failures: string[]
  lost: string[]
}

let client: Client
let loads: Load<string | null>[] = []

export async function open({ region, root, credentials, peers, groups, keysPerGroup }: ClientsInit): Promise<void> {
  client = await createClient({ root, peers, credentials })
  loads = groups.map((group, seed) => {
    const name = `${region}-${group}`
    const names = Array.from({ length: keysPerGroup }, (_, index) => `${name}-${index}`)
    const keys = names.map((key): Key => ({ name: key, to: { group, key } }))
    const pace = { workers: 1, pauseMs: PAUSE_MS, timeoutMs: TIMEOUT_MS, patienceMs: PATIENCE_MS }
    return new Load({ name, client, subject: store, random: new Generator(seed), keys, ...pace })
  })
}

export async function fill(): Promise<void> {
  for (const load of loads) await load.fill(1)
}

export async function start(versions: Version[]): Promise<void> {
  await Promise.all(loads.map((load) => load.start(versions)))
}

const sum = (counts: readonly number[]): number => counts.reduce((total, count) => total + count, 0)

export const countAcknowledged = (): number => sum(loads.map(({ ledger }) => ledger.acknowledged))

/** Stops the calls, and reads every key at both versions. */
export async function audit(): Promise<ClientsReport> {
  await Promise.all(loads.map((load) => load.stop()))
  for (const load of loads) await load.check([1, 2])
  return {
    calls: sum(loads.flatMap(({ outcomes }) => [...outcomes.values()])),
    retries: sum(loads.map(({ repeated }) => repeated)),
    acknowledged: countAcknowledged(),
    longestWaitMs: Math.max(...loads.flatMap((load) => [load.waits(1).longestMs, load.waits(2).longestMs])),
    failures: loads.flatMap(({ failures }) => [...failures.keys()]),
    lost: loads.flatMap(({ ledger }) => [...ledger.wrong.values()])
  }
}

export async function close(): Promise<void> {
  await client?.close()
}
