import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type Client, createClient, type RunningPeer } from '../../../../node/index.ts'
import { generateKeyFiles, readSeed } from '../../../../node/peer/keys/operator-keys.ts'
import { createPeerKey } from '../../../../node/peer/keys/peer-key.ts'
import { signStatement } from '../../../../src/trust/signed-metadata.ts'
import { allAt, LiveFleet, until } from '../../../harness/fleet.ts'
import { type Outsider, outsider } from '../../../harness/outsider.ts'
import { FAR } from '../../../src/upgrade/fleet.ts'
import { runUpstart } from '../../cli/run-upstart.ts'

/** The access rules: objects of the class may call `insert`, operators may call `ask`, and everyone may read. */
const ACCESS = "access: { insert: { classes: ['IntSet'] }, ask: { operators: true } }, object:"

describe('a private fleet (real libp2p)', function () {
  this.timeout(90_000)
  let fleet: LiveFleet
  let peers: RunningPeer[]
  let operator: Client
  let stranger: Outsider | undefined

  const call = (client: Client, method: string, args: unknown[], to: RunningPeer = peers[0]!) =>
    client.call({ class: 'IntSet', version: 1, method, args: args as never, to: { peer: to.id }, timeoutMs: 30_000 })

  const pause = (sequence: number): Uint8Array => {
    const said = { format: 1 as const, fleet: fleet.keys.trust.fleet, sequence, note: '', what: 'pause' as const }
    return signStatement({ ...said, target: null }, FAR, [fleet.keys.operator])
  }
  const pauses = (peer: RunningPeer): number => peer.status().pauses.length

  before(async () => {
    fleet = await LiveFleet.create(0, true)
    peers = []
    for (const name of ['p0', 'p1', 'p2'])
      peers.push(await fleet.embed(name, 'g0', { ticket: await fleet.admit(name, { labels: { zone: name } }) }))
    const key = join(fleet.directory, 'op.key')
    await generateKeyFiles(key)
    const { peer } = await createPeerKey(await readSeed(key))
    operator = await fleet.client(undefined, { ticket: await fleet.admit('op', { peer, as: 'operator' }), key })
    await fleet.rosters(operator, 3)
    const source = await fleet.variant('guarded', 'asking1', [['object:', ACCESS]])
    await operator.injectUpgrade(await fleet.pack('', source))
    await until('version 1 serves', () => peers.every((one) => allAt(one.status(), 'IntSet', 1, 3)))
    stranger = await outsider(fleet.keys.trust.fleet, peers[0]!)
  })
  after(async () => {
    await stranger?.network.close()
    await fleet.close()
  })

  it('A5: its peers know each other, with the labels of their tickets', () => {
    for (const peer of peers) {
      const known = peer.status().peers.map(({ labels }) => labels.zone)
      assert.deepEqual(known.sort(), ['p0', 'p1', 'p2'])
    }
  })

  it("a peer with no ticket or another peer's ticket does not start, and the error says what to do", async () => {
    await assert.rejects(fleet.embed('p9'), { name: 'NotAdmitted', message: /upstart admit 12D3Koo\w+/ })
    const missing = fleet.embed('p9', 'g0', { ticket: join(fleet.directory, 'later.ticket') })
    await assert.rejects(missing, /later\.ticket: .*upstart admit 12D3Koo\w+/)
    const ticket = join(fleet.directory, 'p0.ticket')
    await assert.rejects(fleet.embed('p9', 'g0', { ticket }), {
      name: 'NotAdmitted',
      message: /its ticket is for peer/
    })
    const own = await fleet.admit('p9', { labels: { zone: 'a' } })
    const labels = { zone: 'b' }
    await assert.rejects(fleet.embed('p9', 'g0', { ticket: own, labels }), { name: 'NotAdmitted', message: /zone=b/ })
    const signed = JSON.parse(await readFile(own, 'utf8'))
    assert.equal(signed.signatures.length, 1)
  })

  it('a job on the host takes a lock without a ticket', async () => {
    const data = join(fleet.directory, 'p0')
    const root = join(fleet.directory, 'root.json')
    const where = ['--data', data, '--root', root, '--peer', peers[0]!.addresses()[0]!]
    const connect = (bytes: Uint8Array, addresses: readonly string[]) => createClient({ root: bytes, peers: addresses })
    const { code, out } = await runUpstart(['lock', '--reason', 'a backup', '--for', '1h', ...where], connect)
    assert.deepEqual([code, peers[0]!.status().locks.length], [0, 1])
    assert.match(out, /note: could not check whether an upgrade/)
    assert.equal((await runUpstart(['unlock', ...where], connect)).code, 0)
  })

  it('A7: status and calls need a ticket, but signed statements are accepted without one', async () => {
    const outside = await fleet.client()
    await assert.rejects(outside.status(), { name: 'NotAdmitted', message: /upstart admit/ })
    await assert.rejects(call(outside, 'contains', [1]), { name: 'Forbidden', message: /not executed/ })
    const toGroup = { class: 'IntSet', version: 1, method: 'contains', args: [1], to: { group: 'g0' } }
    await assert.rejects(outside.call(toGroup), { name: 'Forbidden', message: /sent no ticket.*not executed/ })
    assert.match(await outside.injectStatement(pause(501)), /./)
    await until('everybody knows', () => peers.every((one) => pauses(one) === 1))
  })

  it('A7: a ticket of an operator or a member is useless without its key', async () => {
    const key = join(fleet.directory, 'thief.key')
    await generateKeyFiles(key)
    for (const name of ['op', 'p1']) {
      const thief = await fleet.client(undefined, { ticket: join(fleet.directory, `${name}.ticket`), key })
      await assert.rejects(thief.status(), { name: 'NotAdmitted' })
      await assert.rejects(call(thief, 'contains', [1]), { name: 'Forbidden' })
    }
  })

  it('A7: a watcher reads the status and injects signed files, but calls nothing and is no peer', async () => {
    const key = join(fleet.directory, 'ci.key')
    await generateKeyFiles(key)
    const { peer } = await createPeerKey(await readSeed(key))
    const watcher = await fleet.client(undefined, { ticket: await fleet.admit('ci', { peer, as: 'watcher' }), key })
    const { log } = await watcher.status()
    assert.equal((await watcher.upgrade(log[0]!.hash)).envelope.hash, log[0]!.hash)
    await assert.rejects(call(watcher, 'contains', [1]), { name: 'Forbidden', message: /only allows watching/ })
    const ticket = await fleet.admit('p8', { as: 'watcher' })
    await assert.rejects(fleet.embed('p8', 'g0', { ticket }), { message: /for a watcher, not for a peer/ })
  })

  it('A8: callers on the list of a method may call it', async () => {
    await assert.rejects(call(operator, 'insert', [7]), { name: 'Forbidden', message: /class IntSet only/ })
    await call(operator, 'ask', [peers[1]!.id, 'insert', 7])
    assert.equal(await call(operator, 'contains', [7], peers[1]), true)
    await assert.rejects(
      peers[2]!.call({ class: 'IntSet', version: 1, method: 'insert', args: [8], to: { peer: peers[0]!.id } }),
      {
        name: 'Forbidden'
      }
    )
  })

  it('A4: no peer reveals anything to a stranger that speaks the overlay protocol, but its valid statement is accepted', async () => {
    const { id } = peers[0]!
    const { network, heard, broadcasts } = stranger!
    network.send(id, { kind: 'neighbour', what: 'ask', urgent: true })
    network.send(id, { kind: 'digest', tips: [], statements: [], records: [], room: 100, answer: true })
    network.send(id, { kind: 'shuffle', contacts: [], answer: true })
    const { sha256 } = fleet.entries[0]!.content.bundle
    network.send(id, { kind: 'want', bundle: sha256, index: 0 })
    const before = pauses(peers[2]!)
    await operator.injectStatement(pause(502))
    await until('members hear of it', () => peers.every((one) => pauses(one) === before + 1))
    network.send(id, { kind: 'delta', entries: [], statements: [pause(503)], records: [], more: false })
    await until('the statement of the stranger is known', () => peers.every((one) => pauses(one) === before + 2))
    assert.deepEqual([...new Set(heard.map(({ kind }) => kind))], ['ticket'])
    assert.deepEqual(broadcasts, [])
    assert.equal(
      peers.some((one) => one.status().peers.some(({ peer }) => peer === stranger!.key.peer)),
      false
    )
  })

  it('N24: no member relays for a stranger', async () => {
    const { id } = peers[0]!
    const { relays } = stranger!.network
    await until('it knows that the member relays', async () => {
      await relays!.reserve(id)
      return relays!.needs(id)
    })
    assert.equal(await relays!.reserve(id), false)
    assert.deepEqual(peers[0]!.status().relayed, { reservations: [], circuits: [], bytes: 0 })
  })

  it('A5: a revoked peer is removed from all views and may not call, until it gets a newer ticket', async () => {
    const out = peers[2]!
    const said = { format: 1 as const, fleet: fleet.keys.trust.fleet, sequence: 900, note: '' }
    const revoked = signStatement({ ...said, what: 'revoke', peer: out.id, upTo: 1 }, FAR, [fleet.keys.admission])
    await operator.injectStatement(revoked)
    const staying = peers.slice(0, 2)
    await until('it is in no view', () =>
      staying.every((one) => one.status().peers.every(({ peer }) => peer !== out.id))
    )
    const request = { class: 'IntSet', version: 1, method: 'contains', args: [7], to: { peer: peers[1]!.id } }
    await assert.rejects(out.call({ ...request, timeoutMs: 5_000 }), { name: 'Forbidden' })
    await out.close()
    fleet.peers.splice(fleet.peers.indexOf(out), 1)
    const ticket = await fleet.admit('p2', { number: 2, labels: { zone: 'p2' } })
    peers[2] = await fleet.embed('p2', 'g0', { ticket })
    await until('it is back', () => peers.every((one) => allAt(one.status(), 'IntSet', 1, 3)))
    assert.equal(await peers[2]!.call(request), true)
  })
})
