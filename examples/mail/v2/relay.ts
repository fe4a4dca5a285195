/** Accepts mail, and keeps it in a queue until the recipient's mailbox has it. */
import type { ObjectContext } from 'upstart-peer'
import { nextForm } from 'upstart-peer/forms'
import Former from '../v1/relay.ts'
import { MAIL_RULE, type Mail } from './mail.ts'
import type Mailbox from './mailbox.ts'

export default class Relay {
  static form = nextForm(Former, { 'queue/': MAIL_RULE })
  static methods = { send: { kind: 'mutator', idempotent: true }, dequeue: 'mutator' } as const
  static calls = { Mailbox: 2 }
  readonly context: ObjectContext
  readonly #sending = new Set<string>()
  #timer: ReturnType<typeof setInterval> | undefined
  constructor(context: ObjectContext) {
    this.context = context
  }

  start(): void {
    this.#timer = setInterval(() => {
      for (const [key, mail] of this.context.state.entries({ prefix: 'queue/', limit: 100 }))
        if (!this.#sending.has(key)) void this.#forward(key, mail as Mail)
    }, 200)
  }
  stop(): void {
    clearInterval(this.#timer)
  }

  send(mail: Mail): void {
    this.context.state.put(`queue/${mail.id}`, mail)
  }
  dequeue(key: string): void {
    this.context.state.delete(key)
  }

  async #forward(key: string, mail: Mail): Promise<void> {
    this.#sending.add(key)
    try {
      const peer = mail.to.split('@')[1]!
      await this.context.object<typeof Mailbox>('Mailbox', { to: { peer } }).deliver(mail)
      await this.context.self.dequeue(key)
    } catch (error) {
      this.context.log('a mail stays in the queue', { key, reason: String(error) })
    } finally {
      this.#sending.delete(key)
    }
  }
}
