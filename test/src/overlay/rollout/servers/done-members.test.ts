/** Which members a `beforeStop` hook is told to be done (SPEC X7). */
import assert from 'node:assert/strict'
import type { PeerRecord } from '../../../../../src/overlay/protocol/record.ts'
import { describeDone } from '../../../../../src/overlay/rollout/servers/done-members.ts'
import { OBJECT } from '../../lone-peer.ts'
import { B, C, ClusterMember } from '../cluster-member.ts'
import { order, request } from '../turn-steps.ts'

function listDone({ commands: [hook] }: ClusterMember): string[] | undefined {
  assert.equal(hook?.command, 'hand-over')
  return hook.done?.map(({ name }) => name)
}

describe('the members that are done', () => {
  it('X7: in an upgrade, they run the new version', () => {
    const member = new ClusterMember()
    member.release({ beforeStop: true })
    member.others({ version: 2 }, [C])
    member.prepare()
    member.answer('warm')
    assert.deepEqual(listDone(member), [C])
  })

  it('X7: in maintenance, they are the members among the peers that the command names', () => {
    const member = new ClusterMember({ beforeStop: true })
    request(member, { done: [B, 'peer-of-another-group'] })
    assert.deepEqual(listDone(member), [B])
  })

  it('X7: in a restart, they have completed the same run', () => {
    const member = new ClusterMember({ beforeStop: true })
    const result = { object: OBJECT, sequence: 1, isReload: false, isLast: false, outcome: 'done', reason: '' } as const
    member.others({ restarts: [{ ...result, run: 76 }] }, [B])
    member.others({ restarts: [{ ...result, run: 77 }] }, [C])
    order(member, { run: 77 })
    member.answer('check')
    member.exchange()
    assert.deepEqual(listDone(member), [C])
  })

  it('are described by their names, and by the addresses that lead to their own hosts', () => {
    const addresses = [
      '/ip4/127.0.0.1/tcp/4001',
      '/ip4/203.0.113.2/tcp/4001',
      '/ip4/203.0.113.2/udp/4001/quic-v1',
      '/ip6/2001:db8::2/tcp/4001',
      '/dns4/db-2.example/tcp/4001',
      '/dns4/two words/tcp/4001',
      '/ip4/203.0.113.9/tcp/4001/p2p/relay/p2p-circuit'
    ]
    const record = { addresses } as unknown as PeerRecord
    assert.deepEqual(describeDone([{ peer: B, record, annex: { name: 'db-2' }, isConnected: true }]), [
      { name: 'db-2', hosts: ['203.0.113.2', '2001:db8::2', 'db-2.example'] }
    ])
  })
})
