/** SPEC D34, D35: what the backup of a running peer includes and leaves out. */
import assert from 'node:assert/strict'
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { readStoredPeer } from '../../../../node/peer/store/stored-peer.ts'
import { LiveFleet, until } from '../../../harness/fleet.ts'
import { inProcess } from '../../cli/in-process.ts'

describe('the contents of a backup', function () {
  this.timeout(400_000)
  const fleet = LiveFleet.ofEachTest()
  const at = (...path: string[]) => join(fleet.directory, ...path)
  const upstart = async (line: string) => {
    const { code, out } = await inProcess(fleet.directory, [...line.split(' '), '--json'], 'upstart')
    return { code, ...JSON.parse(out) }
  }
  const bundlesIn = (backup: string) => new Set(readdirSync(at(backup, 'bundles')).map((name) => name.slice(0, 64)))

  it('D34, D35: it has the configuration, and omits only the bundles that another peer backs up', async () => {
    writeFileSync(at('peer.yaml'), `allow: [${at('secrets.env')}]\n`)
    writeFileSync(at('secrets.env'), 'PASSWORD=1\n')
    const flags = ['--config', at('peer.yaml')]
    const first = await fleet.spawn('p0', 'g0', [], { flags })
    const peers = { p0: first, p1: await fleet.spawn('p1', 'g1', first.addresses, { flags }) }
    const client = await fleet.client()
    // Version 2 serves the callers of version 1 itself, so nothing needs the first bundle once both peers have upgraded.
    for (const version of [1, 2]) {
      const source = at(`v${version}`)
      const changes: [string, string][] = [
        ['version: 1', 'version: 2'],
        ['object:', "past: 'subtype', object:"]
      ]
      await fleet.variant(`v${version}`, 'slow1', version === 1 ? [] : changes)
      const text = `export default class Slow { static methods = { get: 'observer' } as const; get() { return ${version} } }`
      writeFileSync(join(source, 'object.ts'), text)
      await client.injectUpgrade(await fleet.pack('', source))
      const isDone = async () =>
        (await client.status()).peers.filter((one) => one.objects['Slow']?.version === version).length === 2
      await until(`both run version ${version}`, isDone, 120_000)
    }
    const hasSpare = async (name: string) => (await readStoredPeer(at(name))).hints?.spare !== undefined
    await until('a peer has a spare bundle', async () => (await hasSpare('p0')) || (await hasSpare('p1')), 60_000)
    // The hashes of the peers decide which of them omits the bundle.
    const [own, other] = (await hasSpare('p0')) ? (['p0', 'p1'] as const) : (['p1', 'p0'] as const)
    await upstart(`backup complete --data ${other}`)
    assert.equal(bundlesIn('complete').size, 2)
    const lean = await upstart(`backup lean --data ${own}`)
    assert.deepEqual([lean.spareBundles.length, bundlesIn('lean').size], [1, 1])
    assert.ok(!bundlesIn('lean').has(lean.spareBundles[0]))
    assert.deepEqual(readdirSync(at('lean/configuration')).sort(), ['peer.yaml', 'root.json'])

    await fleet.processes.stop(peers[other], 'SIGTERM')
    await until('it holds the bundle alone', async () => !(await hasSpare(own)), 60_000)
    await upstart(`backup whole --data ${own}`)
    assert.equal(bundlesIn('whole').size, 2)

    await fleet.processes.stop(peers[own], 'SIGTERM')
    await upstart('restore lean --data new --configuration etc')
    assert.equal(readFileSync(at('etc/peer.yaml'), 'utf8'), readFileSync(at('peer.yaml'), 'utf8'))
    assert.ok(!existsSync(at('new/configuration')))
    writeFileSync(at('etc/peer.yaml'), 'name: edited\n')
    assert.equal((await upstart('restore lean --data other --configuration etc')).code, 2)
    assert.equal((await upstart(`restore lean --data ${own} --replace`)).code, 0)
    const alone = await fleet.client((await fleet.spawn(own, own === 'p0' ? 'g0' : 'g1', [])).addresses)
    await until(
      'it serves without any other peer',
      async () => (await alone.status()).objects['Slow']?.serving === true,
      60_000
    )
  })
})
