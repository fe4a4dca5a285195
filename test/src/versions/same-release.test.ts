/** Which links handle a call in a chain where later versions restore the code of earlier ones. */
import assert from 'node:assert/strict'
import type { SimulationContext } from '../../../src/versions/author-api.ts'
import { FORM_MARK, FORM_METHODS } from '../../../src/versions/form-methods.ts'
import type { LinkInit } from '../../../src/versions/link.ts'
import { type Code, link, world } from './chain-fixture.ts'

/** Returns the versions that a call has passed through. */
class Passing {
  static methods = { way: 'mutator' } as const
  readonly context: SimulationContext
  constructor(context: SimulationContext) {
    this.context = context
  }
  async way(): Promise<number[]> {
    const { version, delegate } = this.context
    return [version, ...((await delegate?.way()) ?? [])]
  }
  effects(): never[] {
    return []
  }
}
class Intercepting extends Passing {
  static intercepts = ['way']
  intercept(): never[] {
    return []
  }
}
class Storing extends Passing {
  initial(): void {
    this.context.state.put('known', 'here alone')
  }
}
class Larger extends Passing {
  static override methods = { way: 'mutator', more: 'observer' } as const
  more(): void {}
}

/** @param sameAs the earlier versions with the same code, by version @param codes the code of each version */
function linksOf(count: number, sameAs: Record<number, number[]>, codes: Record<number, Code> = {}): LinkInit[] {
  return Array.from({ length: count }, (_, at) => ({
    ...link(codes[at + 1] ?? Passing, at + 1, at + 1 === count ? 'current' : 'past'),
    sameAs: sameAs[at + 1] ?? []
  }))
}
const wayOf = async (version: number, links: LinkInit[]): Promise<number[]> => (await world(links)).call(version, 'way')

describe('restored and reintroduced versions', () => {
  it('callers of earlier versions also bypass a version that was rolled back', async () => {
    const links = linksOf(4, { 4: [2] })
    assert.deepEqual([await wayOf(1, links), await wayOf(2, links), await wayOf(3, links)], [[1, 4], [4], [3, 4]])
  })

  it('a version that is fixed twice serves the callers of both earlier versions, whichever of them it names', async () => {
    for (const again of [2, 4]) {
      const links = linksOf(6, { 3: [1], 4: [2], 5: [3, 1], 6: [again] })
      assert.deepEqual([await wayOf(1, links), await wayOf(2, links), await wayOf(4, links)], [[5, 6], [6], [6]])
    }
  })

  it('a link is not bypassed if it has stored something, or if it or a dependent link intercepts calls', async () => {
    const cases: Record<number, Code>[] = [{ 2: Storing }, { 2: Intercepting }, { 1: Intercepting }]
    for (const codes of cases) assert.deepEqual(await wayOf(2, linksOf(4, { 4: [2] }, codes)), [2, 3, 4])
  })

  it('V16 a derived adapter is bypassed too, except by the methods of forms', async () => {
    class Derived extends Passing {
      static override methods = { ...Passing.methods, ...FORM_METHODS }
      initial(): void {
        if (this.context.version === 2) this.context.state.put(FORM_MARK, 1)
      }
      formRead(): void {}
      async formChange(): Promise<number[]> {
        const { version, delegate } = this.context
        return [version, ...((await delegate?.formChange()) ?? [])]
      }
    }
    const { call } = await world(linksOf(4, { 4: [2] }, { 1: Derived, 2: Derived, 3: Derived, 4: Derived }))
    assert.deepEqual([await call(2, 'way'), await call(1, 'formChange')], [[4], [1, 2, 3, 4]])
  })

  it('callers can use only the methods of their own version', async () => {
    const { call } = await world(linksOf(4, { 4: [2] }, { 4: Larger }))
    await assert.rejects(call(2, 'more'), { name: 'NoSuchMethod' })
  })

  it('a caller that simulates an earlier version takes the same shortcut', async () => {
    const { chain } = await world(linksOf(4, { 4: [2] }).slice(1))
    const call = { version: 2, method: 'way', args: [], callId: 'placed', held: false, simulates: 1 }
    assert.deepEqual(await chain.call(call), [4])
  })
})
