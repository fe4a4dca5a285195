/** Collects the effects of one step, and orders them as the driver must perform them: persist, then send, then run (SPEC O1). */
import { SmallMap, SmallSet } from '../../small-map.ts'
import { type Admission, OPEN_FLEET } from './admission.ts'
import type { Effect } from './events.ts'

/** Local work, which starts after all messages have been sent. */
type Work = Extract<
  Effect,
  { type: 'run' | 'ask-schedule' | 'store-piece' | 'reuse-pieces' | 'unpack' | 'remove-bundle' }
>

const OPEN = { admission: OPEN_FLEET }

export class Outbox {
  /** These four collections are allocated on demand, because most steps need none of them. */
  #put: SmallMap<string, unknown> | undefined
  #delete: SmallSet<string> | undefined
  #sends: Effect[] | undefined
  #runs: Effect[] | undefined
  /** Admission is checked here, so that no component can send a message to a peer that must not receive it (SPEC A4). */
  readonly #context: { readonly admission: Admission }

  constructor(context: { readonly admission: Admission } = OPEN) {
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

  /** Queues a message, a connection change, a response or an alarm. Returns false if the recipient is not admitted. */
  send(effect: Exclude<Effect, Work | { type: 'persist' }>): boolean {
    if (effect.type === 'send' && !this.#context.admission.maySend(effect.to, effect.message.kind)) return false
    if (this.#sends === undefined) this.#sends = [effect]
    else this.#sends.push(effect)
    return true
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
