import assert from 'node:assert/strict'
import { forwardingWarnings, readStatics } from '../../../node/authoring/pack/checks/interfaces.ts'
import { staticsOf } from '../../../node/authoring/pack/modules/module-exports.ts'
import { createTestGroup } from '../../../node/authoring/testing/index.ts'
import { adapterOf, type ObjectContext, type SimulationContext } from '../../../src/index.ts'

class Old {
  static methods = { put: 'mutator', get: 'observer', count: { kind: 'observer', concurrent: true } } as const
  readonly context: ObjectContext
  constructor(context: ObjectContext) {
    this.context = context
  }
  put(name: string, text: string): void {
    if (text === '') throw new Error('the text is empty')
    this.context.state.put(name, text)
  }
  get(name: string): string | null {
    return (this.context.state.get(name) as string | undefined) ?? null
  }
  count(): number {
    return [...this.context.state.entries()].length
  }
}
class New extends Old {
  override get(name: string): string | null {
    return super.get(name)?.toUpperCase() ?? null
  }
}
class Past extends adapterOf(Old, { forwards: ['put', 'count'], stateless: ['count'] }) {
  declare readonly context: SimulationContext<typeof New>
  async get(name: string): Promise<string | null> {
    return (await this.context.delegate.get(name))?.toLowerCase() ?? null
  }
}

const declaredBy = (Class: object) => ({ ...readStatics('past.ts', staticsOf(Class)), statics: staticsOf(Class) })

describe('adapters that list what they forward', () => {
  it('a forwarded method passes on its arguments, result and errors', async () => {
    await using group = await createTestGroup({
      classes: { Notes: { object: Old, upgrades: [{ object: New, past: Past }] } }
    })
    const [peer] = group.peers
    await peer!.upgrade('Notes')
    const notes = peer!.object<typeof Old>('Notes', 1)
    await notes.put('a', 'one')
    await assert.rejects(notes.put('b', ''), { name: 'ApplicationError' })
    assert.deepEqual([await notes.get('a'), await notes.count()], ['one', 1])
  })

  it('the adapter declares the methods of its version', () => {
    assert.deepEqual(declaredBy(Past).interface.methods, {
      put: { kind: 'mutator' },
      get: { kind: 'observer' },
      count: { kind: 'observer', concurrent: true, stateless: true }
    })
  })

  it('a method that is neither forwarded nor implemented is rejected, and so is an unknown name', () => {
    assert.throws(() => declaredBy(adapterOf(Old, { forwards: ['put', 'count'] })), { name: 'Malformed' })
    // @ts-expect-error The compiler finds it, too.
    assert.throws(() => adapterOf(Old, { forwards: ['putt'] }), { name: 'Malformed' })
  })

  it('pack warns about a forwarded method that the delegate does not support', () => {
    const warnings = (methods: Record<string, { kind: 'observer' | 'mutator' }>) =>
      forwardingWarnings('past.ts', declaredBy(Past), { methods, calls: {} }).length
    assert.equal(warnings({ put: { kind: 'mutator' }, count: { kind: 'observer' } }), 0)
    assert.equal(warnings({ put: { kind: 'mutator' } }), 1)
    assert.equal(warnings({ put: { kind: 'mutator' }, count: { kind: 'mutator' } }), 1)
  })
})
