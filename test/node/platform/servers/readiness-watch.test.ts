/** What a peer learns from the `ready` hook of a server (SPEC X4). */
import assert from 'node:assert/strict'
import { setTimeout as delay } from 'node:timers/promises'
import { type Readiness, watchReadiness } from '../../../../node/platform/servers/daemon/readiness-watch.ts'
import { OBJECT } from '../../../src/overlay/lone-peer.ts'
import { ClusterMember } from '../../../src/overlay/rollout/cluster-member.ts'

describe('a "ready" hook that fails', () => {
  it('is published as timed out only for as long as that is the cause', async () => {
    const member = new ClusterMember()
    const published = async (cause: 'own' | 'timeout') => {
      const stop = new AbortController()
      const report = (readiness: Readiness): void => {
        member.step({ type: 'readiness', object: OBJECT, version: member.shown.version, ...readiness, overdue: true })
        stop.abort()
      }
      const probe = async () => ({ code: null, hasRun: true, text: 'no', cause })
      await watchReadiness({ probe, report, isRollingOut: () => false, startMs: 0, signal: stop.signal })
      member.passes(60_000)
      return member.peer.queries.annexOf(member.peer.queries.id).probeTimeouts
    }
    assert.deepEqual(await published('timeout'), { [OBJECT]: true })
    assert.equal(await published('own'), undefined)
  })

  it('X35: a unit that has been stopped for longer than its time for a start gets that time when it is started', async () => {
    const stop = new AbortController()
    const reports: boolean[] = []
    const report = ({ overdue }: Readiness): void => {
      reports.push(overdue)
      if (reports.length === 2) stop.abort()
    }
    const probe = async () => {
      await delay(20)
      return { code: null, hasRun: true, text: 'no' }
    }
    const hasNoProcess = (): boolean => reports.length === 0
    await watchReadiness({ probe, hasNoProcess, report, isRollingOut: () => false, startMs: 5, signal: stop.signal })
    assert.deepEqual(reports, [true, false])
  })
})
