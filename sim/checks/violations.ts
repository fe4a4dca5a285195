/** Collects violations of the rules in docs/internals/specification.md, each with the peer's most recent events (SPEC M18). */
import type { Effect, Event } from '../../src/overlay/protocol/events.ts'
import type { ObjectState } from '../../src/overlay/protocol/lifecycle.ts'
import type { ObservedMachine } from '../machine/observer.ts'

export type Rule =
  | 'M12' // Unverified data is never run or forwarded.
  | 'M13' // Host commands come in a legal order, and objects make only legal phase transitions.
  | 'M14' // Acknowledged writes survive.
  | 'M15' // At most k members of a group are down for an upgrade.
  | 'M16' // The size of the view is bounded.
  | 'M17' // An idle fleet reduces its traffic.
  | 'M18' // The fleet converges once faults stop.
  | 'M19' // A peer never throws.
  | 'M20' // A peer never commits a version that it knows to be aborted or replaced.
  | 'M21' // An idle fleet forms a connected graph of mutual neighbours.
  | 'M22' // No peer leaves while it is down for an upgrade or holds a permit.
  | 'M23' // Every message that is sent is well-formed.
  | 'M40' // No peer runs or commits a version that it knows to be disputed.
  | 'M41' // No other peer upgrades before the canaries have shown that the version works.
  | 'M42' // Everything that a record or a response claims is durable.
  | 'M43' // A version that a record lists as served is really served.
  | 'M44' // Every call succeeds or fails by its deadline.
  | 'M45' // A call that is not idempotent runs at most once.
  | 'M50' // No peer skips a domain that has no peers.
  | 'M49' // No peer begins an upgrade that it knows to be paused.
  | 'M76' // Components are notified when their inputs change.
  | 'M78' // State that a server has run on is never discarded.
  | 'M79' // No version is both finished and downgraded, and the author's rule for downgrades holds.
  | 'M80' // A stable leader upgrades last.
  | 'M81' // Two runs of `migrateOnce` never overlap, unless the operator has ordered one.
  | 'M82' // No host starts a release before its run has succeeded.
  | 'M85' // A scheduling function is told of every member, and of none that is lost as serving.
  | 'M86' // A service stops only on a current "go".
  | 'M87' // The rollback of a version with its own function takes turns.
  | 'M88' // A peer introduces itself with its record only to a peer whose ticket it has checked.
  | 'M98' // No peer begins to host a service with a version that its labels exclude.

export interface Violation {
  rule: Rule
  atMs: number
  peer: string
  text: string
  /** The peer's most recent events, oldest first. */
  history: string[]
}

interface Step {
  atMs: number
  event: Event
  effects: readonly Effect[]
}

export class Violations {
  readonly all: Violation[] = []
  readonly #clock: { readonly now: number }
  readonly #limit: number
  /** The recent steps of each machine, by machine index. */
  readonly #steps: Step[][] = []

  /** @param limit the number of recent steps to show with a violation */
  constructor(clock: { readonly now: number }, limit: number) {
    this.#clock = clock
    this.#limit = limit
  }

  add(rule: Rule, { index, id }: ObservedMachine, text: string): void {
    const history = (this.#steps[index] ?? []).slice(-this.#limit).map(describeStep)
    this.all.push({ rule, atMs: this.#clock.now, peer: id, text, history })
  }

  recordStep({ index }: ObservedMachine, event: Event, effects: readonly Effect[]): void {
    if (this.#limit === 0) return
    this.#steps[index] ??= []
    const steps = this.#steps[index]
    steps.push({ atMs: this.#clock.now, event, effects })
    if (steps.length > this.#limit * 2) steps.splice(0, this.#limit)
  }
}

function describeStep({ atMs, event, effects }: Step): string {
  const wanted = effects.filter((effect) => effect.type !== 'wake').map(describeEffect)
  return `${atMs.toFixed(1)} ms ${describeEvent(event)} → ${wanted.join(', ') || 'nothing'}`
}

function describeEvent(event: Event): string {
  if (event.type === 'message') return `${event.message.kind} from ${event.from}`
  if (event.type === 'done') return `${event.command} ${event.ok ? 'done' : 'failed'} (attempt ${event.attempt})`
  return 'peer' in event ? `${event.type} ${event.peer}` : event.type
}

function describeEffect(effect: Effect): string {
  switch (effect.type) {
    case 'send':
      return `${effect.message.kind} to ${effect.to}`
    case 'run':
      return effect.command.command
    case 'persist':
      return `persist ${effect.put.map(([key, value]) => describeValue(key, value)).join(' ')}`
    case 'alarm':
      return `alarm ${effect.name}: ${effect.text}`
    default:
      return effect.type
  }
}

function describeValue(key: string, value: unknown): string {
  if (!key.startsWith('object/')) return key
  const { current, phase } = value as ObjectState
  return `${key}=${current?.version ?? 0}/${phase.name}`
}
