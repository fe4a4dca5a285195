/** SPEC H15: converting a state incrementally while it changes gives the same result as converting it all at once. */
import assert from 'node:assert/strict'
import { nextForm } from '../../../../node/library/forms/index.ts'
import { ownEntries, SideRows } from '../../../../node/library/forms/side-rows.ts'
import { type Step, transformBy } from '../../../../node/library/forms/transform.ts'
import { Generator } from '../../../../src/prng.ts'
import { MemoryStore } from '../../../../src/spec/stages/memory-store.ts'
import type { KeyValueStore, TransformContext } from '../../../../src/versions/author-api.ts'
import { CONVERT_GRADUALLY, type MakeConversion } from '../../../../src/versions/gradual-transform.ts'
import { CHANGES } from './form-changes.ts'

const STATES = 200

const second = nextForm(class {}, { 'b/': { was: 'a/', ...CHANGES[0]!('color') }, 'd/': CHANGES[2]!('') })
const third = nextForm(class {}, { 'e/': { was: 'b/', ...CHANGES[1]!('') } })
/** The object has version 4. */
const PLANS: { first: string; to: number; steps: Step[] }[] = [
  { first: 'a/', to: 5, steps: [{ form: second, to: 'newer' }] },
  { first: 'a/', to: 6, steps: [second, third].map((form) => ({ form, to: 'newer' })) },
  { first: 'e/', to: 5, steps: [{ form: third, to: 'older', sameAs: 3 }] }
]
/** A mix of current rows, outdated rows, and rows of versions that the conversion does not read. */
const SPACES = ['1/0', '2/0~', '3/0', '3/0~', '3/0<', '5/1', '5/1~', '6/1', '7/1', 'stored/older<', 'stored/newer<']
const LONG = 'x'.repeat(1015)

function emptyState(): KeyValueStore {
  const store = new MemoryStore()
  store.begin()
  return store.space('object')
}

/** Changes one entry or side row, and returns the affected store keys. */
function change(draw: Generator, state: KeyValueStore, first: string): string[] {
  const changed: string[] = []
  const noted: KeyValueStore = {
    ...state,
    put: (key, value) => {
      changed.push(key)
      state.put(key, value)
    },
    delete: (key) => {
      changed.push(key)
      state.delete(key)
    }
  }
  const value = { n: draw.below(9), text: `text-${draw.below(3)}`, color: `color-${draw.below(3)}` }
  const key = [first, 'd/', 'other/'][draw.below(3)]! + (draw.below(6) === 0 ? LONG : draw.below(12))
  const what = draw.below(6)
  if (what < 2) noted.put(key, value)
  else if (what === 2) noted.delete(key)
  else {
    const present = [...ownEntries(state)]
    const of = present.length === 0 ? key : present[draw.below(present.length)]![0]
    const space = SPACES[draw.below(SPACES.length)]!
    if (what === 3) new SideRows(noted, 4).delete(space, of)
    else new SideRows(noted, 4).set(space, of, value)
  }
  return changed
}

describe('transform functions of forms', () => {
  it('H15 produce the same state incrementally as all at once', () => {
    for (let seed = 1; seed <= STATES; seed++) {
      const draw = new Generator(seed)
      const { first, to, steps } = PLANS[draw.below(PLANS.length)]!
      const future = { state: new Map([['form', 1]]) }
      const skipped = steps.slice(1).map((_, at) => ({ version: 5 + at, future }))
      const contextOf = (old: KeyValueStore, next: KeyValueStore) =>
        ({ from: 4, to, old: { state: old }, new: { state: next }, future, skipped }) as unknown as TransformContext
      const transform = transformBy(steps) as ReturnType<typeof transformBy> & { [CONVERT_GRADUALLY]: MakeConversion }
      const old = emptyState()
      const copy = emptyState()
      const inParts = emptyState()
      const whole = emptyState()
      for (let left = draw.below(40); left > 0; left--) change(draw, old, first)
      for (const [key, value] of old.entries()) copy.put(key, value)
      const conversion = transform[CONVERT_GRADUALLY](contextOf(copy, inParts))
      for (const _ of conversion.convert());
      const changed = new Set<string>()
      for (let left = draw.below(30); left > 0; left--) {
        for (const key of change(draw, old, first)) changed.add(key)
        // The changes to an entry and to its rows may arrive separately.
        const arrived = [...changed].slice(0, left === 1 ? changed.size : draw.below(4))
        for (const key of arrived) conversion.note(key)
        for (const key of arrived) {
          changed.delete(key)
          if (old.get(key) === undefined) copy.delete(key)
          else copy.put(key, old.get(key))
        }
        for (const key of arrived) conversion.note(key)
        for (const _ of conversion.follow());
      }
      transform(contextOf(old, whole))
      assert.deepEqual([...inParts.entries()], [...whole.entries()], `seed ${seed}`)
    }
  })
})
