import { join } from 'node:path'
import type { RunningPeer } from '../../../../node/index.ts'
import { DEFAULT_LIMITS } from '../../../../src/overlay/protocol/peer-defaults.ts'
import { allAt, FIXTURES, LiveFleet, until } from '../../../harness/fleet.ts'
import { delta, type Outsider, outsider, recordOf } from '../../../harness/outsider.ts'

/** The number of hostile peers, which exceeds a peer's neighbour slots for strangers. */
const HOSTILE = 2 * DEFAULT_LIMITS.degreeMax

describe('a peer among hostile neighbours (SPEC O2, O7; real libp2p)', function () {
  this.timeout(120_000)
  let fleet: LiveFleet
  let victim: RunningPeer
  let honest: RunningPeer
  const outsiders: Outsider[] = []

  beforeEach(async () => {
    fleet = await LiveFleet.create()
    // The peers are in different groups, because members of one group always stay neighbours.
    victim = await fleet.embed('p0', 'g0')
    honest = await fleet.embed('p1', 'g1')
    const client = await fleet.client()
    await fleet.rosters(client, 2)
    await client.injectUpgrade(await fleet.pack('', join(FIXTURES, 'v1')))
    await until('version 1 serves', () => [victim, honest].every((one) => allAt(one.status(), 'IntSet', 1, 2)))
  })
  afterEach(async () => {
    await Promise.all(outsiders.splice(0).map(({ network }) => network.close()))
    await fleet.close()
  })

  async function comes(): Promise<Outsider> {
    const one = await outsider(fleet.keys.trust.fleet, victim)
    outsiders.push(one)
    return one
  }
  const ask = (one: Outsider) => {
    const record = recordOf(fleet.keys.trust, one.key)
    one.network.send(victim.id, { kind: 'neighbour', what: 'ask', urgent: true, record })
  }
  const second = async () => await fleet.client(honest.addresses())

  it('eclipse: a peer learns of a new version although silent hostile peers keep taking all neighbour slots', async () => {
    for (let index = 0; index < HOSTILE; index++) await comes()
    // The honest peer is evicted too, but it reconnects at once because it has no other neighbour.
    const isHostile = (peer: string) => outsiders.some(({ key }) => key.peer === peer)
    await until('all neighbours but one are hostile', () => {
      for (const one of outsiders) ask(one)
      const { neighbours } = victim.status()
      return (
        neighbours.length >= DEFAULT_LIMITS.degreeMax && neighbours.filter(isHostile).length >= neighbours.length - 1
      )
    })
    const { head } = victim.status()
    const withheld = setInterval(() => {
      for (const one of outsiders) {
        ask(one)
        one.network.send(victim.id, { kind: 'summary', head, statements: '0.0', records: '', census: '' })
      }
    }, 200)
    try {
      await (await second()).injectUpgrade(await fleet.pack('', join(FIXTURES, 'direct')))
      await until(
        'the victim upgrades',
        () => allAt(victim.status(), 'IntSet', 2, 2),
        60_000,
        () => [victim.status().neighbours.length, victim.status().objects['IntSet']]
      )
    } finally {
      clearInterval(withheld)
    }
  })

  it('slow retrieval: a neighbour announces the bundle and never sends it; it is fetched elsewhere', async () => {
    const one = await comes()
    ask(one)
    await until('it is a neighbour', () =>
      one.heard.some((message) => message.kind === 'neighbour' && message.what === 'accept')
    )
    const file = await fleet.pack('', join(FIXTURES, 'direct'))
    const { sha256 } = file.envelope.content.bundle
    one.network.send(victim.id, delta({ entries: [file.envelope.bytes] }))
    one.network.send(victim.id, { kind: 'have', bundle: sha256, pieces: new Uint8Array([1]) })
    await until('it is asked for the piece', () => one.heard.some((message) => message.kind === 'want'))
    await (await second()).injectUpgrade(file)
    await until('the victim upgrades', () => allAt(victim.status(), 'IntSet', 2, 2), 60_000)
  })
})
