/**
 * Measures the load that many browsers put on the group that stores the seats. Usage: `scripts/bench changes [--browsers N]
 * [--seats N] [--seconds N]`
 *
 * Three members run in this process, without a network, and five seats are booked per second. It compares three approaches:
 * each browser reads all seats every second, each browser polls for changes, or one web server polls for all browsers
 * (examples/seats/page.ts). It prints the calls, the requests between members, the values returned, and the CPU time, all per
 * second.
 */
import { parseArgs } from 'node:util'
import { Hall } from '../../../examples/seats/page.ts'
import Seats from '../../../examples/seats/v1/seats.ts'
import { createTestGroup, type TestPeer } from '../../../node/authoring/testing/index.ts'

const { values } = parseArgs({
  options: {
    browsers: { type: 'string', default: '1000' },
    seats: { type: 'string', default: '500' },
    seconds: { type: 'string', default: '1' }
  }
})
const browsers = Number(values.browsers)
const seats = Number(values.seats)
const seconds = Number(values.seconds)

const BOOKINGS = 5

const counted = { calls: 0, questions: 0, values: 0 }

class CountedSeats extends Seats {
  override replicaLook(question: Parameters<Seats['replicaLook']>[0]): Promise<unknown> {
    counted.questions += 1
    return super.replicaLook(question)
  }
  override async hall(after?: string): ReturnType<Seats['hall']> {
    const page = await super.hall(after)
    counted.calls += 1
    counted.values += page.length
    return page
  }
  override async news(after?: string): ReturnType<Seats['news']> {
    const news = await super.news(after)
    counted.calls += 1
    counted.values += news.changed.length
    return news
  }
}

async function listing(peer: TestPeer): Promise<void> {
  const group = peer.object<typeof Seats>('Seats', 1)
  for (let page = await group.hall(); page.length > 0; page = await group.hall(page.at(-1)![0]));
}

const group = await createTestGroup({ classes: { Seats: { object: CountedSeats } }, peers: 3 })
const peerOf = (browser: number): TestPeer => group.peers[browser % 3]!
const groupAt = (browser: number) => peerOf(browser).object<typeof Seats>('Seats', 1)
let booked = 0
const book = () => groupAt(booked).book(`seat ${booked++ % seats}`, `guest ${booked}`)
for (let seat = 0; seat < seats; seat++) await book()

/** Returns a position in the change feed that is just after the last booking. */
async function present(): Promise<string> {
  let news = await groupAt(0).news()
  do news = await groupAt(0).news(news.after)
  while (news.changed.length > 0)
  return news.after
}
const positions: string[] = Array.from({ length: browsers }, () => '').fill(await present())
const hall = new Hall(groupAt(0))
await hall.update()
await hall.update()
const ways: [name: string, askers: number, way: (browser: number) => Promise<unknown>][] = [
  ['each browser reads all seats', browsers, (browser) => listing(peerOf(browser))],
  [
    'each browser asks for changes',
    browsers,
    async (browser) => {
      positions[browser] = (await groupAt(browser).news(positions[browser])).after
    }
  ],
  ['the server of the page asks for changes', 1, () => hall.update()]
]
const rows = []
for (const [name, askers, way] of ways) {
  // Catch up first, so that the bookings made for the previous approach are not counted.
  if (way !== ways[0]![2]) await Promise.all(Array.from({ length: askers }, (_, asker) => way(asker)))
  Object.assign(counted, { calls: 0, questions: 0, values: 0 })
  const before = process.cpuUsage()
  for (let second = 0; second < seconds; second++) {
    for (let change = 0; change < BOOKINGS; change++) await book()
    await Promise.all(Array.from({ length: askers }, (_, asker) => way(asker)))
  }
  const { user, system } = process.cpuUsage(before)
  const perSecond = Object.values(counted).map((count) => Math.round(count / seconds))
  rows.push([name, ...perSecond, `${((user + system) / 1000 / seconds).toFixed(1)} ms`])
}
await group.close()
const lines = [
  ['', 'calls', 'questions among members', 'values', 'CPU time'],
  ['---', '---', '---', '---', '---'],
  ...rows
]
process.stdout.write(`${lines.map((line) => `| ${line.join(' | ')} |`).join('\n')}\n`)
