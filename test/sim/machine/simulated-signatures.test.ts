import assert from 'node:assert/strict'
import { makeBytes } from '../../../sim/machine/bytes.ts'
import { SigningWorld } from '../../../sim/machine/simulated-signatures.ts'
import { hash53, hash64 } from '../../../sim/names.ts'
import { immediateSchedule } from '../../../sim/scenario.ts'
import { type PeerRecord, recordSchema } from '../../../src/overlay/protocol/record.ts'
import { statementBodySchema } from '../../../src/statements/statement.ts'
import { manifestSchema } from '../../../src/upgrade/manifest.ts'

const REQUEST = { lineages: ['Thing', 'Other'], schedule: immediateSchedule, pieces: 3, future: true, past: true }
const RECORD: PeerRecord = {
  format: 1,
  peer: 'P0000001',
  incarnation: 1,
  counter: 1,
  head: { version: 0, hash: hash64('x') },
  group: null,
  labels: {},
  addresses: [],
  objects: {},
  permit: null
}

describe('sim/machine/simulated-signatures', () => {
  it('entries and statements satisfy the production schemas', () => {
    const world = new SigningWorld(1, true)
    for (const version of [1, 2]) {
      const entry = world.makeEntry(REQUEST)
      assert.deepEqual(manifestSchema.parse(entry.manifest), entry.manifest)
      assert.equal(entry.version, version)
    }
    assert.equal(world.entries[1]!.parent, world.entries[0]!.hash)
    const body = {
      format: 1 as const,
      fleet: world.fleet,
      sequence: 1,
      note: '',
      what: 'roster' as const,
      group: 'G0',
      number: 1,
      members: ['P0000000']
    }
    assert.deepEqual(statementBodySchema.parse(world.makeStatement(body).body), body)
    assert.deepEqual(recordSchema.parse(RECORD), RECORD)
  })

  it('a rival replaces the entry that it competes with, even if later entries follow that entry', () => {
    const world = new SigningWorld(1, true)
    const first = world.makeEntry(REQUEST)
    const lost = world.makeEntry(REQUEST)
    const rival = world.makeRival(REQUEST)
    const orphan = world.makeEntry({ ...REQUEST, replaces: [lost, rival] })
    assert.deepEqual(world.replaceBy(rival), [orphan])
    assert.deepEqual([world.entries, world.rivals], [[first, rival], [lost]])
    assert.equal(world.makeEntry(REQUEST).parent, rival.hash)
  })

  it('signed bytes open only as their own kind, and all other bytes are rejected', () => {
    const world = new SigningWorld(1, true)
    const authority = world.authorityOf(() => undefined)
    const entry = world.makeEntry(REQUEST)
    assert.equal(authority.trust.openEntry(entry.bytes), entry)
    const refused = { name: 'WrongSignature' }
    assert.throws(() => authority.trust.openStatement(entry.bytes), refused)
    assert.throws(() => authority.trust.openEntry(entry.bytes.slice()), refused)
    assert.throws(() => authority.trust.openEntry(world.forgeEntry(REQUEST).bytes), refused)
    assert.throws(() => authority.openRecord(makeBytes(600)), refused)
    const other = new SigningWorld(2, true).makeEntry(REQUEST)
    assert.throws(() => authority.trust.openEntry(other.bytes), refused)
  })

  it('a record that is changed after it was signed is read as it was signed', () => {
    const world = new SigningWorld(1, true)
    const sealed: PeerRecord[] = []
    const authority = world.authorityOf(({ record }) => sealed.push(record))
    const record = { ...RECORD }
    const bytes = authority.sealRecord(record)
    record.counter = 2
    assert.equal(authority.openRecord(bytes).record.counter, 1)
    assert.equal(sealed[0]?.counter, 1)
  })

  it('hashes are spread evenly over their range', () => {
    const hashes = Array.from({ length: 1000 }, (_, index) => hash53(`name ${index}`))
    assert.equal(new Set(hashes).size, 1000)
    const mean = hashes.reduce((sum, hash) => sum + hash / 2 ** 53, 0) / 1000
    assert.ok(Math.abs(mean - 0.5) < 0.05, `mean ${mean}`)
    assert.match(hash64('x'), /^[0-9a-f]{64}$/)
  })
})
