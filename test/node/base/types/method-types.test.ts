/** Arguments are generated from declared types, and responses are compared with them. */
import assert from 'node:assert/strict'
import { signaturesIn } from '../../../../node/base/types/method-types.ts'
import { Generator } from '../../../../src/prng.ts'
import { GeneratedArguments } from '../../../../src/spec/invisibility/generated-arguments.ts'
import { misfitOf } from '../../../../src/spec/invisibility/value-types.ts'

const { find, order } = signaturesIn(
  `export interface Shop {
  order(lines: readonly Line[], rush?: boolean, ...tags: string[]): Promise<Page<Line> | null>
  find(id: string, filter: Partial<Pick<Line, 'size'>>): Record<string, [count: number, at?: Date]>
}
export interface Item { name: string; parts?: Item[] }
export interface Line extends Item { size: 'small' | 'large'; cents: bigint }
export type Page<Entry> = { entries: Entry[] } & { next: string | undefined }`,
  'Shop'
)
const NONE = { examples: [], constants: [] }

describe('the declared types of methods', () => {
  it('a response fits its type, or the misfit is named', () => {
    const line = { name: 'pot', size: 'small', cents: 1n, more: true }
    const misfits = [
      null,
      { entries: [line] },
      { entries: [{ ...line, size: 'huge' }] },
      { entries: [{ size: 'small' }] },
      5
    ].map((response) => misfitOf(response, order!.result)?.isMissingField)
    assert.deepEqual(misfits, [undefined, undefined, false, true, false])
    assert.equal(misfitOf({ a: [1] }, find!.result), undefined)
    assert.notEqual(misfitOf({ a: [Number.NaN] }, find!.result), undefined)
  })

  it('generated arguments fit their types, and vary', () => {
    const lengths = new Set<number>()
    for (let seed = 0; seed < 100; seed++)
      for (const signature of [order!, find!]) {
        const { args } = new GeneratedArguments(new Generator(seed), NONE, true).next(signature)
        assert.equal(misfitOf(args, { kind: 'tuple', items: signature.parameters }), undefined)
        lengths.add(args.length)
      }
    assert.deepEqual([...lengths].sort(), [1, 2, 3, 4])
  })

  it('an id that a call has returned is used as an argument', () => {
    const generated = new GeneratedArguments(new Generator(1), NONE, false)
    generated.learn({ id: 'order-7f3a' })
    assert.ok(Array.from({ length: 10 }, () => generated.next(find!).args[0]).includes('order-7f3a'))
  })
})
