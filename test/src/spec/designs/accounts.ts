/** Designs for accounts, stock and seats. They cover refusals, shadows that depend on both states, and concurrent calls. */
import { defineSpec, defineType, oneOf } from '../../../../src/spec/index.ts'
import { type Design, Kept, passing } from './design.ts'

// Vouchers that are worth one each; the next version can spend all of them.
const earn = (count: number) => count + 1
const spend = (count: number) => Math.max(0, count - 1)
const old = defineType({
  initial: 0,
  methods: ({ mutator, observer }) => ({
    earn: mutator([], earn),
    spend: mutator([], spend, (count) => count > 0),
    count: observer([], (count) => count)
  })
})
const next = defineType({
  initial: 0,
  methods: ({ mutator, observer }) => ({
    earn: mutator([], earn),
    spend: mutator([], spend, (count) => count > 0),
    spendAll: mutator(
      [],
      () => 0,
      (count) => count
    ),
    count: observer([], (count) => count)
  })
})
const vouchers = defineSpec({
  old,
  new: next,
  invariant: (old, next) => old === next,
  mapping: (count) => count,
  shadows: {
    old: { earn, spend, spendAll: { effect: () => 0, witness: (count) => Array(count).fill(['spend']) } },
    new: { earn, spend }
  }
})
class OldVouchers extends Kept {
  static methods: Record<string, unknown> = { earn: 'mutator', spend: 'mutator', count: 'observer' }
  earn() {
    this.keep('count', this.count() + 1)
  }
  spend() {
    if (this.count() === 0) return false
    this.keep('count', this.count() - 1)
    return true
  }
  count() {
    return this.kept('count', 0)
  }
}
class Vouchers extends OldVouchers {
  static override methods = { ...OldVouchers.methods, spendAll: 'mutator' }
  spendAll() {
    const count = this.count()
    this.keep('count', 0)
    return count
  }
}
/** Checks and then acts, which lets other calls run in between. */
const atOnce = (methods: Record<string, unknown>) =>
  passing(methods, {
    async spend(this: Kept) {
      if ((await this.context.delegate.count()) === 0) return false
      await this.context.delegate.spend()
      return true
    }
  })
const spendAllByOne = async function (this: Kept) {
  let spent = 0
  while (await this.context.delegate.spend()) spent += 1
  return spent
}

// An account with a limit that version 1 does not know about. A withdrawal's effect in version 1 depends on both states.
const amount = oneOf(1, 2)
interface Account {
  readonly balance: number
  readonly limit: number
}
const paid = (account: Account, amount: number): Account =>
  account.balance + account.limit < amount ? account : { ...account, balance: account.balance - amount }
const OldAccount = defineType({
  initial: 0,
  methods: ({ mutator, observer }) => ({
    deposit: mutator([amount], (balance, amount) => balance + amount),
    pay: mutator(
      [amount],
      (balance, amount) => (balance < amount ? balance : balance - amount),
      (balance, amount) => balance >= amount
    ),
    balance: observer([], (balance) => balance)
  })
})
const NewAccount = defineType({
  initial: { balance: 0, limit: 0 } as Account,
  methods: ({ mutator, observer }) => ({
    deposit: mutator([amount], (account, amount) => ({ ...account, balance: account.balance + amount })),
    pay: mutator([amount], paid, ({ balance, limit }, amount) => balance + limit >= amount),
    trust: mutator([], (account) => ({ ...account, limit: 1 })),
    balance: observer([], ({ balance }) => balance)
  })
})
/** Version 1 sees an overdrawn account as empty. */
const seen = ({ balance }: Account) => Math.max(0, balance)
const account = defineSpec({
  old: OldAccount,
  new: NewAccount,
  invariant: (old, next) => old === seen(next),
  mapping: (balance) => ({ balance, limit: 0 }),
  shadows: {
    old: {
      deposit: { effect: (_, next, amount) => seen({ ...next, balance: next.balance + amount }) },
      pay: { effect: (_, next, amount) => seen(paid(next, amount)) },
      trust: (balance) => balance
    },
    new: {
      deposit: (account, amount) => ({ ...account, balance: account.balance + amount }),
      pay: { effect: (old, next, amount) => (old < amount ? next : { ...next, balance: next.balance - amount }) }
    }
  },
  // If an account that owes 1 receives 1, it is empty in version 2 but would have 1 in version 1.
  disallows: { after: { deposit: (_, next) => next.balance < 0 } }
})
class OldBank extends Kept {
  static methods: Record<string, unknown> = { deposit: 'mutator', pay: 'mutator', balance: 'observer' }
  deposit(amount: number) {
    this.keep('balance', this.balance() + amount)
  }
  pay(amount: number) {
    if (this.balance() + this.kept('limit', 0) < amount) return false
    this.keep('balance', this.balance() - amount)
    return true
  }
  balance() {
    return this.kept('balance', 0)
  }
}
class Bank extends OldBank {
  static override methods = { ...OldBank.methods, trust: 'mutator' }
  trust() {
    this.keep('limit', 1)
  }
}
const refuse = () => {
  throw Object.assign(new Error('it owes'), { name: 'Disallowed' })
}
const pastBank = (pays: (balance: number, amount: number) => boolean) =>
  passing(OldBank.methods, {
    async deposit(this: Kept, amount: any) {
      if ((await this.context.delegate.balance()) < 0) refuse()
      await this.context.delegate.deposit(amount)
    },
    async pay(this: Kept, amount: any) {
      if (!pays(await this.context.delegate.balance(), amount)) return false
      return await this.context.delegate.pay(amount)
    },
    async balance(this: Kept) {
      return Math.max(0, await this.context.delegate.balance())
    }
  })

const CONCURRENT = { ...OldVouchers.methods, spend: { kind: 'mutator', concurrent: true } }
export const accounts: Readonly<Record<string, Design>> = {
  'all vouchers are spent one by one': {
    spec: vouchers,
    old: OldVouchers,
    next: Vouchers,
    future: passing(Vouchers.methods, { spendAll: spendAllByOne }),
    past: 'subtype',
    wrong: null
  },
  'two who spend the last voucher at once': {
    spec: vouchers,
    old: OldVouchers,
    next: Vouchers,
    past: atOnce(CONCURRENT),
    wrong: /spend\(\)@1 and spend\(\)@1 ran concurrently and returned true and true/
  },
  'the same, one after the other': {
    spec: vouchers,
    old: OldVouchers,
    next: Vouchers,
    past: atOnce(OldVouchers.methods),
    wrong: null
  },
  'an account that may owe': {
    spec: account,
    old: OldBank,
    next: Bank,
    past: pastBank((balance, amount) => balance >= amount),
    wrong: null
  },
  'an account that lets old callers owe': {
    spec: account,
    old: OldBank,
    next: Bank,
    past: pastBank(() => true),
    wrong: /pay\(\d\)@1 returns true, expected false/
  }
}
