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

describe('the flags of "hasten"', () => {
  let directory: string
  before(() => {
    directory = mkdtempSync(join(tmpdir(), 'hasten-'))
  })
  after(() => rmSync(directory, { recursive: true }))

  it('L54, L55: skip a test that protects data only if they name it', async () => {
    const fleet = testFleet()
    const root = join(directory, 'root.json')
    const key = join(directory, 'operator')
    writeFileSync(root, fleet.rootBytes)
    const pem = privateKeyFromSeed(new Uint8Array(32).fill(5)).export({ format: 'pem', type: 'pkcs8' })
    writeFileSync(key, pem, { mode: 0o600 })

    const hosts = new ServiceHosts()
    const onA = where({ role: 'peer-a' })
    hosts.ship('Shelf', { kind: 'class', when: onA })
    hosts.ship('Shelf', { kind: 'class', when: all(onA, manual()) })
    const status = hosts.status()
    status.log[1]!.rehearsesDatabase = true

    const core = new CoreConnection(fleet)
    const listSkipped = async (...flags: string[]): Promise<string[]> => {
      const sent: string[] = []
      const connect = async (...args: Parameters<typeof core.connect>) =>
        new Proxy(await core.connect(...args), {
          get(connection, name: string) {
            if (name === 'status') return async () => status
            if (!name.startsWith('inject')) return Reflect.get(connection, name)
            return async (document: Uint8Array | string) => {
              sent.push(
                ...(Buffer.from(document)
                  .toString()
                  .match(/(?<=not-compared:)\w+/g) ?? [name])
              )
              return 'accepted'
            }
          }
        })
      const words = ['hasten', '2', ...flags, '--root', root, '--sign', key]
      const { code, error } = await runUpstart([...words, '--peer', '/ip4/127.0.0.1/tcp/1'], connect)
      assert.equal(code, 0, error)
      return sent
    }
    assert.deepEqual(await listSkipped(), ['injectStatement'])
    assert.deepEqual(await listSkipped('--skip-database-rehearsal'), ['database', 'injectStatement'])
    assert.deepEqual(await listSkipped('--skip-data-comparison'), ['data', 'injectStatement'])
  })
})
