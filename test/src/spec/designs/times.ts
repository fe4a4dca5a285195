/** Designs with data that expires. */
import { setTimeout } from 'node:timers/promises'
import { alike, defineSpec, defineType, oneOf } from '../../../../src/spec/index.ts'
import type { CodeClock } from '../../../../src/spec/stages/memory-stage.ts'
import { type Design, Kept, passing } from './design.ts'

let now = 0
let sweeps: (() => Promise<unknown>)[] = []
/** The clock for the classes below, which sweep once a minute. */
export const clock: CodeClock = {
  isRead: true,
  begin: () => {
    sweeps = []
  },
  tick: () => undefined,
  release: () => undefined,
  elapse: async (ms) => {
    now += ms
    for (const sweep of sweeps) await sweep()
    await setTimeout(0)
  }
}

const MINUTE = 60_000
type Entry = { value: string; leftMs: number }
type Entries = Readonly<Record<string, Entry>>
const name = alike('a', 'b')
const value = oneOf('one')
const left = (all: Entries): Entries => Object.fromEntries(Object.entries(all).filter(([, one]) => one.leftMs > 0))
const put =
  (unitMs: number) =>
  (all: Entries, name: string, value: string, time: number): Entries =>
    left({ ...all, [name]: { value, leftMs: time * unitMs } })
const type = (unitMs: number, times: readonly number[]) =>
  defineType({
    initial: {} as Entries,
    methods: ({ mutator, observer }) => ({
      put: mutator([name, value, oneOf(...times)], put(unitMs)),
      get: observer([name], (all, name) => all[name]?.value ?? null)
    }),
    elapse: (all, ms) =>
      left(Object.fromEntries(Object.entries(all).map(([name, one]) => [name, { ...one, leftMs: one.leftMs - ms }])))
  })
const spec = defineSpec({
  old: type(MINUTE, [1, 10]),
  new: type(1000, [60, 600]),
  invariant: (old, next) => JSON.stringify(old) === JSON.stringify(next),
  mapping: (all) => all,
  shadows: { old: { put: put(1000) }, new: { put: put(MINUTE) } },
  durations: ['2m', '9m']
})

/** A model in which nothing expires. */
const withoutTime = (times: readonly number[]) => {
  const keep = (all: Readonly<Record<string, string>>, name: string, value: string) => ({ ...all, [name]: value })
  return defineType({
    initial: {} as Readonly<Record<string, string>>,
    methods: ({ mutator, observer }) => ({
      put: mutator([name, value, oneOf(...times)], keep),
      get: observer([name], (all, name) => all[name] ?? null)
    })
  })
}
const oldTimeless = withoutTime([10])
const newTimeless = withoutTime([600])
const timeless = defineSpec({
  old: oldTimeless,
  new: newTimeless,
  invariant: (old, next) => JSON.stringify(old) === JSON.stringify(next),
  mapping: (all) => all,
  shadows: { old: { put: oldTimeless.methods.put.effect }, new: { put: newTimeless.methods.put.effect } }
})

const methods = { put: 'mutator', get: 'observer' }
const cache = (unitMs: number) =>
  class extends Kept {
    static methods = methods
    put(name: string, value: string, time: number) {
      this.keep(name, { value, until: now + time * unitMs })
    }
    get(name: string) {
      const { value, until } = this.kept(name, { value: null as string | null, until: 0 })
      return until > now ? value : null
    }
  }
const translated = (factor: number) =>
  passing(methods, {
    put(this: Kept, name: any, value: any, time: any) {
      return this.context.delegate.put(name, value, time * factor)
    }
  })
const seconds = { spec, old: cache(MINUTE), next: cache(1000), future: translated(1 / 60), past: translated(60) }

/** Removes expired entries in a sweep, instead of comparing times on each read. */
class Sweeping extends cache(1000) {
  static override methods = { ...methods, sweep: 'mutator' } as never
  start() {
    this.sweep()
    this.later()
  }
  later() {
    sweeps.push(() => (this.context as any).self.sweep())
  }
  sweep() {
    for (const [name, { until }] of this.context.state.entries() as Iterable<[string, any]>)
      if (until <= now) this.context.state.delete(name)
  }
  override get(name: string) {
    return this.kept(name, { value: null as string | null }).value
  }
}

export const times: Readonly<Record<string, Design>> = {
  'a cache whose times become seconds': { ...seconds, wrong: null },
  'minutes are passed on as seconds': {
    ...seconds,
    past: translated(1),
    wrong: /get\(a\)@\d returns null, expected "one"/
  },
  'seconds are passed on as minutes': {
    ...seconds,
    future: translated(1),
    wrong: /get\(a\)@\d returns "one", expected null/
  },
  'times become seconds, and the specification has no time': { ...seconds, spec: timeless, wrong: null },
  'minutes are passed on as seconds, and the specification has no time': {
    ...seconds,
    spec: timeless,
    past: translated(1),
    wrong: /get\(a\)@1 returns null, expected "one"/
  },
  'a timer removes what is due': { ...seconds, next: Sweeping, wrong: null },
  'what was due before the upgrade is there until the timer runs': {
    ...seconds,
    next: class extends Sweeping {
      override start() {
        this.later()
      }
    },
    wrong: /get\(a\)@\d returns "one", expected null/
  }
}
