import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { encode } from '../../../src/canonical-json.ts'
import { Refusal, type RefusalName } from '../../../src/errors.ts'
import type { StatementBody } from '../../../src/statements/statement.ts'
import type { Signer } from '../../../src/trust/keys.ts'
import {
  addRootSignatures,
  holdersByRole,
  MAX_VOUCHED,
  openRoot,
  type ParsedRoot,
  parseRoot,
  ROTATION_FIELD,
  type RootInit,
  signRoot
} from '../../../src/trust/root.ts'
import { parseStatement, signEntry, signStatement } from '../../../src/trust/signed-metadata.ts'
import { encodeRoots, openTrust, type Trust } from '../../../src/trust/trust.ts'
import { FAR, testFleet, testManifest, testSigner } from './fleet.ts'

function refuses(name: RefusalName, run: () => unknown): void {
  assert.throws(run, (error) => {
    assert(error instanceof Refusal, `a Refusal, not ${error}`)
    assert.equal(error.name, name, error.message)
    return true
  })
}

const { trust, rootBytes, release, operator, outsider } = testFleet()
const holder = testSigner(1)
const [a, b] = release as [Signer, Signer]

interface Change {
  roles?: Partial<RootInit['roles']>
  entries?: string[]
  statements?: string[]
  expiresMs?: number
}

/** Builds the next root, which has the same roles except for the given changes. */
function next(after: ParsedRoot, signers: Signer[], change: Change = {}): Uint8Array {
  const { entries = [], statements = [], expiresMs = FAR } = change
  const roles = { ...holdersByRole(after), ...change.roles }
  return signRoot({ roles, expiresMs, after: { root: after, entries, statements } }, signers)
}

const held = (...signers: Signer[]) => ({ keys: signers.map((one) => one.key), threshold: signers.length })

function changed(bytes: Uint8Array, change: (value: any) => void): Uint8Array {
  const value = JSON.parse(new TextDecoder().decode(bytes))
  change(value)
  return encode(value)
}

describe('trust: rotation', () => {
  const newcomer = testSigner(20)
  const handedOver = next(trust.root, [holder, newcomer], { roles: { root: held(newcomer) } })

  it('T13: the next root must meet the signature thresholds of both roots', () => {
    const rotated = trust.withRoot(handedOver)
    assert.equal(rotated.fleet, trust.fleet)
    assert.deepEqual([trust.root.version, rotated.root.version], [1, 2])
    const alone = (signers: Signer[]) => next(trust.root, signers, { roles: { root: held(newcomer) } })
    refuses('UnderThreshold', () => trust.withRoot(alone([holder])))
    refuses('UnderThreshold', () => trust.withRoot(alone([newcomer])))
    refuses('Unsigned', () => trust.withRoot(alone([])))
    refuses('UnknownKey', () => trust.withRoot(alone([holder, newcomer, outsider])))
    refuses('WrongSignature', () => trust.withRoot(alone([holder, newcomer, operator])))
    const forged = changed(handedOver, (root) => {
      root.signatures[0].sig = root.signatures[1].sig
    })
    refuses('WrongSignature', () => trust.withRoot(forged))
  })

  it('T13: signatures can be added one at a time, in any order, with the same result', () => {
    const first = next(trust.root, [newcomer], { roles: { root: held(newcomer) } })
    assert.deepEqual(addRootSignatures(first, [holder]), handedOver)
  })

  it('T13: a skipped version, a wrong parent and a wrong fleet are rejected', () => {
    const two = trust.withRoot(handedOver)
    const three = next(two.root, [newcomer])
    refuses('StaleParent', () => trust.withRoot(three))
    assert.equal(two.withRoot(three).root.version, 3)
    const twin = next(trust.root, [holder], { expiresMs: FAR - 1000 })
    refuses('StaleParent', () => two.withRoot(next(parseRoot(twin), [holder])))
    const other = testFleet(100)
    refuses('WrongFleet', () => trust.withRoot(next(other.trust.root, [testSigner(101)])))
    refuses('WrongFleet', () => trust.withRoot(other.rootBytes))
    refuses('StaleParent', () => openRoot(handedOver))
    refuses('Malformed', () =>
      trust.withRoot(changed(handedOver, (root) => Reflect.deleteProperty(root.signed, ROTATION_FIELD)))
    )
    refuses('Malformed', () =>
      openRoot(
        changed(rootBytes, (root) => {
          root.signed[ROTATION_FIELD] = { fleet: trust.fleet, parent: trust.fleet, entries: [], statements: [] }
        })
      )
    )
  })

  it('T13: a peer that missed five rotations catches up only through the chain of roots', () => {
    let ahead: Trust = trust
    const keys = [holder, ...[1, 2, 3, 4, 5].map((n) => testSigner(30 + n))]
    for (let n = 1; n <= 5; n++)
      ahead = ahead.withRoot(
        next(ahead.root, [keys[n - 1]!, keys[n]!], {
          roles: { root: held(keys[n]!) },
          // All roots except the newest have expired (T16).
          expiresMs: n < 5 ? 1000 : FAR
        })
      )
    assert.equal(ahead.root.version, 6)
    refuses('StaleParent', () => trust.withRoot(ahead.root.bytes))
    const late = ahead.roots.slice(1).reduce((so, root) => so.withRoot(root.bytes), trust)
    assert.equal(late.root.hash, ahead.root.hash)
    assert.equal(openTrust(encodeRoots(ahead)).root.hash, ahead.root.hash)
    refuses('StaleParent', () => openTrust(encodeRoots({ roots: ahead.roots.filter((one) => one.version !== 3) })))
    refuses('Malformed', () => openTrust(new TextEncoder().encode('[]')))
  })

  it('T15: a second successor of a root is a fork, and the first successor is kept', () => {
    const two = trust.withRoot(handedOver)
    const rival = next(trust.root, [holder])
    refuses('Fork', () => two.withRoot(rival))
    assert.equal(two.withRoot(handedOver), two)
    assert.equal(two.withRoot(rootBytes), two)
    refuses('UnderThreshold', () =>
      two.withRoot(next(trust.root, [newcomer], { roles: { root: held(newcomer) }, expiresMs: FAR - 1000 }))
    )
    assert.equal(trust.withRoot(rival).root.hash, parseRoot(rival).hash)
  })

  it('T16: only the expiry of the newest root counts', () => {
    const entry = signEntry(testManifest(trust.fleet), FAR, [a, b])
    const past = trust.withRoot(next(trust.root, [holder], { expiresMs: 5000 }))
    assert.deepEqual([past.expired(entry, 4999), past.expired(entry, 5000)], [false, true])
    assert.equal(past.openEntry(entry).version, 1, 'what is held is opened')
    assert.equal(past.withRoot(next(past.root, [holder])).expired(entry, 5000), false)
  })
})

describe('trust: the effect of a rotation on earlier signatures', () => {
  const fresh = [testSigner(40), testSigner(41)] as [Signer, Signer]
  const manifest = testManifest(trust.fleet)
  const old = signEntry(manifest, FAR, [a, b])
  const { hash } = trust.openEntry(old)
  const body: StatementBody = { format: 1, fleet: trust.fleet, sequence: 7, note: '', what: 'pause', target: null }

  it('T14: signatures that satisfy the new root stay valid', () => {
    const rotated = trust.withRoot(next(trust.root, [holder]))
    assert.equal(rotated.covers('entry', old), true)
    assert.equal(rotated.openEntry(old).hash, hash)
  })

  it('T14: removed keys cannot sign anything new, and their earlier signatures lapse', () => {
    const rotated = trust.withRoot(next(trust.root, [holder], { roles: { targets: held(...fresh) } }))
    assert.equal(rotated.openEntry(old).hash, hash, 'who holds it can read it still')
    assert.equal(rotated.covers('entry', old), false)
    const one = signEntry(manifest, FAR, fresh)
    assert.equal(rotated.covers('entry', one), true)
    refuses('UnknownKey', () => trust.openEntry(one))
    refuses('UnderThreshold', () => rotated.openEntry(signEntry(manifest, FAR, [fresh[0]])))
    refuses('UnknownKey', () => rotated.openEntry(signEntry(manifest, FAR, [a])))
  })

  it('T14: anything that any root vouches for stays valid', () => {
    const gone = trust.withRoot(next(trust.root, [holder], { roles: { targets: held(...fresh) } }))
    const later = gone.withRoot(next(gone.root, [holder], { entries: [hash] }))
    assert.equal(later.covers('entry', old), true)
    assert.equal(later.withRoot(next(later.root, [holder])).covers('entry', old), true)
    const other = signEntry({ ...manifest, description: 'new' }, FAR, [a, b])
    assert.equal(later.covers('entry', other), false, 'and nothing else')
    refuses('UnknownKey', () => later.openEntry(signEntry(manifest, FAR, [a, b, outsider])))
  })

  it('T19: a stored entry lapses, or stays valid, exactly as a received one does', () => {
    const stored = signEntry({ ...manifest, description: 'plain' }, FAR, [a, b])
    const gone = trust.withRoot(next(trust.root, [holder], { roles: { targets: held(...fresh) } }))
    const vouching = gone.withRoot(next(gone.root, [holder], { entries: [trust.openEntry(stored).hash] }))
    const covered = [trust, gone, vouching].map((one) => {
      const restarted = openTrust(encodeRoots(one))
      restarted.openStoredEntries([stored])
      return restarted.covers('entry', stored)
    })
    assert.deepEqual(covered, [true, false, true])
  })

  it('T14: a root can vouch only for a bounded list', () => {
    const hashes = Array.from({ length: MAX_VOUCHED + 1 }, (_, n) => n.toString(16).padStart(64, '0'))
    refuses('Oversize', () => next(trust.root, [holder], { entries: hashes }))
    const entries = hashes.slice(1)
    const statements = hashes.slice(1)
    assert.equal(parseRoot(next(trust.root, [holder], { entries, statements })).rotation!.entries.length, MAX_VOUCHED)
  })

  it('T14: the same rules apply to statements', () => {
    const pause = signStatement(body, FAR, [operator])
    const roles = { operator: held(outsider) }
    const rotated = trust.withRoot(next(trust.root, [holder], { roles }))
    assert.equal(rotated.covers('statement', pause), false)
    const vouched = trust.withRoot(next(trust.root, [holder], { roles, statements: [trust.openStatement(pause).hash] }))
    assert.equal(vouched.covers('statement', pause), true)
    assert.equal(vouched.covers('statement', signStatement({ ...body, sequence: 8 }, FAR, [outsider])), true)
  })

  it('T17: the control role can only pause, resume and approve', () => {
    const warden = testSigner(50)
    const rotated = trust.withRoot(next(trust.root, [holder], { roles: { control: held(warden) } }))
    const say = (said: object): Uint8Array => signStatement({ ...body, ...said } as StatementBody, FAR, [warden])
    for (const said of [{}, { what: 'approve', target: hash }]) assert(rotated.openStatement(say(said)))
    const { target: _, ...rest } = body as { target: null } & StatementBody
    const resume = signStatement({ ...rest, what: 'resume', lifts: hash } as StatementBody, FAR, [warden])
    assert(rotated.openStatement(resume))
    for (const what of ['abort', 'hasten', 'forget'])
      refuses('WrongSignature', () => rotated.openStatement(say({ what, target: hash })))
    assert(rotated.openStatement(signStatement(body, FAR, [operator])), 'operators may as well')
    refuses('WrongSignature', () => rotated.openStatement(signStatement(body, FAR, [warden, operator])))
    refuses('WrongSignature', () => rotated.openEntry(signEntry(manifest, FAR, [warden, a])))
    refuses('UnknownKey', () => trust.openStatement(signStatement(body, FAR, [warden])))
  })
})

describe('trust: random rotations', () => {
  const pool = Array.from({ length: 6 }, (_, n) => testSigner(60 + n))
  const group = fc
    .uniqueArray(fc.nat(pool.length - 1), { minLength: 1, maxLength: 4 })
    .chain((members) =>
      fc.record({ members: fc.constant(members), threshold: fc.integer({ min: 1, max: members.length }) })
    )
  const rootOf = ({ members, threshold }: { members: number[]; threshold: number }) => ({
    keys: members.map((n) => pool[n]!.key),
    threshold
  })

  it('T13: a new root is accepted if and only if it meets both thresholds and has no other signers', async () => {
    await fc.assert(
      fc.property(group, group, fc.uniqueArray(fc.nat(pool.length - 1)), (before, after, signed) => {
        const others = { targets: held(a), operator: held(b) }
        const first = signRoot(
          { roles: { root: rootOf(before), ...others }, expiresMs: FAR },
          pool.filter((_, n) => before.members.includes(n))
        )
        const from = openTrust(first)
        const bytes = next(
          from.root,
          signed.map((n) => pool[n]!),
          { roles: { root: rootOf(after) } }
        )
        const met = ({ members, threshold }: typeof before) =>
          members.filter((n) => signed.includes(n)).length >= threshold
        const isOurs = signed.every((n) => before.members.includes(n) || after.members.includes(n))
        if (met(before) && met(after) && isOurs) assert.equal(from.withRoot(bytes).root.version, 2)
        else assert.throws(() => from.withRoot(bytes), Refusal)
      }),
      { numRuns: 60 }
    )
  })

  it('T14: after any rotations, a statement is valid if and only if the latest operators signed it or a root lists it', async () => {
    type Step = { operators: { members: number[]; threshold: number }; vouches: boolean }
    const step: fc.Arbitrary<Step> = fc.record({ operators: group, vouches: fc.boolean() })
    const signers = fc.uniqueArray(fc.nat(pool.length - 1), { minLength: 1, maxLength: 3 })
    await fc.assert(
      fc.property(group, fc.array(step, { maxLength: 4 }), signers, (first, steps, signed) => {
        const start = { root: held(holder), targets: held(a), operator: rootOf(first) }
        let now = openTrust(signRoot({ roles: start, expiresMs: FAR }, [holder]))
        const body = {
          format: 1 as const,
          fleet: now.fleet,
          sequence: 1,
          note: '',
          what: 'pause' as const,
          target: null
        }
        const said = signStatement(
          body,
          FAR,
          signed.map((n) => pool[n]!)
        )
        const { hash } = parseStatement(said)
        const stands = ({ members, threshold }: typeof first) =>
          signed.length >= threshold && signed.every((n) => members.includes(n))
        const seen: Step[] = [{ operators: first, vouches: false }]
        for (;;) {
          const newest = seen.at(-1)!
          const isVouched = seen.some((one) => one.vouches)
          const isKnown = signed.every((n) => seen.some(({ operators }) => operators.members.includes(n)))
          const counts = stands(newest.operators) || (isVouched && isKnown)
          const opened = () => now.openStatement(said).hash
          if (counts) assert.deepEqual([opened(), now.covers('statement', said)], [hash, true])
          else if (!isVouched && seen.some(({ operators }) => stands(operators)))
            assert.deepEqual([opened(), now.covers('statement', said)], [hash, false])
          else assert.throws(opened, Refusal)
          const following = steps[seen.length - 1]
          if (following === undefined) return
          const change = {
            roles: { operator: rootOf(following.operators) },
            statements: following.vouches ? [hash] : []
          }
          now = now.withRoot(next(now.root, [holder], change))
          seen.push(following)
        }
      }),
      { numRuns: 60 }
    )
  })

  it('T13: a root with a flipped bit is either rejected or parsed as the same root', async () => {
    const bytes = next(trust.root, [holder])
    const { hash } = parseRoot(bytes)
    await fc.assert(
      fc.property(fc.nat(bytes.length - 1), fc.nat(7), (at, bit) => {
        const flipped = bytes.slice()
        flipped[at]! ^= 1 << bit
        try {
          assert.equal(trust.withRoot(flipped).root.hash, hash)
        } catch (error) {
          assert(error instanceof Refusal, String(error))
        }
      }),
      { numRuns: 200 }
    )
  })
})
