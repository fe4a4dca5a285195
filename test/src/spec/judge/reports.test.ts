import assert from 'node:assert/strict'
import { shortened } from '../../../../src/spec/histories/shorten.ts'
import {
  type CheckSetup,
  callStep,
  isPossible,
  type Step,
  type Violation
} from '../../../../src/spec/histories/steps.ts'
import { defineSpec, defineType, fresh, oneOf, type Specification } from '../../../../src/spec/index.ts'
import { judge } from '../../../../src/spec/judge/judge.ts'
import type { Value } from '../../../../src/versions/author-api.ts'
import { codeOf, type Design, Kept, passing, stageOf } from '../designs/design.ts'
import { clock, times } from '../designs/times.ts'

const UPGRADE: Step = { do: 'upgrade' }
const set = callStep({ side: 'old', method: 'set', args: [1] })
const [getOld, getNew] = (['old', 'new'] as const).map((side) => callStep({ side, method: 'get', args: [] })) as [
  ReturnType<typeof callStep>,
  ReturnType<typeof callStep>
]

function setupOf(design: Omit<Design, 'wrong'>): CheckSetup {
  const code = codeOf({ ...design, wrong: null })
  const { spec, future, past } = design
  return {
    spec,
    from: 1,
    to: 2,
    future: future !== undefined,
    past: past !== undefined,
    stage: stageOf(code, spec, clock)
  }
}

/** Computes a getter's result from the last value that was set, which is initially 0. */
type Get = (last: number) => Value

function specOf(get: Get, stated: Pick<Specification, 'errors' | 'opaque'> = {}): Specification {
  const type = defineType({
    initial: 0,
    methods: ({ mutator, observer }) => ({ set: mutator([oneOf(1)], (_, last) => last), get: observer([], get) })
  })
  return defineSpec({ old: type, new: type, ...stated })
}

const methods = { set: 'mutator', get: 'observer' }
const answering = (get: Get) =>
  class extends Kept {
    static methods = methods
    set(last: number) {
      this.keep('last', last)
    }
    get() {
      return get(this.kept('last', 0))
    }
  }
const throwing =
  (text: string): Get =>
  () => {
    throw new Error(text)
  }

/** Judges a version 1 call made after the upgrade to version 2. */
const afterUpgrade = (spec: Specification, old: Get, next: Get, before: readonly Step[] = []) =>
  judge(setupOf({ spec, old: answering(old), next: answering(next), past: 'subtype' }), [...before, UPGRADE, getOld])

describe('remedies', () => {
  const suggestRemedy = async (model: Get, code: Get, stated = {}) => {
    const found = await afterUpgrade(specOf(model, stated), model, code)
    assert.ok(found !== undefined)
    return found.remedy ?? 'none'
  }
  const ID = '1b4e28ba-2fa1-11d2-883f-0016d3cca427'
  const cases: [what: string, model: Value, code: Value, remedy: RegExp, stated?: object][] = [
    ['another order', [1, 2], [2, 1], /\bget\b.* anyOrder/],
    ['rounding', { sum: 21.2 }, { sum: 21.200000000000003 }, /near\(0\.001\)/],
    ['an id that the model does not know of', 'id', ID, /use fresh\(\)/],
    ['an id of another form', fresh(), `in_${ID}`, /version 1, .*"madeUp"/, { opaque: /^[\da-f-]+$/ }],
    ['other members', [1, 2], [2, 2], /^none$/],
    ['a cent less', 19.99, 19.98, /^none$/]
  ]
  for (const [what, model, code, remedy, stated] of cases)
    it(what, async () =>
      assert.match(
        await suggestRemedy(
          () => model,
          () => code,
          stated
        ),
        remedy
      )
    )

  it('a bug in version 1', async () => {
    const setup = setupOf({ spec: specOf((last) => last), old: answering(() => 0), next: answering((last) => last) })
    assert.match((await judge(setup, [set, getOld]))!.remedy!, /^version 1 .* "corrects"/)
  })

  it('a missing stub gets no remedy, because its error already says what to do', async () => {
    class Calling extends answering((last) => last) {
      static calls = { Prices: 1 }
      override get(): any {
        return (this.context as any).call('Prices', 'price', [])
      }
    }
    const found = await judge(setupOf({ spec: specOf((last) => last), old: Calling, next: Calling }), [getOld])
    assert.match(found!.text, /Prices@1\.price/)
    assert.equal(found!.remedy, undefined)
  })

  it('an error of version 1 gets its remedy even if its message mentions "others"', async () => {
    const Failing = answering(throwing('ask the "others"'))
    const found = await judge(setupOf({ spec: specOf((last) => last), old: Failing, next: Failing }), [getOld])
    assert.match(found!.remedy!, /"corrects"/)
  })

  it('data that expires although the specification has no durations', async () => {
    const setup = setupOf(times['minutes are passed on as seconds, and the specification has no time']!)
    const put = callStep({ side: 'old', method: 'put', args: ['a', 'one', 10] })
    const found = await judge(setup, [UPGRADE, put, { do: 'elapse', ms: 60_000 }, { ...getOld, args: ['a'] }])
    assert.match(found!.remedy!, /"durations".*"elapse"/)
  })
})

describe('error names in a specification without "errors"', () => {
  const named = throwing('NotFound: atlas')
  const renamed = throwing('Unknown: atlas')

  it('are compared if version 1 throws the name that the model expects', async () => {
    const found = await afterUpgrade(specOf(named), named, renamed, [set])
    assert.equal(found?.text, 'get()@1 throws Unknown: atlas, but must throw NotFound: atlas')
    assert.match(found.remedy!, /errors: 'any'/)
    assert.equal(await afterUpgrade(specOf(named), named, throwing('NotFound: the atlas')), undefined)
    assert.equal(await afterUpgrade(specOf(named, { errors: 'any' }), named, renamed), undefined)
  })

  it('are not compared if the model has no name, or a name that the code never throws', async () => {
    assert.equal(await afterUpgrade(specOf(throwing('no atlas')), named, renamed), undefined)
    assert.equal(await afterUpgrade(specOf(throwing('Missing: atlas')), named, renamed), undefined)
    const byOtherVersion = [UPGRADE, { ...set, side: 'new' } as const, getOld]
    const design = { old: answering(renamed), next: answering(renamed), past: 'subtype' }
    assert.equal(await judge(setupOf({ ...design, spec: specOf(named) }), byOtherVersion), undefined)
  })

  it('do not hide a later violation if they are not compared', async () => {
    const model: Get = (last) => (last === 0 ? named(last) : last)
    const setup = setupOf({
      spec: specOf(model),
      old: answering((last) => (last === 0 ? renamed(last) : 7)),
      next: answering(model)
    })
    assert.equal((await judge(setup, [getOld, set, getOld]))?.text, 'get()@1 returns 7, expected 1')
  })
})

describe('steps of a shrunk history', () => {
  const stepsOf = async (design: Omit<Design, 'wrong' | 'spec'>, steps: readonly Step[]) => {
    const setup = setupOf({ ...design, spec: specOf((last) => last) })
    const { lines } = await shortened(setup, (await judge(setup, steps)) as Violation)
    return lines.map(({ step }) => step)
  }
  const Right = answering((last) => last)

  it('a future adapter starts with its first call, unless the violation needs an earlier start', async () => {
    const steps: Step[] = [{ do: 'simulate' }, set, getNew]
    const future = passing(methods, { get: () => 0 })
    assert.deepEqual(await stepsOf({ old: Right, next: Right, future }, steps), [set, { do: 'simulate' }, getNew])
    class Copying extends passing(methods) {
      async initial() {
        this.keep('copy', await this.context.delegate.get())
      }
      get() {
        return this.kept('copy', 0)
      }
    }
    assert.deepEqual(await stepsOf({ old: Right, next: Right, future: Copying }, steps), steps)
  })

  it('a migration that fails at once is not run twice', async () => {
    const design = { old: Right, next: Right, transform: () => throwing('no')(0) as undefined }
    assert.deepEqual(await stepsOf(design, [set, { do: 'upgrade', interruptedAfter: 1 }]), [UPGRADE])
  })
})

describe('calls whose outcome no observer reveals', () => {
  it('do not make the work grow exponentially', async () => {
    let evaluations = 0
    const Log = defineType({
      initial: [] as readonly number[],
      methods: ({ mutator }) => ({
        set: mutator([oneOf(1)], (all, last) => {
          evaluations += 1
          return [...all, last]
        })
      })
    })
    const Code = answering((last) => last)
    const setup = setupOf({ spec: defineSpec({ old: Log, new: Log }), old: Code, next: Code })
    const steps = Array.from({ length: 16 }, (_, at): Step => ({ do: 'cut', first: { ...set, args: [at] }, heldAt: 0 }))
    assert.equal(await judge(setup, steps), undefined)
    assert.ok(evaluations < 2 ** 12, `${evaluations} evaluations`)
  })
})

describe('histories of a group', () => {
  const setup = { future: false, past: false } as CheckSetup
  const away: Step = { do: 'away', member: 0 }

  it('each member serves the versions of its own phase', () => {
    const upgrade: Step = { do: 'upgrade', member: 1 }
    assert.ok(isPossible(setup, [upgrade, { ...getOld, member: 0 }, { ...getNew, member: 1 }]))
    assert.ok(!isPossible(setup, [upgrade, { ...getNew, member: 0 }]))
    assert.ok(!isPossible(setup, [upgrade, { ...getOld, member: 1 }]))
  })

  it('at most one member is disconnected, and that member is not called', () => {
    assert.ok(isPossible(setup, [away, { ...getOld, member: 1 }, { do: 'back', member: 0 }, { do: 'away', member: 1 }]))
    assert.ok(!isPossible(setup, [away, { do: 'away', member: 1 }]))
    assert.ok(!isPossible(setup, [away, { ...getOld, member: 0 }]))
    assert.ok(!isPossible(setup, [away, { do: 'back', member: 1 }]))
  })
})
