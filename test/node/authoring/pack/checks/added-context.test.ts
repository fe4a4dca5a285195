/** Packed objects and adapters get the whole context, on this release and on the previous one. */

import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { PREVIOUS } from '../../../../harness/frozen-release.ts'
import { previousRuntimes } from '../../../library/forms/packed-histories.ts'
import { PackedNode } from '../../../library/forms/packed-node.ts'
import { packVersions } from '../../../library/forms/packed-versions.ts'
import { writeSources } from '../sets.ts'

const hall = (more = '') => `export default class Hall {
  static methods = { sell: 'mutator', ask: { kind: 'observer', concurrent: true } }
  static calls = { Door: 1 }
  static metrics = { sold: { help: 'Seats sold' } }
  static #prices = { box: 3 }
  constructor(context) { this.context = context }
  sell(seat) {
    this.context.metrics.count('sold')
    this.context.state.put(seat, this.constructor.#prices.box)
  }
  ask() { return this.context.object('Door').isOpen() }
  ${more}
}
`

describe('the context of packed code', function () {
  this.timeout(60_000)
  let directory: string
  let files: string[]
  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-context-'))
    const upgrade = (version: number, more: string) =>
      `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: ${version}, description: 'x', classes: { Hall: { object: './hall.ts' ${more} } } })`
    const sources = [
      await writeSources(join(directory, 'v1'), { 'upgrade.ts': upgrade(1, ''), 'hall.ts': hall() }),
      await writeSources(join(directory, 'v2'), {
        'upgrade.ts': upgrade(2, `, past: './past.ts'`),
        'hall.ts': hall('added() {}'),
        'past.ts': hall().replace('put(seat,', 'get(seat,')
      })
    ]
    files = (await packVersions(directory, sources)).map(({ file }) => file)
  })
  after(() => rm(directory, { recursive: true }))

  for (const release of [PREVIOUS, undefined]) {
    it(`objects and adapters can use typed calls and metrics on release ${release ?? 'current'}`, async () => {
      const runtimes = release === undefined ? undefined : await previousRuntimes(directory)
      const node = await PackedNode.start(join(directory, `node-${release}`), 'Hall', files, runtimes)
      for (const version of [1, 2]) {
        await node.call(1, 'sell', 'A1')
        // The stand-in for Door responds with the version at which it was called.
        assert.equal(await node.call(1, 'ask'), 1)
        if (version === 1) await node.upgrade()
      }
      await node.close()
    })
  }
})
