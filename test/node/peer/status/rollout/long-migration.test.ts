/** What the status says while a peer takes long to install a release (SPEC U34). */
import assert from 'node:assert/strict'
import { assess } from '../../../../../node/peer/status/problems/assessment.ts'
import { FakeFleet } from '../../../cli/fake-fleet.ts'

/** Returns the entry of the status, as JSON. @param others the versions that the other peers run */
function describeDuring(phase: 'transforming' | 'proving', version: number, ...others: number[]): string {
  const { status } = new FakeFleet()
  const peer = status.peers[0]!
  const record = peer.objects['IntSet']!
  const since = Date.parse(status.at) / 1000 - 60
  status.log.push({ ...status.log[0]!, version: 2, hash: 'b'.repeat(64), fromServiceFile: true })
  status.peers = [
    { ...peer, objects: { IntSet: { ...record, version, phase, target: 2, since, serving: false } } },
    ...others.map((one, at) => ({
      ...peer,
      peer: `other-${at}`,
      objects: { IntSet: { ...record, version: one, phase: 'idle' as const } }
    }))
  ]
  const entries = assess(status, []).concerns.map((one) => JSON.stringify(one))
  return entries.find((one) => one.includes('does not serve on')) ?? assert.fail(entries.join('\n'))
}

describe('a long migration in the status', () => {
  it('U34: offers a correction only while no peer has installed the version', () => {
    assert.match(describeDuring('transforming', 1), /migration to version 2 is still running.*abort.*a correction/)
    const slow = describeDuring('transforming', 1, 2)
    assert.match(slow, /abort/)
    assert.doesNotMatch(slow, /a correction/)
  })

  it('U34: does not call a slow first start a migration', () => {
    assert.match(describeDuring('proving', 0), /because version 2 has not finished starting/)
  })
})
