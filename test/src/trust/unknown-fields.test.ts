import assert from 'node:assert/strict'
import { z } from 'zod'
import { encode } from '../../../src/canonical-json.ts'
import { messageSchema } from '../../../src/overlay/protocol/messages.ts'
import { authority } from '../../../src/overlay/protocol/record-signing.ts'
import { StatementSet } from '../../../src/statements/statement-set.ts'
import { openRoot, parseRoot, signRoot } from '../../../src/trust/root.ts'
import {
  addSignature,
  signAcceptance,
  signDirective,
  signEntry,
  signStatement,
  signTicket
} from '../../../src/trust/signed-metadata.ts'
import { openTrust } from '../../../src/trust/trust.ts'
import { mayCall } from '../../../src/upgrade/access-control.ts'
import { MAX_ENTRY_BYTES } from '../../../src/upgrade/manifest.ts'
import { validated } from '../../../src/validation.ts'
import { recordWithFields, signLater, withFields } from '../../harness/later-release.ts'
import { FAR, testFleet, testManifest, testSigner } from '../upgrade/fleet.ts'

const { trust, rootBytes, release, operator, admission } = testFleet(0, FAR, true)
const { fleet } = trust
const seed = new Uint8Array(32).fill(9)
const own = authority(trust, seed)
const text = (bytes: Uint8Array) => new TextDecoder().decode(bytes)
const common = { format: 1, fleet, sequence: 1, note: '' } as const
const target = 'a'.repeat(64)

const manifest = testManifest(fleet)
const adapter = { module: 'adapter.js', interface: manifest.classes[0]!.interface, intercepts: [] }
const full = { ...manifest.classes[0]!, future: adapter, past: adapter, needs: { network: true as const } }
const entry = signEntry({ ...manifest, classes: [{ ...full, access: { insert: { operators: true } } }] }, FAR, release)
const pause = signStatement({ ...common, what: 'pause', target: null, of: { class: 'IntSet' } }, FAR, [operator])
const ticketBody = { format: 1, fleet, peer: own.peer, number: 1, as: 'member', classes: null, labels: null } as const
const ticket = signTicket(ticketBody, FAR, [admission])
const acceptance = signAcceptance({ ...common, what: 'accept', target, ids: ['A:lost'] }, FAR, [operator])
const directive = signDirective({ ...common, what: 'remove', role: 'operator', object: 'A' }, FAR, [operator])

const DOCUMENTS = [
  { name: 'an entry', bytes: entry, keys: release, open: (one: Uint8Array) => trust.openEntry(one).bytes },
  { name: 'a statement', bytes: pause, keys: [operator], open: (one: Uint8Array) => trust.openStatement(one).bytes },
  { name: 'a ticket', bytes: ticket, keys: [admission], open: (one: Uint8Array) => trust.openTicket(text(one)).text },
  {
    name: 'an acceptance',
    bytes: acceptance,
    keys: [operator],
    open: (one: Uint8Array) => trust.openAcceptance(text(one)).text
  },
  {
    name: 'a directive',
    bytes: directive,
    keys: [operator],
    open: (one: Uint8Array) => trust.openDirective(text(one)).text
  },
  { name: 'a root', bytes: rootBytes, keys: [testSigner(1)], open: (one: Uint8Array) => openRoot(one).bytes }
]

/** The objects whose keys are data, or belong to TUF. */
const MAPS = new Set(['methods', 'calls', 'access', 'keys', 'roles', 'targets'])

function listObjects(value: any, path: string[] = []): string[][] {
  if (typeof value !== 'object' || value === null || path[0] === 'keys') return []
  const inner = Object.keys(value).flatMap((key) => listObjects(value[key], [...path, key]))
  return Array.isArray(value) || MAPS.has(path.at(-1)!) ? inner : [path, ...inner]
}

const plantAt = (path: string[]) => (signed: any) => {
  path.reduce((inner, key) => inner[key], signed).tide = { metres: [2] }
}

function tampered(bytes: Uint8Array, change: (document: any) => void): Uint8Array {
  const document = JSON.parse(text(bytes))
  change(document)
  return encode(document)
}

describe('U5: fields of a later release', () => {
  for (const { name, bytes, keys, open } of DOCUMENTS) {
    const paths = listObjects(JSON.parse(text(bytes)).signed)

    it(`${name} keeps an unknown field in any of its objects, byte for byte`, () => {
      assert.ok(paths.length >= 2)
      for (const path of paths) {
        const later = signLater(bytes, keys, plantAt(path))
        assert.equal(Buffer.from(open(later)).toString(), text(later), path.join('.'))
      }
    })

    it(`${name} is refused if somebody adds a field after it was signed`, () => {
      for (const path of paths) {
        const forged = tampered(bytes, ({ signed }) => plantAt(path)(signed))
        assert.throws(() => open(forged), { name: 'WrongSignature' }, path.join('.'))
      }
    })

    it(`${name} is malformed with a key named __proto__ in any object or map`, () => {
      const original = text(bytes)
      for (const { index } of original.matchAll(/\{/g)) {
        const before = original.slice(0, index + 1)
        const after = original.slice(index + 1)
        const forged = `${before}"__proto__":1.5${after.startsWith('}') ? '' : ','}${after}`
        assert.throws(() => open(Buffer.from(forged)), { name: 'Malformed' }, before)
      }
    })

    it(`${name} is refused with a field that no signature can cover`, () => {
      const changes = [
        (document: any) => Object.assign(document, { tide: 1 }),
        (document: any) => Object.assign(document.signatures[0], { tide: 1 }),
        (document: any) => Object.assign(document.signed, { tide: 0.5 }),
        (document: any) => Object.assign(document.signed, { tide: '\ud800' }),
        (document: any) => Object.assign(document.signed, { tide: JSON.parse(`${'['.repeat(99)}${']'.repeat(99)}`) })
      ]
      for (const change of changes) assert.throws(() => open(tampered(bytes, change)), { name: 'Malformed' })
    })
  }

  it('the fields that TUF reads, and a field named __proto__, cannot be added to a signed entry', () => {
    for (const delegations of [null, 7, {}, { keys: {}, roles: [] }]) {
      const forged = tampered(entry, ({ signed }) => Object.assign(signed, { delegations }))
      assert.throws(() => trust.openEntry(forged), { name: /^(Malformed|WrongSignature)$/ })
    }
    for (const place of ['"signed":{', '"x-upstart-upgrade":{']) {
      const forged = Buffer.from(text(entry).replace(place, `${place}"__proto__":{"a":1},`))
      assert.throws(() => trust.openEntry(forged), { name: /^(Malformed|WrongSignature)$/ })
    }
  })

  it('an unknown field counts towards the size limit, and changes the hash', () => {
    const large = withFields(entry, release, { tide: 'x'.repeat(MAX_ENTRY_BYTES) })
    assert.throws(() => trust.openEntry(large), { name: 'Oversize' })
    const later = trust.openEntry(withFields(entry, release, { tide: 1 }))
    assert.notEqual(later.hash, trust.openEntry(entry).hash)
    assert.deepEqual(later.manifest, trust.openEntry(entry).manifest)
  })

  it('this release signs no field that it does not know', () => {
    assert.throws(() => addSignature(withFields(entry, [], { tide: 1 }), release[0]!), { name: 'Malformed' })
    assert.throws(() => addSignature(withFields(directive, [], { tide: 1 }), operator), { name: 'Malformed' })
    assert.throws(() => signEntry({ ...manifest, tide: 1 } as any, FAR, release), { name: 'Malformed' })
  })

  it('an entry that requires an unknown field gets an unknown constraint and no future adapter, also from the store', () => {
    const later = signLater(entry, release, (signed) => {
      signed['x-upstart-upgrade'].required = ['tide']
      signed['x-upstart-upgrade'].classes[0].needs.tide = true
    })
    for (const opened of [openTrust(rootBytes).openEntry(later), ...openTrust(rootBytes).openStoredEntries([later])]) {
      const { future, schedule } = opened.manifest.classes[0]!
      assert.equal(future, null)
      assert.equal(schedule.constraints.at(-1)!.kind, 'unknown')
      assert.equal(text(opened.bytes), text(later))
    }
  })

  it('an entry is read from the store as it was received, wherever its unknown fields are', () => {
    const checked = { classes: ['IntSet'], histories: 1, calls: 1, seed: 1 }
    const source = signEntry({ ...manifest, checked }, FAR, release)
    for (const path of listObjects(JSON.parse(text(source)).signed)) {
      const later = signLater(source, release, (signed) => {
        plantAt(path)(signed)
        path.reduce((inner, key) => inner[key], signed).required = ['tide']
      })
      const [stored] = openTrust(rootBytes).openStoredEntries([later])
      assert.deepEqual(stored!.manifest, openTrust(rootBytes).openEntry(later).manifest, path.join('.'))
    }
  })

  it('a required field that this release knows holds nothing back', () => {
    const later = trust.openEntry(withFields(entry, release, { required: ['needs'] }))
    assert.deepEqual(later.manifest, trust.openEntry(entry).manifest)
  })

  it('an access list with only unknown kinds of caller admits nobody', () => {
    const later = signLater(entry, release, (signed) => {
      signed['x-upstart-upgrade'].classes[0].access.insert = { teams: ['a'] }
    })
    const caller = { peer: own.peer, object: 'IntSet', isOperator: true }
    assert.equal(
      mayCall(trust.openEntry(later).manifest.classes[0]!.access, 'insert', caller, () => undefined),
      false
    )
  })

  it('a statement that requires an unknown field is kept, but not obeyed', () => {
    const hasten = signStatement({ ...common, what: 'hasten', target }, FAR, [operator])
    const setWith = (fields: object) => {
      const set = new StatementSet(own.hash53)
      set.add(trust.openStatement(withFields(hasten, [operator], fields)))
      return [set.size, set.unreadable.length, set.hastened(target)]
    }
    assert.deepEqual(setWith({ tide: 1 }), [1, 0, true])
    assert.deepEqual(setWith({ tide: 1, required: ['tide'] }), [1, 1, false])
  })

  it('a ticket that requires an unknown field admits nobody, and such a root gets no successor', () => {
    const fields = { tide: 1, required: ['tide'] }
    assert.throws(() => trust.openTicket(text(withFields(ticket, [admission], fields))), { name: 'PeerTooOld' })
    const root = parseRoot(signLater(rootBytes, [testSigner(1)], (signed) => Object.assign(signed, fields)))
    const holders = { keys: [operator.key], threshold: 1 }
    const roles = { root: holders, targets: holders, operator: holders }
    const after = { root, entries: [], statements: [] }
    assert.throws(() => signRoot({ roles, expiresMs: FAR, after }, []), { name: 'PeerTooOld' })
  })

  it('a record keeps an unknown field under its signature', () => {
    const head = { version: 0, hash: fleet }
    const place = { group: null, labels: {}, addresses: [], objects: {}, permit: null }
    const record = { format: 1 as const, peer: own.peer, incarnation: 1, counter: 1, head, ...place }
    const later = recordWithFields(own.sealRecord(record), seed, { tide: 1.5, head: { ...head, ebb: 1 } })
    const opened = own.openRecord(later)
    assert.deepEqual([opened.record, opened.bytes, opened.unknown?.all.toSorted()], [record, later, ['ebb', 'tide']])
    const forged = Buffer.from(Buffer.from(later).toString('latin1').replace('1.5', '2.5'), 'latin1')
    assert.throws(() => own.openRecord(forged), { name: 'WrongSignature' })
  })

  it('a message is read without its unknown fields, unless it requires one', () => {
    const known = { kind: 'shuffle', contacts: [{ peer: own.peer, addresses: [], ageMs: 0 }], answer: true }
    const later = () => ({ ...known, tide: 1, contacts: [{ ...known.contacts[0], ebb: 1 }] })
    assert.deepEqual(validated(messageSchema, later(), 'message'), known)
    assert.throws(() => validated(messageSchema, { ...later(), required: ['ebb'] }, 'message'), { name: 'PeerTooOld' })
    assert.throws(() => validated(z.strictObject({}), Uint8Array.of(1), 'message'), { name: 'Malformed' })
    assert.throws(() => validated(messageSchema, { ...later(), answer: 1 }, 'message'), { name: 'Malformed' })
  })
})
