/** Designs with more than one correct result, and with errors that callers distinguish. */
import { alike, anyOrder, defineSpec, defineType, fresh, near, oneOf } from '../../../../src/spec/index.ts'
import { type Design, Kept, passing } from './design.ts'

// The members of a channel, in unspecified order. The model lists them in the order in which they joined.
const user = alike('ann', 'bob', 'cleo')
const join = (all: readonly string[], user: string) => [...all.filter((one) => one !== user), user]
const Channel = () =>
  defineType({
    initial: [] as readonly string[],
    methods: ({ mutator, observer }) => ({
      join: mutator([user], join),
      members: observer([], (all) => all as string[], anyOrder)
    })
  })
const channel = defineSpec({
  old: Channel(),
  new: Channel(),
  invariant: (old, next) => old.toSorted().join() === next.toSorted().join(),
  mapping: (all) => all.toSorted(),
  shadows: { old: { join }, new: { join } }
})
class ListChannel extends Kept {
  static methods = { join: 'mutator', members: 'observer' }
  join(user: string) {
    if (!this.members().includes(user)) this.keep('members', [...this.members(), user])
  }
  members() {
    return this.kept<string[]>('members', [])
  }
}
class KeyChannel extends Kept {
  static methods = ListChannel.methods
  join(user: string) {
    this.keep(`member/${user}`, true)
  }
  members() {
    return [...this.context.state.entries({ prefix: 'member/' })].map(([key]) => key.slice('member/'.length))
  }
}
const toKeys: Design['transform'] = ({ old, new: next }) => {
  for (const user of (old.state.get('members') as string[] | undefined) ?? []) next.state.put(`member/${user}`, true)
}

// Tasks whose ids callers see only in a list. Later calls use them.
interface Tasks {
  readonly open: readonly string[]
  readonly done: readonly string[]
}
const add = ({ open, done }: Tasks): Tasks => ({ open: [...open, fresh()], done })
const finish = ({ open, done }: Tasks, id: string | null): Tasks =>
  id === null ? { open, done } : { open: open.filter((one) => one !== id), done: [...new Set([...done, id])] }
const Tasks = () =>
  defineType({
    initial: { open: [], done: [] } as Tasks,
    methods: ({ mutator, observer }) => ({
      add: mutator([], add),
      finish: mutator([oneOf<string | null>('first')], finish, undefined, ({ open }) => [open[0] ?? null]),
      open: observer([], ({ open }) => open as string[], anyOrder),
      done: observer([], ({ done }) => done as string[], anyOrder)
    })
  })
const tasks = defineSpec({
  old: Tasks(),
  new: Tasks(),
  opaque: /^t-/,
  invariant: (old, next) => JSON.stringify(old) === JSON.stringify(next),
  mapping: (all) => all,
  shadows: { old: { add, finish }, new: { add, finish } }
})
let made = 0
class OldTasks extends Kept {
  static methods = { add: 'mutator', finish: 'mutator', open: 'observer', done: 'observer' }
  add() {
    made += 1
    // The newest comes first, unlike in the model.
    this.keep('open', [`t-${made}`, ...this.open()])
  }
  finish(id: string | null) {
    if (id === null) return
    this.keep(
      'open',
      this.open().filter((one) => one !== id)
    )
    if (!this.done().includes(id)) this.keep('done', [...this.done(), id])
  }
  open() {
    return this.kept<string[]>('open', [])
  }
  done() {
    return this.kept<string[]>('done', [])
  }
}
class ForgetfulTasks extends OldTasks {
  override finish(id: string | null) {
    super.finish(id)
    if (this.done().length > 1) this.keep('done', [this.done()[0], this.done()[0]])
  }
}

// A sum that version 2 stores in cents.
const amount = oneOf(0.1, 0.2)
const pay = (sum: number, amount: number) => sum + amount
const Purse = () =>
  defineType({
    initial: 0,
    methods: ({ mutator, observer }) => ({
      pay: mutator([amount], pay),
      sum: observer([], (sum) => ({ euros: sum }), near(0.001))
    })
  })
const purse = defineSpec({
  old: Purse(),
  new: Purse(),
  invariant: (old, next) => Math.abs(old - next) < 0.001,
  mapping: (sum) => sum,
  shadows: { old: { pay }, new: { pay } }
})
class OldPurse extends Kept {
  static methods = { pay: 'mutator', sum: 'observer' }
  pay(amount: number) {
    this.keep('sum', this.kept('sum', 0) + amount)
  }
  sum() {
    return { euros: this.kept('sum', 0) }
  }
}
const centPurse = (centsOf: (euros: number) => number) =>
  class extends Kept {
    static methods = OldPurse.methods
    pay(amount: number) {
      this.keep('cents', this.kept('cents', 0) + centsOf(amount))
    }
    sum() {
      return { euros: this.kept('cents', 0) / 100 }
    }
  }
const toCents: Design['transform'] = ({ old, new: next }) => {
  next.state.put('cents', Math.round(((old.state.get('sum') as number | undefined) ?? 0) * 100))
}

// A shelf whose callers inspect the errors.
const shelfOf = (errors: 'name' | 'message') => {
  const Shelf = () =>
    defineType({
      initial: null,
      methods: ({ observer }) => ({
        find: observer([oneOf('atlas')], () => {
          throw new Error('NotFound: atlas')
        })
      })
    })
  return defineSpec({
    old: Shelf(),
    new: Shelf(),
    errors,
    invariant: () => true,
    mapping: (none) => none,
    shadows: { old: {}, new: {} }
  })
}
const shelf = (text: string) =>
  class extends Kept {
    static methods = { find: 'observer' }
    find(): never {
      throw new Error(text)
    }
  }

const channels = { spec: channel, old: ListChannel, next: KeyChannel, transform: toKeys }
const passed = passing(ListChannel.methods)
const purses = { spec: purse, old: OldPurse, past: passing(OldPurse.methods), transform: toCents }

export const accepted: Readonly<Record<string, Design>> = {
  'members in any order': { ...channels, future: passed, past: passed, wrong: null },
  'members in any order, without one': {
    ...channels,
    past: passing(ListChannel.methods, {
      async members(this: Kept) {
        return (await this.context.delegate.members()).slice(0, 2)
      }
    }),
    wrong: /members\(\)@1 returns \["\w+","\w+"\], expected \["\w+","\w+","\w+"\]/
  },
  'new ids in any order': { spec: tasks, old: OldTasks, next: OldTasks, past: 'subtype', wrong: null },
  'new ids in any order, one of them twice': {
    spec: tasks,
    old: OldTasks,
    next: ForgetfulTasks,
    past: 'subtype',
    wrong: /done\(\)@\d returns/
  },
  'a sum in cents': { ...purses, next: centPurse((euros) => Math.round(euros * 100)), wrong: null },
  'a sum in tens of cents that are cut': {
    ...purses,
    next: centPurse((euros) => Math.floor(euros * 5) * 20),
    wrong: /sum\(\)@\d returns \{"euros":0\}, expected \{"euros":0.1\}/
  },
  'the same exception': {
    spec: shelfOf('message'),
    old: shelf('NotFound: atlas'),
    next: shelf('NotFound: atlas'),
    past: 'subtype',
    wrong: null
  },
  'an exception with another text': {
    spec: shelfOf('message'),
    old: shelf('NotFound: atlas'),
    next: shelf('NotFound: the atlas'),
    past: 'subtype',
    wrong: /find\(atlas\)@\d throws NotFound: the atlas, but must throw NotFound: atlas/
  },
  'an exception of the same name': {
    spec: shelfOf('name'),
    old: shelf('NotFound: atlas'),
    next: shelf('NotFound: the atlas'),
    past: 'subtype',
    wrong: null
  },
  'an exception of another name': {
    spec: shelfOf('name'),
    old: shelf('NotFound: atlas'),
    next: shelf('Unknown: atlas'),
    past: 'subtype',
    wrong: /throws Unknown: atlas, but must throw NotFound: atlas/
  }
}
