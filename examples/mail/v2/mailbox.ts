/** Stores the mail of each address in the order of its arrival. */
import type { ObjectContext } from 'upstart-peer'
import { nextForm } from 'upstart-peer/forms'
import Former from '../v1/mailbox.ts'
import { MAIL_RULE, type Mail } from './mail.ts'

const keyOf = (address: string, number: number): string => `mail/${address}/${String(number).padStart(9, '0')}`

export default class Mailbox {
  static form = nextForm(Former, { 'mail/': MAIL_RULE })
  static methods = {
    deliver: { kind: 'mutator', idempotent: true },
    read: 'observer',
    receive: { kind: 'observer', concurrent: true }
  } as const
  readonly context: ObjectContext
  constructor(context: ObjectContext) {
    this.context = context
  }

  /** Ignores a mail that has arrived before, because a relay sends it again until it gets a response. */
  deliver(mail: Mail): void {
    const { state } = this.context
    if (state.get(`seen/${mail.id}`) !== undefined) return
    const count = (state.get(`count/${mail.to}`) as number | undefined) ?? 0
    state.put(`seen/${mail.id}`, true)
    state.put(`count/${mail.to}`, count + 1)
    state.put(keyOf(mail.to, count), mail)
  }

  read(address: string, number: number): Mail | null {
    return (this.context.state.get(keyOf(address, number)) as Mail | undefined) ?? null
  }

  /** Waits for the mail with this number. The client asks again if it gets null. */
  async receive(address: string, number: number): Promise<Mail | null> {
    const options = { prefix: `mail/${address}/`, timeoutMs: 30_000 }
    return (await this.context.waitFor(() => this.read(address, number), options)) ?? null
  }
}
