import assert from 'node:assert/strict'
import { existsSync, readFileSync } from 'node:fs'
import { cp, mkdtemp } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { openTrust } from '../../../../src/trust/trust.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { FakeFleet } from '../fake-fleet.ts'
import { inProcess } from '../in-process.ts'

describe('the rollback in a pipeline (SPEC U14)', function () {
  this.timeout(240_000)
  let directory: string
  const run = (line: string, connect?: any) => inProcess(directory, line.split(' '), 'upstart', connect)
  const upstart = async (line: string) => {
    const { code, out, error } = await run(`${line} --json`)
    assert.equal(code, 0, `${line}: ${out}${error}`)
    return JSON.parse(out)
  }
  const PACK = 'pack --no-check --sign alice --root root.json'

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-pipeline-'))
    await upstart('keygen alice')
    await upstart('root new --open --root alice.pub --release alice.pub --operator alice.pub --sign alice')
  })
  after(() => removeDirectory(directory))

  it('the last version as the only parent gives the same bundle as all versions do', async () => {
    await upstart('init shop --service Cart')
    assert.equal((await upstart(`${PACK} shop/v1 --require-undo -o v1.upgrade`)).rollback, false)
    await upstart('init shop --parent v1.upgrade')
    await upstart(`${PACK} shop/v2 --parent v1.upgrade -o v2.upgrade`)
    await upstart('init shop --parent v1.upgrade --parent v2.upgrade')
    const all = await upstart(`${PACK} shop/v3 --parent v1.upgrade --parent v2.upgrade -o all.upgrade`)
    const last = await upstart(`${PACK} shop/v3 --parent v2.upgrade --require-undo -o last.upgrade`)
    assert.deepEqual([last.rollback, last.bundle], [true, all.bundle])
  })

  it('--require-undo fails for a migration without its reverse, and inject reports such a version', async () => {
    await cp(resolve(import.meta.dirname, '../../../../examples/sets'), join(directory, 'sets'), { recursive: true })
    await upstart(`${PACK} sets/v1 -o sets1.upgrade`)
    const pack = `${PACK} sets/v2 --parent sets1.upgrade -o sets2.upgrade`
    const refused = await run(`${pack} --require-undo --json`)
    assert.deepEqual([refused.code, JSON.parse(refused.out).error.name], [1, 'CheckFailed'])
    assert.ok(!existsSync(join(directory, 'sets2.upgrade')))

    const { rollback, hash } = await upstart(pack)
    assert.equal(rollback, false)
    const fake = new FakeFleet()
    fake.trust = openTrust(readFileSync(join(directory, 'root.json')))
    fake.status.log.push({ ...fake.status.log[0]!, version: 2, hash, rollback })
    assert.match(
      (await run('inject sets2.upgrade --root root.json --peer /ip4/127.0.0.1/tcp/1', fake.connect)).out,
      /note: version 2 .*no rollback/
    )
  })
})
