/** Polls the peers of a fleet, as an operator would, and finds how many members of a group were down at the same time. */
import { readFile } from 'node:fs/promises'
import { setTimeout as delay } from 'node:timers/promises'
import { type Client, type Credentials, createClient } from '../../node/client.ts'
import type { ObjectStatus, Status } from '../../node/peer/status/report/status.ts'
import { Refusal } from '../../src/errors.ts'
import type { PhaseName } from '../../src/overlay/protocol/version-vector.ts'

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

/** Returns the most members that were down at the same time. A member that comes back just as another stops does not count. */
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
 * Derives downtime from polls. If several consecutive polls find a peer down, it was down from the first response to the last
 * request. A single poll proves only an instant, which cannot be compared with the polls of another peer.
 */
export class Polls {
  readonly #proven: Stretch[] = []
  readonly #outlasts: boolean
  #since: number | undefined

  /** @param outlasts whether the state persists across failed polls, as an upgrade that has begun continues after a restart */
  constructor(outlasts = false) {
    this.#outlasts = outlasts
  }

  add(down: boolean, askedMs: number, answeredMs: number): void {
    if (!down) this.#since = undefined
    else if (this.#since === undefined) this.#since = answeredMs
    else if (askedMs > this.#since) this.#proven.push({ fromMs: this.#since, toMs: askedMs })
  }

  /** Called when a poll got no response. */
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

/** The state of a peer at the latest poll. */
export interface Seen {
  readonly member: Member
  status: Status | undefined
  /** The Unix time of the latest poll, in milliseconds. */
  askedMs: number
  object: ObjectStatus | undefined
  /** The number of calls per second that the peer serves. */
  rate: number
  /** The peer's state at each poll. */
  readonly history: { atMs: number; state: State }[]
  readonly polls: Polls
}

/** The version that a peer serves. `1+` includes a future simulation object, `-` means down, and `.` means that it has no object yet. */
export type State = '.' | '1' | '1+' | '-' | '2'

const DOWN: ReadonlySet<PhaseName> = new Set(['draining', 'transforming', 'proving', 'activating', 'returning'])
const isDown = (object: ObjectStatus): boolean => !object.serving || DOWN.has(object.phase)

export function stateOf(object: ObjectStatus | undefined): State {
  if (object === undefined || (object.version === 0 && !object.serving)) return '.'
  if (isDown(object)) return '-'
  if (object.version >= 2) return '2'
  return object.highest > object.version ? '1+' : '1'
}

/** Returns whether a peer serves a version and has completed its upgrade. */
export const runs =
  (version: number) =>
  ({ object }: Pick<Seen, 'object'>): boolean =>
    object?.version === version && object.serving && object.phase === 'idle'

/** The pause between two polls of a peer. The size of a status grows with the fleet. */
const POLL_MS = 100
const POLL_MS_FOR_EACH_PEER = 20

export interface AuditInit {
  members: readonly Member[]
  /** The path of the fleet's root.json. */
  root: string
  /** Required in a private fleet. */
  credentials?: Credentials | undefined
  /** The name of the object. */
  object: string
  /** Whether peers are killed. If so, only upgrade phases count as downtime, and they persist across a restart. */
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

  /** @param failed called when a poll fails for any reason other than an unresponsive peer */
  async start(failed: (reason: Error) => void): Promise<void> {
    const root = await readFile(this.#init.root)
    const { credentials } = this.#init
    const connect = ({ member }: Seen) => createClient({ root, peers: member.addresses, credentials })
    for (const seen of this.seen) this.#clients.push(await connect(seen))
    const loops = this.seen.map(async (seen, index) => {
      while (!this.#ended) {
        if (!(await this.#poll(seen, this.#clients[index]!))) {
          // A client that has lost its peer would send later polls to other peers.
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

  /** From now on, all downtime counts as downtime for the upgrade. */
  countFromNow(): void {
    this.#countsFromMs = now()
  }

  /** Resolves when the condition holds for every peer. The condition is evaluated for all peers, without short-circuiting. */
  async until(condition: (seen: Seen) => boolean): Promise<void> {
    while (this.seen.filter(condition).length < this.seen.length) await delay(20)
  }

  /** Returns the most members of one group that were down at the same time, according to their own records and the polls. */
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

  /** Returns false if the peer did not respond. */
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
    // A peer does not count as down before it has served for the first time.
    const state = found === '-' && (last === undefined || last.state === '.') ? '.' : found
    seen.history.push({ atMs: answeredMs, state })
    if (state !== (last?.state ?? '.')) this.#init.onChange(seen)
    if (askedMs >= this.#countsFromMs && object !== undefined)
      seen.polls.add(this.#init.kills ? DOWN.has(object.phase) : isDown(object), askedMs, answeredMs)
    return true
  }
}

/** Returns the periods in which upgrades kept an object from serving, according to its peer, in Unix milliseconds. */
export const outagesOf = ({ unavailableAt, unavailableMs }: ObjectStatus): Stretch[] =>
  unavailableAt.map((fromMs, index) => ({ fromMs, toMs: fromMs + unavailableMs[index]! }))

/** Returns undefined if the peer does not respond. */
async function statusOf(client: Client): Promise<Status | undefined> {
  try {
    return await client.status()
  } catch (error) {
    if (error instanceof Refusal && error.code === 'Unreachable') return undefined
    throw error
  }
}

/** Returns the time in fractional Unix milliseconds, as peers record it. */
export const now = (): number => performance.timeOrigin + performance.now()
const answered = (status: Status): number => status.answered.reduce((sum, { count }) => sum + count, 0)
