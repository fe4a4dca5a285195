/** The status of a simulated fleet of tills, whose peers find out by themselves which tills are offline (SPEC C52). */
import assert from 'node:assert/strict'
import { statusText } from '../../../../../node/cli/monitoring/status-text.ts'
import { LostPeers } from '../../../../../node/peer/daemon/reports/lost-peers.ts'
import type { Status } from '../../../../../node/peer/status/report/status.ts'
import { statusOf } from '../../../../../node/peer/status/report/status-report.ts'
import { RolloutProgress } from '../../../../../node/peer/status/rollout/rollout-progress.ts'
import { EventKind } from '../../../../../sim/kernel/event-queue.ts'
import type { MakePeer } from '../../../../../sim/machine/peer-interface.ts'
import { Peer } from '../../../../../src/overlay/peer.ts'
import type { Effect, Event } from '../../../../../src/overlay/protocol/events.ts'
import { MINUTE_MS, releasedAt, Tills } from '../../../../sim/tills.ts'

const MAY_BE_OFF_MS = 3 * 86_400_000
const REPORT_MS = 10_000

class Till extends Peer {
  readonly lost: LostPeers = new LostPeers({
    core: this.queries,
    stored: [],
    now: () => this.queries.timeAt(this.queries.now)
  })

  override step(event: Event, now: number): Effect[] {
    const effects = super.step(event, now)
    this.lost.onSettled()
    return effects
  }

  status(laterMs = 0): Status {
    const isUnreachable = (peer: string): boolean => this.lost.isUnreachable(peer)
    return statusOf({
      peer: this.queries,
      now: this.queries.timeAt(this.queries.now) + laterMs,
      tally: new RolloutProgress(isUnreachable).of(this.queries),
      isUnreachable,
      ...{
        release: '0.0.0',
        upMs: releasedAt(2),
        http: null,
        sandbox: { bwrap: 'bwrap' },
        joined: true,
        relaying: undefined
      },
      ...{ problems: [], alarms: [], sent: {}, calls: [], answered: [], guests: [] },
      bundles: { usedBytes: 0, quotaBytes: 1, sentBytes: 0 },
      rollbackIn: () => '',
      failure: () => undefined,
      unavailable: () => ({ unavailableMs: [], unavailableAt: [], cutCalls: 0 }),
      progress: () => 0
    })
  }
}

describe('200 tills, of which a third are offline', function () {
  this.timeout(600_000)
  const peers = new Map<string, Till>()
  const makePeer: MakePeer = (init, ...rest) => {
    const annex = { name: `till-${peers.size + 1}`, release: '0.12.0', reportsAll: true, mayBeOffMs: MAY_BE_OFF_MS }
    const till = new Till({ ...init, annex }, ...rest)
    peers.set(init.peer, till)
    return till
  }

  function runUntil(tills: Tills, untilMs: number): void {
    for (let atMs = tills.now + REPORT_MS; atMs <= untilMs; atMs += REPORT_MS) {
      for (const { id, kernel, index, process } of tills.online)
        kernel.after(0, EventKind.completion, index, process, { type: 'annex', fields: peers.get(id)!.lost.poll() })
      tills.advance(atMs)
    }
  }

  function assertCalm(status: Status): void {
    const text = statusText(status, { columns: 80 })
    assert.ok(text.startsWith('nothing needs you: 133 of 200 peers run version 1; 67 peers are offline'), text)
    assert.deepEqual(status.fleetProblems, [])
    assert.ok(text.split('\n').length <= 24, text)
    assert.doesNotMatch(text, /cannot be reached/)
    assert.equal(
      statusText(status, { all: true }).match(/^till-\d+ .* 1 +offline as allowed \(last seen/gm)?.length,
      67
    )
  }

  it('C52: the status fits on one screen and shows no problem, until may-be-off has passed', () => {
    const tills = new Tills(200, [], { groupSize: 50, writesPerSecond: 0 }, { makePeer })
    // A status cannot show a root that never expires.
    Object.assign(tills.simulator.world.roots[0]!, { expires: Date.UTC(2100, 0) })
    for (const host of tills.hosts.filter((_, at) => at % 3 === 1)) host.crash()
    const asked = peers.get(tills.online[0]!.id)!
    runUntil(tills, releasedAt(2) + MINUTE_MS)
    assertCalm(asked.status())
    assert.equal(asked.status(MAY_BE_OFF_MS).fleetProblems!.filter(({ kind }) => kind === 'unreachable').length, 67)
  })
})
