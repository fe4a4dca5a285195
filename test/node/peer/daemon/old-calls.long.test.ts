/** The last call at a version that is too old for the census (real peers). */
import assert from 'node:assert/strict'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { RunningPeer } from '../../../../node/index.ts'
import { allAt, LiveFleet, until } from '../../../harness/fleet.ts'

const ROOT = join(import.meta.dirname, '../../../..')
const OBJECT = "export default class { static methods = { get: 'observer' }; get() { throw new Error('it fails') } }"

describe('calls at old versions', function () {
  this.timeout(180_000)
  const fleet = LiveFleet.ofEachTest()

  it('another peer knows exactly which versions were called, even after the host restarts', async () => {
    const other = await fleet.embed('other', null, { classes: [] })
    const host = await fleet.embed('host', null)
    const client = await fleet.client()
    for (let version = 1; version <= 7; version++) {
      const source = join(fleet.directory, `v${version}`)
      await mkdir(source)
      await writeFile(join(source, 'object.ts'), `${OBJECT} // ${version}`)
      const past = version === 1 ? '' : "past: 'subtype', schedule: { when: immediately(), constraints: [] }"
      await writeFile(
        join(source, 'upgrade.ts'),
        `import { defineUpgrade, immediately } from '${ROOT}/src/index.ts'
export default defineUpgrade({ version: ${version}, description: 'a', classes: { A: { object: './object.ts', ${past} } } })`
      )
      await client.injectUpgrade(await fleet.pack('', source))
      await until(`version ${version} serves`, () => allAt(other.status(), 'A', version, 1), 60_000)
    }
    const called = (peer: RunningPeer) =>
      peer.status().log.flatMap((one) => (one.evidence?.lastCall ? one.version : []))
    assert.deepEqual(called(other), [])
    await assert.rejects(client.call({ class: 'A', version: 2, method: 'get', args: [] }), { name: 'ApplicationError' })
    // Retiring a version retires the older ones, too.
    const expected = [2, 3, 4, 5, 6]
    // The census may arrive before the annex, and it covers only the newest four versions.
    await until('the other peer has learned of the call', () => called(other).includes(2))
    assert.deepEqual(called(other).toSorted(), expected)
    await Promise.all(fleet.peers.splice(0).map((peer) => peer.close()))
    const restarted = await fleet.embed('host', null)
    assert.equal(restarted.id, host.id)
    await until('the call is known again', () => called(restarted).includes(2))
    assert.deepEqual(called(restarted).toSorted(), expected)
  })
})
