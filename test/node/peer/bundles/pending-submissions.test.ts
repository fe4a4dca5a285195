import assert from 'node:assert/strict'
import type { Bundles } from '../../../../node/peer/bundles/bundles.ts'
import { PendingSubmissions } from '../../../../node/peer/bundles/pending-submissions.ts'
import { Refusal } from '../../../../src/errors.ts'
import type { Entry } from '../../../../src/upgrade/manifest.ts'

describe('submissions of operators (SPEC D25)', () => {
  it('a client that sends many old entries does not displace an entry whose pieces are under way', async () => {
    const tableOf = ([number]: Uint8Array) => ({ sha256: String(number), pieces: ['one piece'] })
    const checkEntry = (bytes: Uint8Array) => ({ manifest: { bundle: tableOf(bytes) } }) as unknown as Entry
    const stored: string[] = []
    const store = async ({ sha256 }: { sha256: string }) => stored.push(sha256) > 0
    const injection = new PendingSubmissions({
      peer: { checkEntry },
      bundles: { has: () => new Uint8Array(1), reuse: async () => new Uint8Array(1), store } as unknown as Bundles,
      inject: async () => 'known'
    })
    const operator = {}
    const stranger = {}
    const piece = new Uint8Array(1)
    assert.deepEqual(await injection.entry(Uint8Array.of(1), operator), { need: [0] })
    for (let number = 2; number < 50; number++) await injection.entry(Uint8Array.of(number), stranger)
    await injection.piece('1', 0, piece, operator)
    assert.deepEqual(stored, ['1'])
    await assert.rejects(injection.piece('1', 0, piece, stranger), { name: 'WrongBundle' })
    await assert.rejects(injection.piece('2', 0, piece, stranger), { name: 'WrongBundle' })
    await injection.piece('49', 0, piece, stranger)
  })

  it('an entry that the core refuses is refused before any piece of its bundle is asked for', async () => {
    const refusal = new Refusal('StaleParent', 'pack it again')
    const injection = new PendingSubmissions({
      peer: { checkEntry: () => refusal },
      bundles: {} as Bundles,
      inject: () => assert.fail('it was injected')
    })
    await assert.rejects(injection.entry(Uint8Array.of(1), {}), refusal)
  })
})
