/** Merges the logs that several hosts have of one service, for `upstart logs` without `--host`. */
import { PassThrough } from 'node:stream'
import { Refusal, toRefusal } from '../../../src/errors.ts'
import type { OutputLine } from '../../peer/processes/output-log.ts'

export type HostLine = OutputLine & { host?: string }

/** The lines of a log as they arrive. A log that is not followed has exactly one batch, which names the object. */
export type Batches = AsyncIterable<Batch>
type Batch = { object?: string | undefined; lines: HostLine[] }

export interface HostLogs {
  hosts: readonly string[]
  open(host: string): Promise<Batches>
  warn(text: string): void
}

const readAll = (logs: HostLogs, take: (batch: Batch) => unknown): Promise<void> =>
  readEachHost(logs, async (host) => {
    for await (const { object, lines } of await logs.open(host))
      await take({ object, lines: lines.map((line) => ({ ...line, host })) })
  })

/** A host that fails causes a warning. @throws Refusal if every host fails */
export async function readEachHost(
  { hosts, warn }: Omit<HostLogs, 'open'>,
  read: (host: string) => Promise<void>
): Promise<void> {
  let failures = 0
  const readOrWarn = async (host: string): Promise<void> => {
    const refusal = await read(host).catch(toRefusal)
    if (!(refusal instanceof Refusal)) return
    failures += 1
    if (failures === hosts.length) throw refusal
    warn(`the log of ${host} is missing: ${refusal.problem}`)
  }
  await Promise.all(hosts.map(readOrWarn))
}

/** Yields one batch, in the order of the hosts' clocks. */
export async function* mergeLogs(logs: HostLogs): Batches {
  const batches: Batch[] = []
  await readAll(logs, (batch) => batches.push(batch))
  const lines = batches.flatMap((one) => one.lines).sort((a, b) => Date.parse(a.at) - Date.parse(b.at))
  yield { object: batches[0]?.object, lines }
}

/** Yields the batches in the order of their arrival. */
export function followLogs(logs: HostLogs): Batches {
  const merged = new PassThrough({ objectMode: true })
  readAll(logs, (batch) => new Promise((written) => merged.write(batch, written))).then(
    () => merged.end(),
    (error: Error) => merged.destroy(error)
  )
  return merged
}
