import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { generateKeyPair } from '@libp2p/crypto/keys'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import { FIXTURES, LiveFleet, until } from '../../harness/fleet.ts'
import { Nodes, record } from './nodes.ts'

describe('upgrades on libp2p nodes with the service (SPEC N40; real processes)', function () {
  this.timeout(120_000)

  for (const isPrivate of [false, true])
    it(`in ${isPrivate ? 'a private' : 'an open'} fleet with a daemon, a node reports each version and keeps its data`, async () => {
      await using stack = new AsyncDisposableStack()
      const fleet = stack.adopt(await LiveFleet.create(0, isPrivate), (one) => one.close())
      const nodes = stack.adopt(new Nodes(fleet), (all) => all.stop())
      const privateKey = await generateKeyPair('Ed25519')
      const peer = peerIdFromPrivateKey(privateKey).toString()
      const daemon = await fleet.embed('daemon', null, isPrivate ? { ticket: await fleet.admit('daemon') } : {})
      const ticket = isPrivate ? await fleet.admit('unused', { peer }) : null
      const node = await nodes.start('node', { bootstrap: daemon.addresses(), ticket }, { privateKey })
      const { upstart } = node.services
      const added = record(node, 'version:new')
      const installed = record(node, 'version:installed')
      const allRun = (version: number) => () =>
        [peer, daemon.id].every((one) => upstart.versionVectors()[one]?.['IntSet']?.version === version)

      await upstart.inject((await fleet.pack('', join(FIXTURES, 'v1'))).path)
      await until('all run version 1', allRun(1))
      for (const one of [peer, daemon.id]) await upstart.object('IntSet', 1, { to: { peer: one } }).insert(7)
      await until('the installation is reported', () => installed.length === 1)
      await (await fleet.client()).injectUpgrade(await fleet.pack('', join(FIXTURES, 'trivial')))
      await until('all run version 2', allRun(2))
      await until('the upgrade is reported', () => installed.length === 2)
      assert.deepEqual(added, [
        { version: 1, services: ['IntSet'] },
        { version: 2, services: ['ColorSet'] }
      ])
      assert.deepEqual(
        installed,
        [1, 2].map((version) => ({ service: 'IntSet', version }))
      )

      await node.stop()
      await node.start()
      assert.equal(await upstart.object('ColorSet', 2, { to: { peer } }).getColor(7), 'blue')
      assert.equal(
        await daemon.call({ class: 'IntSet', version: 1, method: 'contains', args: [7], to: { peer } }),
        true
      )
      assert.deepEqual([added.length, installed.length], [2, 2])
    })

  it('a failed migration on a canary is reported as a halt, and a wrong file is refused', async () => {
    await using stack = new AsyncDisposableStack()
    const fleet = stack.adopt(await LiveFleet.create(), (one) => one.close())
    const nodes = stack.adopt(new Nodes(fleet), (all) => all.stop())
    const daemon = await fleet.embed('daemon', null)
    const node = await nodes.start('node', { bootstrap: daemon.addresses() })
    const { upstart } = node.services
    const halted = record(node, 'version:halted')
    await upstart.inject((await fleet.pack('', join(FIXTURES, 'v1'))).path)
    await until(
      'all run version 1',
      () => Object.values(upstart.versionVectors()).filter((one) => one['IntSet']?.serving).length === 2
    )
    const source = await fleet.variant('failing', 'trivial', [
      ['immediately }', 'canary }'],
      ['immediately()', "canary({ count: 1, soak: '1h' })"]
    ])
    await writeFile(join(source, 'transform.ts'), "export default () => { throw new Error('no such luck') }")
    await upstart.inject((await fleet.pack('', source)).path)
    await until('the halt is reported', () => halted.length > 0, 90_000)
    assert.match(halted[0]!.reason, /no such luck/)
    assert.deepEqual(
      halted.map(({ service, version }) => [service, version]),
      [['IntSet', 2]]
    )

    await assert.rejects(upstart.inject(join(fleet.directory, 'missing')), { name: 'Usage' })
    for (const bytes of [new Uint8Array(), Buffer.from('{}'), Buffer.alloc(2048, 'x')])
      await assert.rejects(upstart.inject(bytes), { name: 'Malformed' })
  })
})
