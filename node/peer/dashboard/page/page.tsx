/**
 * The dashboard's entry point: its layout and its live connection to the peer (SPEC W). Every view must work with a keyboard, in
 * both themes and at a width of 360 pixels. Whatever a chart or the map shows must also be available as text.
 */

import { render } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import type { History } from '../../status/report/history.ts'
import { nameOf } from '../../status/report/peer-status.ts'
import { byUrgency, withStandings } from '../../status/report/service-summary.ts'
import type { Status } from '../../status/report/status.ts'
import { countsOf, type Sample } from '../../status/rollout/rollout-timeline.ts'
import { Calls } from './calls.tsx'
import { Alarms, Headline, OtherConcerns, Patches, Pauses, titleOf, Unobserved } from './headline.tsx'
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
  const { status, isConnected, needsToken } = live
  useEffect(() => {
    document.title = status === null ? 'upstart-peer' : `${titleOf(status)} · upstart-peer`
  })
  return (
    <>
      <a class="skip" href="#peers">
        Skip to the peers
      </a>
      <header class="top">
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
        <p class={`live ${isConnected ? 'calm' : 'wrong'}`} role="status">
          {isConnected ? 'live' : status === null ? 'connecting …' : 'not connected; showing the last known status'}
        </p>
        <Inject />
      </header>
      <main>
        {needsToken && (
          <p role="alert">
            This fleet is private, and this address has no valid token. Open the address that{' '}
            <code>upstart status --verbose</code> prints when it asks this peer.
          </p>
        )}
        {status !== null && <Fleet live={live} status={status} />}
      </main>
    </>
  )
}

function Fleet({ live: { history, samples }, status }: { live: Live; status: Status }) {
  const now = useNow(status)
  const [chosen, choose] = useState('')
  const rows = buildPeerRows(status)
  const { tally, neighbours, calls, answered, head, alarms, pauses, concerns } = status
  const services = byUrgency(tally.objects, concerns)
  const objects = services.map((one) => one.object)
  const object = objects.includes(chosen) ? chosen : (objects[0] ?? '')
  const heard = history?.items.findLast((one) => one.kind === 'entry')?.at ?? null
  return (
    <>
      <Headline status={status} />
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
      <Peers rows={rows} now={now} several={objects.length > 1} />
      <div class="pair">
        <Versions status={status} object={object} />
        <HistoryList history={history && { ...history, items: withStandings(history.items, status) }} now={now} />
      </div>
      <div class="pair">
        <OverTime samples={samples} object={object} now={now} since={heard === null ? null : Date.parse(heard)} />
        <FleetMap
          rows={rows.filter((row) => row.object === object || row.object === '')}
          neighbours={neighbours}
          all={tally.objects.find((one) => one.object === object)?.peers ?? 0}
        />
      </div>
      <Calls calls={calls} answered={answered} />
      {head.version > 1 && <Matrix head={head} log={status.log} calls={calls} />}
      <Patches status={status} />
      <Alarms alarms={alarms} now={now} />
    </>
  )
}

const TICK_MS = 1_000

/** Returns the current time on the peer's clock, which may differ from the browser's clock. */
function useNow({ at }: Status): number {
  const reported = Date.parse(at)
  const [ahead, setAhead] = useState(0)
  useEffect(() => {
    const begun = performance.now()
    setAhead(0)
    const ticking = setInterval(() => setAhead(performance.now() - begun), TICK_MS)
    return () => clearInterval(ticking)
  }, [reported])
  return reported + ahead
}

interface Live {
  status: Status | null
  history: History | null
  samples: readonly Sample[]
  isConnected: boolean
  needsToken: boolean
}

const NOTHING: Live = { status: null, history: null, samples: [], isConnected: false, needsToken: false }
/** The query has the token, if there is one. */
const EVENTS = `/api/events/abridged${location.search}`
const RECONNECT_MS = 3_000
const MAX_SAMPLES = 2_000

/** Unicode bidirectional control characters. A string from another peer could use them to reorder the surrounding text. */
const DIRECTING = /[\u202a-\u202e\u2066-\u2069]/g
const parse = (text: string): unknown =>
  JSON.parse(text, (_, value) => (typeof value === 'string' ? value.replace(DIRECTING, '\ufffd') : value))

/** Subscribes to the peer's events while the browser tab is visible. */
function useLive(): Live {
  const [live, setLive] = useState<Live>(NOTHING)
  useEffect(() => {
    let events: EventSource | undefined
    let timer: ReturnType<typeof setTimeout> | undefined
    const change = (part: Partial<Live>) => setLive((known) => ({ ...known, ...part }))
    const close = () => {
      clearTimeout(timer)
      events?.close()
      events = undefined
    }
    const open = () => {
      close()
      events = new EventSource(EVENTS)
      const on = (name: string, receive: (value: never) => void) =>
        events?.addEventListener(name, (event) => receive(parse((event as MessageEvent<string>).data) as never))
      events.onopen = () => change({ needsToken: false })
      on('course', (samples: Sample[]) => change({ samples }))
      on('history', (history: History) => change({ history }))
      on('status', (status: Status) =>
        setLive((known) => ({ ...known, status, samples: withSample(known.samples, status), isConnected: true }))
      )
      events.onerror = () => {
        change({ isConnected: false })
        // The browser reconnects by itself, unless the peer refused the connection.
        if (events?.readyState !== EventSource.CLOSED) return
        timer = setTimeout(open, RECONNECT_MS)
        // An event source does not tell why it was refused.
        fetch(EVENTS, { method: 'HEAD' }).then(
          ({ status }) => change({ needsToken: status === 401 }),
          () => change({ needsToken: false })
        )
      }
    }
    const update = () => (document.hidden ? close() : open())
    document.addEventListener('visibilitychange', update)
    update()
    return () => {
      document.removeEventListener('visibilitychange', update)
      close()
    }
  }, [])
  return live
}

/** Adds a sample if the counts have changed. */
function withSample(samples: readonly Sample[], { tally, at }: Status): readonly Sample[] {
  const objects = countsOf(tally)
  if (JSON.stringify(samples.at(-1)?.objects) === JSON.stringify(objects)) return samples
  return [...samples.slice(-MAX_SAMPLES), { at: Date.parse(at), objects }]
}

render(<Page />, document.body)
