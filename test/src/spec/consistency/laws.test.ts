import assert from 'node:assert/strict'
import { ColorSet, IntSet } from '../../../../examples/sets/models.ts'
import spec from '../../../../examples/sets/v2/spec.ts'
import { findBreaches } from '../../../../src/spec/consistency/laws.ts'
import { findUndecided } from '../../../../src/spec/consistency/needed-refusals.ts'
import { alike, defineSpec, defineType, oneOf, undetermined } from '../../../../src/spec/index.ts'
import { keyOf } from '../../../../src/spec/model/deep-equality.ts'
import { after } from '../../../../src/spec/model/model.ts'
import type { Specification } from '../../../../src/spec/model/specification.ts'

const laws = (changed: Partial<Specification>) => findBreaches({ ...spec, ...changed }).map((one) => one.law)

describe('the consistency of a specification (SPEC Q2)', () => {
  it('a missing shadow is a compile error, and is rejected by name at run time', () => {
    const define = () =>
      defineSpec({
        old: IntSet,
        new: ColorSet,
        invariant: () => true,
        mapping: () => ({}),
        // @ts-expect-error insertColor lacks its shadow
        shadows: { old: { delete: (set) => set }, new: { insert: (set) => set } }
      })
    assert.throws(define, { name: 'Malformed', message: /shadows\.old lacks insertColor/ })
  })

  it('a method that is the same in both versions needs no shadow', () => {
    const name = alike('a', 'b')
    const times = (small: number[]) =>
      defineType({
        initial: {} as Readonly<Record<string, number>>,
        methods: ({ observer, mutator }) => ({
          keep: mutator([name, oneOf(...small)], (all, name, time) => ({ ...all, [name]: time })),
          forget: mutator([name], (all, name) =>
            Object.fromEntries(Object.entries(all).filter(([one]) => one !== name))
          ),
          has: observer([name], (all, name) => name in all)
        })
      })
    const same = defineSpec({ old: times([1, 2]), new: times([1, 2]) })
    assert.deepEqual(findBreaches(same), [])
    // Both methods take a number, but the numbers may mean different things.
    const define = () => defineSpec({ old: times([1, 2]), new: times([60, 120]), mapping: (all) => all })
    assert.throws(define, { name: 'Malformed', message: /shadows\.old lacks keep/ })
  })

  const one = defineType({
    initial: 0,
    methods: ({ mutator, observer }) => ({ add: mutator([], (sum) => (sum + 1) % 4), sum: observer([], (sum) => sum) })
  })

  it('if the states are equal, every shadow is derived from the models', () => {
    const several = defineType({
      initial: 0,
      methods: ({ mutator }) => ({ addSome: mutator([oneOf(1, 2)], (sum, more) => (sum + more) % 4) })
    })
    const derived = defineSpec({ old: one, new: several })
    assert.deepEqual(findBreaches(derived), [])
    assert.deepEqual(after(derived, { old: 1, next: 1 }, { side: 'new', method: 'addSome', args: [2] }), {
      old: 3,
      next: 3
    })
  })

  it('if a derived shadow is wrong, the report says what to write', () => {
    const other = (add: (sum: number) => number) =>
      defineSpec({ old: one, new: defineType({ initial: 0, methods: ({ mutator }) => ({ add: mutator([], add) }) }) })
    const breach = findBreaches(other((sum) => (sum + 2) % 4)).find(({ kind }) => kind === 'shadow-breaks-invariant')
    assert.match(
      breach!.text,
      /^add\(\) and its shadow break the invariant: .* write a mapping and shadows, or list the method in "corrects"/
    )
    const ruled = other((sum) => {
      if (sum > 0) throw new Error('one is enough')
      return 1
    })
    assert.throws(() => findBreaches(ruled), {
      name: 'Malformed',
      message: /shadow of add .* throws .*witness: 'none'/
    })
  })

  it('the specification of the sets example is consistent', () => assert.deepEqual(findBreaches(spec), []))

  it('a failing invariant is reported, and so is a mapping that breaks it or contradicts a shadow', () => {
    assert.ok(laws({ invariant: (set, colors) => set.length >= 2 * Object.keys(colors).length }).includes('invariant'))
    assert.ok(laws({ mapping: () => ({}) }).includes('mapping'))
    const red = (set: number[]) => Object.fromEntries(set.map((x) => [x, 'red']))
    assert.deepEqual(laws({ mapping: red }), ['mapping'])
    assert.partialDeepStrictEqual(findBreaches({ ...spec, mapping: red })[0], {
      kind: 'mapping-contradicts-shadow',
      method: 'insert'
    })
  })

  it('a shadow is reported if it breaks the invariant or if its type cannot produce the effect', () => {
    const shadows = (insert: (colors: any, x: number) => any) => ({
      ...spec.shadows,
      new: { ...spec.shadows.new, insert }
    })
    assert.ok(laws({ shadows: shadows((colors) => colors) }).includes('shadow'))
    const odd = findBreaches({ ...spec, shadows: shadows((colors, x) => ({ ...colors, [x]: 'green' })) })
    assert.ok(odd.some((one) => one.kind === 'shadow-is-unreachable'))
  })

  it('a shadow that breaks the invariant is reported once, without its consequences', () => {
    const kept = { ...spec.shadows, old: { ...spec.shadows.old, delete: (set: number[]) => set } }
    const found = findBreaches({ ...spec, shadows: kept }).filter((one) => one.law === 'shadow')
    assert.equal(found.length, 1, found.map((one) => one.text).join('\n'))
    assert.partialDeepStrictEqual(found[0], { kind: 'shadow-breaks-invariant', method: 'delete' })
    assert.match(found[0]!.text, /^delete\(1\)/)
  })

  it('a call whose result depends on an undetermined state must be disallowed', () => {
    const file = alike('f')
    type Modes = Record<string, number | typeof undetermined>
    const without = (modes: Modes, f: string): Modes => ({ ...modes, [f]: undetermined })
    const bits = defineType({
      initial: {} as Modes,
      methods: ({ observer, mutator }) => ({
        set: mutator([file], (modes, f) => ({ ...modes, [f]: 1 })),
        get: observer([file], (modes, f) => (modes[f] ?? 0) as number)
      })
    })
    const lists = defineType({
      initial: {} as Record<string, string>,
      methods: ({ mutator, observer }) => ({
        enrich: mutator([file], (acls, f) => ({ ...acls, [f]: 'rich' })),
        read: observer([file], (acls, f) => acls[f] ?? 'plain')
      })
    })
    const define = (before: object) =>
      defineSpec({
        old: bits,
        new: lists,
        invariant: () => true,
        mapping: () => ({}),
        shadows: {
          old: { enrich: (modes, f) => without(modes, f) },
          new: { set: (acls) => acls }
        },
        disallows: { before, after: { get: (_modes, acls, f) => acls[f] === 'rich' } }
      })
    assert.deepEqual(
      findBreaches(define({ enrich: () => true })).map((one) => one.law),
      []
    )
    const [breach] = findBreaches(define({}))
    assert.partialDeepStrictEqual(breach, { kind: 'result-is-undetermined', method: 'get' })
    assert.match(breach!.text, /get\("f"\).*disallows\.before/)
  })

  it('a direct adapter cannot know the colours, but an adapter that intercepts deletions can', () => {
    const direct = findUndecided(spec, { before: [], after: [] })
    assert.deepEqual(direct.map((one) => one.method).sort(), ['getColor', 'transform'])
    // Like violations, the hints mention only the first of several interchangeable values.
    assert.ok(direct.every(({ text }) => text.includes('1') && !text.includes('2')))
    assert.deepEqual(findUndecided(spec, { before: ['insert', 'delete'], after: [] }), [])
    assert.deepEqual(findUndecided(spec, { before: ['delete'], after: [] }), [])
  })

  it('plain values are compared by content', () => {
    assert.equal(keyOf({ a: 1, b: undefined }), keyOf({ a: 1 }))
    assert.equal(keyOf(new Set([2, 1])), keyOf(new Set([1, 2])))
    assert.equal(keyOf(new Map([['a', { x: 1 }]])), keyOf(new Map([['a', { x: 1 }]])))
    assert.notEqual(keyOf([1, 2]), keyOf([2, 1]))
    assert.notEqual(keyOf('1'), keyOf(1))
    assert.notEqual(keyOf(1n), keyOf(1))
  })
})
