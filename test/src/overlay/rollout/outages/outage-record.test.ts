import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { convertValues } from '../../../../../node/peer/store/earlier-releases.ts'
import { OUTAGE } from '../../../../../src/overlay/rollout/outages/outage-record.ts'
import { OBJECT } from '../../lone-peer.ts'
import { request, stageOf } from '../turn-steps.ts'
import { MOMENTS } from './outage-moments.ts'

const DISKS = JSON.parse(readFileSync(new URL('../../../../fixtures/outages-0.3.0.json', import.meta.url), 'utf8'))

describe('the record of an outage (SPEC X21)', () => {
  for (const { name, reach } of MOMENTS)
    for (const writer of ['release 0.3.0', 'this release'])
      it(`X21: a peer continues what ${writer} has stored, and keeps its permit: ${name}`, () => {
        const member = reach()
        if (writer !== 'this release') {
          member.durable.delete(OUTAGE)
          for (const [key, value] of Object.entries(DISKS[name])) member.durable.set(key, value)
          for (const [key, value] of convertValues(member.durable, 0)) member.durable.set(key, value)
        }
        const { asking } = member.durable.get('permit') as { asking: number }
        const assertHolds = () =>
          assert.deepEqual([member.holdsPermit, member.peer.queries.permit.asking], [true, asking])
        const work = (): void => {
          for (member.exchange(); member.pending.length > 0; member.exchange()) member.answerNext()
        }
        member.restart()
        member.connect()
        member.hearDigest()
        assertHolds()
        work()
        member.probe(true)
        // After the first step, nothing has stopped, so the reversal is all that is left.
        if (!name.endsWith('step 1')) assertHolds()
        request(member, null)
        work()
        member.probe(true, 60_000)
        member.passes(5_000)
        work()
        const { state } = member.peer.queries.objects.get(OBJECT)!
        assert.deepEqual(
          [stageOf(member), member.holdsPermit, state.current!.version, state.handedOver, 'awaitsReady' in state],
          ['waiting', false, name.startsWith('upgrade') ? 2 : 1, undefined, false]
        )
      })
})
