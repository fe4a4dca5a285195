import assert from 'node:assert/strict'
import { haveSameData, readSharing, type Sharing } from '../../../../node/peer/calls/sharing.ts'

const classWith = (method: string) => ({
  to: 'Cart',
  interface: { methods: { [method]: { kind: 'mutator' as const } }, calls: {} }
})
const declaring = (interchangeable: unknown): string =>
  JSON.stringify({ classes: { Cart: { interchangeable, later: 1 } } })

describe('the declaration that members are interchangeable', () => {
  it('N29: is read from the bundle, and is never assumed if the file is unreadable', () => {
    for (const [text, ...expected] of [
      [declaring(true), 'interchangeable', 'replicated'],
      [declaring(false), 'separate', 'separate'],
      [null, 'separate', 'replicated'],
      ['{"classes":{}}', 'separate', 'replicated'],
      [undefined, 'unknown', 'replicated'],
      [declaring('yes'), 'unknown', 'replicated'],
      ['{"classes', 'unknown', 'replicated']
    ])
      assert.deepEqual(
        ['put', 'replicaVote'].map((method) => readSharing(classWith(method), text)),
        expected,
        String(text)
      )
  })

  it('holds only within one group', () => {
    const isSeparate = (sharing: Sharing, ...groups: (string | null)[]) => !haveSameData(sharing, groups)
    for (const sharing of ['separate', 'unknown'] as const) assert.equal(isSeparate(sharing, 'g', 'g'), true)
    assert.equal(isSeparate('stateless', 'g', 'h', null), false)
    for (const sharing of ['interchangeable', 'replicated'] as const)
      assert.deepEqual([isSeparate(sharing, 'g', 'g'), isSeparate(sharing, 'g', 'h')], [false, true])
    assert.deepEqual([isSeparate('interchangeable', null, null), isSeparate('replicated', null, null)], [false, true])
  })
})
