/**
 * Keeps the history of the problems that this peer has seen, and passes its events on to the notifier (SPEC C81).
 *
 * The events, the open problems and the undelivered notifications are one file, which is replaced atomically. After a crash, a
 * notification may therefore be sent twice, but is not lost. The file is not part of the store, because a damaged history must
 * not keep the peer from starting, and a full disk must not keep it from noting that the disk is full.
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Logger } from 'pino'
import { z } from 'zod'
import { hasCode } from '../../../../src/error-codes.ts'
import { writeAtomically } from '../../../base/files/whole-file.ts'
import { obstacle } from '../../../base/os/system-errors.ts'
import type { NotifyFormat } from '../../config/notify-target.ts'
import type { NotificationTest } from '../../network/operator-protocol.ts'
import type { OwnProblem } from '../../status/problems/kinds.ts'
import type { FleetEvent } from '../../status/report/history.ts'
import type { Status } from '../../status/report/status.ts'
import { EventTracker, type TrackerState } from './event-tracker.ts'
import { hostMarkSchema } from './host-events.ts'
import { type Notification, Notifier, type NotifierInit, toNotification } from './notifier.ts'

export const MAX_EVENTS = 1000
/** When the history is full, a subject with more events than this loses its oldest event first. */
const EVENTS_PER_SUBJECT = 20

const FILE = 'history.json'
const FORMAT = 1

interface Stored extends TrackerState {
  events: FleetEvent[]
  undelivered: Notification[]
}

const eventSchema = z.looseObject({ at: z.iso.datetime(), event: z.string(), id: z.string(), text: z.string() })
const severitySchema = z.enum(['bad', 'poor', 'asks'])
const storedSchema = z.object({
  format: z.literal(FORMAT),
  events: z.array(eventSchema),
  undelivered: z.array(eventSchema),
  open: z.array(
    z.looseObject({
      id: z.string(),
      summary: z.string(),
      since: z.iso.datetime(),
      severity: severitySchema,
      announced: severitySchema.nullable()
    })
  ),
  restarts: z.record(z.string(), z.number()),
  hosts: z.record(z.string(), hostMarkSchema).default({}),
  newest: z.string().nullable(),
  rollingOut: z.array(z.string())
})

export interface FleetHistoryInit {
  /** The data directory. */
  data: string
  /** The value of `--notify`. */
  notify: string | null
  /** @default auto */
  notifyFormat?: NotifyFormat
  log: Logger
  /** @default the notifier's own values */
  timing?: NotifierInit['timing']
}

export class FleetHistory {
  /** Undefined without `--notify`. */
  readonly #notifier: Notifier | undefined
  readonly #file: string
  readonly #log: Logger
  readonly #tracker: EventTracker
  readonly #events: FleetEvent[]
  /** The tracker's state as it was last written. */
  #writtenState: string
  #isDirty = false
  #isUnwritable = false

  constructor({ data, notify, notifyFormat: format = 'auto', log, timing }: FleetHistoryInit) {
    this.#file = join(data, FILE)
    this.#log = log
    const stored = this.#read()
    this.#tracker = new EventTracker(stored)
    this.#events = stored?.events ?? []
    this.#writtenState = stored === undefined ? '' : JSON.stringify(this.#tracker.state)
    const onSettled = (): void => {
      this.#isDirty = true
      this.#write()
    }
    if (notify !== null)
      this.#notifier = new Notifier({
        target: notify,
        format,
        environment: process.env,
        undelivered: stored?.undelivered ?? [],
        log,
        onSettled,
        timing
      })
  }

  /** The events, oldest first. */
  get events(): FleetEvent[] {
    return this.#events.toSorted((a, b) => a.at.localeCompare(b.at))
  }

  /** Called once in each report interval. */
  observe(status: Status): void {
    const { recorded, announced } = this.#tracker.observe(status)
    for (const event of recorded) this.#add(event)
    this.#notifier?.enqueue(announced.map((event) => toNotification(event, status)))
    this.#isDirty ||= recorded.length > 0
    this.#write()
  }

  /** Records the turns and tasks that the next observation would find, so that an operator sees the task that they have just run. */
  catchUp(status: Status): void {
    for (const event of this.#tracker.findHostEvents(status)) this.#add(event)
    this.#write()
  }

  /** Reports notifications that cannot be delivered, since an operator would otherwise take silence for good news. */
  problems(): OwnProblem[] {
    const detail = this.#notifier?.failure
    return detail === undefined ? [] : [{ kind: 'notify', subject: {}, severity: 'poor', facts: {}, detail }]
  }

  async testNotification(status: Status): Promise<NotificationTest> {
    if (this.#notifier === undefined) return { outcome: 'unset', text: 'the peer has no "notify" setting' }
    const { isDelivered, text } = await this.#notifier.sendTest(status)
    return { outcome: isDelivered ? 'delivered' : 'failed', text }
  }

  close(): void {
    this.#notifier?.close()
  }

  /** One problem that comes and goes all night must not push everything else out of the history. */
  #add(event: FleetEvent): void {
    const events = this.#events
    events.push(event)
    if (events.length <= MAX_EVENTS) return
    const noisiest = [...Map.groupBy(events, ({ id }) => id).values()].reduce((a, b) => (b.length > a.length ? b : a))
    events.splice(noisiest.length > EVENTS_PER_SUBJECT ? events.indexOf(noisiest[0]!) : 0, 1)
  }

  #read(): Stored | undefined {
    try {
      return storedSchema.parse(JSON.parse(readFileSync(this.#file, 'utf8'))) as unknown as Stored
    } catch (error) {
      if (hasCode(error, 'ENOENT')) return undefined
      const reason = error instanceof SyntaxError || error instanceof z.ZodError ? 'it is damaged' : obstacle(error)
      this.#log.warn({ file: this.#file, reason }, 'the history of problems cannot be read, so it starts afresh')
      return undefined
    }
  }

  /** If the write fails, the history stays in memory, and the next poll tries again. */
  #write(): void {
    const { state } = this.#tracker
    const stateText = JSON.stringify(state)
    if (!this.#isDirty && stateText === this.#writtenState) return
    const stored = { format: FORMAT, ...state, events: this.#events, undelivered: this.#notifier?.undelivered ?? [] }
    try {
      writeAtomically(this.#file, `${JSON.stringify(stored)}\n`, { mode: 0o600 })
    } catch (error) {
      if (!this.#isUnwritable)
        this.#log.warn({ file: this.#file, reason: obstacle(error) }, 'the history of problems cannot be written')
      this.#isUnwritable = true
      return
    }
    this.#writtenState = stateText
    this.#isDirty = false
    this.#isUnwritable = false
  }
}
