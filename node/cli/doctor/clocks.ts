/** Finds wrong clocks by comparing each peer's clock with the time on which most clocks agree. */
import { formatDuration } from '../../../src/schedule/duration.ts'
import { CLOCK_FIX, nameIn } from '../../peer/status/report/peer-status.ts'
import type { Status } from '../../peer/status/report/status.ts'
import { bad, concerning, type Finding, good, poor } from './finding.ts'

/** If a clock is off by more than this, time-based schedules hold the upgrade back. */
const BAD_MS = 5 * 60_000
const POOR_MS = 30_000

export interface Clock {
  status: Status
  /** How far the peer's clock is ahead of this host's clock. */
  aheadMs: number
}

/**
 * Returns the majority's time as an offset from this host's clock. This host only breaks ties. It has no vote of its own,
 * because it may be the host of the examined peer.
 */
function agreedMs(clocks: readonly Clock[]): { aheadMs: number; votes: number } {
  const near = ({ aheadMs }: Clock): Clock[] => clocks.filter((one) => Math.abs(one.aheadMs - aheadMs) <= POOR_MS)
  const [best] = clocks
    .map((one) => ({ aheadMs: one.aheadMs, votes: near(one).length }))
    .sort((a, b) => b.votes - a.votes || Math.abs(a.aheadMs) - Math.abs(b.aheadMs))
  return best!
}

const offText = (offMs: number): string => `${formatDuration(Math.abs(offMs))} ${offMs < 0 ? 'behind' : 'ahead of'}`

export function clockFindings(own: Clock, neighbours: readonly Clock[]): Finding[] {
  const agreed = neighbours.length === 0 ? { aheadMs: 0, votes: 0 } : agreedMs([own, ...neighbours])
  const whom =
    neighbours.length === 0
      ? 'this host'
      : `${agreed.votes > 1 ? 'most' : 'this host and some'} of ${neighbours.length + 1} peers`
  const off = (clock: Clock): number => Math.round(clock.aheadMs - agreed.aheadMs)
  const found = [ofClock(own, finding(off(own), 'its clock', whom))]
  for (const one of neighbours.filter((clock) => Math.abs(off(clock)) > POOR_MS)) {
    const name = nameIn(one.status, one.status.peer)
    found.push(ofClock(one, finding(off(one), `the clock of ${name}`, whom)))
  }
  // Peers use their own clocks, but commands that are signed on this host are timestamped with this host's clock.
  if (agreed.votes > 1 && Math.abs(agreed.aheadMs) > POOR_MS) {
    const text = `the clock of this host is ${offText(-agreed.aheadMs)} ${whom}: pauses that are signed here will expire at the wrong time`
    found.push(poor('clock', text, 'synchronize it (chrony, systemd-timesyncd)'))
  }
  return found
}

const ofClock = ({ status: { peer } }: Clock, found: Finding): Finding =>
  concerning(found, { kind: 'clock', subject: { peer } })

function finding(offMs: number, whose: string, whom: string): Finding {
  if (Math.abs(offMs) <= POOR_MS) return good('clock', `${whose} agrees with ${whom}`)
  const text = `${whose} is ${offText(offMs)} ${whom}`
  return Math.abs(offMs) > BAD_MS
    ? bad('clock', `${text}: time-based schedules are blocked`, CLOCK_FIX)
    : poor('clock', text, CLOCK_FIX)
}
