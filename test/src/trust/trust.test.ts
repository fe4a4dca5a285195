import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { encode, hashedText, signedText } from '../../../src/canonical-json.ts'
import { Refusal, type RefusalName } from '../../../src/errors.ts'
import { where } from '../../../src/schedule/dsl.ts'
import type { StatementBody } from '../../../src/statements/statement.ts'
import { MAX_STATEMENT_BYTES } from '../../../src/statements/statement.ts'
import { peerIdOf, privateKeyFromSeed } from '../../../src/trust/keys.ts'
import { addRootSignatures, openRoot, signRoot } from '../../../src/trust/root.ts'
import {
  addSignature,
  parseEntry,
  signEntry,
  signedWith,
  signStatement,
  signTicket
} from '../../../src/trust/signed-metadata.ts'
import { ALWAYS_VERIFIED, openTrust } from '../../../src/trust/trust.ts'
import { MAX_ENTRY_BYTES, type Manifest } from '../../../src/upgrade/manifest.ts'
import { FAR, testFleet, testManifest, testSigner } from '../upgrade/fleet.ts'

const { trust, rootBytes, release, operator, outsider } = testFleet()
const [a, b, c] = release as [typeof outsider, typeof outsider, typeof outsider]
const good = signEntry(testManifest(trust.fleet), FAR, [a, b])

function refuses(name: RefusalName, run: () => unknown): void {
  assert.throws(run, (error) => {
    assert(error instanceof Refusal, `a Refusal, not ${error}`)
    assert.equal(error.name, name, error.message)
    return true
  })
}

/** The signed metadata of `bytes`, changed, with whatever signatures it had. */
function changed(bytes: Uint8Array, change: (value: any) => unknown): Uint8Array {
  const value = JSON.parse(new TextDecoder().decode(bytes))
  return new TextEncoder().encode(JSON.stringify(change(value) ?? value))
}

function manifestWith(change: (manifest: any) => void): Manifest {
  const manifest = structuredClone(testManifest(trust.fleet))
  change(manifest)
  return manifest
}

describe('trust: the root', () => {
  it('T2: the id of the fleet depends on the signed part, not on the signatures', () => {
    const init = {
      roles: {
        root: { keys: [a.key, b.key], threshold: 1 },
        targets: { keys: [a.key], threshold: 1 },
        operator: { keys: [a.key], threshold: 1 }
      },
      expiresMs: FAR
    }
    const one = signRoot(init, [a])
    const both = addRootSignatures(one, [b])
    assert.notDeepEqual(one, both)
    assert.equal(openRoot(one).fleet, openRoot(both).fleet)
    assert.notEqual(openRoot(one).fleet, trust.fleet)
  })

  it('T3: a root needs the signatures of its own root role', () => {
    refuses('Unsigned', () => openRoot(changed(rootBytes, (root) => ({ ...root, signatures: [] }))))
    refuses('UnknownKey', () => openRoot(addRootSignatures(rootBytes, [outsider])))
    refuses('WrongSignature', () =>
      openRoot(
        changed(rootBytes, (root) => {
          root.signed.expires = '2091-01-01T00:00:00Z'
        })
      )
    )
    const init = {
      roles: {
        root: { keys: [a.key, b.key], threshold: 2 },
        targets: { keys: [a.key], threshold: 1 },
        operator: { keys: [a.key], threshold: 1 }
      },
      expiresMs: FAR
    }
    refuses('UnderThreshold', () => openRoot(signRoot(init, [a])))
    assert.equal(openRoot(signRoot(init, [a, b])).metadata.signed.roles['root']!.threshold, 2)
  })

  it('T1: one key under two ids is refused, as is a threshold above the keys', () => {
    refuses('Malformed', () =>
      openRoot(
        changed(rootBytes, (root) => {
          const { targets } = root.signed.roles
          root.signed.keys['f'.repeat(64)] = root.signed.keys[targets.keyids[0]]
          targets.keyids.push('f'.repeat(64))
        })
      )
    )
    refuses('Malformed', () =>
      openRoot(
        changed(rootBytes, (root) => {
          root.signed.roles.targets.threshold = 4
        })
      )
    )
  })
})

describe('trust: entries', () => {
  it('T3: an entry is valid with enough signatures of the release role, and any two of three keys give the same entry', () => {
    const entry = trust.openEntry(good)
    assert.equal(entry.version, 1)
    assert.equal(entry.parent, trust.fleet)
    assert.deepEqual(entry.manifest, testManifest(trust.fleet))
    const other = trust.openEntry(signEntry(testManifest(trust.fleet), FAR, [b, c]))
    assert.equal(other.hash, entry.hash)
    assert.notDeepEqual(other.bytes, entry.bytes)
  })

  it('T3: people sign one after another, in any order, with one result', () => {
    const none = signEntry(testManifest(trust.fleet), FAR, [])
    refuses('Unsigned', () => trust.openEntry(none))
    const first = addSignature(none, b)
    refuses('UnderThreshold', () => trust.openEntry(first))
    assert.deepEqual(trust.signatures('targets', parseEntry(first)), { present: 1, threshold: 2 })
    const second = addSignature(addSignature(first, a), a)
    assert.deepEqual(second, good)
    assert.deepEqual(signEntry(testManifest(trust.fleet), FAR, [a, b, a]), good)
    assert.equal(trust.openEntry(second).hash, trust.openEntry(good).hash)
  })

  it('T3: a key without the role or an invalid signature invalidates the whole entry', () => {
    refuses('UnknownKey', () => trust.openEntry(addSignature(good, outsider)))
    refuses('WrongSignature', () => trust.openEntry(addSignature(good, operator)))
    refuses('UnknownKey', () => trust.openEntry(signEntry(testManifest(trust.fleet), FAR, [outsider])))
    const forged = changed(good, (entry) => {
      entry.signatures[0].sig = entry.signatures[1].sig
    })
    refuses('WrongSignature', () => trust.openEntry(forged))
    const three = changed(addSignature(good, c), (entry) => {
      entry.signatures[2].sig = '0'.repeat(128)
    })
    refuses('WrongSignature', () => trust.openEntry(three))
  })

  it('T3: changing the content invalidates the signatures', () => {
    const bytes = changed(good, (entry) => {
      entry.signed['x-upstart-upgrade'].description = 'else'
    })
    refuses('WrongSignature', () => trust.openEntry(bytes))
  })

  it('T2: an entry of another fleet is refused as such', () => {
    const other = testFleet(100)
    refuses('WrongFleet', () => trust.openEntry(signEntry(testManifest(other.trust.fleet), FAR, other.release)))
    refuses('WrongFleet', () => trust.openEntry(signEntry(testManifest(other.trust.fleet), FAR, [a, b])))
  })

  it('oversize, truncated and foreign bytes are refused', () => {
    refuses('Oversize', () => trust.openEntry(new Uint8Array(MAX_ENTRY_BYTES + 1)))
    refuses('Oversize', () => {
      const large = manifestWith((manifest) => {
        manifest.classes = Array.from({ length: 60 }, (_, n) => ({
          ...manifest.classes[0],
          to: `C${n}`,
          object: `${'x'.repeat(190)}/${n}`,
          interface: {
            methods: Object.fromEntries(Array.from({ length: 40 }, (_, m) => [`method${m}`, { kind: 'observer' }])),
            calls: {}
          }
        }))
      })
      signEntry(large, FAR, [a])
    })
    refuses('Malformed', () => trust.openEntry(good.subarray(0, good.length - 1)))
    refuses('Malformed', () => trust.openEntry(new Uint8Array(0)))
    refuses('Malformed', () => trust.openEntry(new TextEncoder().encode('['.repeat(MAX_ENTRY_BYTES))))
    refuses('Malformed', () => trust.openEntry(new TextEncoder().encode('{"a":'.repeat(MAX_ENTRY_BYTES / 5))))
    refuses('Malformed', () => trust.openEntry(Uint8Array.of(0xff, 0xfe)))
  })

  it('unknown fields, paths outside the bundle and names of prototype properties are refused', () => {
    for (const change of [
      (manifest: any) => {
        manifest.extra = 1
      },
      (manifest: any) => {
        manifest.classes[0].object = '../evil.js'
      },
      (manifest: any) => {
        manifest.classes[0].object = '/etc/passwd'
      },
      (manifest: any) => {
        manifest.classes[0].to = '__proto__'
      },
      (manifest: any) => {
        manifest.classes[0].interface.methods.constructor = { kind: 'observer' }
      },
      (manifest: any) => {
        manifest.bundle.pieces = []
      },
      (manifest: any) => {
        manifest.version = 1.5
      },
      (manifest: any) => {
        manifest.description = 'lone \ud800 surrogate'
      }
    ]) {
      refuses('Malformed', () => signEntry(manifestWith(change), FAR, [a, b]))
    }
    const deep = new TextDecoder()
      .decode(good)
      .replace('"targets":{}', `"targets":{"__proto__":${'['.repeat(5000)}${']'.repeat(5000)}}`)
    const opened = (): string => trust.openEntry(new TextEncoder().encode(deep)).hash
    refuses('Malformed', opened)
    refuses('Malformed', () =>
      trust.openEntry(
        changed(good, (entry) => {
          entry.signatures.push(entry.signatures[0])
        })
      )
    )
    refuses('Malformed', () =>
      trust.openEntry(
        changed(good, (entry) => {
          entry.signatures = Array.from({ length: 300 }, (_, n) => ({
            keyid: n.toString(16).padStart(64, '0'),
            sig: '0'.repeat(128)
          }))
        })
      )
    )
  })

  it('a schedule from a later release is recognised as such', () => {
    for (const schedule of [
      { when: { kind: 'all', of: [{ kind: 'moonphase' }] }, constraints: [] },
      { when: { kind: 'immediately' }, constraints: [{ kind: 'tides' }] }
    ]) {
      refuses('UnknownStrategy', () =>
        signEntry(
          manifestWith((manifest) => {
            manifest.classes[0].schedule = schedule
          }),
          FAR,
          [a, b]
        )
      )
    }
  })

  it('T12: expiry is checked only at injection, not when an entry is opened', () => {
    const bytes = signEntry(testManifest(trust.fleet), 5000, [a, b])
    assert.equal(trust.openEntry(bytes).version, 1)
    assert.equal(trust.expired(bytes, 4999), false)
    assert.equal(trust.expired(bytes, 5000), true)
    const old = testFleet(0, 1000)
    assert.equal(
      old.trust.expired(signEntry(testManifest(old.trust.fleet), FAR, [a, b]), 1000),
      true,
      'the root itself'
    )
  })

  it('opens the same bytes, and equal bytes, once', () => {
    const copy = good.slice()
    assert.equal(trust.openEntry(good), trust.openEntry(good))
    assert.equal(trust.openEntry(copy), trust.openEntry(good))
    assert.equal(openTrust(rootBytes).openEntry(good).hash, trust.openEntry(good).hash)
  })

  it('U4: any flipped bit is refused or leaves the same entry', async () => {
    const entry = trust.openEntry(good)
    await fc.assert(
      fc.property(fc.nat(good.length - 1), fc.nat(7), (at, bit) => {
        const bytes = good.slice()
        bytes[at]! ^= 1 << bit
        try {
          const opened = openTrust(rootBytes).openEntry(bytes)
          assert.equal(opened.hash, entry.hash)
          assert.deepEqual(opened.bytes, entry.bytes)
        } catch (error) {
          assert(error instanceof Refusal, String(error))
        }
      }),
      { numRuns: 400 }
    )
  })

  it('U4: other spellings of the same JSON are the same entry', () => {
    const spaced = new TextEncoder().encode(JSON.stringify(JSON.parse(new TextDecoder().decode(good)), null, 2))
    assert.deepEqual(trust.openEntry(spaced).bytes, good)
  })
})

describe('trust: statements', () => {
  const body: StatementBody = { format: 1, fleet: trust.fleet, sequence: 7, note: '', what: 'pause', target: null }

  it('T3: only operators can sign statements', () => {
    const statement = trust.openStatement(signStatement(body, FAR, [operator]))
    assert.deepEqual(statement.keys, [operator.keyid])
    assert.deepEqual(statement.body, body)
    assert.equal(statement.expires, FAR)
    refuses('WrongSignature', () => trust.openStatement(signStatement(body, FAR, [a])))
    refuses('Unsigned', () => trust.openStatement(signStatement(body, FAR, [])))
    refuses('WrongFleet', () => trust.openStatement(signStatement({ ...body, fleet: 'a'.repeat(64) }, FAR, [operator])))
    refuses('Oversize', () => trust.openStatement(new Uint8Array(MAX_STATEMENT_BYTES + 1)))
    refuses('Malformed', () => trust.openStatement(good))
    refuses('Malformed', () => trust.openEntry(signStatement(body, FAR, [operator])))
  })
})

describe('canonical encoding', () => {
  it('U4: the hashed text equals the signed text for every value without fractions or integer keys', async () => {
    const text = fc.oneof(
      fc.string({ unit: 'binary' }),
      fc.string({ unit: fc.constantFrom('\\', '"', '\n', 'é', '\ud800', '\u2028', 'n') })
    )
    const name = text.filter((one) => !/^\d+$/.test(one))
    const { value } = fc.letrec((tie) => ({
      value: fc.oneof(
        { depthSize: 'small' },
        text,
        fc.maxSafeInteger(),
        fc.boolean(),
        fc.constant(null),
        tie('list'),
        tie('record')
      ),
      list: fc.array(tie('value'), { maxLength: 4 }),
      record: fc.dictionary(name, tie('value'), { maxKeys: 4, noNullPrototype: true })
    }))
    await fc.assert(
      fc.property(value, (one) => assert.equal(hashedText(one), signedText(one))),
      { numRuns: 500 }
    )
  })

  it("U4: integer keys are signed in TUF's order, in schedules, pauses and tickets", () => {
    const { trust, release, operator, admission } = testFleet(0, FAR, true)
    const labels = { 9: 'a', 10: 'b' }
    const manifest = testManifest(trust.fleet)
    manifest.classes[0]!.schedule = { when: where(labels), constraints: [] }
    trust.openEntry(signEntry(manifest, FAR, release.slice(0, 2)))
    const common = { format: 1 as const, fleet: trust.fleet }
    const pause = { ...common, what: 'pause' as const, sequence: 1, note: '', target: null, of: { labels } }
    trust.openStatement(signStatement(pause, FAR, [operator]))
    const peer = peerIdOf(privateKeyFromSeed(new Uint8Array(32)))
    const ticket = { ...common, peer, number: 1, as: 'member' as const, classes: null, labels }
    trust.openTicket(new TextDecoder().decode(signTicket(ticket, FAR, [admission])))
  })

  it('U4: any JSON value survives a round trip, and its encoding does not depend on the order of keys', async () => {
    await fc.assert(
      fc.property(fc.jsonValue({ stringUnit: 'binary' }), (value) => {
        const plain = JSON.parse(JSON.stringify(value))
        const bytes = encode(plain)
        const back = JSON.parse(new TextDecoder().decode(bytes))
        assert.deepEqual(back, plain)
        assert.deepEqual(encode(back), bytes)
      })
    )
    assert.deepEqual(encode({ b: 1, a: [{ d: 1, c: 2 }] }), encode({ a: [{ c: 2, d: 1 }], b: 1 }))
  })
})

describe('signers', () => {
  it('are deterministic, so a key always has the same id and gives the same signature', () => {
    assert.equal(testSigner(9).keyid, testSigner(9).keyid)
    assert.deepEqual(testSigner(9).sign(good), testSigner(9).sign(good))
    assert.notEqual(testSigner(9).keyid, testSigner(8).keyid)
  })
})

describe("trust: the entries in a peer's own store", () => {
  const manifest = testManifest(trust.fleet, { description: 'a "quoted" é' })
  const stored = signEntry(manifest, FAR, [a, b])
  const restore = (...all: Uint8Array[]) => openTrust(rootBytes).openStoredEntries(all)

  it('T19: a stored entry opens as a received one does, and has the same expiry', () => {
    const later = changed(signEntry(manifest, FAR, []), ({ signed }) => {
      signed['x-upstart-upgrade'].classes[0].schedule.when = { kind: 'tide' }
    })
    const all = [stored, signEntry(manifest, 5000, [a, b, c]), good, signedWith(parseEntry(later), [a, b])]
    const restarted = openTrust(rootBytes)
    const entries = restarted.openStoredEntries(all)
    assert.deepEqual(entries, all.map(trust.openEntry))
    assert.equal(entries[0]!.bytes, stored, 'it was not encoded again')
    assert.notEqual(entries[0]!.manifest.classes[0], entries[1]!.manifest.classes[0])
    assert.deepEqual([restarted.expired(all[1]!, 4999), restarted.expired(all[1]!, 5000)], [false, true])
  })

  it('T19: a change of any byte is refused', () => {
    const restarted = openTrust(rootBytes)
    for (let at = 0; at < stored.length; at += 3)
      assert.throws(() => restarted.openStoredEntries([stored.with(at, stored[at]! ^ 1)]), Refusal, `byte ${at}`)
  })

  it('T19: an old entry is authentic only if its own signatures or those of its descendants cover it', () => {
    const chain = [stored]
    for (let version = 2; version <= ALWAYS_VERIFIED + 3; version++) {
      const { hash: parent, content } = parseEntry(chain.at(-1)!)
      chain.push(signEntry({ ...content, version, parent }, FAR, [a, b]))
    }
    assert.deepEqual(openTrust(rootBytes).openStoredEntries(chain), chain.map(trust.openEntry))
    const forge = (at: number, fields: object): Uint8Array =>
      changed(chain[at]!, ({ signed }) => void Object.assign(signed['x-upstart-upgrade'], fields))
    const forged = forge(0, { description: 'forged' })
    refuses('WrongSignature', () => restore(...chain.with(0, forged)))
    const adopting = forge(1, { parent: parseEntry(forged).hash })
    refuses('WrongSignature', () => restore(forged, adopting, ...chain))
    refuses('UnderThreshold', () => restore(...chain.with(0, signEntry(parseEntry(stored).content, FAR, [a]))))
  })

  it('T19: a forged entry is refused', () => {
    refuses('Unsigned', () => restore(signEntry(manifest, FAR, [])))
    refuses('UnderThreshold', () => restore(stored, signEntry(manifest, FAR, [a])))
    refuses('UnknownKey', () => restore(signEntry(manifest, FAR, [a, b, outsider])))
    refuses('WrongSignature', () => restore(signEntry(manifest, FAR, [a, operator])))
    refuses('WrongFleet', () => restore(signEntry(testManifest('f'.repeat(64), { description: '' }), FAR, [a, b])))
    const twice = changed(stored, (value) => ({ ...value, signatures: Array(2).fill(value.signatures[0]) }))
    refuses('Malformed', () => restore(twice))
  })

  it('T19: signatures do not cover a second signed part that follows the first', () => {
    const { signed } = JSON.parse(Buffer.from(signEntry({ ...manifest, version: 2 }, FAR, [])).toString())
    const doubled = Buffer.concat([stored.subarray(0, -1), Buffer.from(`,"signed":${JSON.stringify(signed)}}`)])
    refuses('WrongSignature', () => restore(doubled))
  })
})
