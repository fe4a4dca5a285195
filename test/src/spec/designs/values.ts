/** Designs with easily confused values, values that cannot be stored or returned, errors, and values that a migration generates. */
import { defineSpec, defineType, fresh, oneOf } from '../../../../src/spec/index.ts'
import type { Value } from '../../../../src/versions/author-api.ts'
import { type Design, Kept, passing } from './design.ts'

// A cell that holds any value.
interface Cell {
  readonly value: Value
}
const cellOf = (...values: Value[]) => {
  const value = oneOf<Value>(...values)
  const write = (_: Cell, value: Value): Cell => ({ value })
  const Type = () =>
    defineType({
      initial: { value: null } as Cell,
      methods: ({ mutator, observer }) => ({
        write: mutator([value], write),
        read: observer([], (cell) => cell.value)
      })
    })
  return defineSpec({
    old: Type(),
    new: Type(),
    invariant: (old, next) => Object.is(old.value, next.value) || typeof old.value === 'object',
    mapping: (cell) => cell,
    shadows: { old: { write }, new: { write } }
  })
}
class OldCell extends Kept {
  static methods = { write: 'mutator', read: 'observer' }
  write(value: Value) {
    this.keep('value', value)
  }
  read(): unknown {
    return this.kept<Value>('value', null)
  }
}
const cell = (next: any, wrong: RegExp | null, ...values: Value[]): Design => ({
  spec: cellOf(...values),
  old: OldCell,
  next,
  past: 'subtype',
  wrong
})
const writing = (changed: (value: any) => unknown) =>
  class extends OldCell {
    override write(value: Value) {
      super.write(changed(value) as Value)
    }
  }
const reading = (changed: (value: any) => unknown) =>
  class extends OldCell {
    override read() {
      return changed(super.read())
    }
  }

// A library in which lending a book that is already out throws an error.
type Lent = Readonly<Record<string, string>>
const book = oneOf('atlas', 'bible')
const reader = oneOf('ann', 'bob')
const lend = (lent: Lent, book: string, reader: string): Lent => {
  if (book in lent) throw new Error(`${book} is lent`)
  return { ...lent, [book]: reader }
}
const giveBack = (lent: Lent, book: string): Lent =>
  Object.fromEntries(Object.entries(lent).filter(([one]) => one !== book))
const Library = () =>
  defineType({
    initial: {} as Lent,
    methods: ({ mutator, observer }) => ({
      lend: mutator([book, reader], lend),
      giveBack: mutator([book], giveBack, (lent, book) => book in lent),
      whoHas: observer([book], (lent, book) => {
        if (!(book in lent)) throw new RangeError('nobody')
        return lent[book]!
      })
    })
  })
const library = defineSpec({
  old: Library(),
  new: Library(),
  invariant: (old, next) => JSON.stringify(Object.entries(old).sort()) === JSON.stringify(Object.entries(next).sort()),
  mapping: (lent) => lent,
  shadows: { old: { lend, giveBack }, new: { lend, giveBack } }
})
class OldLibrary extends Kept {
  static methods = { lend: 'mutator', giveBack: 'mutator', whoHas: 'observer' }
  lend(book: string, reader: string): unknown {
    if (this.kept(book, '') !== '') throw new Error('it is not here')
    return this.keep(book, reader)
  }
  giveBack(book: string) {
    const wasLent = this.kept(book, '') !== ''
    this.context.state.delete(book)
    return wasLent
  }
  whoHas(book: string) {
    const reader = this.kept(book, '')
    if (reader === '') throw new Error('nobody has it')
    return reader
  }
}
class PoliteLibrary extends OldLibrary {
  override lend(book: string, reader: string) {
    return this.kept(book, '') === '' ? super.lend(book, reader) : null
  }
}

// A queue of random ticket strings; the TF numbers them.
interface Queue {
  readonly tickets: readonly string[]
}
const take = ({ tickets }: Queue): Queue => ({ tickets: [...tickets, fresh()] })
const Counter = () =>
  defineType({
    initial: { tickets: [] } as Queue,
    methods: ({ mutator, observer }) => ({
      take: mutator([], take, () => fresh()),
      last: observer([], ({ tickets }) => tickets.at(-1) ?? null)
    })
  })
const tickets = defineSpec({
  old: Counter(),
  new: Counter(),
  opaque: /^t-/,
  invariant: (old, next) => old.tickets.join() === next.tickets.join(),
  mapping: (queue) => queue,
  shadows: { old: { take }, new: { take } }
})
let made = 0
class OldTickets extends Kept {
  static methods = { take: 'mutator', last: 'observer' }
  take() {
    made += 1
    this.keep('last', `t-${made}`)
    return `t-${made}`
  }
  last() {
    return this.kept<string | null>('last', null)
  }
}
const copyAnd = (more: () => Record<string, Value>): Design['transform'] => {
  return ({ old, new: next }) => {
    for (const [key, value] of [...old.state.entries(), ...Object.entries(more())]) next.state.put(key, value)
  }
}

export const values: Readonly<Record<string, Design>> = {
  'a cell of numbers and texts': cell(OldCell, null, 0, '0', Number.NaN, Number.POSITIVE_INFINITY, -1, null),
  'a cell of dates, bytes and bigints': cell(OldCell, null, new Date(5), new Uint8Array([1]), 2n ** 70n, 5n),
  'a cell of objects without and with undefined fields': cell(OldCell, null, { a: 1 }, { a: 1, b: undefined }, {}),
  'NaN becomes null': cell(
    writing((value) => JSON.parse(JSON.stringify(value))),
    /expected NaN/,
    1,
    Number.NaN
  ),
  'a number becomes a text': cell(
    reading((value) => value && String(value)),
    /returns "1", expected 1/,
    1,
    2
  ),
  'a missing field becomes null': cell(
    reading((value) => value && { b: null, ...value }),
    /returns \{"a":1,"b":null\}, expected \{"a":1\}/,
    { a: 1 }
  ),
  'a date becomes a text': cell(
    reading((value) => value?.toISOString() ?? null),
    /expected date/,
    new Date(5)
  ),
  'a Set is no value of the store': cell(
    writing((value) => new Set([value])),
    /not a plain value/,
    1
  ),
  'a Map is no answer': cell(
    reading((value) => value && new Map([[1, value]])),
    /not a plain value/,
    1
  ),
  'the empty text is no key': {
    ...cell(
      class extends OldCell {
        override write(value: Value) {
          super.write(value)
          this.keep(String(value), true)
        }
      },
      /a key must be .* 1 to 1024/,
      'a',
      ''
    )
  },
  'a book that is away cannot be lent': {
    spec: library,
    old: OldLibrary,
    next: OldLibrary,
    past: 'subtype',
    wrong: null
  },
  'lending a book that is away does nothing': {
    spec: library,
    old: OldLibrary,
    next: PoliteLibrary,
    past: passing(OldLibrary.methods),
    wrong: /returns null, expected an exception: (atlas|bible) is lent/
  },
  'tickets of any text': { spec: tickets, old: OldTickets, next: OldTickets, past: 'subtype', wrong: null },
  'a TF makes up a text that means nothing': {
    spec: tickets,
    old: OldTickets,
    next: OldTickets,
    past: 'subtype',
    transform: copyAnd(() => {
      made += 1
      return { batch: `t-${made}` }
    }),
    wrong: null
  },
  'a TF counts how often it ran': {
    spec: tickets,
    old: OldTickets,
    next: OldTickets,
    past: 'subtype',
    transform: copyAnd(() => {
      made += 1
      return { runs: made }
    }),
    wrong: /the migration produced a different state/
  }
}
