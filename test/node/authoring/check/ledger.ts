/** A ledger whose shards together hold what was deposited, and changes to it. Payments wait in an outbox, from which a timer sends them. */
import type { Version } from './authored-upgrades.ts'

const LEDGER = `export default class Store {
  static methods = {
    deposit: 'mutator', pay: 'mutator', balance: 'observer', credit: 'mutator', settle: 'mutator', refund: 'mutator',
    surplus: 'observer', isBalanced: { kind: 'observer', concurrent: true }
  } as const
  static calls = { Store: 1 }
  static invariants = ['isBalanced']
  context: any
  state: any
  timer: any
  constructor(context: any) { this.context = context; this.state = context.state }
  start(): void { this.timer = setInterval(() => this.sendAll().catch(() => this.context.log('will retry')), 500) }
  stop(): void { clearInterval(this.timer) }
  at(peer: string) { return this.context.object('Store', { to: { peer } }) }
  add(key: string, amount: number): void { this.state.put(key, (this.state.get(key) ?? 0) + amount) }
  balance(name: string): number { return this.state.get('account/' + name) ?? 0 }
  deposit(name: string, amount: number): void { this.add('account/' + name, amount); this.add('deposited', amount) }
  pay(from: string, to: string, amount: number): void {
    if (amount <= 0 || this.balance(from) < amount) throw new Error('not enough money')
    this.add('account/' + from, -amount)
    this.queue(to, amount)
  }
  queue(to: string, amount: number): void {
    this.add('sent', 1)
    this.state.put('out/' + this.state.get('sent'), { to, amount })
  }
  async sendAll(): Promise<void> {
    const sent = [...this.state.entries({ prefix: 'out/' })]
    const { peer } = this.context.members().find((one) => !one.self)
    for (const [key, { to, amount }] of sent) await this.at(peer).credit(this.context.peer + key, to, amount)
    if (sent.length > 0) await this.context.self.settle(sent.map(([key]) => key))
  }
  credit(id: string, to: string, amount: number): void {
    if (this.state.get('seen/' + id) === undefined) this.add('account/' + to, amount)
    this.state.put('seen/' + id, true)
  }
  settle(keys: string[]): void { for (const key of keys) this.state.delete(key) }
  refund(name: string, amount: number): void { this.add('account/' + name, amount) }
  surplus(): number {
    const held = [...this.state.entries({ prefix: 'account/' })].reduce((sum, [, one]) => sum + one, 0)
    return held - (this.state.get('deposited') ?? 0)
  }
  async isBalanced(): Promise<boolean> {
    let sum = 0
    for (const { peer } of this.context.members()) sum += await this.at(peer).surplus()
    return sum === 0
  }
}`

/** No code calls `refund`, so only its access list keeps generated clients from creating money. */
const RESERVED = "access: { refund: { classes: ['Store'] } }"
export const ALL_RESERVED = `access: { ${['refund', 'credit', 'settle'].map((one) => `${one}: { classes: ['Store'] }`)} }`

export const FIRST: Version = { code: LEDGER, fields: RESERVED }

/** Returns a version 2 that inherits the invariant. */
export const extending = (body: string, changes: string): Version => ({
  code: `import Former from '../v1/store.ts'\nexport default class Store extends Former {\n${body}\n}`,
  fields: `past: 'subtype', changes: [${changes}], ${RESERVED}`
})

/** Only a payment above 100 has a fee, which is 1%, so no round amount leaves a remainder. @param rest what the payee gets */
export const feeMethod = (rest: string): string => `pay(from: string, to: string, amount: number): void {
  if (amount <= 0 || this.balance(from) < amount) throw new Error('not enough money')
  const fee = amount > 100 ? Math.floor(amount / 100) : 0
  this.add('account/' + from, -amount)
  this.add('account/bank', fee)
  this.queue(to, fee === 0 ? amount : ${rest})
}`

export const SETTLES_ALL =
  "settle(): void { for (const [key] of [...this.state.entries({ prefix: 'out/' })]) this.state.delete(key) }"

/** A first version whose deposits above 5 are booked one too high. */
export const FAULTY: Version = {
  code: LEDGER.replace("this.add('deposited', amount)", "this.add('deposited', amount + Number(amount > 5))"),
  fields: RESERVED
}

export const CORRECTED_DEPOSIT =
  "deposit(name: string, amount: number): void { this.add('account/' + name, amount); this.add('deposited', amount) }"
