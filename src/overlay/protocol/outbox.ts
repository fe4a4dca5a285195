/** Collects the effects of one step, and orders them as the driver must perform them: persist, then send, then run (SPEC O1). */

import type { Refusal } from '../../errors.ts'
import { SmallMap, SmallSet } from '../../small-map.ts'
import type { Admission } from './admission.ts'
import type { AlarmName, AlarmSubject } from './alarms.ts'
import type { Effect } from './events.ts'
import type { Message } from './messages.ts'

/** Local work, which starts after all messages have been sent. */
type Work = Extract<
  Effect,
  {
    type:
      | 'run'
      | 'ask-schedule'
      | 'rehearsal'
      | 'compare-later'
      | 'migrate-once'
      | 'smoke-test'
      | 'store-piece'
      | 'reuse-pieces'
      | 'unpack'
      | 'remove-bundle'
  }
>

export class Outbox {
  /** These four collections are allocated on demand, because most steps need none of them. */
  #put: SmallMap<string, unknown> | undefined
  #delete: SmallSet<string> | undefined
  #sends: Effect[] | undefined
  #runs: Effect[] | undefined
  /** Admission is checked here, so that no component can send a message to a peer that must not receive it (SPEC A4). */
  readonly #context: { readonly admission: Admission }

  constructor(context: { readonly admission: Admission }) {
    this.#context = context
  }

  persist(key: string, value: unknown): void {
    this.#delete?.delete(key)
    this.#put ??= new SmallMap()
    this.#put.set(key, value)
  }

  forget(key: string): void {
    this.#put?.delete(key)
    this.#delete ??= new SmallSet()
    this.#delete.add(key)
  }

  /** Queues an effect that is performed after the step's writes are durable, and before its local work starts. */
  send(effect: Exclude<Effect, Work | { type: 'persist' | 'send' }>): void {
    this.#queue(effect)
  }

  /** Queues a message. Returns false if the recipient is not admitted. */
  sendMessage(to: string, message: Message): boolean {
    if (!this.#context.admission.maySend(to, message.kind)) return false
    this.#queue({ type: 'send', to, message })
    return true
  }

  alarm(name: AlarmName, text: string, about?: AlarmSubject, fix?: string): void {
    this.#queue({ type: 'alarm', name, text, about, fix })
  }

  /** Responds to an operator's request with a confirmation or a refusal. */
  answer(request: number, result: string | Refusal): void {
    if (typeof result === 'string') this.#queue({ type: 'answer', request, ok: true, text: result })
    else this.#queue({ type: 'answer', request, ok: false, refusal: result.code, text: result.message })
  }

  /** Disconnects a peer that has broken a rule. */
  blame(peer: string, reason: string): void {
    this.#queue({ type: 'disconnect', peer, reason, blame: true })
  }

  #queue(effect: Effect): void {
    if (this.#sends === undefined) this.#sends = [effect]
    else this.#sends.push(effect)
  }

  /** Queues work for the host or the piece store, which reports the result with a completion event. */
  run(effect: Work): void {
    if (this.#runs === undefined) this.#runs = [effect]
    else this.#runs.push(effect)
  }

  drain(): Effect[] {
    const effects = this.#sends ?? []
    if (this.#put !== undefined || this.#delete !== undefined)
      effects.unshift({ type: 'persist', put: this.#put?.pairs() ?? [], delete: this.#delete?.list() ?? [] })
    if (this.#runs !== undefined) effects.push(...this.#runs)
    this.#put = this.#delete = this.#sends = this.#runs = undefined
    return effects
  }
}
