/** Designs with generated ids and timestamps whose format changes in version 2. */
import { alike, defineSpec, defineType, fresh, oneOf } from '../../../../src/spec/index.ts'
import { type Design, Kept, passing } from './design.ts'

// Invoices whose ids gain a prefix. Callers look them up by an id that they received earlier.
interface Invoice {
  readonly id: string
  readonly customer: string
}
type Invoices = readonly Invoice[]
const create = (all: Invoices, customer: string): Invoices => [...all, { id: fresh(), customer }]
const customerOf = (all: Invoices, id: string) => all.find((one) => one.id === id)?.customer ?? null
const Invoices = () =>
  defineType({
    initial: [] as Invoices,
    methods: ({ mutator, observer }) => ({
      create: mutator([alike('ann', 'bob')], create, () => fresh()),
      customer: observer([oneOf('0', '1', '2')], customerOf, undefined, (all, at) => [all[Number(at)]?.id ?? 'none'])
    })
  })
const invoices = defineSpec({
  old: Invoices(),
  new: Invoices(),
  madeUp: [{ old: /^i\d+$/, new: { read: (id) => /^in_(.+)$/.exec(id)?.[1], write: (id) => `in_${id}` } }]
})
let made = 0
const invoicesWith = (prefix: string) =>
  class extends Kept {
    static methods = { create: 'mutator', customer: 'observer' }
    create(customer: string) {
      made += 1
      this.keep(`invoice/${prefix}i${made}`, customer)
      return `${prefix}i${made}`
    }
    customer(id: string) {
      return this.kept<string | null>(`invoice/${id}`, null)
    }
  }
const Plain = invoicesWith('')
const withPrefix: Design['transform'] = ({ old, new: next }) => {
  for (const [key, customer] of old.state.entries()) next.state.put(key.replace('/', '/in_'), customer)
}
const bill = {
  spec: invoices,
  old: Plain,
  next: invoicesWith('in_'),
  future: passing(Plain.methods, {
    async create(this: Kept, customer: any) {
      return `in_${await this.context.delegate.create(customer)}`
    },
    customer(this: Kept, id: any) {
      return this.context.delegate.customer(id.slice(3))
    }
  }),
  transform: withPrefix
}
const askWithPrefix = {
  customer(this: Kept, id: any) {
    return this.context.delegate.customer(`in_${id}`)
  }
}

// Notes whose timestamp is a number in version 1 and a string in version 2. Some notes have the same timestamp.
type Notes = Readonly<Record<string, string>>
const write = (all: Notes, name: string): Notes => ({ ...all, [name]: fresh() })
const Notes = () =>
  defineType({
    initial: {} as Notes,
    methods: ({ mutator, observer }) => ({
      write: mutator([alike('a', 'b')], write),
      note: observer([alike('a', 'b')], (all, name) => (all[name] === undefined ? null : { at: all[name] }))
    })
  })
const notes = defineSpec({
  old: Notes(),
  new: Notes(),
  madeUp: [
    {
      old: { read: (at) => (at > 1e12 ? new Date(at).toISOString() : undefined), write: (text) => Date.parse(text) },
      new: /^\d{4}-.+Z$/,
      mayRepeat: true
    }
  ]
})
const now = () => {
  made += 1
  return 1_782_889_200_000 + Math.floor(made / 2) * 100
}
const notesAt = (time: () => number | string) =>
  class extends Kept {
    static methods = { write: 'mutator', note: 'observer' }
    write(name: string) {
      this.keep(name, { at: time() })
    }
    note(name: string) {
      return this.kept<{ at: number | string } | null>(name, null)
    }
  }
const Numbers = notesAt(now)
const textOf = (at: number) => new Date(at).toISOString()
const noteBy = (convert: (at: any) => unknown) =>
  passing(Numbers.methods, {
    async note(this: Kept, name: any) {
      const note = await this.context.delegate.note(name)
      return note && { at: convert(note.at) }
    }
  })
const toTexts =
  (convert: (at: number) => string): Design['transform'] =>
  ({ old, new: next }) => {
    for (const [name, note] of old.state.entries()) next.state.put(name, { at: convert((note as { at: number }).at) })
  }
const written = {
  spec: notes,
  old: Numbers,
  next: notesAt(() => textOf(now())),
  future: noteBy(textOf),
  past: noteBy(Date.parse)
}

export const madeUp: Readonly<Record<string, Design>> = {
  'ids get a prefix': {
    ...bill,
    past: passing(Plain.methods, {
      ...askWithPrefix,
      async create(this: Kept, customer: any) {
        return (await this.context.delegate.create(customer)).slice(3)
      }
    }),
    wrong: null
  },
  'ids get a prefix, which callers of version 1 see': {
    ...bill,
    past: passing(Plain.methods, askWithPrefix),
    wrong: /create\(\w+\)@1 returns "in_i\d+", expected "◇/
  },
  'times become texts': { ...written, transform: toTexts(textOf), wrong: null },
  'times become texts, and lose their seconds': {
    ...written,
    transform: toTexts((at) => textOf(Math.floor(at / 60_000) * 60_000)),
    wrong: /note\(\w\)@\d returns \{"at":"◇\d+"\}, expected \{"at":"◇\d+"\}/
  },
  'times become texts, and seconds for callers of version 1': {
    ...written,
    past: noteBy((at) => Date.parse(at) / 1000),
    transform: toTexts(textOf),
    wrong: /note\(\w\)@1 returns \{"at":\d{10}(\.\d)?\}, expected \{"at":"◇/
  }
}
