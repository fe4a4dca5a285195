import assert from 'node:assert/strict'
import { readdirSync, readFileSync, statSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { generateKeyFiles, readSeed } from '../../../../node/peer/keys/operator-keys.ts'
import { createPeerKey } from '../../../../node/peer/keys/peer-key.ts'
import { openStore } from '../../../../node/peer/store/store.ts'
import { allAt, FIXTURES, LiveFleet, until } from '../../../harness/fleet.ts'

describe('damaged bundles and log entries (SPEC D8, D10, D32; real peers)', function () {
  this.timeout(90_000)
  let fleet: LiveFleet
  beforeEach(async () => {
    fleet = await LiveFleet.create()
  })
  afterEach(async () => await fleet.close())

  const filesBelow = (directory: string): string[] =>
    readdirSync(directory, { recursive: true, encoding: 'utf8' })
      .map((name) => join(directory, name))
      .filter((path) => statSync(path).isFile() && statSync(path).size > 0)

  const flip = (path: string) => {
    const bytes = readFileSync(path)
    bytes[Math.floor(bytes.length / 2)]! ^= 1
    writeFileSync(path, bytes)
  }
  const tear = (path: string) => truncateSync(path, Math.floor(statSync(path).size / 2))

  for (const [what, damage] of [
    ['flipped', flip],
    ['torn', tear]
  ] as const)
    it(`every bundle file of a stopped peer is ${what}: the peer fetches the bundles again and serves its data`, async () => {
      await fleet.embed('p0', 'g0')
      const ill = await fleet.embed('p1', 'g1')
      const client = await fleet.client()
      await client.injectUpgrade(await fleet.pack('', join(FIXTURES, 'v1')))
      await until('version 1 serves', async () => allAt(await client.status(), 'IntSet', 1, 2))
      const call = { class: 'IntSet', version: 1, to: { peer: ill.id }, timeoutMs: 30_000 }
      await client.call({ ...call, method: 'insert', args: [7] })
      const { id } = ill
      await ill.close()
      const files = filesBelow(join(fleet.directory, 'p1', 'bundles'))
      const before = new Map(files.map((path) => [path, readFileSync(path)]))
      assert.ok(files.length > 1)
      for (const path of files) damage(path)

      const well = await fleet.embed('p1', 'g1')
      assert.equal(well.id, id)
      assert.equal(await client.call({ ...call, method: 'contains', args: [7] }), true)
      await client.injectUpgrade(await fleet.pack('', join(FIXTURES, 'direct')))
      await until(
        'it goes on to version 2',
        () => allAt(well.status(), 'IntSet', 2, 2),
        30_000,
        () => well.status().objects
      )
      for (const [path, bytes] of before) assert.deepEqual(readFileSync(path), bytes, path)
    })

  const operator = async () => {
    const key = join(fleet.directory, 'op.key')
    await generateKeyFiles(key)
    const { peer } = await createPeerKey(await readSeed(key))
    return { ticket: await fleet.admit('op', { peer, as: 'operator' }), key }
  }

  for (const isPrivate of [false, true])
    it(`D32: damaged entries and statements in ${isPrivate ? 'a private' : 'an open'} fleet are fetched from neighbours, and the peer serves its data`, async () => {
      if (isPrivate) {
        await fleet.close()
        fleet = await LiveFleet.create(0, true)
      }
      const more = async (name: string) => (isPrivate ? { ticket: await fleet.admit(name) } : {})
      await fleet.embed('p0', 'g0', await more('p0'))
      const ill = await fleet.embed('p1', 'g1', await more('p1'))
      const credentials = isPrivate ? await operator() : undefined
      const client = await fleet.client(fleet.bootstrap, credentials)
      await client.injectUpgrade(await fleet.pack('', join(FIXTURES, 'v1')))
      await client.injectUpgrade(await fleet.pack('', join(FIXTURES, 'direct')))
      await until('version 2 serves', async () => allAt(await client.status(), 'IntSet', 2, 2))
      await client.injectStatement(fleet.statement({ what: 'pause', target: null }))
      await until('the pause is known', () => ill.status().pauses.length === 1)
      const call = { class: 'IntSet', version: 1, to: { peer: ill.id }, timeoutMs: 30_000 }
      await client.call({ ...call, method: 'insert', args: [7] })
      await ill.close()
      assert.ok((await fleet.rot('p1', 'x-upstart-upgrade')) >= 2)
      assert.ok((await fleet.rot('p1', 'x-upstart-statement')) >= 1)

      const well = await fleet.embed('p1', 'g1', await more('p1'))
      assert.equal(well.id, ill.id)
      assert.equal(well.status().pauses.length, 1)
      assert.equal(await client.call({ ...call, method: 'contains', args: [7] }), true)
    })

  it('S58: with a damaged report the peer serves, and takes the version only after a retry', async () => {
    const ill = await fleet.embed('p0', 'g0')
    const client = await fleet.client()
    await client.injectUpgrade(await fleet.pack('', join(FIXTURES, 'v1')))
    await until('version 1 serves', () => allAt(ill.status(), 'IntSet', 1, 1))
    await client.injectStatement(fleet.statement({ what: 'pause', target: null }))
    await client.injectUpgrade(await fleet.pack('', join(FIXTURES, 'direct')))
    const { head, pauses } = ill.status()
    await ill.close()
    fleet.peers.pop()
    const keys = [`halt/${head.hash.slice(0, 16)}/IntSet/canary/sick`, 'release-facts', 'known-hosts/record/canary']
    const store = openStore(join(fleet.directory, 'p0'))
    store.commit({ put: keys.map((key) => [key, 'a value that rots']), delete: [] })
    store.close()
    assert.ok((await fleet.rot('p0', 'a value that rots')) >= keys.length)

    const well = await fleet.embed('p0', 'g0')
    const next = await fleet.client()
    await next.injectStatement(fleet.statement({ what: 'resume', lifts: pauses[0]!.hash }))
    await until('it serves and waits', () => {
      const { serving, why } = well.status().peers[0]!.objects['IntSet']!
      return serving && why?.kind === 'guard'
    })
    assert.match(well.status().fleetProblems!.find(({ kind }) => kind === 'halted')!.fix!, /upstart retry 2/)
    await next.injectStatement(fleet.statement({ what: 'retry', target: head.hash, peer: null }))
    await until('version 2 serves', () => allAt(well.status(), 'IntSet', 2, 1))
  })

  it('D32: if no peer can supply the damaged values, the peer lists them, does not start, and changes nothing', async () => {
    const alone = await fleet.embed('p0', 'g0')
    const client = await fleet.client()
    await client.injectUpgrade(await fleet.pack('', join(FIXTURES, 'v1')))
    await alone.close()
    fleet.peers.pop()
    await fleet.rot('p0', 'x-upstart-upgrade')
    const before = readFileSync(join(fleet.directory, 'p0', 'peer.sqlite'))
    await assert.rejects(fleet.embed('p0', 'g0'), { name: 'DamagedStore', message: /peer\.sqlite.*entry\/0000001/ })
    assert.deepEqual(readFileSync(join(fleet.directory, 'p0', 'peer.sqlite')), before)
  })
})
