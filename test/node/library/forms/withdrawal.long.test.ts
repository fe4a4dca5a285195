/** SPEC C38: the rollback of a version whose class cannot be constructed on the real data. */
import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { writeSources } from '../../authoring/pack/sets.ts'
import { EUROS } from './box-office.ts'
import { PackedNode } from './packed-node.ts'
import { packVersions, rollbackOf } from './packed-versions.ts'

const FAULTY = {
  'upgrade.ts': `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: 2, description: 'faulty', classes: { BoxOffice: { object: './box-office.ts' } } })`,
  'box-office.ts': `import { nextForm } from 'upstart-peer/forms'
import Former from '../v1/box-office.ts'
export default class BoxOffice extends Former {
  static form = nextForm(Former, {})
  constructor(context) {
    super(context)
    if (context.state.get('settings') === 'bad') throw new Error(new Error().stack.split('\\n')[1])
  }
}`
}

describe('a withdrawn class', function () {
  this.timeout(120_000)
  let directory: string
  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-withdrawal-'))
  })
  after(() => rm(directory, { recursive: true }))

  it('C38: is constructed only for its own callers, and its stack trace has its own name', async () => {
    const sources = [
      await writeSources(join(directory, 'v1'), EUROS),
      await writeSources(join(directory, 'v2'), FAULTY)
    ]
    const files = (await packVersions(directory, sources)).map(({ file }) => file)
    const node = await PackedNode.start(join(directory, 'node'), 'BoxOffice', [...files, await rollbackOf(files[1]!)])
    try {
      await node.call(1, 'put', 'settings', 'bad')
      await node.upgrade(3)
      assert.equal(await node.call(1, 'get', 'settings'), 'bad')
      await assert.rejects(node.call(2, 'get', 'settings'), /at new BoxOffice \(/)
      await node.call(3, 'put', 'settings', 'good')
      assert.equal(await node.call(2, 'get', 'settings'), 'good')
    } finally {
      await node.close()
    }
  })
})
