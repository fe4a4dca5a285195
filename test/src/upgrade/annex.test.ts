import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { encode } from '../../../src/canonical-json.ts'
import { Refusal } from '../../../src/errors.ts'
import { changedFields, MAX_ANNEX_BYTES, NO_FIELDS } from '../../../src/overlay/protocol/annex.ts'
import { authority, seal } from '../../../src/overlay/protocol/record-signing.ts'
import { privateKeyFromSeed, signerOf } from '../../../src/trust/keys.ts'
import { testFleet } from './fleet.ts'

const { trust } = testFleet()
const seed = new Uint8Array(32).fill(1)
const one = authority(trust, seed)
const two = authority(trust, new Uint8Array(32).fill(2))
const relay = `/ip4/203.0.113.7/tcp/4001/p2p/${two.peer}`
const annex = { peer: one.peer, incarnation: 3, counter: 4, relays: [relay] }
const DOMAIN = 'upstart-peer annex 1\n'

/** Signs an annex as another release might. */
const sealed = (said: unknown, domain = DOMAIN): Uint8Array =>
  seal(encode(said), signerOf(privateKeyFromSeed(seed)), domain)

describe('sealed annexes', () => {
  it('O29: other peers can open an annex, and get exactly the bytes that were signed', () => {
    const bytes = one.sealAnnex(annex)
    const opened = two.openAnnex(bytes)
    assert.deepEqual(opened.annex, annex)
    assert.equal(opened.bytes, bytes)
    assert.deepEqual(sealed(annex), bytes)
  })

  it('O29: fields of later releases are tolerated, and known fields are used only if they have the expected format', () => {
    const later = sealed({ ...annex, host: { name: 'a', deep: [[1.5]] } })
    assert.deepEqual(two.openAnnex(later).annex, annex)
    const { relays, ...plain } = annex
    for (const other of ['elsewhere', [1], Array(9).fill(relay), null])
      assert.equal(two.openAnnex(sealed({ ...plain, relays: other })).annex.relays, undefined)
    assert.equal(two.openAnnex(sealed(plain)).annex.counter, 4)
  })

  it('a name must be a single word, and health and faults never make an annex too large', () => {
    for (const name of ['', '-a', 'a b', 'a\n', 'a\u202eb', 'x'.repeat(65), 7])
      assert.equal(two.openAnnex(sealed({ ...annex, name })).annex.name, undefined)
    assert.equal(two.openAnnex(sealed({ ...annex, name: 'web-1.eu' })).annex.name, 'web-1.eu')
    const long = 'ж'.repeat(200)
    const fields = changedFields(NO_FIELDS, {
      name: 'x'.repeat(64),
      relays: Array(8).fill(relay.padEnd(200, 'x')),
      duplicates: Array(8).fill(relay.padEnd(200, 'x')),
      health: Object.fromEntries(
        Array.from({ length: 32 }, (_, at) => [`C${at}`, { version: 2, restarts: 3, reason: long }])
      ),
      faults: Array(8).fill({ kind: 'disk', grade: 'bad', text: long })
    })
    const opened = two.openAnnex(one.sealAnnex({ ...annex, ...fields }))
    // Faults get the space first, and health gets the rest.
    assert.equal(opened.annex.faults?.length, 8)
    assert.ok(Object.keys(opened.annex.health ?? {}).length > 0)
  })

  it('reports get only the space that the safety fields leave', () => {
    const byObject = <Value>(value: Value) =>
      Object.fromEntries(Array.from({ length: 24 }, (_, at) => [`C${at}`.padEnd(60, 'x'), value]))
    const safety = {
      rolledBack: byObject(3),
      stayedReady: byObject(4),
      finish: byObject({ version: 4, step: 'agreed' as const }),
      releasedAttempts: { [two.peer]: 7 }
    }
    const faults = Array(8).fill({ kind: 'disk', grade: 'bad', text: 'ж'.repeat(200) })
    for (const [first, second] of [
      [safety, { faults, reportsAll: true }],
      [{ faults, reportsAll: true }, safety]
    ]) {
      const fields = changedFields(changedFields(NO_FIELDS, first!), second!)
      const { rolledBack, stayedReady, finish, releasedAttempts, ...rest } = two.openAnnex(
        one.sealAnnex({ ...annex, ...fields })
      ).annex
      assert.deepEqual({ rolledBack, stayedReady, finish, releasedAttempts }, safety)
      assert.ok(rest.faults!.length > 0 && rest.faults!.length < 8)
      assert.equal(rest.reportsAll, false)
    }
  })

  it('a peer cannot dictate the advice for its own fault', () => {
    const fault = { kind: 'disk', grade: 'bad', text: 'the disk is full' }
    const { faults } = two.openAnnex(sealed({ ...annex, faults: [{ ...fault, fix: 'upstart abort 2' }] })).annex
    assert.deepEqual(faults, [fault])
  })

  it('O29: a peer cannot sign an annex for another peer, and a signed record is not accepted as an annex', async () => {
    assert.throws(() => one.sealAnnex({ ...annex, peer: two.peer }), { name: 'Error' })
    assert.throws(() => two.openAnnex(sealed({ ...annex, peer: two.peer })), { name: 'WrongSignature' })
    assert.throws(() => two.openAnnex(sealed(annex, 'upstart-peer record 1\n')), { name: 'WrongSignature' })
    const bytes = one.sealAnnex(annex)
    await fc.assert(
      fc.property(fc.nat(bytes.length - 1), fc.nat(7), (at, bit) => {
        const flipped = bytes.slice()
        flipped[at]! ^= 1 << bit
        assert.throws(() => two.openAnnex(flipped), Refusal)
      })
    )
  })

  it('O29: oversized, truncated and anonymous annexes are rejected', () => {
    assert.throws(() => two.openAnnex(new Uint8Array(MAX_ANNEX_BYTES + 1)), { name: 'Oversize' })
    assert.throws(() => two.openAnnex(new Uint8Array(64)), { name: 'Malformed' })
    for (const lacking of ['peer', 'incarnation', 'counter'])
      assert.throws(() => two.openAnnex(sealed({ ...annex, [lacking]: undefined })), { name: 'Malformed' })
    const relays = Array.from({ length: 60 }, () => relay.padEnd(200, 'x'))
    assert.throws(() => one.sealAnnex({ ...annex, relays }), { name: 'Oversize' })
  })
})
