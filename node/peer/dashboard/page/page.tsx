/**
 * The dashboard's entry point: its layout (SPEC W). Every view must work with a keyboard, in
 * both themes and at a width of 360 pixels. Whatever a chart or the map shows must also be available as text.
 */

import { render } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { nameOf } from '../../status/report/peer-status.ts'
import { byUrgency, withStandings } from '../../status/report/service-summary.ts'
import type { Status } from '../../status/report/status.ts'
import { Calls } from './calls.tsx'
import { isStale, type Live, useLive } from './connection.ts'
import {
  Alarms,
  describeSilence,
  Headline,
  OtherConcerns,
  Patches,
  Pauses,
  Silence,
  titleOf,
  Unobserved
} from './headline.tsx'
import { HistoryList } from './history.tsx'
import { Inject } from './inject.tsx'
import { FleetMap } from './map.tsx'
import { Matrix } from './matrix.tsx'
import { Peers } from './peers.tsx'
import { OverTime } from './rollout-chart.tsx'
import { buildPeerRows, shortHash } from './status-summary.ts'
import { Steps } from './steps.tsx'
import { Versions } from './versions.tsx'

function Page() {
  const live = useLive()
  const { status, needsToken, heardAt } = live
  const now = useNow()
  const isSilent = isStale(live, now)
  const ageMs = now - heardAt
  const title = isSilent ? describeSilence(status, ageMs) : status && titleOf(status)
  useEffect(() => {
    document.title = title === null ? 'upstart-peer' : `${title} · upstart-peer`
  }, [title])
  return (
    <>
      <a class="skip" href="#peers">
        Skip to the peers
      </a>
      <header class={isSilent ? 'top lost' : 'top'}>
        <img src="icon.svg" alt="" width="28" height="28" />
        {status !== null && (
          <p>
            Peer <code title={status.peer}>{nameOf(status)}</code>
            <span class="fleet">
              {' '}
              of fleet <code title={status.fleet}>{shortHash(status.fleet)}</code>
            </span>
          </p>
        )}
        <p class={`live ${isSilent ? 'wrong' : 'calm'}`} role="status">
          {isSilent ? 'not connected' : status === null ? 'connecting …' : 'live'}
        </p>
        <Inject />
      </header>
      <main class={isSilent ? 'stale' : undefined}>
        {isSilent && <Silence status={status} ageMs={ageMs} needsToken={needsToken} />}
        {status !== null && <Fleet live={live} status={status} now={now + live.offsetMs} isSilent={isSilent} />}
      </main>
    </>
  )
}

interface FleetProps {
  live: Live
  status: Status
  /** The time on the peer's clock. */
  now: number
  isSilent: boolean
}

function Fleet({ live: { history, samples, heardAt, offsetMs }, status, now, isSilent }: FleetProps) {
  const knownUntil = isSilent ? heardAt + offsetMs : now
  const [chosen, choose] = useState('')
  const rows = buildPeerRows(status)
  const { tally, neighbours, calls, answered, head, alarms, pauses, concerns } = status
  const services = byUrgency(tally.objects, concerns)
  const objects = services.map((one) => one.object)
  const object = objects.includes(chosen) ? chosen : (objects[0] ?? '')
  const heard = history?.items.findLast((one) => one.kind === 'entry')?.at ?? null
  return (
    <>
      {!isSilent && <Headline status={status} />}
      <OtherConcerns concerns={concerns} />
      <Unobserved status={status} />
      <Pauses pauses={pauses} log={status.log} />
      {objects.length > 1 && (
        <label class="choose">
          Show{' '}
          <select value={object} onChange={(event) => choose(event.currentTarget.value)}>
            {services.map((one) => (
              <option key={one.object} value={one.object}>
                {one.className}
              </option>
            ))}
          </select>
        </label>
      )}
      <Steps status={status} object={object} now={now} />
      <Peers status={status} rows={rows} now={now} several={objects.length > 1} />
      <div class="pair">
        <Versions status={status} object={object} />
        <HistoryList history={history && { ...history, items: withStandings(history.items, status) }} now={now} />
      </div>
      <div class="pair">
        <OverTime
          samples={samples}
          object={object}
          now={knownUntil}
          since={heard === null ? null : Date.parse(heard)}
        />
        <FleetMap
          rows={rows.filter((row) => row.object === object || row.object === '')}
          neighbours={neighbours}
          all={tally.objects.find((one) => one.object === object)?.peers ?? 0}
        />
      </div>
      <Calls calls={calls} answered={answered} />
      {head.version > 1 && <Matrix status={status} />}
      <Patches status={status} />
      <Alarms alarms={alarms} now={now} />
    </>
  )
}

const TICK_MS = 1_000

/** Returns the time on the browser's clock, and renders the page again every second. */
function useNow(): number {
  const [, tick] = useState(0)
  useEffect(() => {
    const ticking = setInterval(() => tick((count) => count + 1), TICK_MS)
    return () => clearInterval(ticking)
  }, [])
  return Date.now()
}

render(<Page />, document.body)
