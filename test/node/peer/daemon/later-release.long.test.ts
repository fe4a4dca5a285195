/** SPEC U5: real peers of this release and of the previous one get the documents of a later release. */
import assert from 'node:assert/strict'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import type { Client, RunningPeer } from '../../../../node/index.ts'
import type { UpgradeFile } from '../../../../node/peer/bundles/upgrade-file.ts'
import { parseEntry } from '../../../../src/trust/signed-metadata.ts'
import { allAt, type Daemon, FIXTURES, LiveFleet, until } from '../../../harness/fleet.ts'
import { unpackPrevious } from '../../../harness/frozen-release.ts'
import { recordWithFields, withFields } from '../../../harness/later-release.ts'
import { delta, type Outsider, outsider, recordOf } from '../../../harness/outsider.ts'

const OPTIONAL = { tide: { metres: 2 } }
const REQUIRED = { ...OPTIONAL, required: ['tide'] }

describe('U5: the documents of a later release, on real peers', function () {
  this.timeout(120_000)
  const fleet = LiveFleet.ofEachTest()
  let first: RunningPeer
  let second: RunningPeer
  let client: Client
  let later: Outsider
  let v2: UpgradeFile

  const reasonOf = (peer: RunningPeer) => peer.status().objects['IntSet']?.reason ?? ''
  const knows = (peer: RunningPeer, id: string) => peer.status().peers.some((one) => one.peer === id)
  const entryWith = (fields: object) => withFields(v2.envelope.bytes, fleet.keys.release, fields)
  const pauseWith = (fields: object) =>
    withFields(fleet.statement({ what: 'pause', target: fleet.entries[0]!.hash }), [fleet.keys.operator], fields)
  const recordWith = (fields: object) => recordWithFields(recordOf(fleet.keys.trust, later.key), later.key.seed, fields)

  /** Sends an entry, and then its bundle. */
  async function send(entry: Uint8Array): Promise<void> {
    const bundle = v2.envelope.content.bundle.sha256
    later.network.send(first.id, { kind: 'neighbour', what: 'ask', urgent: true })
    later.network.send(first.id, delta({ entries: [entry] }))
    later.network.send(first.id, { kind: 'have', bundle, pieces: new Uint8Array([1]) })
    await until('the piece is wanted', () => later.heard.some(({ kind }) => kind === 'want'))
    later.network.send(first.id, { kind: 'piece', bundle, index: 0, bytes: await v2.piece(0) })
  }

  async function spawnEarlier(): Promise<Daemon> {
    const directory = join(fleet.directory, 'release')
    mkdirSync(directory)
    unpackPrevious(directory)
    return await fleet.spawn('old', 'g1', fleet.bootstrap, {
      program: join(directory, 'package/node/bin/upstart-peer.js')
    })
  }

  beforeEach(async () => {
    first = await fleet.embed('first', null)
    second = await fleet.embed('second', null)
    client = await fleet.client()
    await client.injectUpgrade(await fleet.pack('', join(FIXTURES, 'v1')))
    v2 = await fleet.pack('', join(FIXTURES, 'v2'))
    await until('version 1 serves', () => allAt(first.status(), 'IntSet', 1, 2))
    later = await outsider(fleet.keys.trust.fleet, first)
  })
  afterEach(() => later.network.close())

  it('a record, a statement and an entry reach every peer of both releases', async () => {
    const old = await spawnEarlier()
    const oldClient = await fleet.client(old.addresses)
    await until('the old peer serves', () => allAt(first.status(), 'IntSet', 1, 3))
    const entry = entryWith(OPTIONAL)
    later.network.send(first.id, delta({ records: [recordWith(OPTIONAL)] }))
    // An operator's statement takes the path of a broadcast.
    await client.injectStatement(pauseWith(OPTIONAL))
    await send(entry)
    await until('all peers upgrade', () => allAt(second.status(), 'IntSet', 2, 3))
    await until('the record is forwarded', () => knows(second, later.key.peer))
    await until('the statement is forwarded', () => second.status().pauses.length === 1)
    assert.equal(second.status().head.hash, parseEntry(entry).hash)

    await until('the old peer has the record and the statement', async () => {
      const { pauses, peers } = await oldClient.status()
      return pauses.length === 1 && peers.some(({ peer }) => peer === later.key.peer)
    })
    assert.equal((await oldClient.status()).head.hash, parseEntry(entry).hash)
    assert.deepEqual(
      old.stderr.filter((line) => /Malformed|Unrecognized|invalid/.test(line)),
      []
    )
    assert.deepEqual(later.ended, [])
  })

  it('an entry that requires a field is forwarded and postponed, also after a hasten and a restart', async () => {
    const entry = entryWith(REQUIRED)
    await send(entry)
    await client.injectStatement(fleet.statement({ what: 'hasten', target: parseEntry(entry).hash }))
    const isPostponed = (peer: RunningPeer) =>
      /too old for version 2, which requires the field "tide"/.test(reasonOf(peer))
    await until('both peers wait', () => isPostponed(first) && isPostponed(second))
    await second.close()
    second = await fleet.embed('second', null)
    await until('the restarted peer waits', () => isPostponed(second))
    assert.equal(
      await client.call({ class: 'IntSet', version: 1, method: 'contains', args: [1], to: { peer: first.id } }),
      false
    )
    assert.equal(second.status().objects['IntSet']!.version, 1)
  })

  it('a statement that requires a field holds every upgrade back, also after a restart', async () => {
    const pause = pauseWith(REQUIRED)
    await assert.rejects(client.injectStatement(pause), { name: 'PeerTooOld' })
    later.network.send(first.id, delta({ statements: [pause] }))
    const isTooOld = (peer: RunningPeer) => peer.status().alarms.some(({ name }) => name === 'PeerTooOld')
    await until('both peers raise an alarm', () => isTooOld(first) && isTooOld(second))
    await second.close()
    await client.injectUpgrade(v2)
    second = await fleet.embed('second', null)
    const waits = (peer: RunningPeer) => /too old for statement/.test(reasonOf(peer))
    await until('both peers wait', () => waits(first) && waits(second))
  })

  it('a record that requires a field holds upgrades back until its peer publishes one without it', async () => {
    later.network.send(first.id, delta({ records: [recordWith(REQUIRED)] }))
    await until('the record is forwarded', () => knows(second, later.key.peer))
    await client.injectUpgrade(v2)
    await until('both peers wait', () => [first, second].every((one) => /too old for the record/.test(reasonOf(one))))
    later.network.send(first.id, delta({ records: [recordWith({ counter: 2 })] }))
    await until('both peers upgrade', () => allAt(first.status(), 'IntSet', 2, 2))
  })
})
