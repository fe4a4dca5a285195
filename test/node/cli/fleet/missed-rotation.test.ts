/** Real peers whose tickets and roots do not fit each other, because the admission key was replaced. */

import assert from 'node:assert/strict'
import { copyFile, readFile, writeFile } from 'node:fs/promises'
import { createPeer, type RunningPeer } from '../../../../node/index.ts'
import { generateKeyFiles, readSigner } from '../../../../node/peer/keys/operator-keys.ts'
import { loadPeerKey } from '../../../../node/peer/keys/peer-key.ts'
import { ownDirectory } from '../../../../node/peer/store/data-directory.ts'
import { parseTicket, signTicket } from '../../../../src/trust/signed-metadata.ts'
import { openTrust } from '../../../../src/trust/trust.ts'
import { startHere } from '../../../harness/embedded-peers.ts'
import { allAt, LiveFleet, until } from '../../../harness/fleet.ts'
import { StandInHosts } from '../../platform/hosts/stand-in-hosts.ts'
import { ContextFleet } from '../context-fleet.ts'

const DAY_MS = 86_400_000
const PATIENCE_MS = 120_000

describe('tickets after a key rotation', function () {
  this.timeout(180_000)
  let fleet: ContextFleet
  let first: RunningPeer
  beforeEach(async () => {
    fleet = await ContextFleet.create()
    await copyFile(fleet.path('.upstart/root.json'), fleet.path('old.json'))
    first = await fleet.start('a')
    await fleet.upstart('keygen next')
  })
  afterEach(() => fleet.close())

  /** Only the first peer, and the peers that are connected to it, receive the root. */
  async function rotate(admission = '.upstart/operator.pub,next.pub'): Promise<void> {
    await fleet.upstart(`root rotate --admission ${admission} --sign .upstart/root -o next.root.json`)
    await fleet.upstart(`inject next.root.json --peer ${first.addresses()[0]}`)
  }

  /** Replaces a ticket with its successor, signed by the new key. */
  async function reissue(name: string, change = {}): Promise<number> {
    const { content } = parseTicket(await readFile(fleet.path(name)))
    const body = { ...content, number: content.number + 1, ...change }
    await writeFile(fleet.path(name), signTicket(body, Date.now() + DAY_MS, [await readSigner(fleet.path('next'))]))
    return body.number
  }

  const settingsOf = (name: string) => ({
    data: fleet.path(name),
    ticket: fleet.path(`${name}.ticket`),
    sandbox: 'none' as const
  })

  async function startWithOldRoot(name: string, more = {}): Promise<RunningPeer> {
    const settings = { ...settingsOf(name), bootstrap: first.addresses(), ...more }
    fleet.peers.set(name, await startHere(settings, await readFile(fleet.path('old.json'))))
    return fleet.peers.get(name)!
  }

  it('A10: a peer starts with a ticket under a root that it lacks, and gets that root from the fleet', async () => {
    await fleet.start('b')
    await fleet.stop('b')
    await rotate()
    await reissue('b.ticket')
    const peer = await startWithOldRoot('b')
    await until('it has joined', () => peer.status().neighbours.length === 1 && peer.status().ticket!.isGood)
    assert.equal(peer.status().root.version, 2)
  })

  it('A10: a peer starts with a ticket whose key was replaced, and reports the ticket', async () => {
    await rotate('next.pub')
    await fleet.stop('a')
    assert.equal((await startWithOldRoot('a', { bootstrap: [] })).status().ticket!.isGood, false)
  })

  it('A10: a new peer refuses a ticket that it cannot verify, and every peer refuses one for another peer or fleet', async () => {
    const { id: peer } = await fleet.start('b')
    await fleet.stop('b')
    await reissue('b.ticket', { peer: first.id })
    await assert.rejects(startWithOldRoot('b'), { name: 'UnknownKey' })
    await reissue('b.ticket', { peer, fleet: 'f'.repeat(64) })
    await assert.rejects(startWithOldRoot('b'), { name: 'WrongFleet' })
    ownDirectory(fleet.path('new'))
    const key = await loadPeerKey(fleet.path('new/peer.key'))
    await copyFile(fleet.path('a.ticket'), fleet.path('new.ticket'))
    await reissue('new.ticket', { peer: key.peer })
    await assert.rejects(startWithOldRoot('new'), { name: 'UnknownKey' })
  })

  it('A10: renew sends the roots to a running peer that has missed them', async () => {
    await fleet.start('b', [], { bootstrap: [] })
    await rotate()
    await fleet.upstart('renew --sign next')
    assert.equal(fleet.peers.get('b')!.status().root.version, 2)
  })

  it('A10: renew writes the roots to the host of a stopped peer', async () => {
    const { id } = await fleet.start('b')
    await fleet.untilAllKnow(2)
    await fleet.stop('b')
    await rotate()
    const hosts = new StandInHosts(fleet.path('hosts'))
    try {
      hosts.add('b', id)
      await writeFile(fleet.path('hosts/bin/systemctl'), '#!/bin/sh\nexit 1\n')
      const root = hosts.path('b', 'root.json')
      const ticket = hosts.path('b', 'peer.ticket')
      await writeFile(hosts.path('b', 'peer.yaml'), `root: ${root}\nticket: ${ticket}\n`, { flag: 'a' })
      await copyFile(fleet.path('old.json'), root)
      await copyFile(fleet.path('b.ticket'), ticket)
      await fleet.upstart('renew --sign next --ssh b', 1)
      const { number } = openTrust(await readFile(root)).openTicket(hosts.read('b', 'peer.ticket'))
      assert.equal(number, parseTicket(await readFile(fleet.path('b.ticket'))).content.number + 1)
    } finally {
      hosts.close()
    }
  })

  it('A10: a running peer takes a new ticket together with its root file, or when the root arrives later @long', async () => {
    for (const name of ['b', 'c']) {
      await fleet.start(name, [], { bootstrap: [] })
      await fleet.stop(name)
    }
    await copyFile(fleet.path('old.json'), fleet.path('b.json'))
    const withFile = await createPeer({ ...settingsOf('b'), root: fleet.path('b.json') })
    fleet.peers.set('b', withFile)
    const late = await startWithOldRoot('c', { bootstrap: [] })
    await rotate()
    await fleet.upstart(`root show --out b.json --peer ${first.addresses()[0]}`)
    const numbers = [await reissue('b.ticket'), await reissue('c.ticket')]
    await until('one has read both files', () => withFile.status().ticket!.number === numbers[0], PATIENCE_MS)
    await until(
      'the other has read its ticket',
      () => late.status().alarms.some(({ name }) => name === 'UnknownKey'),
      PATIENCE_MS
    )
    await fleet.upstart(`inject next.root.json --peer ${late.addresses()[0]}`)
    await until('the other uses its ticket', () => late.status().ticket!.number === numbers[1])
  })
})

describe('a peer that cannot verify its ticket', function () {
  this.timeout(90_000)
  let fleet: LiveFleet
  before(async () => {
    fleet = await LiveFleet.create(0, true)
  })
  after(() => fleet.close())

  it('A10: serves the clients on its own host', async () => {
    const ticket = await fleet.admit('p')
    const first = await fleet.embed('p', 'g', { ticket })
    const client = await fleet.client(first.addresses())
    await client.injectStatement(fleet.statement({ what: 'roster', group: 'g', number: 1, members: [first.id] }))
    await client.injectUpgrade((await fleet.pack('kv/v1')).path)
    await until('it serves', () => allAt(first.status(), 'KV', 1, 1))
    await first.close()
    await generateKeyFiles(`${ticket}.key`)
    const { content, expires } = parseTicket(await readFile(ticket))
    await writeFile(ticket, signTicket(content, expires, [await readSigner(`${ticket}.key`)]))
    const peer = await fleet.embed('p', 'g', { ticket })
    await peer.call({ class: 'KV', version: 1, method: 'put', args: ['a', 'b'], timeoutMs: 30_000 })
    assert.equal(peer.status().ticket!.isGood, false)
  })
})
