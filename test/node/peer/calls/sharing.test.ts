import assert from 'node:assert/strict'
import { haveSeparateData, readSharing, type Sharing } from '../../../../node/peer/calls/sharing.ts'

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
      [null, 'undeclared', 'replicated'],
      ['{"classes":{}}', 'undeclared', 'replicated'],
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
    const isSeparate = (sharing: Sharing, ...groups: (string | null)[]) =>
      haveSeparateData(groups.map((group) => ({ group, sharing })))
    for (const sharing of ['separate', 'undeclared', 'unknown'] as const)
      assert.deepEqual([isSeparate(sharing, 'g'), isSeparate(sharing, 'g', 'g')], [false, true])
    for (const sharing of ['interchangeable', 'replicated'] as const)
      assert.deepEqual([isSeparate(sharing, 'g', 'g'), isSeparate(sharing, 'g', 'h')], [false, true])
    assert.deepEqual([isSeparate('interchangeable', null, null), isSeparate('replicated', null, null)], [false, true])
  })
})
