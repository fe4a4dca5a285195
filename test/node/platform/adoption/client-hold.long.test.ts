/** With `--hold` the clients of a service wait while its port changes hands. */
import assert from 'node:assert/strict'
import { execFile, spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'

const run = promisify(execFile)
const APART = ['--net', 'sh', '-c', 'ip link set lo up && exec "$@"', 'sh']

describe('adopt --hold', function () {
  this.timeout(300_000)
  before(function () {
    if (spawnSync('unshare', [...APART, 'nft', 'list', 'tables']).status !== 0) this.skip() // lacks: root, nftables
  })

  it('no request fails during an adoption or its undo, and a killed command leaves no firewall rule', async () => {
    const { stdout } = await run(
      'unshare',
      [...APART, process.execPath, join(import.meta.dirname, 'held-adoption.ts')],
      { timeout: 280_000 }
    )
    const { adopted, returned, failures, withOpen, lost, rules } = JSON.parse(stdout)
    assert.deepEqual([adopted.state, returned.state, withOpen.state], ['adopted', 'returned', 'adopted'], stdout)
    assert.deepEqual({ failures, lost, rules }, { failures: 0, lost: [], rules: '' })
    assert.match(withOpen.notes.join(), /clients kept 1 of their connections open/)
  })

  it('without permission to hold clients, the error says what is needed', async () => {
    const module = join(import.meta.dirname, '../../../../node/platform/adoption/client-hold.ts')
    const code = `await (await import('${module}')).ClientHold.prepare(3000).catch(({ message }) => console.log(message))`
    const without = ['setpriv', '--bounding-set=-net_admin', process.execPath, '--input-type=module', '-e', code]
    const { stdout } = await run('unshare', [...APART, ...without])
    assert.match(stdout, /^--hold: nft cannot hold the clients of port 3000 \(.*not permitted.*\); run as root/)
  })
})
