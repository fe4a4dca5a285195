/** `upstart renew` on real peers. `scripts/hosts` covers the delivery over ssh. */
import assert from 'node:assert/strict'
import { copyFile, readFile, writeFile } from 'node:fs/promises'
import { openWires } from '../../../../node/client.ts'
import type { RunningPeer } from '../../../../node/index.ts'
import { readSeed, readSigner } from '../../../../node/peer/keys/operator-keys.ts'
import { TicketSender } from '../../../../node/peer/network/ticket-protocol.ts'
import { parseTicket, signTicket } from '../../../../src/trust/signed-metadata.ts'
import { until } from '../../../harness/fleet.ts'
import { ContextFleet } from '../context-fleet.ts'

const DAY_MS = 86_400_000
const names = (outcomes: { name: string }[]) => outcomes.map(({ name }) => name).sort()
const daysLeft = (peer: RunningPeer) => Math.round((Date.parse(peer.status().ticket!.expires) - Date.now()) / DAY_MS)
const warnings = (peer: RunningPeer) =>
  peer
    .status()
    .expiring!.map(({ as }) => as)
    .sort()

describe('upstart renew', function () {
  this.timeout(180_000)
  let fleet: ContextFleet
  beforeEach(async () => {
    fleet = await ContextFleet.create()
  })
  afterEach(() => fleet.close())

  const all = () => [...fleet.peers.values()]
  const ticketIn = async (name: string) => parseTicket(await readFile(fleet.path(name)))
  /** Signs a ticket again, with the same number and an expiry in the past. */
  async function expire(name: string): Promise<void> {
    const signer = await readSigner(fleet.path('.upstart/operator'))
    await writeFile(fleet.path(name), signTicket((await ticketIn(name)).content, Date.now() - DAY_MS, [signer]))
  }

  it('every peer warns about members and operators until they are renewed', async () => {
    await fleet.start('a')
    await fleet.start('b', ['--expires', '3d', '--label', 'zone=b', '--service', 'Cart'])
    await fleet.start('c')
    await fleet.untilAllKnow(3)
    await fleet.upstart('keygen ci')
    await fleet.upstart('admit ci.pub --watch --expires 2d -o ci.ticket')
    // The operator connects to one peer only.
    await fleet.upstart(`status --ticket ci.ticket --identity ci --peer ${fleet.peers.get('c')!.addresses()[0]}`)
    await until('all warn', () => all().every((one) => warnings(one).join() === 'member,operator'))
    for (const one of all()) assert.equal(one.status().concerns!.filter(({ kind }) => kind === 'ticket').length, 2)

    const before = await ticketIn('b.ticket')
    assert.equal((await fleet.upstart('renew --dry-run')).members.length, 3)
    assert.equal(daysLeft(fleet.peers.get('b')!), 3)
    const { renewed } = await fleet.upstart('renew --operator ci.ticket --expires 40d')
    assert.deepEqual(names(renewed), ['.upstart/operator.ticket', 'a', 'b', 'c', 'ci.ticket'])
    assert.deepEqual(all().map(daysLeft), [40, 40, 40])
    assert.deepEqual((await ticketIn('b/delivered.ticket')).content, {
      ...before.content,
      number: before.content.number + 1
    })
    await until('nobody warns', () => all().every((one) => warnings(one).length === 0))
  })

  it('a restarted peer uses the valid ticket with the highest number', async () => {
    await fleet.start('a', ['--expires', '3d'])
    await fleet.upstart('renew --expires 40d')
    await fleet.stop('a')
    assert.equal(daysLeft(await fleet.start('a', null)), 40)
    await fleet.stop('a')
    await writeFile(fleet.path('a/delivered.ticket'), 'damaged')
    assert.equal(daysLeft(await fleet.start('a', null)), 3)
    await fleet.upstart('renew --expires 40d')
    await fleet.stop('a')
    assert.equal(daysLeft(await fleet.start('a', ['--expires', '20d'])), 20)
  })

  it('A21: it skips revoked and departed peers, and fails naming a member that is down', async () => {
    for (const name of ['a', 'revoked', 'left', 'down']) await fleet.start(name, ['--expires', '3d'])
    await fleet.untilAllKnow(4)
    await fleet.upstart('roster --group shop')
    await fleet.upstart('leave left')
    await fleet.upstart('revoke revoked')
    await fleet.stop('down')
    const { renewed, skipped, failed } = await fleet.upstart('renew', 1)
    assert.deepEqual(
      [names(renewed), names(skipped), names(failed)],
      [['.upstart/operator.ticket', 'a'], ['left', 'revoked'], ['down']]
    )
    assert.equal(daysLeft(fleet.peers.get('revoked')!), 3)
  })

  it('A21: a revocation that it could not see also covers the renewed ticket', async () => {
    const peer = await fleet.start('a')
    await fleet.upstart(`revoke ${peer.id} -o revocation.json`)
    await fleet.upstart('renew')
    assert.equal(peer.status().ticket!.isGood, true)
    await fleet.upstart('inject revocation.json')
    await until('it is revoked', () => !peer.status().ticket!.isGood)
  })

  it('A21: a revocation that only one peer knows is found', async () => {
    const first = await fleet.start('a')
    const apart = await fleet.start('b', [], { bootstrap: [] })
    await fleet.upstart(`revoke ${first.id} --peer ${apart.addresses()[0]}`)
    assert.deepEqual(names((await fleet.upstart('renew')).skipped), ['a'])
  })

  it('A21: an expired operator renews an expired member, which joins again', async () => {
    await fleet.start('a')
    await fleet.start('b')
    await fleet.untilAllKnow(2)
    await fleet.upstart('roster --group shop')
    await fleet.stop('b')
    await expire('b.ticket')
    await expire('.upstart/operator.ticket')
    const expired = await fleet.start('b', null)
    assert.equal((await fleet.upstart('status', 1)).error.name, 'NotAdmitted')
    await until('it misses the other peer', () => expired.status().concerns!.length > 1, 90_000)
    const concerns = expired.status().concerns!
    assert.deepEqual(
      concerns.map(({ kind }) => kind),
      ['isolated', 'ticket']
    )
    for (const { fix } of concerns) assert.match(fix!, /upstart renew/)
    await fleet.upstart('renew')
    const number = expired.status().ticket!.number
    await until('the other peer has its record', () =>
      fleet.peers
        .get('a')!
        .status()
        .peers.some((one) => one.ticket === number)
    )
    await fleet.upstart('status')
  })

  it('A20: a member that listens nowhere gets its ticket through a neighbour', async () => {
    await fleet.start('a')
    const hidden = await fleet.start('hidden', ['--expires', '3d'], { listen: [] })
    await fleet.untilAllKnow(2)
    await fleet.upstart('renew')
    assert.equal(daysLeft(hidden), 90)
  })

  it("A20: a forwarded confirmation counts only with the member's signature", async () => {
    await fleet.start('a')
    await fleet.start('hidden', ['--expires', '3d'], { listen: [] })
    await fleet.untilAllKnow(2)
    const { deliver } = TicketSender.prototype
    // Only the neighbour sends a ticket for another member without asking for it to be forwarded.
    TicketSender.prototype.deliver = async function (peer, addresses, text, forward) {
      const { content, expires } = parseTicket(Buffer.from(text))
      const isForwarded = !forward && content.as === 'member'
      return isForwarded
        ? { peer, number: content.number, expires }
        : deliver.call(this, peer, addresses, text, forward)
    }
    try {
      const { failed } = await fleet.upstart('renew', 1)
      assert.deepEqual(names(failed), ['hidden'])
      assert.match(failed[0].reason, /no confirmation that hidden \S+ has signed/)
    } finally {
      TicketSender.prototype.deliver = deliver
    }
  })

  it('A20: a peer refuses tickets of other keys and senders without a ticket, and keeps a newer ticket', async () => {
    const peer = await fleet.start('a', ['--expires', '3d'])
    await copyFile(fleet.path('a.ticket'), fleet.path('old.ticket'))
    await fleet.upstart('renew')
    const { wires, close } = await openWires(peer.status().fleet, await readSeed(fleet.path('.upstart/operator')))
    try {
      const [own, old] = await Promise.all(
        ['.upstart/operator.ticket', 'old.ticket'].map((name) => readFile(fleet.path(name), 'utf8'))
      )
      const deliver = (credential: string, text: string) =>
        new TicketSender(wires, credential).deliver(peer.id, peer.addresses(), text, false)
      const { content } = await ticketIn('old.ticket')
      const wrong = signTicket({ ...content, number: content.number + 9 }, Date.now() + DAY_MS, [
        await readSigner(fleet.path('.upstart/release'))
      ])
      await assert.rejects(deliver(own!, Buffer.from(wrong).toString()), { name: 'WrongSignature' })
      await assert.rejects(deliver(old!, old!), { name: 'NotAdmitted' })
      assert.equal((await deliver(own!, old!)).number, content.number + 1)
      assert.equal((await ticketIn('a/delivered.ticket')).content.number, content.number + 1)
    } finally {
      await close()
    }
  })
})
