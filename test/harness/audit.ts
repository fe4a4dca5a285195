/** Polls the peers of a fleet, as an operator would, and finds how many of a group were down at one moment (SPEC K34). */
import { readFile } from 'node:fs/promises'
import { setTimeout as delay } from 'node:timers/promises'
import { type Client, type Credentials, createClient } from '../../node/client.ts'
import type { ObjectStatus, Status } from '../../node/operator/status.ts'
import { Refusal } from '../../src/errors.ts'
import type { PhaseName } from '../../src/overlay/protocol/record.ts'

export interface Stretch {
  fromMs: number
  toMs: number
}

/** Joins stretches that overlap or touch. */
export function union(stretches: readonly Stretch[]): Stretch[] {
  const joined: Stretch[] = []
  for (const { fromMs, toMs } of stretches.toSorted((a, b) => a.fromMs - b.fromMs)) {
    const last = joined.at(-1)
    if (last !== undefined && fromMs <= last.toMs) last.toMs = Math.max(last.toMs, toMs)
    else joined.push({ fromMs, toMs })
  }
  return joined
}

/** The most members that were down at one moment. One that serves again when another stops does not count. */
export function mostAtOnce(members: readonly (readonly Stretch[])[]): number {
  const moments = members.flatMap((stretches) =>
    union(stretches).flatMap(({ fromMs, toMs }) => [
      { atMs: fromMs, change: 1 },
      { atMs: toMs, change: -1 }
    ])
  )
  moments.sort((a, b) => a.atMs - b.atMs || a.change - b.change)
  let down = 0
  let most = 0
  for (const { change } of moments) {
    down += change
    most = Math.max(most, down)
  }
  return most
}

/**
 * What polling proves: a peer that several polls in a row found down was down from the first answer to the last question.
 * One poll proves a moment only, which cannot be compared with a moment of another peer.
 */
export class Polls {
  readonly #proven: Stretch[] = []
  readonly #outlasts: boolean
  #since: number | undefined

  /** @param outlasts the state outlasts polls that fail: an upgrade that has begun goes on after a restart */
  constructor(outlasts = false) {
    this.#outlasts = outlasts
  }

  add(down: boolean, askedMs: number, answeredMs: number): void {
    if (!down) this.#since = undefined
    else if (this.#since === undefined) this.#since = answeredMs
    else if (askedMs > this.#since) this.#proven.push({ fromMs: this.#since, toMs: askedMs })
  }

  /** A poll had no answer. */
  miss(): void {
    if (!this.#outlasts) this.#since = undefined
  }

  get proven(): Stretch[] {
    return union(this.#proven)
  }
}

export interface Member {
  readonly name: string
  readonly group: string
  readonly peer: string
  readonly addresses: readonly string[]
}

/** A peer at the last poll. */
export interface Seen {
  readonly member: Member
  status: Status | undefined
  /** When it was asked for that, Unix ms. */
  askedMs: number
  object: ObjectStatus | undefined
  /** Calls of others that it answers, a second. */
  rate: number
  /** Its state at each poll. */
  readonly history: { atMs: number; state: State }[]
  readonly polls: Polls
}

/** The version that it serves, `1+` with a future SO; `-`: it is down; `.`: it has no object yet. */
export type State = '.' | '1' | '1+' | '-' | '2'

const DOWN: ReadonlySet<PhaseName> = new Set(['draining', 'transforming', 'proving', 'activating', 'returning'])
const isDown = (object: ObjectStatus): boolean => !object.serving || DOWN.has(object.phase)

export function stateOf(object: ObjectStatus | undefined): State {
  if (object === undefined || (object.version === 0 && !object.serving)) return '.'
  if (isDown(object)) return '-'
  if (object.version >= 2) return '2'
  return object.highest > object.version ? '1+' : '1'
}

/** Whether a peer serves a version and has ended its upgrade. */
export const runs =
  (version: number) =>
  ({ object }: Pick<Seen, 'object'>): boolean =>
    object?.version === version && object.serving && object.phase === 'idle'

/** Pause between two polls of a peer. A status grows with the fleet. */
const POLL_MS = 100
const POLL_MS_FOR_EACH_PEER = 20

export interface AuditInit {
  members: readonly Member[]
  /** Path of the fleet's root.json. */
  root: string
  /** For a private fleet. */
  credentials?: Credentials | undefined
  /** Name of the object. */
  object: string
  /** Peers are killed: only phases of an upgrade count as down, and they outlast a restart. */
  kills: boolean
  onChange(seen: Seen): void
}

export class Audit {
  readonly seen: readonly Seen[]
  readonly #init: AuditInit
  readonly #clients: Client[] = []
  #ended = false
  #polling: Promise<unknown> = Promise.resolve()
  #countsFromMs = Number.POSITIVE_INFINITY

  constructor(init: AuditInit) {
    this.#init = init
    this.seen = init.members.map((member) => ({
      ...{ member, status: undefined, askedMs: 0, object: undefined, rate: 0, history: [] },
      polls: new Polls(init.kills)
    }))
  }

  /** @param failed called when a poll fails for another reason than that the peer does not answer */
  async start(failed: (reason: Error) => void): Promise<void> {
    const root = await readFile(this.#init.root)
    const { credentials } = this.#init
    const connect = ({ member }: Seen) => createClient({ root, peers: member.addresses, credentials })
    for (const seen of this.seen) this.#clients.push(await connect(seen))
    const loops = this.seen.map(async (seen, index) => {
      while (!this.#ended) {
        if (!(await this.#poll(seen, this.#clients[index]!))) {
          // A client that lost its peer asks others from then on.
          await this.#clients[index]!.close()
          this.#clients[index] = await connect(seen)
        }
        await delay(Math.max(POLL_MS, POLL_MS_FOR_EACH_PEER * this.seen.length))
      }
    })
    this.#polling = Promise.all(loops).catch((error: Error) => {
      if (!this.#ended) failed(error)
    })
  }

  /** From now on, a peer that is down is down for the upgrade. */
  countFromNow(): void {
    this.#countsFromMs = now()
  }

  /** Resolves when the condition holds for every peer; it is asked for each, also where an earlier one says no. */
  async until(condition: (seen: Seen) => boolean): Promise<void> {
    while (this.seen.filter(condition).length < this.seen.length) await delay(20)
  }

  /** The most members of one group that were down at one moment, by their own records and by the polls. */
  groupDownMax(): number {
    const groups = Map.groupBy(this.seen, ({ member }) => member.group)
    return Math.max(...[...groups.values()].map((members) => mostAtOnce(members.map((one) => this.#outages(one)))))
  }

  async end(): Promise<void> {
    this.#ended = true
    await this.#polling
    await Promise.all(this.#clients.map((client) => client.close()))
  }

  #outages({ object, polls }: Seen): Stretch[] {
    const recorded = object === undefined ? [] : outagesOf(object)
    return [...recorded.filter(({ fromMs }) => fromMs >= this.#countsFromMs), ...polls.proven]
  }

  /** False where the peer did not answer. */
  async #poll(seen: Seen, client: Client): Promise<boolean> {
    const askedMs = now()
    const status = await statusOf(client)
    const answeredMs = now()
    if (status?.peer !== seen.member.peer) {
      seen.polls.miss()
      return false
    }
    const last = seen.history.at(-1)
    if (last !== undefined && seen.status !== undefined) {
      const rate = ((answered(status) - answered(seen.status)) * 1000) / (answeredMs - last.atMs)
      seen.rate = seen.rate * 0.8 + rate * 0.2
    }
    seen.status = status
    seen.askedMs = askedMs
    const object = status.objects[this.#init.object]
    seen.object = object
    const found = stateOf(object)
    // Before it has served for the first time it is not down.
    const state = found === '-' && (last === undefined || last.state === '.') ? '.' : found
    seen.history.push({ atMs: answeredMs, state })
    if (state !== (last?.state ?? '.')) this.#init.onChange(seen)
    if (askedMs >= this.#countsFromMs && object !== undefined)
      seen.polls.add(this.#init.kills ? DOWN.has(object.phase) : isDown(object), askedMs, answeredMs)
    return true
  }
}

/** When upgrades kept an object from serving, by its peer's own record, Unix ms. */
export const outagesOf = ({ unavailableAt, unavailableMs }: ObjectStatus): Stretch[] =>
  unavailableAt.map((fromMs, index) => ({ fromMs, toMs: fromMs + unavailableMs[index]! }))

/** Undefined where the peer does not answer. */
async function statusOf(client: Client): Promise<Status | undefined> {
  try {
    return await client.status()
  } catch (error) {
    if (error instanceof Refusal && error.code === 'Unreachable') return undefined
    throw error
  }
}

/** Unix ms with fractions, as peers record it. */
export const now = (): number => performance.timeOrigin + performance.now()
const answered = (status: Status): number => status.answered.reduce((sum, { count }) => sum + count, 0)
