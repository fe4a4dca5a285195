/** A host of a practice fleet comes back without its secrets, as it does from a backup. */
import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { LocalPeer } from '../../../../../node/cli/practice/local-peer.ts'
import type { Status } from '../../../../../node/peer/status/report/status.ts'
import { until } from '../../../../harness/fleet.ts'
import { removeDirectory } from '../../../../harness/removal.ts'
import { Repository } from '../../../../harness/repository.ts'
import { inProcess } from '../../in-process.ts'

const FILES = {
  'upstart-service.yaml': `name: Shop
command: node server.cjs
hosts: each
schedule: { when: immediately, constraints: [] }
secrets: { file: /etc/upstart-peer/shop.env, names: [KEY] }
`,
  'server.cjs': "require('node:http').createServer((_, response) => response.end()).listen(process.env.PORT)"
}

const recordIn = ({ peers }: Status) => peers.find(({ name }) => name === 'practice-2')?.objects['Shop']

describe('a host that lacks its secrets (SPEC Y70)', function () {
  this.timeout(600_000)
  let directory: string
  let shop: Repository

  async function upstart(line: string, where = shop.directory): Promise<void> {
    const { code, out, error } = await inProcess(where, line.split(' '), 'upstart')
    assert.equal(code, 0, `upstart ${line}: ${error}${out}`)
  }
  const readStatus = async (): Promise<Status> =>
    JSON.parse((await inProcess(shop.directory, ['status', '--json'], 'upstart')).out)

  before(async () => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-secrets-'))
    await upstart('fleet new --local 2', directory)
    shop = new Repository(join(directory, 'shop'))
    shop.commit('Add the shop', FILES)
    writeFileSync(join(directory, 'shop.env'), 'KEY=value\n')
    await upstart('secrets ../shop.env')
    await upstart('deploy')
  })
  after(async () => {
    await upstart('fleet stop', directory)
    removeDirectory(directory)
  })

  it('Y70: it waits without a failure or a crash, and takes the current release when they arrive', async () => {
    await new LocalPeer(join(directory, '.upstart/practice-2')).stop()
    await until('it is offline', async () => (await readStatus()).peers.some(({ missed }) => missed), 120_000)
    shop.commit('Fix a bug', { 'fix.txt': 'fixed' })
    await upstart('deploy --accept-absent')
    rmSync(join(directory, '.upstart/practice-2.secrets'), { recursive: true })
    await upstart('fleet start')
    await until('it waits', async () => recordIn(await readStatus())?.why?.kind === 'provision', 120_000)
    const waiting = await readStatus()
    assert.deepEqual([recordIn(waiting)!.failed, recordIn(waiting)!.crashes], [[], undefined])
    const held = waiting.fleetProblems!.find(({ kind }) => kind === 'held')
    assert.match(held!.fix!, /upstart secrets FILE .*--host practice-2/)

    await upstart('secrets ../shop.env --host practice-2')
    const isCurrent = async (): Promise<boolean> => {
      const record = recordIn(await readStatus())
      return record?.version === 2 && record.serving
    }
    await until('it has caught up', isCurrent, 120_000)
  })
})
