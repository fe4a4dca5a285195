/** Violations of the rules of docs/internals/specification.md, each with the last events of its peer (SPEC M18). */
import type { Effect, Event } from '../../src/overlay/protocol/events.ts'
import type { ObjectState } from '../../src/overlay/protocol/lifecycle.ts'
import type { ObservedMachine } from '../machine/observer.ts'

export type Rule =
  | 'M12' // nothing unverified runs or is forwarded
  | 'M13' // the host is driven in the legal order, and life cycles take legal transitions
  | 'M14' // acknowledged writes survive
  | 'M15' // never more than k of a group down for the upgrade
  | 'M16' // the view is bounded
  | 'M17' // an idle fleet backs off
  | 'M18' // everything converges once faults stop
  | 'M19' // a peer does not throw
  | 'M20' // nothing aborted or replaced is committed by a peer that knows of it
  | 'M21' // an idle fleet is one connected graph of neighbours on both sides
  | 'M22' // no peer leaves while it is down for the upgrade, or holds a permit
  | 'M23' // what is sent is a message to its receiver
  | 'M40' // no peer runs or commits a version that it knows to be disputed
  | 'M41' // no peer upgrades before the canaries have shown that the version works
  | 'M42' // what a record or an answer claims is durable
  | 'M43' // a version that a record calls served is served
  | 'M44' // every call ends
  | 'M50' // no peer passes over a domain without peers
  | 'M49' // no peer begins an upgrade that it knows to be paused
  | 'M76' // changes are reported to the components that read them
  | 'M78' // state that a server has run on is never discarded
  | 'M79' // no version is both finished and downgraded, and the author's rule for downgrades holds
  | 'M80' // a stable leader upgrades last

export interface Violation {
  rule: Rule
  atMs: number
  peer: string
  text: string
  /** The peer's last events, oldest first. */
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
  /** By the index of the machine. */
  readonly #steps: Step[][] = []

  /** @param limit steps of each machine that a violation shows */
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
