/** Tests that the three versions of the example for forms can be packed and behave correctly. */
import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { runUpstart } from '../../node/cli/run-upstart.ts'
import { PackedNode } from '../../node/library/forms/packed-node.ts'
import { packVersions } from '../../node/library/forms/packed-versions.ts'
import { variantOf } from '../variant.ts'

const EXAMPLE = join(import.meta.dirname, '../../../examples/box-office')

describe('examples/box-office', function () {
  this.timeout(120_000)
  let directory: string
  let files: string[]
  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'box-office-'))
    const packed = await packVersions(
      directory,
      [1, 2, 3].map((version) => join(EXAMPLE, `v${version}`))
    )
    // The forms have no example values, but the tests below check them against their specifications.
    const others = packed
      .flatMap(({ warnings }) => warnings)
      .filter((text) => !text.includes(': not checked on example values,'))
    assert.deepEqual(others, [])
    files = packed.map(({ file }) => file)
  })
  after(() => rm(directory, { recursive: true, force: true }))

  for (const version of [2, 3])
    it(`the check finds nothing wrong in version ${version} @long`, async () => {
      const parents = files.slice(0, version - 1).flatMap((file) => ['--parent', file])
      const { code, out } = await runUpstart(['check', join(EXAMPLE, `v${version}`), ...parents, '--effort', 'short'])
      assert.equal(code, 0, out)
      assert.match(out, /nothing wrong was found\n$/)
    })

  it('the check finds a class that keeps a copy of its state in a field @long', async () => {
    const copy = await variantOf('box-office', directory, 'v2/box-office.ts', [
      "return (this.context.state.get('total/all') as number | undefined) ?? 0",
      "return (this.sum ??= (this.context.state.get('total/all') as number | undefined) ?? 0)\n  }\n  sum: any\n  other() {"
    ])
    const { code, out } = await runUpstart(['check', join(copy, 'v2'), '--parent', files[0]!, '--effort', 'short'])
    assert.equal(code, 1, out)
    assert.match(out, /violates sequence: total\(\)@2 /)
  })

  it('callers of three versions sell seats, before, between and after the upgrades', async () => {
    const node = await PackedNode.start(join(directory, 'node'), 'BoxOffice', files)
    await node.call(1, 'sell', 'A1', 12.5)
    await node.call(2, 'sell', 'A2', 2000, 'box')
    await node.call(3, 'sell', 'A3', 1000, 'hall', 'ann')
    for (const upgrade of [false, true, true]) {
      if (upgrade) await node.upgrade()
      assert.equal(await node.call(1, 'revenue'), 42.5)
      assert.deepEqual(await node.call(2, 'order', 'A1'), { price: 1250, zone: 'hall' })
      assert.equal(await node.call(3, 'guestIn', 'A3'), 'ann')
      await assert.rejects(async () => node.call(1, 'sell', 'A3', 5), { message: 'BoxOffice@1.sell: A3 is sold' })
    }
    await assert.rejects(async () => node.call(1, 'sell', 'A4', 0), { name: 'Disallowed' })
    assert.equal(await node.call(3, 'total'), 4250)
    await node.close()
  })
})
