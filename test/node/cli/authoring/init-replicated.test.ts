/** Tests that the replicated classes that `init` generates follow docs/tasks/replication.md and work unchanged. */
import assert from 'node:assert/strict'
import { mkdtemp, readFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { removeDirectory } from '../../../harness/removal.ts'
import { inProcess } from '../in-process.ts'

describe('upstart init, replicated classes', function () {
  this.timeout(120_000)
  let directory: string
  const upstart = async (line: string): Promise<any> => {
    const { code, out } = await inProcess(directory, [...line.split(' '), '--json'], 'upstart')
    assert.equal(code, 0, `${line}: ${out}`)
    return JSON.parse(out)
  }
  const text = (path: string): Promise<string> => readFile(join(directory, path), 'utf8')

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-init-'))
    await upstart('keygen me')
    await upstart('root new --open --root me.pub --sign me')
    process.env['UPSTART_ROOT'] = 'root.json'
  })
  after(() => {
    delete process.env['UPSTART_ROOT']
    removeDirectory(directory)
  })

  it('generates a first version and two more', async () => {
    const first = await upstart('init shop --replicated --service Cart')
    assert.deepEqual(first.files, ['cart.ts', 'models.ts', 'upgrade.ts'])
    await upstart('pack shop/v1 --sign me -o v1.upgrade')
    const next = await upstart('init shop --parent v1.upgrade')
    assert.deepEqual(next.files, [
      'cart-spec.ts',
      'cart.ts',
      'future-cart.ts',
      'models.ts',
      'past-cart.ts',
      'upgrade.ts'
    ])
    assert.match(await text('shop/v2/cart.ts'), /^import Former from '..\/v1\/cart.ts'/m)
    assert.match(await text('shop/v2/past-cart.ts'), /^import Answering from '..\/v1\/cart.ts'$/m)
    assert.match(await text('shop/v2/future-cart.ts'), /^import Answering from '.\/cart.ts'$/m)
    assert.match(await text('shop/v2/upgrade.ts'), /access: amongMembers\('Cart'\)/)
    await upstart('pack shop/v2 --parent v1.upgrade --no-check --sign me -o v2.upgrade')
    await upstart('init shop --parent v1.upgrade --parent v2.upgrade')
    await upstart('pack shop/v3 --parent v1.upgrade --parent v2.upgrade --no-check')
  })

  it('generates the next version without the sources of the previous version', async () => {
    const next = await upstart('init elsewhere --parent v1.upgrade')
    assert.ok(next.files.includes('former/cart.js'))
    await upstart('pack elsewhere/v2 --parent v1.upgrade --no-check')
  })
})
