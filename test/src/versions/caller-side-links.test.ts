import assert from 'node:assert/strict'
import { CallError } from '../../../src/errors.ts'
import type { SimulationContext, Value } from '../../../src/versions/author-api.ts'
import { type CallerSideLink, CallerSideLinks, type DelegateCall } from '../../../src/versions/caller-side-links.ts'
import DirectColorSet from '../../fixtures/sets/direct-color-set.ts'
import FutureColorSet from '../../fixtures/sets/future-color-set.ts'
import IntSet from '../../fixtures/sets/int-set.ts'
import { interfaceOf } from '../../fixtures/sets/links.ts'
import { type Code, gate, link, world } from './chain-fixture.ts'

const DELEGATE = { version: 1, className: 'IntSet', interface: interfaceOf(IntSet) }

const linkOf = (code: Code, version: number): CallerSideLink => ({
  version,
  className: code.name,
  role: 'future',
  interface: interfaceOf(code),
  construct: (context: SimulationContext) => new code(context)
})

/** Builds caller-side links on top of a fake delegate. */
function lodged(links: CallerSideLink[], answer: (call: DelegateCall) => Promise<Value> | Value = () => true) {
  const asked: DelegateCall[] = []
  const components = {
    peer: 'peer00001',
    delegate: async (call: DelegateCall) => {
      asked.push(call)
      return answer(call)
    },
    log: () => undefined
  }
  const callerSide = new CallerSideLinks(components, links, DELEGATE)
  let runs = 0
  const call = (method: string, ...args: Value[]) =>
    callerSide.call({ run: ++runs, method, args, callId: 'c', held: false, leftMs: () => 1000 })
  return { callerSide, asked, call }
}

/** Builds a class with a single method that runs `does` with its context. */
const doing = (kind: 'observer' | 'mutator', does: (context: SimulationContext<any>) => unknown): Code =>
  class Doing {
    static methods = { m: { kind, stateless: true } as const, plain: kind }
    context: SimulationContext
    constructor(context: SimulationContext) {
      this.context = context
    }
    m() {
      return does(this.context)
    }
    plain() {
      return does(this.context)
    }
  }

describe("simulation objects on the caller's node (SPEC G3, G4)", () => {
  it('the same code runs with a remote delegate', async () => {
    const { call, asked } = lodged([linkOf(DirectColorSet, 2)], ({ args }) => args[0] === 1)
    assert.equal(await call('getColor', 1), 'blue')
    assert.equal(await call('getColor', 2), null)
    await call('insertColor', 3, 'blue')
    assert.deepEqual(asked.at(-1), { run: 3, method: 'insert', args: [3], timeoutMs: 1000 })
    await assert.rejects(call('insertColor', 3, 'red'), { name: 'Disallowed' })
    assert.equal(asked.length, 3)
  })

  it('G4: a second delegate call is rejected before it is sent, and fails the call even if the code catches the error', async () => {
    const either = lodged([linkOf(DirectColorSet, 2)], () => false)
    await assert.rejects(either.call('either', 1, 2), { name: 'NotStateless' })
    assert.equal(either.asked.length, 1)
    const swallowing = doing('observer', async ({ delegate }) => {
      await delegate.contains(1)
      return await delegate.contains(2).catch(() => 'all is well')
    })
    const { call, asked } = lodged([linkOf(swallowing, 2)])
    await assert.rejects(call('m'), { name: 'NotStateless' })
    const unwaited = doing('observer', async ({ delegate }) => void [delegate.contains(1), delegate.contains(2)])
    await assert.rejects(lodged([linkOf(unwaited, 2)]).call('m'), { name: 'NotStateless' })
    assert.deepEqual(
      asked.map(({ args }) => args),
      [[1]]
    )
    assert.equal(await either.call('contains', 1), false, 'the next run has a call of its own')
  })

  it('G4: the code cannot use its state, call other objects or call itself', async () => {
    const forbidden: Parameters<typeof doing>[1][] = [
      ({ state }) => state.get('x'),
      ({ state }) => state.put('x', 1),
      ({ state }) => state.delete('x'),
      ({ state }) => [...state.entries()].length,
      ({ call }) => call('IntSet', 'contains', [1]),
      ({ self }) => self.m(),
      ({ state }) => {
        try {
          return state.get('x')
        } catch {
          return 'blue'
        }
      }
    ]
    for (const does of forbidden) {
      const { call, asked } = lodged([linkOf(doing('mutator', does), 2)])
      await assert.rejects(call('m'), { name: 'NotStateless' }, does.toString())
      assert.deepEqual(asked, [])
    }
    const kept = lodged([linkOf(FutureColorSet, 2)])
    await assert.rejects(kept.call('getColor', 1), { name: 'NotStateless' })
    assert.equal(await kept.call('contains', 1), true)
  })

  it('G4: observers can call only observers, and a timer that fires after the call cannot call the delegate', async () => {
    const { call, asked } = lodged([
      linkOf(
        doing('observer', ({ delegate }) => delegate.insert(1)),
        2
      )
    ])
    await assert.rejects(call('m'), { name: 'ApplicationError', message: /mutator/ })
    const late = gate()
    const after = gate()
    let told: unknown
    const lingering = doing('observer', ({ delegate }) => {
      void late.opened
        .then(() => delegate.contains(1))
        .catch((error: unknown) => {
          told = error
          after.open()
        })
      return 'done'
    })
    const lingerer = lodged([linkOf(lingering, 2)])
    assert.equal(await lingerer.call('m'), 'done')
    late.open()
    await after.opened
    assert.match(String(told), /only while one of its own methods runs/)
    assert.deepEqual([...asked, ...lingerer.asked], [])
  })

  it('simulation objects can be stacked, each with one delegate call, and all called methods must be stateless', async () => {
    const middle = class {
      static methods = { m: { kind: 'observer', stateless: true } as const, plain: 'observer' as const }
      context: SimulationContext<any>
      constructor(context: SimulationContext) {
        this.context = context
      }
      async m() {
        return [2, await this.context.delegate.contains(1)]
      }
      plain() {
        return this.m()
      }
    }
    const on = (method: string) => doing('observer', async ({ delegate }) => [3, await delegate[method]()])
    const { call, asked } = lodged([linkOf(middle, 2), linkOf(on('m'), 3)])
    assert.deepEqual(await call('m'), [3, [2, true]])
    const odd = lodged([linkOf(middle, 2), linkOf(on('plain'), 3)])
    await assert.rejects(odd.call('m'), { name: 'NotStateless', message: /not stateless/ })
    const subtype = {
      ...linkOf(
        doing('observer', () => null),
        2
      ),
      interface: DELEGATE.interface,
      construct: null
    }
    const passing = lodged([
      subtype,
      linkOf(
        doing('observer', ({ delegate }) => delegate.contains(7)),
        3
      )
    ])
    assert.equal(await passing.call('m'), true)
    assert.deepEqual([asked.length, odd.asked.length, passing.asked[0]?.args], [1, 0, [7]])
  })

  it('V6: a caller that holds a lock is rejected, exceptions become ApplicationError, and refusals by the delegate are passed on', async () => {
    const refusing = (name: 'Disallowed' | 'Unavailable') => () => {
      throw new CallError(name, 'no')
    }
    const { callerSide } = lodged([linkOf(DirectColorSet, 2)])
    const held = { run: 1, method: 'contains', args: [1], callId: 'c', held: true, leftMs: () => 1 }
    await assert.rejects(callerSide.call(held), { name: 'WouldBlock' })
    await assert.rejects(lodged([linkOf(DirectColorSet, 2)], refusing('Disallowed')).call('contains', 1), {
      name: 'Disallowed'
    })
    await assert.rejects(lodged([linkOf(DirectColorSet, 2)], refusing('Unavailable')).call('contains', 1), {
      name: 'ApplicationError'
    })
    await assert.rejects(callerSide.call({ ...held, method: 'none', held: false }), { name: 'NoSuchMethod' })
  })

  it('the simulation object is constructed but not started', async () => {
    const started: string[] = []
    const code = class {
      static methods = { m: { kind: 'observer', stateless: true } as const }
      context: SimulationContext
      constructor(context: SimulationContext) {
        this.context = context
      }
      start() {
        started.push('start')
      }
      initial() {
        started.push('initial')
      }
      m() {
        return [this.context.members().length, this.context.group, this.context.callId!]
      }
    }
    assert.deepEqual(await lodged([linkOf(code, 2)]).call('m'), [0, null, 'c'])
    assert.deepEqual(started, [])
    const greedy = class extends code {
      constructor(context: SimulationContext) {
        super(context)
        context.state.get('x')
      }
    }
    assert.throws(() => lodged([linkOf(greedy, 2)]))
  })
})

describe('delegate calls from simulation objects on other nodes (SPEC G5)', () => {
  const delegated = (version: number, simulates: number, method: string, ...args: Value[]) => ({
    version,
    simulates,
    method,
    args,
    callId: 'c',
    held: false
  })

  it('G5: a call that simulates a version is executed only until the chain serves that version itself', async () => {
    const { chain, call } = await world([link(IntSet, 1, 'current')])
    await chain.call(delegated(1, 2, 'insert', 1))
    await chain.add(link(FutureColorSet, 2, 'future'))
    await assert.rejects(chain.call(delegated(1, 2, 'insert', 2)), { name: 'Misplaced', serves: [1, 2] })
    await assert.rejects(chain.call(delegated(1, 3, 'insert', 2)), { name: 'Misplaced', serves: [1, 2] })
    assert.deepEqual(await call(1, 'all'), [1])
    await chain.call(delegated(2, 3, 'insertColor', 3, 'red'))
    assert.equal(await call(2, 'getColor', 3), 'red')
  })

  it('G5: a concurrent observer holds no lock, so its placement is checked again after it has run', async () => {
    const slow = gate()
    class Free extends IntSet {
      static override methods = { ...IntSet.methods, look: { kind: 'observer', concurrent: true } } as any
      async look(wait: boolean) {
        if (wait) await slow.opened
        return this.all()
      }
    }
    const { chain, call } = await world([link(Free, 1, 'current')])
    assert.deepEqual(await chain.call(delegated(1, 2, 'look', false)), [])
    const looking = chain.call(delegated(1, 2, 'look', true))
    await chain.add(link(FutureColorSet, 2, 'future'))
    await call(2, 'insertColor', 1, 'red')
    slow.open()
    await assert.rejects(looking, { name: 'Misplaced', serves: [1, 2] })
  })

  it('G5: the placement is checked under the lock, so a waiting call sees links that were added in the meantime', async () => {
    const slow = gate()
    class Slow extends FutureColorSet {
      async initial() {
        await slow.opened
      }
    }
    const { chain } = await world([link(IntSet, 1, 'current')])
    const adding = chain.add(link(Slow, 2, 'future'))
    const called = chain.call(delegated(1, 2, 'contains', 1))
    slow.open()
    await adding
    await assert.rejects(called, { name: 'Misplaced' })
  })
})
