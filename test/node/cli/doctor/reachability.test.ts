import assert from 'node:assert/strict'
import { unreachedMembers } from '../../../../node/cli/doctor/reachability.ts'
import type { PeerStatus, Status } from '../../../../node/peer/status/report/status.ts'
import { peersInReason } from '../../../../src/format.ts'
import { formatRemedy } from '../../../../src/remedy.ts'
import { FakeFleet } from '../../cli/fake-fleet.ts'

const HUB = '12D3KooWhub00001'
const ONE = '12D3KooWone00001'
const TWO = '12D3KooWtwo00001'

/** Builds the status of one peer from its connections and its knowledge of each other peer. */
function statusOf(peer: string, connected: readonly string[], about: Record<string, Partial<PeerStatus>>): Status {
  const { status } = new FakeFleet()
  const common = { ...status.peers[0]!, group: 'g', missed: false, objects: {}, addresses: ['/ip4/10.0.0.1/tcp/4001'] }
  const peers = Object.entries(about).map(([id, change]) => {
    const isConnected = id === peer || connected.includes(id)
    return { ...common, peer: id, self: id === peer, connected: isConnected, ...change }
  })
  return { ...status, peer, neighbours: [...connected], peers }
}
const addressed = (addresses: Record<string, string[]>): Record<string, Partial<PeerStatus>> =>
  Object.fromEntries(Object.entries(addresses).map(([peer, one]) => [peer, { addresses: one }]))

describe('members that a peer cannot reach (SPEC J12)', () => {
  /** Both other peers are connected to the hub, but not to each other. */
  function star(about: Record<string, Partial<PeerStatus>>, unreached: PeerStatus['unreached'] = null): Status[] {
    const seen = (other: string) => ({ ...about, [other]: { ...about[other], missed: true, unreached } })
    return [statusOf(ONE, [HUB], seen(TWO)), statusOf(HUB, [ONE, TWO], about)]
  }

  it('J12: a member that others can reach is running, so the fix is never to exclude it', () => {
    const outer = ['/ip4/203.0.113.1/tcp/4001']
    const silent = { cause: 'silent' as const, text: 'no answer' }
    const cases: [cause: string, statuses: Status[], text: RegExp, fix: RegExp][] = [
      ['no-address', star(addressed({ [HUB]: outer, [ONE]: outer, [TWO]: [] })), /no address/, /--announce/],
      [
        'loopback',
        star(addressed({ [HUB]: outer, [ONE]: ['/ip4/127.0.0.1/tcp/1'], [TWO]: ['/ip4/127.0.0.1/tcp/2'] })),
        /announces 127\.0\.0\.1/,
        /--listen/
      ],
      [
        'shared-address',
        star(addressed({ [HUB]: outer, [ONE]: ['/ip4/172.17.0.2/tcp/4001'], [TWO]: ['/ip4/172.17.0.2/tcp/4001'] })),
        /172\.17\.0\.2 port 4001/,
        /--announce/
      ],
      [
        'silent',
        star(addressed({ [HUB]: outer, [ONE]: ['/ip4/10.0.0.2/tcp/4001'], [TWO]: ['/ip4/10.0.0.3/tcp/4001'] }), silent),
        /10\.0\.0\.3 port 4001/,
        /firewalls/
      ]
    ]
    for (const [cause, statuses, text, fix] of cases) {
      const [member, ...others] = unreachedMembers(statuses)
      assert.deepEqual([member?.peer, member?.cause, others], [TWO, cause, []])
      assert.match(member!.text, text)
      assert.match(formatRemedy(member!.remedy), fix)
      assert.doesNotMatch(formatRemedy(member!.remedy), /exclude/)
    }
  })

  it('J12: a member that responds to the command counts as running', () => {
    const about = { [ONE]: {}, [TWO]: { missed: true }, [HUB]: {} }
    const own = { [TWO]: { addresses: ['/ip4/10.0.0.2/tcp/4001'] } }
    const [member] = unreachedMembers([statusOf(ONE, [HUB], about), statusOf(TWO, [], own)])
    assert.match(formatRemedy(member!.remedy), /because it is running/)
    assert.equal(member!.text, `cannot be reached by ${peersInReason(ONE)}`)
  })

  it('J12: every peer that misses a running member is named', () => {
    const about = { [ONE]: {}, [TWO]: { missed: true }, [HUB]: {} }
    const own = statusOf(TWO, [], { [TWO]: { addresses: ['/ip4/10.0.0.2/tcp/4001'] } })
    const [member] = unreachedMembers([statusOf(ONE, [HUB], about), statusOf(HUB, [ONE], about), own])
    assert.equal(member!.text, `cannot be reached by ${peersInReason(ONE, HUB)}`)
  })

  it('J12: a member that no peer reaches is down, and exclusion is suggested only if several peers agree', () => {
    const about = { [ONE]: {}, [TWO]: { missed: true }, [HUB]: {} }
    const unreached = { cause: 'refused' as const, text: '10.0.0.1 port 4001 refuses connections' }
    const own = statusOf(ONE, [HUB], { ...about, [TWO]: { missed: true, unreached } })
    const [alone] = unreachedMembers([own])
    assert.match(formatRemedy(alone!.remedy), /upstart explain \w+ --peer/)
    const [stranger] = unreachedMembers([own, statusOf(HUB, [ONE], about)])
    assert.match(
      formatRemedy(stranger!.remedy),
      /upstart leave two00001$/,
      'it is on no roster, so it cannot be excluded'
    )
    own.rosters = [{ group: 'g', number: 1, members: [ONE, TWO, HUB], disputed: false, excluded: [] }]
    const [member] = unreachedMembers([own, statusOf(HUB, [ONE], about)])
    assert.equal(member?.text, `cannot be reached: ${unreached.text}`)
    assert.match(formatRemedy(member!.remedy), /: upstart exclude two00001 --group g$/)
  })

  it('J12: a roster member that a permit waits for, and of which no peer has a record, has never been seen', () => {
    const waiting = { phase: 'waiting', reason: 'any words', why: { kind: 'permit', peers: [TWO] } }
    const status = statusOf(HUB, [ONE], { [HUB]: {}, [ONE]: { objects: { Cart: waiting } as never } })
    const [never] = unreachedMembers([
      { ...status, rosters: [{ group: 'g', number: 1, members: [HUB, ONE, TWO], disputed: false, excluded: [] }] }
    ])
    assert.deepEqual([never?.peer, never?.cause], [TWO, 'never-seen'])
    assert.match(formatRemedy(never!.remedy), new RegExp(`upstart exclude ${TWO} --group g$`))
  })

  it('J12: peers that left, were excluded, or are reachable by all are not reported', () => {
    const about = { [ONE]: {}, [TWO]: { missed: true, left: true, gone: true }, [HUB]: {} }
    assert.deepEqual(unreachedMembers([statusOf(ONE, [HUB], about)]), [])
    const excluded = { ...about, [TWO]: { missed: true, excluded: true, gone: true } }
    assert.deepEqual(unreachedMembers([statusOf(ONE, [HUB], excluded)]), [])
    assert.deepEqual(unreachedMembers([statusOf(ONE, [HUB, TWO], { [ONE]: {}, [TWO]: {}, [HUB]: {} })]), [])
  })
})
