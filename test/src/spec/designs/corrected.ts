/** Designs in which version 2 fixes a bug, adds a rule, or starts counting when it is first served. */
import { alike, defineSpec, defineType, oneOf } from '../../../../src/spec/index.ts'
import { type Design, Kept, passing } from './design.ts'

const account = alike('a', 'b')
const euros = oneOf(19.99, 5)
type Cents = Readonly<Record<string, number>>
/** 19.99 * 100 is 1998.9999999999998. */
const cut = (amount: number) => Math.trunc(amount * 100)
const type = (centsOf: (amount: number) => number) =>
  defineType({
    initial: {} as Cents,
    methods: ({ mutator, observer }) => ({
      pay: mutator([account, euros], (all, name, amount) => ({ ...all, [name]: (all[name] ?? 0) + centsOf(amount) })),
      paid: observer([account], (all, name) => all[name] ?? 0)
    })
  })
const payments = (centsOf: (amount: number) => number) =>
  class extends Kept {
    static methods = { pay: 'mutator', paid: 'observer' }
    pay(name: string, amount: number) {
      this.keep(name, this.paid(name) + centsOf(amount))
    }
    paid(name: string) {
      return this.kept(name, 0)
    }
  }
const SameMethods = passing({ pay: 'mutator', paid: 'observer' })
const rounded = { old: payments(cut), next: payments((amount) => Math.round(amount * 100)), future: SameMethods }
const Cut = type(cut)
const Rounded = type((amount) => Math.round(amount * 100))

const name = alike('a')
const text = oneOf('short', 'much too long')
type Texts = Readonly<Record<string, string>>
const write = (all: Texts, name: string, text: string): Texts => ({ ...all, [name]: text })
const isLong = (text: string) => text.length > 8
const notes = (isRuled: boolean) =>
  defineType({
    initial: {} as Texts,
    methods: ({ mutator, observer }) => ({
      write: mutator([name, text], (all, name, text) => {
        if (isRuled && isLong(text)) throw new Error('TooLong')
        return write(all, name, text)
      }),
      read: observer([name], (all, name) => all[name] ?? null)
    })
  })
class OldNotes extends Kept {
  static methods = { write: 'mutator', read: 'observer' }
  write(name: string, text: string) {
    this.keep(name, text)
  }
  read(name: string) {
    return this.kept(name, null)
  }
}
class NewNotes extends OldNotes {
  override write(name: string, text: string) {
    if (isLong(text)) throw new Error('TooLong')
    super.write(name, text)
  }
  /** For callers of version 1. */
  writeAny(name: string, text: string) {
    super.write(name, text)
  }
}
const ruled = (witness?: 'none') =>
  defineSpec({
    old: notes(false),
    new: notes(true),
    shadows: {
      new: { write: { effect: (_old, next, name, text) => write(next, name, text), ...(witness && { witness }) } }
    }
  })
const ruling = {
  old: OldNotes,
  next: class extends NewNotes {
    static override methods = { ...OldNotes.methods, writeAny: 'mutator' } as never
  },
  future: passing(OldNotes.methods, {
    write(this: Kept, name: any, text: any) {
      if (isLong(text)) throw new Error('TooLong')
      return this.context.delegate.write(name, text)
    }
  }),
  past: passing(OldNotes.methods, {
    write(this: Kept, name: any, text: any) {
      return this.context.delegate.writeAny(name, text)
    }
  })
}

/** Version 2 also counts the visits of each guest. */
const guest = alike('ann', 'bob')
type Visits = Readonly<Record<string, number>>
const visited = (all: Visits, guest: string): Visits => ({ ...all, [guest]: (all[guest] ?? 0) + 1 })
const total = defineType({
  initial: 0,
  methods: ({ mutator, observer }) => ({
    visit: mutator([guest], (count) => count + 1),
    total: observer([], (count) => count)
  })
})
const each = defineType({
  initial: {} as Visits,
  methods: ({ mutator, observer }) => ({
    visit: mutator([guest], visited),
    visits: observer([guest], (all, guest) => all[guest] ?? 0)
  })
})
const counted = (fromNowOn: boolean) =>
  defineSpec({
    old: total,
    new: each,
    mapping: () => ({}),
    shadows: { old: { visit: (count) => count + 1 }, new: { visit: visited } },
    fromNowOn
  })
class Total extends Kept {
  static methods = { visit: 'mutator', total: 'observer' }
  visit(_guest: string) {
    this.keep('total', this.total() + 1)
  }
  total() {
    return this.kept('total', 0)
  }
}
class Each extends Total {
  static override methods = { visit: 'mutator', visits: 'observer', total: 'observer' } as never
  override visit(guest: string) {
    super.visit(guest)
    this.keep(`of ${guest}`, this.visits(guest) + 1)
  }
  visits(guest: string) {
    return this.kept(`of ${guest}`, 0)
  }
}
class FutureEach extends Kept {
  static methods = { visit: 'mutator', visits: 'observer' }
  static intercepts = ['visit']
  async visit(guest: string) {
    await this.context.delegate.visit(guest)
    this.keep(guest, this.visits(guest) + 1)
  }
  visits(guest: string) {
    return this.kept(guest, 0)
  }
  intercept(_method: string, [guest]: [string]) {
    return [{ put: [guest, this.visits(guest) + 1] }]
  }
}
const counting = {
  old: Total,
  next: Each,
  future: FutureEach,
  past: passing(Total.methods),
  transform: ({ old, future, new: next }: any) => {
    next.state.put('total', old.state.get('total') ?? 0)
    for (const [guest, count] of future?.state.entries() ?? []) next.state.put(`of ${guest}`, count)
  }
}

export const corrected: Readonly<Record<string, Design>> = {
  'cents that were cut are rounded, as the specification says': {
    ...rounded,
    past: SameMethods,
    spec: defineSpec({ old: Cut, new: Rounded, corrects: ['pay'] }),
    wrong: null
  },
  'cents that were cut are rounded, which the specification does not say': {
    ...rounded,
    past: SameMethods,
    spec: defineSpec({
      old: Cut,
      new: Rounded,
      invariant: () => true,
      shadows: {
        new: {
          pay: { effect: (_old, next, name, amount) => Cut.methods.pay.effect(next, name, amount), witness: 'none' }
        }
      }
    }),
    wrong: /paid\(a\)@1 returns 1999, expected 1998/
  },
  'the correction also takes what it need not': {
    ...rounded,
    next: payments((amount) => Math.round(amount)),
    past: SameMethods,
    spec: defineSpec({ old: Cut, new: Rounded, corrects: ['pay'] }),
    wrong: /paid\(a\)@\d returns (20|5), expected (1999|500)/
  },
  'texts may be no longer too long, and old ones stay': { ...ruling, spec: ruled('none'), wrong: null },
  'old texts are cut to the new length': {
    ...ruling,
    transform: ({ old, new: next }) => {
      for (const [name, text] of old.state.entries()) next.state.put(name, (text as string).slice(0, 8))
    },
    spec: ruled('none'),
    wrong: /read\(a\)@\d returns "much too", expected "much too long"/
  },
  'visits of each guest are counted from now on': { ...counting, spec: counted(true), wrong: null },
  'visits of each guest begin again with the upgrade': {
    ...counting,
    transform: ({ old, new: next }) => next.state.put('total', old.state.get('total') ?? 0),
    spec: counted(true),
    wrong: /visits\(ann\)@2 returns 0, expected 1/
  }
}
