import assert from 'node:assert/strict'
import ColorSet from '../../../examples/sets/v2/color-set.ts'
import spec from '../../../examples/sets/v2/spec.ts'
import { CallError } from '../../../src/errors.ts'
import { type CheckReport, check, interceptionsOf } from '../../../src/spec/check.ts'
import { Coverage } from '../../../src/spec/histories/coverage.ts'
import { tryRandom } from '../../../src/spec/histories/random-histories.ts'
import { type CallStep, callStep, formatCall } from '../../../src/spec/histories/steps.ts'
import { defineSpec, defineType, oneOf } from '../../../src/spec/index.ts'
import { judge, observersOf } from '../../../src/spec/judge/judge.ts'
import type { Specification } from '../../../src/spec/model/specification.ts'
import { MemoryStage } from '../../../src/spec/stages/memory-stage.ts'
import type { CheckedCode } from '../../../src/spec/stages/stage.ts'
import { suggest, suggestInterceptors } from '../../../src/spec/suggest.ts'
import { codeOf, type Design, Kept, passing, stageOf } from './designs/design.ts'
import { FutureColorSet, inMemory, PastIntSet, sets, transform } from './sets.ts'

const effort = { calls: 20_000, histories: 30, killed: 0, seed: 1 }
const run = (code: CheckedCode, of: Specification = spec, calls = effort.calls) =>
  check(of, code, { main: inMemory(code) }, { ...effort, calls })

/** Formats the first violation as one line, with its calls and events and the last call's result. */
function first({ passes }: CheckReport): string {
  const violation = passes.find((pass) => pass.violation !== null)?.violation
  if (violation === undefined || violation === null) return 'ok'
  const steps = violation.lines.flatMap(({ step }) => {
    if (step.do === 'call') return [formatCall({ from: 1, to: 2 }, step)]
    if (step.do === 'together')
      return [`${formatCall({ from: 1, to: 2 }, step.first)} || ${formatCall({ from: 1, to: 2 }, step.second)}`]
    if (step.do === 'cut') return [`${formatCall({ from: 1, to: 2 }, step.first)} killed`]
    return step.do === 'simulate' ? [] : [`*${step.do}*`]
  })
  return `${violation.rule}: ${steps.join('; ')} = ${violation.lines.at(-1)!.got}`
}

class OldLamp extends Kept {
  static methods = { set: 'mutator', level: 'observer' }
  set(level: number) {
    this.keep('level', level)
  }
  level() {
    return this.kept('level', 0)
  }
}

describe('the check of a class upgrade (SPEC Q)', function () {
  this.timeout(60_000)

  it('the correct interceptor has no violations or refusals, and every method is exercised in both phases', async () => {
    const report = await run(sets())
    assert.equal(first(report), 'ok')
    assert.deepEqual([report.breaches, report.droppable, report.undecided, report.ok], [[], [], [], true])
    assert.deepEqual(
      report.coverage.filter((row) => row.served === 0),
      []
    )
    assert.ok(report.passes.every((pass) => pass.calls > 0))
    assert.ok(!report.passes.some((pass) => pass.name.startsWith('stateless')), 'it claims nothing of the kind')
  })

  it('a table that misses deletions violates sequence, and the shortest history is reported', async () => {
    class Blind extends FutureColorSet {
      static override intercepts = [] as never
    }
    const found = first(await run(sets({ future: Blind }), spec, 80_000))
    assert.equal(found, 'sequence: insertColor(1, red)@2; delete(1)@1; insert(1)@1; getColor(1)@2 = "red"')
  })

  it('a random history is normalized to the first interchangeable value, so that a violation is not shown twice', async () => {
    class Blind extends FutureColorSet {
      static override intercepts = [] as never
    }
    const bench = { spec, from: 1, to: 2, future: true, past: true, stage: inMemory(sets({ future: Blind })) }
    for (const seed of [1, 2, 3, 4]) {
      const found = await tryRandom(bench, { seed, histories: 500, calls: 30, restarts: 1 }, new Coverage(spec))
      assert.match(found!.text, /getColor\(1\)@2/, `seed ${seed}`)
    }
  })

  it('a migration that applies the mapping again violates sequence only across the upgrade', async () => {
    const code = sets({ transform: (context) => transform({ ...context, future: null }) })
    assert.equal(first(await run(code)), 'sequence: insertColor(1, red)@2; *upgrade*; getColor(1)@2 = "blue"')
  })

  it('a restart exposes a table that is kept only in memory', async () => {
    class Volatile extends FutureColorSet {
      readonly #colors = new Map<number, string>()
      override async insertColor(x: number, color: string) {
        this.#colors.set(x, color)
        await this.context.delegate.insert(x)
      }
      override async getColor(x: number) {
        return (await this.context.delegate.contains(x)) ? (this.#colors.get(x) ?? 'blue') : null
      }
      override async intercept(method: string, [x]: any[]) {
        if (method === 'delete' || !(await this.context.delegate.contains(x))) this.#colors.delete(x)
        return []
      }
      override async delete(x: number) {
        this.#colors.delete(x)
        await this.context.delegate.delete(x)
      }
    }
    const report = await run(sets({ future: Volatile }))
    assert.equal(first(report), 'sequence: insertColor(1, red)@2; *upgrade*; getColor(1)@2 = "blue"')
    const crashed = report.passes.find((pass) => pass.name.startsWith('crashes between'))!.violation!
    assert.ok(crashed.lines.some((line) => line.step.do === 'restart' || line.step.do === 'upgrade'))
  })

  it('an undeclared refusal and a false subtype claim both violate disallow', async () => {
    assert.equal(first(await run(sets({ past: 'subtype' }))), 'disallow: *upgrade*; insert(1)@1 = NoSuchMethod')
    class Refusing extends FutureColorSet {
      override async getColor(): Promise<never> {
        throw Object.assign(new Error('not me'), { name: 'Disallowed' })
      }
    }
    assert.equal(first(await run(sets({ future: Refusing }))), 'disallow: getColor(1)@2 = refused')
  })

  it('a true subtype claim passes, also on the caller’s node, and a claim with different behaviour fails', async () => {
    class Wide extends ColorSet {
      static override methods = { ...ColorSet.methods, insert: 'mutator' } as never
      insert(x: number): void {
        if (!this.contains(x)) this.insertColor(x, 'blue')
      }
    }
    class Other extends Wide {
      override insert(x: number): void {
        this.insertColor(x, 'blue')
      }
    }
    const brief = { ...effort, calls: 4_000 }
    const judged = (next: object) => {
      const code = sets({ past: 'subtype', next })
      return check(spec, code, { main: inMemory(code) }, brief)
    }
    const report = await judged(Wide)
    assert.equal(first(report), 'ok')
    assert.ok(report.passes.some((pass) => pass.name.startsWith('stateless') && pass.calls > 100))
    const found = 'sequence: *upgrade*; insertColor(1, red)@2; insert(1)@1; getColor(1)@2 = "blue"'
    assert.equal(first(await judged(Other)), found)
  })

  it('two concurrent calls expose a concurrent method that makes two delegate calls @long', async () => {
    class Racy extends PastIntSet {
      static override methods = { ...PastIntSet.methods, insert: { kind: 'mutator', concurrent: true } } as never
    }
    const found = first(await run(sets({ past: Racy }), spec, 80_000))
    assert.equal(found, 'sequence: *upgrade*; insert(1)@1 || insertColor(1, red)@2; getColor(1)@2 = "blue"')
  })

  it('a refusal by the current object violates disallow', async () => {
    class Refusing extends ColorSet {
      override getColor(): never {
        throw new CallError('Disallowed', 'not me')
      }
    }
    assert.equal(first(await run(sets({ next: Refusing }))), 'disallow: *upgrade*; getColor(1)@2 = Disallowed')
  })

  it('there are interruption points around delegate calls and after mutators and interceptions, and killed code never resumes', async () => {
    const zombies: string[] = []
    class Watched extends FutureColorSet {
      override async insertColor(x: number, color: string) {
        await super.insertColor(x, color).catch(() => zombies.push('insertColor'))
        zombies.push('after insertColor')
      }
    }
    const bench = { spec, from: 1, to: 2, future: true, past: true, stage: inMemory(sets({ future: Watched })) }
    const cut = async (first: CallStep) => {
      let points = 0
      for (let isHeld = true; isHeld; points += 1) {
        const held = (reached: boolean) => {
          isHeld = reached
        }
        const step = { do: 'cut', first, heldAt: points } as const
        assert.equal(await judge(bench, [{ do: 'simulate' }, step], { held, observers: observersOf(spec) }), undefined)
        if (isHeld && points < 3) assert.deepEqual(zombies, [])
      }
      return points - 1
    }
    // The points are before the delegate's insert, at its end, after it, and at the end of the method itself.
    const args = { side: 'new', method: 'insertColor', args: [1, 'red'] } as const
    assert.equal(await cut(callStep(args)), 4)
    assert.deepEqual(zombies.splice(0), Array(2).fill('after insertColor'))
    // The points are before and after the interceptor's call of contains, at the interceptor's end, and at the end of the
    // object's method.
    assert.equal(await cut(callStep({ side: 'old', method: 'insert', args: [1] })), 4)
  })

  it('a call that both adapters refuse is reported as droppable, unless a direct design needs the refusal @long', async () => {
    const all = () => true
    const refusing: Specification = {
      ...spec,
      disallows: {
        before: { insertColor: all, delete: all, contains: all, getColor: all },
        after: { insert: all, delete: all, contains: all }
      }
    }
    const refuse = (Code: any) => {
      class Refuses extends Code {}
      for (const method of Object.keys(Code.methods))
        (Refuses.prototype as any)[method] = async () => {
          throw Object.assign(new Error('no'), { name: 'Disallowed' })
        }
      return Object.assign(Refuses, { methods: Code.methods, intercepts: [] })
    }
    const report = await run(
      sets({ future: refuse(FutureColorSet), past: refuse(PastIntSet), transform: (c) => transform(c) }),
      refusing
    )
    assert.equal(first(report), 'ok')
    const named = [...report.droppable, ...report.droppableByInterception].map((one) => `${one.phase} ${one.method}`)
    for (const method of Object.keys(refusing.disallows.before)) assert.ok(named.includes(`before ${method}`), method)
    for (const method of Object.keys(refusing.disallows.after)) assert.ok(named.includes(`after ${method}`), method)
  })

  it('stateless methods give the same results on the caller’s node, and a false claim is detected @long', async () => {
    const claiming = (insert: object) => {
      class Claiming extends PastIntSet {
        static override methods = {
          ...PastIntSet.methods,
          insert,
          delete: { kind: 'mutator', stateless: true },
          contains: { kind: 'observer', stateless: true }
        } as never
      }
      return sets({ past: Claiming })
    }
    const honest = await run(claiming({ kind: 'mutator' }))
    const pass = honest.passes.find((one) => one.name.startsWith('stateless'))
    assert.equal(first(honest), 'ok')
    assert.ok(pass !== undefined && pass.calls > 100)
    const false_ = await run(claiming({ kind: 'mutator', stateless: true }))
    assert.equal(first(false_), 'type: *upgrade*; insert(1)@1 = NotStateless')
    assert.match(false_.passes.find((one) => one.violation !== null)!.violation!.text, /is declared stateless, but/)
  })

  it('suggests the weakest refusal that helps, or reports that none does', async () => {
    class Blind extends FutureColorSet {
      static override intercepts = [] as never
    }
    const bounds = { mutators: 3, alike: 1 }
    assert.deepEqual(await suggest(spec, sets({ future: Blind }), inMemory, bounds), [
      { phase: 'before', method: 'insertColor', args: [null, 'red'] }
    ])
    class Amnesiac extends PastIntSet {
      override async insert() {}
    }
    const found = await suggest(spec, sets({ past: Amnesiac }), inMemory, bounds)
    assert.deepEqual(found, [{ phase: 'after', method: 'insert', args: [null] }])
  })

  it('suggests sets of values, reports an incomplete search, and suggests interceptions', async () => {
    class Blind extends FutureColorSet {
      static override intercepts = [] as never
    }
    let gaveUp = 0
    const bounds = { mutators: 3, alike: 1, gaveUp: () => gaveUp++ }
    const blind = sets({ future: Blind })
    assert.deepEqual(await suggest(spec, blind, inMemory, { ...bounds, tries: 1 }), undefined)
    assert.equal(gaveUp, 1)
    assert.deepEqual(suggestInterceptors(spec, interceptionsOf(blind)), [{ phase: 'before', methods: ['insert'] }])
    assert.deepEqual(suggestInterceptors(spec, interceptionsOf(sets())), [])

    const level = oneOf(1, 2, 3)
    const set = (_: number, level: number) => level
    const Lamp = () =>
      defineType({
        initial: 0,
        methods: ({ mutator, observer }) => ({ set: mutator([level], set), level: observer([], (level) => level) })
      })
    const lamp: Design = {
      spec: defineSpec({
        old: Lamp(),
        new: Lamp(),
        invariant: (old, next) => old === next,
        mapping: (level) => level,
        shadows: { old: { set }, new: { set } }
      }),
      old: OldLamp,
      next: OldLamp,
      past: passing(OldLamp.methods, {
        set(this: Kept, level: any) {
          return this.context.delegate.set(Math.min(level, 1))
        }
      }),
      wrong: /set/
    }
    assert.deepEqual(await suggest(lamp.spec, codeOf(lamp), (code) => stageOf(code, lamp.spec), bounds), [
      { phase: 'after', method: 'set', args: [2] },
      { phase: 'after', method: 'set', args: [3] }
    ])
  })

  it('random histories contain only served calls, and include long histories in which the state grows', async () => {
    const setup = {
      spec,
      from: 1,
      to: 2,
      future: false,
      past: false,
      stage: inMemory(sets({ future: null, past: null }))
    }
    const coverage = new Coverage(spec)
    const options = { seed: 3, histories: 200, calls: 10, longest: 90, restarts: 1, held: 0.2 }
    assert.equal(await tryRandom(setup, options, coverage), undefined)
    assert.equal(coverage.histories, 200)
    assert.ok(coverage.longest >= 90)
    for (const { side, phase, served, refused } of coverage.rows())
      assert.equal(served + refused > 0, side === (phase === 'before' ? 'old' : 'new'), `${side} ${phase}`)
  })

  it('effects that contradict the shadow are detected, before and after the upgrade', async () => {
    const telling = (Code: any, effects: (so: any, method: string, x: number) => Promise<unknown>) => {
      class Telling extends Code {
        effects(method: string, [x]: [number]) {
          return effects(this, method, x)
        }
      }
      return Telling
    }
    const future = async (so: any, method: string, x: number) =>
      method === 'delete' ? [['delete', x]] : (await so.contains(x)) ? [] : [['insertColor', x, 'blue']]
    const past = async (_: any, method: string, x: number) => [[method === 'delete' ? 'delete' : 'insert', x]]
    const stages = (code: CheckedCode) => ({
      main: inMemory(code),
      stacked: (codes: readonly CheckedCode[]) =>
        new MemoryStage(codes, { defer: (callback) => queueMicrotask(callback) })
    })
    const verdict = async (parts: Parameters<typeof sets>[0]) => {
      const code = sets(parts)
      const report = await check(spec, code, stages(code), { ...effort, calls: 5_000 })
      const pass = report.passes.find((one) => one.name.includes('effects') && one.violation !== null)
      return {
        ran: report.passes.filter((one) => one.name.includes('effects')).length,
        text: pass?.violation?.text
      }
    }
    const right = { future: telling(FutureColorSet, future), past: telling(PastIntSet, past) }
    assert.deepEqual(await verdict(right), { ran: 2, text: undefined })
    assert.deepEqual(
      await verdict({}),
      { ran: 1, text: undefined },
      'the shipped future SO has effects, the past SO none'
    )
    const always = telling(FutureColorSet, async (_, method, x) =>
      method === 'delete' ? [['delete', x]] : [['insertColor', x, 'blue']]
    )
    assert.equal(
      (await verdict({ ...right, future: always })).text,
      '"effects" translates insert(1)@1 into insertColor(1, blue)@2, which leads to {"1":"blue"}, but the shadow leads to {"1":"red"}'
    )
    const silent = telling(PastIntSet, async () => [])
    assert.match(
      (await verdict({ ...right, past: silent })).text!,
      /translates insertColor\(1, blue\)@2 into nothing, which leads to/
    )
  })
})
