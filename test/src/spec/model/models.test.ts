/** Tests how mistakes in models are reported, and that the work for checking any type is bounded. */
import assert from 'node:assert/strict'
import { constantFrom } from 'fast-check'
import { check } from '../../../../src/spec/check.ts'
import { examine, findBreaches } from '../../../../src/spec/consistency/laws.ts'
import { alike, defineSpec, defineType, domain, oneOf } from '../../../../src/spec/index.ts'
import type { Specification } from '../../../../src/spec/model/specification.ts'
import { codeOf, Kept, stageOf } from '../designs/design.ts'

type Jobs = readonly string[]
const job = alike('a', 'b')

function queue(changed: { push?: (jobs: string[], job: string) => any; shadow?: any; invariant?: any } = {}) {
  const push = changed.push ?? ((jobs: Jobs, job: string) => [...jobs, job].slice(-2))
  const Type = () =>
    defineType({
      initial: [] as Jobs,
      methods: ({ mutator, observer }) => ({
        push: mutator([job], push as (jobs: Jobs, job: string) => Jobs),
        jobs: observer([], (jobs) => [...jobs])
      })
    })
  const shadow = changed.shadow ?? push
  return defineSpec({
    old: Type(),
    new: Type(),
    invariant: changed.invariant ?? (() => true),
    mapping: (jobs) => jobs,
    shadows: { old: { push: shadow }, new: { push: shadow } }
  })
}

describe('invalid models', () => {
  const refused = (spec: Specification, message: RegExp) =>
    assert.throws(() => findBreaches(spec), { name: 'Malformed', message })

  it('a function that modifies its state in place is reported with its name and arguments', () => {
    const push = (jobs: string[], job: string) => {
      jobs.push(job)
      return jobs
    }
    refused(
      queue({ push }),
      /the model of push modifies its arguments when it is called with \[\], a; return a new value/
    )
    refused(queue({ shadow: push }), /the shadow of push \(shadows\.\w+\) modifies/)
    const seen = new Set<string>()
    const add = (set: Set<string>, one: string) => set.add(one)
    const sets = defineType({ initial: seen, methods: ({ mutator }) => ({ add: mutator([job], add) }) })
    const same = { old: sets, new: sets, invariant: () => true, mapping: (set: Set<string>) => set }
    refused(defineSpec({ ...same, shadows: { old: { add }, new: { add } } }), /the model of add modifies/)
  })

  it('a function that returns nothing, or throws where that is not allowed, is reported', () => {
    refused(queue({ push: () => undefined }), /the effect of push returns nothing .* \[\], a;/)
    const fails = () => {
      throw new Error('oh')
    }
    refused(queue({ shadow: fails }), /shadow of push .* Error: oh .* \[\], a;/)
    refused(queue({ invariant: fails }), /invariant throws Error: oh/)
  })
})

describe('shadows without known equivalent calls', () => {
  const put = (_: number, value: number) => value
  const typeOf = (value: any) =>
    defineType({
      initial: 0,
      methods: ({ mutator, observer }) => ({ put: mutator([value], put as any), value: observer([], (value) => value) })
    })
  const spec = (old: any, next: any, shadow: any = put) =>
    defineSpec({
      old: typeOf(old),
      new: typeOf(next),
      invariant: () => true,
      mapping: (value: number) => value,
      shadows: { old: { put: shadow }, new: { put } }
    } as any)

  it('are a breach if the search was exhaustive, and a note otherwise', () => {
    const whole = examine(spec(oneOf(1), oneOf(1, 2)))
    assert.partialDeepStrictEqual(whole.breaches[0], { kind: 'shadow-is-unreachable', method: 'put' })
    assert.match(whole.breaches[0]!.text, /from 0 to 2/)
    const open = examine(spec(domain([1], constantFrom(1, 2, 3)), oneOf(1, 2)))
    assert.deepEqual(open.breaches, [])
    assert.match(open.notes[0]!, /the shadow of put leads from 0 to 2, .* as its witness/)
  })

  it('the witness that the author gives is verified', () => {
    const next = oneOf(1, 2)
    const named = (witness: unknown[]) => ({
      effect: (_old: number, _next: number, value: number) => value,
      witness: () => witness
    })
    const one = examine(
      spec(
        domain([1], constantFrom(1, 2)),
        next,
        named([
          ['put', 1],
          ['put', 2]
        ])
      )
    )
    assert.partialDeepStrictEqual(one.breaches[0], { kind: 'witness-contradicts-shadow', method: 'put' })
    assert.match(one.breaches[0]!.text, /from 0 to 2, .* to 1$/)
    const other = examine(spec(oneOf(1), next, named([['take']])))
    assert.partialDeepStrictEqual(other.breaches[0], { kind: 'witness-has-unknown-mutator', method: 'put' })
    assert.match(other.breaches[0]!.text, /\btake\b/)
  })
})

describe('a type with many arguments', function () {
  this.timeout(60_000)

  it('is checked with roughly the number of calls that the effort allows', async () => {
    const value = oneOf(1, 2, 3, 4, 5, 6, 7, 8)
    const names = Array.from({ length: 8 }, (_, at) => `put${at}`)
    const put =
      (name: string) =>
      (all: object, ...args: unknown[]) => ({ ...all, [name]: args })
    const puts = Object.fromEntries(names.map((name) => [name, put(name)]))
    const Type = () =>
      defineType({
        initial: {} as Record<string, number[]>,
        methods: ({ mutator, observer }) => ({
          ...Object.fromEntries(names.map((name) => [name, mutator([value, value, value, value], puts[name] as any)])),
          sum: observer([value, value, value], (all, at) =>
            Object.values(all).reduce((sum, args) => sum + args[at % 4]!, 0)
          )
        })
      })
    const spec = defineSpec({
      old: Type(),
      new: Type(),
      invariant: () => true,
      mapping: (all: object) => all,
      shadows: { old: puts, new: puts }
    } as any)
    class Wide extends Kept {
      static methods = { ...Object.fromEntries(names.map((name) => [name, 'mutator'])), sum: 'observer' }
      sum(at: number) {
        return [...this.context.state.entries()].reduce((sum, [, args]) => sum + (args as number[])[at % 4]!, 0)
      }
    }
    for (const name of names)
      Object.defineProperty(Wide.prototype, name, {
        value(this: Wide, ...args: number[]) {
          this.keep(name, args)
        }
      })
    const code = codeOf({ spec, old: Wide, next: Wide, past: 'subtype', wrong: null })
    const effort = { calls: 3_000, histories: 20, killed: 0, seed: 1 }
    const report = await check(spec, code, { main: stageOf(code, spec) }, effort)
    const exhaustive = report.passes.filter(({ mutators }) => mutators !== null)
    assert.ok(exhaustive.reduce((sum, { calls }) => sum + calls, 0) < 3 * effort.calls)
    assert.ok(
      exhaustive.some(({ share }) => share < 1),
      'it says that it tried a part'
    )
    assert.equal(report.ok, true)
  })
})
