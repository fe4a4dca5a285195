/** Roots between peers with production keys (SPEC T13 to T16, O27), and simulated roots. */

import assert from 'node:assert/strict'
import type { Peer } from '../../../../src/overlay/peer.ts'
import { authority } from '../../../../src/overlay/protocol/record-signing.ts'
import type { Signer } from '../../../../src/trust/keys.ts'
import { holdersByRole, type ParsedRoot, signRoot } from '../../../../src/trust/root.ts'
import { signEntry, signStatement, signTicket } from '../../../../src/trust/signed-metadata.ts'
import { encodeRoots, openTrust } from '../../../../src/trust/trust.ts'
import { FAR, testFleet, testManifest, testSigner } from '../../upgrade/fleet.ts'
import { LonePeer } from '../lone-peer.ts'
import { PeerNetwork } from '../peer-network.ts'

const DAY = 24 * 3_600_000
const { trust, rootBytes, release } = testFleet()
const holder = testSigner(1)
const operators = Array.from({ length: 8 }, (_, n) => testSigner(70 + n))

/** Root n + 1 names operator n; all roots are signed by the same key. */
function next(after: ParsedRoot, statements: string[] = [], expiresMs = FAR): Uint8Array {
  const operator = { keys: [operators[after.version]!.key], threshold: 1 }
  const roles = { ...holdersByRole(after), operator }
  return signRoot({ roles, expiresMs, after: { root: after, entries: [], statements } }, [holder])
}

function pause(sequence: number, signer: Signer): Uint8Array {
  return signStatement({ format: 1, fleet: trust.fleet, sequence, note: '', what: 'pause', target: null }, FAR, [
    signer
  ])
}

const signingOf = (n: number, rootsFile = rootBytes) => authority(openTrust(rootsFile), new Uint8Array(32).fill(n))
const idsOf = (size: number): string[] => Array.from({ length: size }, (_, at) => signingOf(at + 1).peer)

/** Fully connected peers, each with its own root file and, in a private fleet, its own ticket. */
function start(size: number, files: readonly Uint8Array[] = [], tickets: readonly string[] = []): PeerNetwork {
  const fleet = new PeerNetwork()
  const ids = idsOf(size)
  for (const [at, id] of ids.entries()) {
    const bootstrap = ids.slice(0, at).map((peer) => ({ peer, addresses: ['/'] }))
    for (const { peer } of bootstrap) fleet.way(id, peer)
    const ticket = tickets[at] === undefined ? {} : { ticket: tickets[at] }
    fleet.add(id, { addresses: ['/'], bootstrap, ...ticket }, signingOf(at + 1, files[at]))
  }
  fleet.run(2000)
  return fleet
}

function restart(fleet: PeerNetwork, n: number, rootsFile = rootBytes): Peer {
  const { id } = fleet.peers[n - 1]!.queries
  fleet.driver(id).authority = signingOf(n, rootsFile)
  fleet.restart(id)
  fleet.run(2000)
  return fleet.peer(id)
}

const versionsIn = (fleet: PeerNetwork): number[] => fleet.peers.map((peer) => peer.queries.roots.head.version)

describe('roots between peers', () => {
  it('T13, O27: a peer that was down for five rotations catches up, and receives everything that was signed since', () => {
    const fleet = start(3)
    const [first, second, third] = fleet.peers as [Peer, Peer, Peer]
    fleet.off.add(third.queries.id)
    for (let n = 1; n <= 5; n++) {
      const root = next(first.queries.roots.trust.root as ParsedRoot, [], n < 5 ? fleet.now + 5000 : FAR)
      assert.match(fleet.driver(first.queries.id).submit('root', root), /^root \d /)
    }
    assert.match(fleet.driver(first.queries.id).submit('statement', pause(1, operators[5]!)), /^pause/)
    fleet.run(30_000)
    assert.deepEqual(versionsIn(fleet), [6, 6, 1])
    assert.equal(second.queries.statements.size, 1)
    const back = restart(fleet, 3)
    fleet.run(30_000)
    assert.deepEqual(versionsIn(fleet), [6, 6, 6])
    assert.equal(back.queries.statements.size, 1)
    assert.deepEqual(fleet.blamed, [])
    // Each root but the last raised an alarm before its expiry.
    assert.deepEqual([...new Set(fleet.alarms)], ['RootExpires'])
  })

  it('T13: roots survive a restart, including the roots from the root file', () => {
    const fleet = start(1)
    fleet.driver(fleet.peers[0]!.queries.id).submit('root', next(trust.root))
    restart(fleet, 1)
    assert.deepEqual(versionsIn(fleet), [2])
    const three = next(fleet.peers[0]!.queries.roots.trust.root as ParsedRoot)
    const file = [trust.root, ...fleet.peers[0]!.queries.roots.trust.roots.slice(1)].map(({ bytes }) =>
      new TextDecoder().decode(bytes)
    )
    restart(fleet, 1, new TextEncoder().encode(`[${[...file, new TextDecoder().decode(three)].join()}]`))
    restart(fleet, 1)
    assert.deepEqual(versionsIn(fleet), [3])
  })

  it('T13, T16: a peer accepts only the next root, and refuses an expired root from an operator', () => {
    const fleet = start(1)
    const [peer] = fleet.peers as [Peer]
    const two = next(trust.root)
    const skipped = next(trust.withRoot(two).root)
    assert.match(fleet.driver(peer.queries.id).submit('root', skipped), /^StaleParent: root 3: .*root 2\b/)
    assert.match(fleet.driver(peer.queries.id).submit('root', next(trust.root, [], 1000)), /^Expired/)
    assert.match(fleet.driver(peer.queries.id).submit('root', new Uint8Array(10)), /^Malformed/)
    assert.match(fleet.driver(peer.queries.id).submit('root', two), /^root 2/)
    assert.match(fleet.driver(peer.queries.id).submit('root', two), /^root 2 .* already known/, 'once more is no harm')
  })

  it('O27: a broadcast that is signed under an unknown root causes no disconnect, and arrives together with the root', () => {
    const fleet = start(2)
    const [first, second] = fleet.peers as [Peer, Peer]
    const two = trust.withRoot(next(trust.root))
    const said = pause(1, operators[1]!)
    assert.equal(second.judge('statement', said), 'ignore')
    fleet.off.add(second.queries.id)
    fleet.driver(first.queries.id).submit('root', two.root.bytes)
    fleet.driver(first.queries.id).submit('statement', said)
    fleet.off.delete(second.queries.id)
    fleet.step(second.queries.id, { type: 'published', from: first.queries.id, topic: 'statement', bytes: said })
    fleet.run(100)
    assert.deepEqual(versionsIn(fleet), [2, 2])
    assert.equal(second.queries.statements.size, 1)
    assert.deepEqual(fleet.blamed, [])
    assert.equal(second.judge('statement', said), 'accept')
    // After four broadcasts with keys that no root lists the peer is blamed: it has no newer root.
    for (let n = 0; n < 8; n++)
      fleet.step(second.queries.id, {
        type: 'published',
        from: first.queries.id,
        topic: 'statement',
        bytes: pause(n + 2, testSigner(99))
      })
    assert(fleet.blamed.length > 0)
  })

  it('T14: lapsed data stays in force where it is stored, is not forwarded, and raises an alarm, until a root vouches for it', () => {
    const fleet = start(2)
    const [first, second] = fleet.peers as [Peer, Peer]
    const old = pause(1, testSigner(5))
    fleet.off.add(second.queries.id)
    fleet.driver(first.queries.id).submit('statement', old)
    const { hash } = trust.openStatement(old)
    fleet.driver(first.queries.id).submit('root', next(trust.root))
    assert.deepEqual(fleet.alarms, ['Lapsed'])
    assert.deepEqual(first.queries.roots.lapsed(), [hash])
    restart(fleet, 2)
    fleet.run(60_000)
    assert.deepEqual(versionsIn(fleet), [2, 2])
    assert.deepEqual([first.queries.statements.size, fleet.peers[1]!.queries.statements.size], [1, 0])
    assert.equal(restart(fleet, 1).queries.statements.size, 1, 'after a restart too')
    const late = pause(2, testSigner(5))
    assert.equal(fleet.peers[1]!.judge('statement', late), 'ignore')
    assert.match(fleet.driver(fleet.peers[1]!.queries.id).submit('statement', late), /^Lapsed/)
    fleet
      .driver(fleet.peers[0]!.queries.id)
      .submit('root', next(fleet.peers[0]!.queries.roots.trust.root as ParsedRoot, [hash]))
    fleet.run(60_000)
    assert.deepEqual(
      fleet.peers.map((one) => one.queries.statements.size),
      [1, 1]
    )
    assert.deepEqual(fleet.blamed, [])
  })

  it('T14: an upgrade on top of a lapsed upgrade reaches only peers that store its parent, and causes no repeated requests', () => {
    const fleet = start(2)
    const [first, second] = fleet.peers as [Peer, Peer]
    const fresh = [testSigner(80), testSigner(81)]
    const targets = { keys: fresh.map((one) => one.key), threshold: 2 }
    const one = signEntry(testManifest(trust.fleet), FAR, release.slice(0, 2))
    const { hash } = trust.openEntry(one)
    fleet.off.add(second.queries.id)
    fleet.driver(first.queries.id).submit('entry', one)
    const roles = { ...holdersByRole(trust.root), targets }
    const rotated = (after: ParsedRoot, entries: string[]): Uint8Array =>
      signRoot({ roles, expiresMs: FAR, after: { root: after, entries, statements: [] } }, [holder])
    fleet.driver(first.queries.id).submit('root', rotated(trust.root, []))
    const [known] = testManifest(trust.fleet).classes
    const next = { version: 2, parent: hash, classes: [{ ...known!, to: 'OtherSet' }] }
    assert.match(
      fleet.driver(first.queries.id).submit('entry', signEntry(testManifest(trust.fleet, next), FAR, fresh)),
      /^version 2/
    )
    fleet.off.delete(second.queries.id)
    fleet.sent.length = 0
    fleet.run(120_000)
    assert.deepEqual(versionsIn(fleet), [2, 2])
    assert.equal(second.queries.log.head.version, 0)
    assert(fleet.sent.length < 100, `${fleet.sent.length} messages`)
    fleet.driver(first.queries.id).submit('root', rotated(first.queries.roots.trust.root as ParsedRoot, [hash]))
    fleet.run(60_000)
    assert.equal(second.queries.log.head.version, 2)
    assert.deepEqual(fleet.blamed, [])
  })

  it('T15: on a fork each peer keeps the root that it saw first, both raise an alarm, and neither is blamed', () => {
    const fleet = start(2)
    const [first, second] = fleet.peers as [Peer, Peer]
    fleet.off.add(second.queries.id)
    fleet.driver(first.queries.id).submit('root', next(trust.root))
    fleet.driver(first.queries.id).submit('statement', pause(1, operators[1]!))
    fleet.off.delete(second.queries.id)
    fleet.off.add(first.queries.id)
    fleet.driver(second.queries.id).submit('root', next(trust.root, ['a'.repeat(64)]))
    fleet.driver(second.queries.id).submit('root', next(second.queries.roots.trust.root as ParsedRoot))
    fleet.off.clear()
    fleet.run(120_000)
    assert.deepEqual(versionsIn(fleet), [2, 3])
    assert.deepEqual(fleet.alarms.sort(), ['Fork', 'Fork'])
    assert.deepEqual(fleet.blamed, [])
    assert.equal(second.queries.statements.size, 0)
  })

  it('T13: the sender of a forged root is disconnected', () => {
    const fleet = start(2)
    const [first, second] = fleet.peers as [Peer, Peer]
    const roles = holdersByRole(trust.root)
    const after = { root: trust.root, entries: [], statements: [] }
    const forged = signRoot({ roles, expiresMs: FAR, after }, [testSigner(98)])
    const message = { kind: 'delta' as const, roots: [forged], entries: [], statements: [], records: [], more: false }
    fleet.step(first.queries.id, { type: 'message', from: second.queries.id, message })
    assert.match(fleet.blamed.join(), /UnknownKey/)
    assert.deepEqual(versionsIn(fleet), [1, 1])
  })
})

describe('roots between peers of a private fleet', () => {
  const before = testSigner(7)
  const after = testSigner(90)
  const closed = testFleet(0, FAR, true)
  const both = { keys: [before.key, after.key], threshold: 1 }
  const rolesOf = (root: ParsedRoot) => ({ ...holdersByRole(root), admission: both })
  const rootOf = (root: ParsedRoot) =>
    signRoot({ roles: rolesOf(root), expiresMs: FAR, after: { root, entries: [], statements: [] } }, [holder])
  const ticketOf = (n: number, signer: Signer): string => {
    const said = { format: 1 as const, fleet: closed.trust.fleet, number: 1, as: 'member' as const }
    const body = { ...said, peer: idsOf(n)[n - 1]!, classes: null, labels: null }
    return new TextDecoder().decode(signTicket(body, FAR, [signer]))
  }

  it('A10: a peer that was down when a second admission key was added learns it from peers whose tickets that key signed', () => {
    const two = closed.trust.withRoot(rootOf(closed.trust.root))
    const ahead = encodeRoots(two.withRoot(rootOf(two.root)))
    const tickets = [ticketOf(1, after), ticketOf(2, after), ticketOf(3, before)]
    const fleet = start(3, [ahead, ahead, closed.rootBytes], tickets)
    fleet.run(30_000)
    assert.deepEqual(versionsIn(fleet), [3, 3, 3])
    assert.deepEqual(fleet.blamed, [])
    assert.deepEqual(
      fleet.peers.map((one) => one.queries.view.size),
      [3, 3, 3]
    )
  })

  it('A10: a peer without a ticket gets no roots', () => {
    const ahead = encodeRoots(closed.trust.withRoot(rootOf(closed.trust.root)))
    const tickets = [ticketOf(1, after), ticketOf(2, testSigner(91))]
    const door = start(1, [ahead], tickets)
    const id = idsOf(2)[1]!
    const ticket = tickets[1]!
    const [peer] = door.peers as [Peer]
    peer.step({ type: 'connected', peer: id }, door.now)
    const effects = peer.step({ type: 'message', from: id, message: { kind: 'ticket', ticket } }, door.now)
    assert.deepEqual(
      effects.filter((one) => one.type === 'send'),
      []
    )
  })
})

describe('an expired root', () => {
  it('T16: raises an alarm two weeks before and at its expiry, and holds back new upgrades only', () => {
    const peer = new LonePeer()
    peer.installed()
    const root = peer.world.makeRoot(peer.now + 30 * DAY)
    peer.step({ type: 'inject', request: 1, topic: 'root', bytes: root.bytes })
    peer.passes(15 * DAY)
    assert.deepEqual(peer.alarms, [])
    for (let days = 0; days < 5; days++) peer.passes(DAY)
    assert.deepEqual(peer.alarms, ['RootExpires'])
    for (let days = 0; days < 15; days++) peer.passes(DAY)
    assert.deepEqual(peer.alarms, ['RootExpires', 'RootExpired'])
    peer.inject()
    assert.equal(peer.peer.queries.log.head.version, 1)
    peer.state({ what: 'pause', target: null })
    assert.equal(peer.peer.queries.statements.size, 1)
    peer.restart()
    assert(peer.commands.some((one) => one.command === 'start'))
    const renewed = peer.world.makeRoot()
    peer.step({ type: 'inject', request: 1, topic: 'root', bytes: renewed.bytes })
    const again = peer.world.entries[1]!
    peer.step({ type: 'inject', request: 1, topic: 'entry', bytes: again.bytes })
    assert.equal(peer.peer.queries.log.head.version, 2)
  })
})
