/**
 * Publishes whether this peer's replicated classes vote, and whether they have caught up under the newest roster (SPEC E1). The peer
 * asks each object through the methods that the members call on each other, because the bundles of every release have those.
 */
import { randomUUID } from 'node:crypto'
import { setTimeout as delay } from 'node:timers/promises'
import { errorMessage } from '../../../../src/error-codes.ts'
import type { VotingReport } from '../../../../src/overlay/protocol/annex-reports.ts'
import type { CurrentRoster } from '../../../../src/statements/roster-steps.ts'
import type { Value } from '../../../../src/versions/author-api.ts'
import { Encoded } from '../../../base/encoding/encoded-value.ts'
import type { Monitors } from '../monitors.ts'
import type { ObjectsAndCalls } from '../objects-and-calls.ts'
import type { Resources } from '../resources.ts'
import type { RunningCore } from '../running-core.ts'

const POLL_MS = 500
/** All calls that started under the previous roster finish within this time. `RosterWatch` waits as long. */
const OLD_CALLS_MS = 10_000
/** A member that can reach enough voters normally votes within a second. */
const STUCK_MS = 15_000
const LOOK_MS = 5_000
const ROUND_MS = 600_000

export interface VoterPort {
  readonly self: string
  roster(): CurrentRoster | undefined
  /** Returns a value that identifies the object's process, or undefined while the object does not serve. */
  process(): object | undefined
  /** Returns the members that serve the object. */
  serving(): string[]
  call(method: string, args: Value[], timeoutMs: number): Promise<Value>
  onFailure(error: unknown): void
  now(): number
}

/** Follows one replicated object. A process that votes does so until it exits, so a settled object is not asked again. */
export class VoterWatch {
  readonly #port: VoterPort
  #state: VotingReport['state'] = 'recovering'
  /** The process that has reported `#state`. */
  #asked: object | undefined
  #caughtUp: number | undefined
  /** The newest roster, and the time from which a round under it counts. */
  #roster = { number: 0, roundAt: 0 }
  /** What the member's chance to vote depends on, and when that last changed. */
  #conditions = { key: '', process: undefined as object | undefined, since: 0 }
  #isCatchingUp = false

  constructor(port: VoterPort) {
    this.#port = port
  }

  get report(): VotingReport {
    this.#notice()
    const state = this.#state
    if (state === 'voting') return { state, ...(this.#caughtUp !== undefined && { caughtUp: this.#caughtUp }) }
    const isStuck = this.#isMember && this.#port.now() - this.#conditions.since >= STUCK_MS
    return { state, ...(isStuck && { isStuck }) }
  }

  /** Whether `ask` may learn something new. */
  get isUnsettled(): boolean {
    this.#notice()
    const { process } = this.#conditions
    if (process === undefined) return false
    return this.#asked !== process || (this.#isMember && (this.#state !== 'voting' || this.#owesRound))
  }

  get #isMember(): boolean {
    return this.#port.roster()?.members.includes(this.#port.self) === true
  }

  get #owesRound(): boolean {
    return this.#roster.number > 1 && this.#caughtUp !== this.#roster.number
  }

  #notice(): void {
    const port = this.#port
    const number = port.roster()?.number ?? 0
    if (number !== this.#roster.number) this.#roster = { number, roundAt: port.now() + OLD_CALLS_MS }
    const process = port.process()
    const key = `${number} ${port.serving()}`
    if (process !== this.#conditions.process) this.#state = 'recovering'
    if (process !== this.#conditions.process || key !== this.#conditions.key)
      this.#conditions = { key, process, since: port.now() }
  }

  /** Asks the object whether it votes, or starts the round that it owes. A failure leaves the report as it is. */
  async ask(): Promise<void> {
    const port = this.#port
    const process = port.process()
    if (this.#asked === process && this.#state === 'voting') return this.#startRound()
    try {
      const standing = (await port.call('replicaLook', [{ ask: 'standing' }], LOOK_MS)) as Record<string, Value>
      if (port.process() !== process) return
      const hasState = standing['stage'] === 'joined'
      this.#asked = process
      this.#state = standing['votes'] === true ? 'voting' : hasState ? 'recovering' : 'empty'
    } catch (error) {
      port.onFailure(error)
    }
  }

  /** A round may take minutes, and the next process of the object has to be asked in the meantime. */
  #startRound(): void {
    const port = this.#port
    const roster = this.#roster
    if (this.#isCatchingUp || port.now() < roster.roundAt) return
    this.#isCatchingUp = true
    // The bundles of releases up to 0.4.0 ignore the argument, and succeed only if they reach every member.
    port
      .call('replicaRound', [true], ROUND_MS)
      .then(
        () => {
          this.#caughtUp = roster.number
        },
        (error) => {
          roster.roundAt = port.now() + OLD_CALLS_MS
          port.onFailure(error)
        }
      )
      .finally(() => {
        this.#isCatchingUp = false
      })
  }
}

type Below = Pick<Resources, 'options'> &
  Pick<RunningCore, 'core' | 'changes'> &
  Pick<Monitors, 'annex'> &
  Pick<ObjectsAndCalls, 'objects'>

function createPort({ options, core, objects }: Below, object: string): VoterPort {
  const roster = () => core.statements.currentRoster(options.group)
  return {
    self: core.id,
    roster,
    process: () => objects.serving(object),
    serving: () =>
      (roster()?.members ?? []).filter(
        (peer) => core.neighbours.isConnected(peer) && core.view.get(peer)?.objects[object]?.serving
      ),
    call: async (method, args, timeoutMs) => {
      const { process, version } = objects.serving(object)!
      const call = { version, method, args: Encoded.of(args), callId: randomUUID(), held: false, timeoutMs }
      return (await process.call(call)).value
    },
    onFailure: (error) => options.log.debug({ object, reason: errorMessage(error) }, 'a replica could not be asked'),
    now: () => performance.now()
  }
}

export function publishVoting(below: Below): void {
  const { options, core, changes, annex } = below
  if (options.group === null) return
  const watches = new Map<string, VoterWatch>()
  const followed = new Set<VoterWatch>()
  const listWatches = (): [string, VoterWatch][] =>
    [...core.objects].flatMap(([object, { state }]): [string, VoterWatch][] => {
      const methods = core.log.schema.at(object, state.current?.version ?? 0)?.upgrade.interface.methods ?? {}
      if (!Object.hasOwn(methods, 'replicaVote')) return []
      return [[object, watches.getOrInsertComputed(object, () => new VoterWatch(createPort(below, object)))]]
    })
  const readReports = () => {
    const reports = listWatches().map(([object, { report }]) => [object, report])
    return { voting: reports.length === 0 ? undefined : Object.fromEntries(reports) }
  }
  let published = '{}'
  const publish = (): void => {
    const text = JSON.stringify(readReports())
    if (text !== published) annex.publishChanges()
    published = text
  }
  const follow = async (watch: VoterWatch): Promise<void> => {
    followed.add(watch)
    while (watch.isUnsettled) {
      await watch.ask()
      publish()
      await delay(POLL_MS, undefined, { ref: false })
    }
    followed.delete(watch)
    publish()
  }
  annex.addFields(readReports)
  changes.watch(() => {
    publish()
    for (const [, watch] of listWatches()) if (!followed.has(watch) && watch.isUnsettled) void follow(watch)
  })
}
