/** Measures how many calls an overloaded object completes in time, both for clients and through a gateway. */
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { CallRequest } from '../../../../node/index.ts'
import { freePort } from '../../../harness/daemons.ts'
import { allAt, LiveFleet, until } from '../../../harness/fleet.ts'
import { type Caller, isOver, newCaller, spreadOf } from './alternating.ts'
import type { Offered } from './caller.ts'
import type { Topic } from './table.ts'
import { atLeast, atMost, type Row } from './table.ts'

/** The work per call. It is long enough that the machine can still send and reject ten times the object's capacity. */
const WORK_MS = 10
/** The duration of each flood of calls. */
const SECONDS = 4
/** The offered loads, as multiples of the object's capacity. */
const TIMES = [0.8, 1, 2, 10] as const
/** The call rate of a second, quiet client that runs during the flood. */
const QUIET_PER_SECOND = 20
const busy: CallRequest = { class: 'Busy', version: 1, method: 'work', args: [WORK_MS], timeoutMs: 1_000 }

export const overload: Topic = async (pace) => {
  const fleet = await LiveFleet.create()
  const port = await freePort()
  const sides: Caller[] = [newCaller(), newCaller(), newCaller()]
  const [client, gateway, quiet] = sides as [Caller, Caller, Caller]
  try {
    const daemon = await fleet.spawn('callee', 'g0', [], { flags: ['--gateway', `Busy@1=127.0.0.1:${port}`] })
    const operator = await fleet.client(daemon.addresses)
    await operator.injectUpgrade(await fleet.pack('', fileURLToPath(new URL('./busy', import.meta.url))))
    await until('it serves', async () => allAt(await operator.status(), 'Busy', 1, 1))
    const root = join(fleet.directory, 'root.json')
    await client.call.connectClient(root, daemon.addresses)
    await quiet.call.connectClient(root, daemon.addresses)
    await gateway.call.connectGateway(port)
    const rows = new Map<string, number[]>()
    const p99Ms: number[] = []
    const note = (what: string, value: number) => rows.set(what, [...(rows.get(what) ?? []), value])
    for (let round = 0; !isOver(pace, round); round++) {
      for (const [name, side] of [
        ['programs', client],
        ['the gateway', gateway]
      ] as const) {
        const { perSecond } = await side.call.run({ inFlight: 16, bytes: 0, calls: 300 }, busy)
        for (const times of TIMES) {
          const flood = side.call.offer(busy, Math.round(times * perSecond), SECONDS)
          const other = quiet.call.offer(busy, QUIET_PER_SECOND, SECONDS)
          const [flooded, rest] = await Promise.all([flood, other])
          report(`${times} × by ${name}`, perSecond, flooded, rest)
          note(
            `answered in time at ${times} × the load, ${name}`,
            sum(flooded) / SECONDS / perSecond / Math.min(1, times)
          )
          if (times < 1) p99Ms.push(flooded.p99Us / 1000)
          note(`of another program's, at ${times} × by ${name}`, sum(rest) / SECONDS / QUIET_PER_SECOND)
        }
      }
    }
    const found: Row[] = [...rows].map(([what, values]) => ({
      what,
      baseline: what.startsWith('of') ? 'its calls' : 'the most that it can',
      ...atLeast(0.9, spreadOf(values))
    }))
    const p99 = { what: `p99 at ${TIMES[0]} × the load`, baseline: 'none', ...atMost(50, spreadOf(p99Ms), 'ms') }
    return { rows: [p99, ...found], figures: [] }
  } finally {
    await Promise.all(sides.map((side) => side.end()))
    await fleet.close()
  }
}

const sum = ({ inTime }: Offered): number => inTime.reduce((total, one) => total + one, 0)

/** Prints the results for each second to stderr, in addition to the table. */
function report(what: string, perSecond: number, { inTime, failures, p99Us }: Offered, rest: Offered): void {
  const ends = Object.entries(failures).map(([name, count]) => `${count} ${name}`)
  const texts = [
    `${inTime.join(', ')} in time a second, of ${Math.round(perSecond)} that it can`,
    `p99 ${Math.round(p99Us / 1000)} ms`,
    ...ends,
    `another program: ${rest.inTime.join(', ')}`
  ]
  console.error(`${what}: ${texts.join('; ')}`)
}
