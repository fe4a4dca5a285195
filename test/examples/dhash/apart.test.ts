/** Tries the hash table's scheduling function in every state of a ring of six, where all peers know the same facts. */
import assert from 'node:assert/strict'
import apart from '../../../examples/dhash/apart.ts'
import { listSuccessors } from '../../../examples/dhash/ring.ts'
import { scheduleContext } from '../../../node/authoring/testing/index.ts'

const RING = listSuccessors(
  [...'abcdef'].map((peer) => ({ peer })),
  ''
)
const STATES = {
  waiting: {},
  upgraded: { version: 2 },
  stopped: { serving: false },
  down: { reachable: false }
} as const
type State = keyof typeof STATES

const listRings = (size: number): State[][] =>
  size === 0
    ? [[]]
    : listRings(size - 1).flatMap((ring) => (Object.keys(STATES) as State[]).map((state) => [...ring, state]))

function decide(states: readonly State[]): (State | 'going')[] {
  const peers = RING.map((one, at) => ({ ...one, ...STATES[states[at]!] }))
  const goes = (at: number): boolean =>
    'go' in apart(scheduleContext({ self: peers[at]!, group: peers.toSpliced(at, 1) }))
  return states.map((state, at) => (state === 'waiting' && goes(at) ? 'going' : state))
}

describe('the scheduling function of the hash table', () => {
  it('stops one replica of a block at a time, and never the last one', () => {
    for (const ring of listRings(RING.length).map(decide))
      for (const at of ring.keys()) {
        const replicas = [0, 1, 2].map((back) => ring.at(at - back)!)
        if (!replicas.includes('going')) continue
        const count = (...states: string[]): number => replicas.filter((one) => states.includes(one)).length
        assert.equal(count('going', 'stopped'), 1, ring.join())
        assert(count('waiting', 'upgraded') > 0, ring.join())
      }
  })

  it('lets a peer go on while at most one is down', () => {
    const idle = listRings(RING.length).filter((ring) => ring.includes('waiting') && !ring.includes('stopped'))
    for (const ring of idle)
      if (ring.indexOf('down') === ring.lastIndexOf('down')) assert(decide(ring).includes('going'), ring.join())
  })
})
