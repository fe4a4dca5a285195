/** These tests are checked by the compiler. If a line that is marked as an error compiles, the project's type check fails. */
import assert from 'node:assert/strict'
import { createTestGroup } from '../../../../node/authoring/testing/index.ts'
import { nextForm } from '../../../../node/library/forms/index.ts'
import type { Extendable, ObjectContext } from '../../../../src/index.ts'

type First = { 'order/': { euros: number }; 'sum/': number }
type Second = { 'order/': { cents: number }; 'total/': number }
type Third = { 'order/': { cents: number; note?: string }; 'total/': number }

class Till {
  static methods = { sell: 'mutator', prices: 'observer' } as const
  readonly context: ObjectContext<typeof Till, First>
  constructor(context: ObjectContext<typeof Till, First>) {
    this.context = context
  }
  sell(seat: string, euros: number): void {
    this.context.state.put(`order/${seat}`, { euros })
    this.context.state.put('sum/all', (this.context.state.get('sum/all') ?? 0) + euros)
  }
  prices(): number[] {
    return [...this.context.state.entries({ prefix: 'order/' })].map(([, order]) => order.euros)
  }
  mistakes(seat: string): void {
    // @ts-expect-error The value is of another prefix.
    this.context.state.put(`order/${seat}`, 3)
    // @ts-expect-error No such prefix is declared.
    this.context.state.get(`orders/${seat}`)
    // @ts-expect-error The entry may be absent.
    this.context.state.get(`order/${seat}`).euros
  }
}

class Cents extends Till {
  static form = nextForm<typeof Till, Second>(Till, {
    'order/': { from: ({ euros }) => ({ cents: euros * 100 }), to: ({ cents }) => ({ euros: cents / 100 }) },
    'total/': { was: 'sum/', from: (euros) => euros * 100, to: (cents) => cents / 100 }
  })
  declare readonly context: ObjectContext<typeof Cents, Second>
  override prices(): number[] {
    return [...this.context.state.entries({ prefix: 'order/' })].map(([, order]) => order.cents)
  }
  override mistakes(seat: string): void {
    // @ts-expect-error This is the type of the version before.
    this.context.state.put(`order/${seat}`, { euros: 3 })
  }
}

export class Noted extends Cents {
  static override form = nextForm<typeof Cents, Third>(Cents, {
    'order/': { from: (order, last) => ({ ...last, ...order }), to: ({ cents }) => ({ cents }) }
  })
  declare readonly context: ObjectContext<typeof Noted, Third>
}

export class Untyped extends Cents {
  static override form = nextForm(Cents, { 'order/': { from: (order) => order, to: (order) => order } })
}

type InCents = { 'order/': { cents: number }; 'sum/': number }

/** This is how `init` writes a class, without type arguments for its form. */
export class Generated extends (Till as Extendable<typeof Till>) {
  static form = nextForm(Till, { 'order/': { from: (order) => order, to: (order) => order } })
  declare readonly context: ObjectContext<typeof Generated, InCents>
}

export class WithoutRule extends (Till as Extendable<typeof Till>) {
  static form = nextForm(Till, {})
  // @ts-expect-error The form has no rule for the changed prefix.
  declare readonly context: ObjectContext<typeof WithoutRule, InCents>
}

export class Redefined extends (Till as Extendable<typeof Till, 'prices'>) {
  static form = nextForm(Till, { 'order/': { from: (order) => order, to: (order) => order } })
  declare readonly context: ObjectContext<typeof Redefined, InCents>
  prices(): { cents: number }[] {
    return [...this.context.state.entries({ prefix: 'order/' })].map(([, order]) => order)
  }
}

export class NewPrefix extends Till {
  declare readonly context: ObjectContext<typeof NewPrefix, First & { 'guest/': string }>
}

export class WithoutForm extends Till {
  // @ts-expect-error The type of 'order/' has changed.
  declare readonly context: ObjectContext<
    typeof WithoutForm,
    { 'order/': { euros: number; zone: string }; 'sum/': number }
  >
}

export class WithInheritedForm extends Cents {
  // @ts-expect-error The inherited form is that of the version before.
  declare readonly context: ObjectContext<typeof WithInheritedForm, Third>
}

export class WithEmptyForm extends Cents {
  static override form = nextForm(Cents, {})
  // @ts-expect-error This is the form that "upstart init" writes.
  declare readonly context: ObjectContext<typeof WithEmptyForm, Third>
}

class Plain {
  readonly context: ObjectContext
  constructor(context: ObjectContext) {
    this.context = context
  }
}

export class TypedLater extends Plain {
  static form = nextForm<typeof Plain, Second>(Plain, {
    'total/': { from: (text) => Number(text), to: (sum) => sum.toFixed() }
  })
  declare readonly context: ObjectContext<typeof TypedLater, Second>
}

export const wrongForms = () => [
  // @ts-expect-error 'order/' has no rule.
  nextForm<typeof Till, Second>(Till, {}),
  // @ts-expect-error There are no rules at all.
  nextForm<typeof Till, Second>(Till),
  // @ts-expect-error The rule has no conversions.
  nextForm<typeof Till, Second>(Till, { 'order/': {} }),
  // @ts-expect-error A new optional field is a change, too.
  nextForm<typeof Cents, Third>(Cents, {}),
  // @ts-expect-error "from" returns the old type.
  nextForm<typeof Till, Second>(Till, { 'order/': { from: (order) => order, to: () => ({ euros: 1 }) } }),
  // @ts-expect-error The version before has no such prefix.
  nextForm<typeof Cents, { 'sum/': number }>(Cents, { 'sum/': { was: 'totals/' } })
]

describe('typed state', () => {
  it('typed classes and forms behave like untyped ones at run time', async () => {
    await using group = await createTestGroup({ classes: { Till: { object: Till, upgrades: [{ object: Cents }] } } })
    const [peer] = group.peers
    await peer!.object<typeof Till>('Till', 1).sell('A1', 2)
    await peer!.upgrade('Till')
    assert.deepEqual(await peer!.object<typeof Cents>('Till', 2).prices(), [200])
    assert.deepEqual(await peer!.object<typeof Till>('Till', 1).prices(), [2])
  })
})
