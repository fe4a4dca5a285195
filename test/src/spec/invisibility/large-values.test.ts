/** SPEC Q39: large arguments, and the examples that a method accepts. */

import assert from 'node:assert/strict'
import { deflateRawSync } from 'node:zlib'
import { Generator } from '../../../../src/prng.ts'
import { GeneratedArguments } from '../../../../src/spec/invisibility/generated-arguments.ts'
import { LargeValues, listSizes } from '../../../../src/spec/invisibility/large-values.ts'
import { type Field, misfitOfCall, UNKNOWN, type ValueType } from '../../../../src/spec/invisibility/value-types.ts'

const fieldOf = (name: string, type: ValueType): Field => ({ name, type, isOptional: false })

function drawMany(name: string, type: ValueType): any[] {
  return Array.from({ length: 200 }, (_, seed) => {
    const draws = new Generator(seed)
    const generated = new GeneratedArguments(draws, { examples: [], constants: [] }, false)
    generated.enlarge(new LargeValues(draws, [64], 200))
    return generated.next({ parameters: [fieldOf(name, type)], result: UNKNOWN }).args[0]
  })
}

describe('Q39: large arguments', () => {
  for (const type of [{ kind: 'bytes' }, { kind: 'string' }, { kind: 'list', of: { kind: 'number' } }] as const)
    it(`a value of the kind ${type.kind} has sizes around a constant`, () => {
      const lengths = drawMany('content', type).map(({ length }) => length)
      for (const length of [63, 64, 65, 129]) assert.ok(lengths.includes(length), String(length))
    })

  it('some bytes can be compressed, and some cannot', () => {
    const large = drawMany('content', { kind: 'bytes' }).filter(({ length }) => length > 60)
    assert.equal(new Set(large.map((one) => deflateRawSync(one).length < one.length)).size, 2)
  })

  it('names stay short', () => {
    assert.ok(drawMany('fileName', { kind: 'string' }).every(({ length }) => length < 10))
  })

  it('a size that only one version has is tried more often', () => {
    assert.deepEqual(listSizes([1, 100, 4096], [100, 0.5, 86_400_000]), [100, 4096, 4096])
  })
})

describe('Q39: the arguments of an example', () => {
  const put = { parameters: [fieldOf('data', { kind: 'bytes' })], result: UNKNOWN }

  it('are described if they do not fit', () => {
    assert.equal(misfitOfCall([new Uint8Array(3)], put), undefined)
    assert.equal(misfitOfCall(['abc'], put), 'the argument data is not of type bytes')
    assert.equal(misfitOfCall([], put), 'the argument data is missing')
    assert.equal(misfitOfCall([new Uint8Array(3), 1], put), 'it has 2 arguments, but the method takes 1')
  })

  it('may be any number if the method has a rest parameter', () => {
    assert.equal(
      misfitOfCall([new Uint8Array(3), 1, 2, 3], { ...put, rest: fieldOf('n', { kind: 'number' }) }),
      undefined
    )
  })
})
