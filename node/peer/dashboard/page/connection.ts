/** Keeps the page connected to its peer, and notices when that peer falls silent (SPEC W13). */
import { useEffect, useState } from 'preact/hooks'
import type { History } from '../../status/report/history.ts'
import type { Status } from '../../status/report/status.ts'
import { countsOf, type Sample } from '../../status/rollout/rollout-timeline.ts'
import { HEARTBEAT_MS } from '../heartbeat.ts'

export interface Live {
  status: Status | null
  history: History | null
  samples: readonly Sample[]
  /** When the peer last confirmed the status, on the browser's clock. */
  heardAt: number
  /** How far the peer's clock is ahead of the browser's, in milliseconds. */
  offsetMs: number
  /** Whether the connection has failed or fallen silent since `heardAt`. */
  isLost: boolean
  needsToken: boolean
}

/** The query has the token, if there is one. */
const EVENTS = `/api/events/abridged${location.search}`
const SILENCE_MS = 3 * HEARTBEAT_MS
const RECONNECT_MS = 3_000
const MAX_SAMPLES = 2_000

/** Timers stand still while a laptop sleeps, so the age of the data counts too. */
export const isStale = ({ isLost, heardAt }: Live, now: number): boolean => isLost || now - heardAt > SILENCE_MS

/** Unicode bidirectional control characters. A string from another peer could use them to reorder the surrounding text. */
const DIRECTING = /[\u202a-\u202e\u2066-\u2069]/g
const parse = (text: string): unknown =>
  JSON.parse(text, (_, value) => (typeof value === 'string' ? value.replace(DIRECTING, '\ufffd') : value))

export function useLive(): Live {
  const [live, setLive] = useState<Live>({
    status: null,
    history: null,
    samples: [],
    heardAt: Date.now(),
    offsetMs: 0,
    isLost: false,
    needsToken: false
  })
  useEffect(() => subscribe(setLive), [])
  return live
}

/** @returns a function that ends the subscription */
function subscribe(update: (change: (known: Live) => Live) => void): () => void {
  let events: EventSource | undefined
  let timer: ReturnType<typeof setTimeout> | undefined
  const change = (part: Partial<Live>) => update((known) => ({ ...known, ...part }))

  function close(): void {
    clearTimeout(timer)
    events?.close()
  }

  function reopenAfter(delayMs: number): void {
    close()
    timer = setTimeout(open, delayMs)
  }

  function onLost(): void {
    change({ isLost: true })
    reopenAfter(RECONNECT_MS)
  }

  /** Neither a peer that hangs nor a tunnel that has died closes the connection. */
  function awaitEvent(): void {
    clearTimeout(timer)
    timer = setTimeout(onLost, SILENCE_MS)
  }

  function onHeard(): void {
    change({ heardAt: Date.now(), isLost: false, needsToken: false })
    // A hidden tab still shows its title. It polls, because a browser has only six connections for all tabs of one peer.
    if (document.hidden) reopenAfter(HEARTBEAT_MS)
    else awaitEvent()
  }

  function onStatus(status: Status): void {
    const offsetMs = Date.parse(status.at) - Date.now()
    update((known) => ({ ...known, status, offsetMs, samples: withSample(known.samples, status) }))
    onHeard()
  }

  function onError(): void {
    const wasRefused = events?.readyState === EventSource.CLOSED
    onLost()
    if (!wasRefused) return
    // An event source does not tell why it was refused.
    fetch(EVENTS, { method: 'HEAD' }).then(
      ({ status }) => change({ needsToken: status === 401 }),
      () => change({ needsToken: false })
    )
  }

  function open(): void {
    const source = new EventSource(EVENTS)
    const on = (name: string, receive: (value: never) => void) =>
      source.addEventListener(name, (event) => receive(parse(event.data) as never))
    on('course', (samples: Sample[]) => change({ samples }))
    on('history', (history: History) => change({ history }))
    on('status', onStatus)
    on('heartbeat', onHeard)
    source.onerror = onError
    events = source
    awaitEvent()
  }

  open()
  return close
}

/** Adds a sample if the counts have changed. */
function withSample(samples: readonly Sample[], { tally, at }: Status): readonly Sample[] {
  const objects = countsOf(tally)
  if (JSON.stringify(samples.at(-1)?.objects) === JSON.stringify(objects)) return samples
  return [...samples.slice(-MAX_SAMPLES), { at: Date.parse(at), objects }]
}
