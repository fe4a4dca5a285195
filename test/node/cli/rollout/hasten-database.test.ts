import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { all, manual, where } from '../../../../src/schedule/dsl.ts'
import { privateKeyFromSeed } from '../../../../src/trust/keys.ts'
import { ServiceHosts } from '../../../src/overlay/rollout/service-hosts.ts'
import { testFleet } from '../../../src/upgrade/fleet.ts'
import { CoreConnection } from '../core-connection.ts'
import { runUpstart } from '../run-upstart.ts'

describe('hasten --skip-database-rehearsal', () => {
  let directory: string
  before(() => {
    directory = mkdtempSync(join(tmpdir(), 'hasten-'))
  })
  after(() => rmSync(directory, { recursive: true }))

  it('L54: skips nothing if the operator declines the question of "hasten"', async () => {
    const fleet = testFleet()
    const root = join(directory, 'root.json')
    const key = join(directory, 'operator')
    writeFileSync(root, fleet.rootBytes)
    const pem = privateKeyFromSeed(new Uint8Array(32).fill(5)).export({ format: 'pem', type: 'pkcs8' })
    writeFileSync(key, pem, { mode: 0o600 })

    const hosts = new ServiceHosts({ 'peer-b': '0.5.0' })
    const onA = where({ role: 'peer-a' })
    hosts.ship('Shelf', { kind: 'class', when: onA })
    hosts.ship('Shelf', { kind: 'class', when: all(onA, manual()) })
    const status = hosts.status()
    status.log[1]!.rehearsesDatabase = true
    for (const peer of status.peers) peer.takesAcceptances = true

    const core = new CoreConnection(fleet)
    const sent: string[] = []
    const connect = async (...args: Parameters<typeof core.connect>) =>
      new Proxy(await core.connect(...args), {
        get(connection, name: string) {
          if (name === 'status') return async () => status
          if (name.startsWith('inject')) sent.push(name)
          return Reflect.get(connection, name)
        }
      })
    const words = ['hasten', '2', '--skip-database-rehearsal', '--root', root, '--sign', key]
    const { error } = await runUpstart([...words, '--peer', '/ip4/127.0.0.1/tcp/1'], connect, { ask: async () => 'no' })
    assert.match(error, /nothing was signed/)
    assert.deepEqual(sent, [])
  })
})
