import assert from 'node:assert/strict'
import { acceptsArguments } from '../../../../node/authoring/pack/checks/repeated-reads.ts'
import { signaturesIn } from '../../../../node/base/types/method-types.ts'

const signatureOf = (parameters: string) => signaturesIn(`export interface A { get(${parameters}): void }`, 'A')['get']

describe('Q49: the reads that pack lists for the new version', () => {
  for (const [old, next, isListed] of [
    ['', '', true],
    ['key: string', 'name: string, limit?: number', true],
    ["kind: 'a' | 'b'", 'kind: string | null', true],
    ['query: { words: string[] }', 'query: { words: string[]; limit?: number }', true],
    ['key: string', 'key: Uint8Array', false],
    ['key: string', 'space: string, key: string', false],
    ['key: string, limit: number', 'key: string', false],
    ['key?: string', 'key: string', false],
    ['query: { words: string[] }', 'query: { words: string[]; limit: number }', false],
    ['key: unknown', 'key: unknown', false]
  ] as const)
    it(`${isListed ? 'include' : 'leave out'} (${old}) for (${next})`, () => {
      assert.equal(acceptsArguments(signatureOf(next), signatureOf(old)), isListed)
    })
})
