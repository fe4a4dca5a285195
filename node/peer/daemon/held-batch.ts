/**
 * Holds a batch that could not be committed because the disk is full, and buffers the events that arrive until the batch is
 * stored (SPEC D40). The core must not step in the meantime, because its state is ahead of the disk.
 *
 * Memory use stays bounded no matter how long the disk is full. Gossip is dropped, since anti-entropy resends it. Each report
 * replaces the previous report on the same subject, and call statistics are added up. Events that complete an effect are always
 * kept.
 */

import type { Batch } from '../../../src/overlay/batch.ts'
import type { AnnexFields } from '../../../src/overlay/protocol/annex.ts'
import { addSamples } from '../../../src/overlay/protocol/call-sample.ts'
import type { Event } from '../../../src/overlay/protocol/events.ts'
import { RouteWindow } from '../../../src/overlay/protocol/route-window.ts'

const DROPPED: ReadonlySet<Event['type']> = new Set([
  'message',
  'receiving',
  'published',
  'found',
  'head-seen',
  'unreached',
  'attributed',
  'wake'
])
const REPLACED: ReadonlySet<Event['type']> = new Set([
  'called',
  'wanted',
  'readiness',
  'addresses',
  'provided',
  'provisions',
  'data-use',
  'route-words'
])

export class HeldBatch {
  readonly batch: Batch
  /** Peers whose messages were dropped. */
  readonly ignored = new Set<string>()
  readonly #events = new Map<unknown, Event>()
  #annex: AnnexFields = {}

  constructor(batch: Batch) {
    this.batch = batch
  }

  keep(event: Event): void {
    if (event.type === 'message') this.ignored.add(event.from)
    if (DROPPED.has(event.type)) return
    if (event.type === 'annex') {
      this.#annex = { ...this.#annex, ...event.fields }
      return
    }
    // If a session both began and ended while the batch was held, the core is never told about it.
    if (event.type === 'disconnected' && this.#events.delete(`connected ${event.peer}`)) return
    const key = subjectKey(event)
    const earlier = this.#events.get(key)
    this.#events.delete(key)
    this.#events.set(
      key,
      event.type === 'measured' && earlier?.type === 'measured' ? addWindows(earlier, event) : event
    )
  }

  /** Returns the buffered events in order, to be passed to the core once the batch is stored. */
  events(): Event[] {
    return [...this.#events.values(), { type: 'annex', fields: this.#annex }, { type: 'wake' }]
  }
}

type Measured = Extract<Event, { type: 'measured' }>

function addWindows(earlier: Measured, later: Measured): Measured {
  const sum = (field: 'probes' | 'failedProbes' | 'rejected' | 'abandoned') =>
    (earlier[field] ?? later[field]) === undefined ? {} : { [field]: (earlier[field] ?? 0) + (later[field] ?? 0) }
  const routes = new RouteWindow()
  for (const one of [...(earlier.routes ?? []), ...(later.routes ?? [])]) routes.add(one)
  return {
    ...earlier,
    ...later,
    ...(later.routes && { routes: routes.list() }),
    ...sum('probes'),
    ...sum('failedProbes'),
    ...sum('rejected'),
    ...sum('abandoned'),
    ...addSamples({ durations: [], ...earlier }, { durations: [], ...later })
  }
}

function subjectKey(event: Event): unknown {
  if (event.type === 'measured') return `measured ${event.object} ${event.attempt}`
  if (event.type === 'connected') return `connected ${event.peer}`
  if (event.type === 'load') return `load ${event.below}`
  if (!REPLACED.has(event.type)) return event
  return [event.type, 'object' in event && event.object, 'version' in event && event.version].join(' ')
}
