/** Adding a form to a class that was packed by an earlier release. */

import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { packedBy } from '../../../harness/frozen-release.ts'
import { FAR, testFleet } from '../../../src/upgrade/fleet.ts'
import { writeSources } from '../../authoring/pack/sets.ts'
import { CENTS, EUROS } from './box-office.ts'
import { previousModule } from './packed-histories.ts'
import { PackedNode } from './packed-node.ts'
import { envelopeOf, packVersions, rollbackOf } from './packed-versions.ts'

describe('a class that an earlier release packed', function () {
  this.timeout(60_000)
  let directory: string
  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-earlier-'))
  })
  after(() => rm(directory, { recursive: true }))

  it('can be upgraded with a form and rolled back, and `pack` warns that new callers must wait for the upgrade', async () => {
    // That release has packed the sources `EUROS`, which the next version imports.
    const first = packedBy('0.1.0-a584021c', 'box-office/v1.upgrade', directory)
    await writeSources(join(directory, 'v1'), EUROS)
    const next = await writeSources(join(directory, 'v2'), CENTS)
    const [second] = await packVersions(directory, [next], [first])
    assert.match(second!.warnings.join(), /packed by an earlier release, so callers of the new version wait/)
    const files = [first, second!.file, await rollbackOf(second!.file)]
    const node = await PackedNode.start(join(directory, 'node'), 'BoxOffice', files.slice(0, 2))
    await node.call(1, 'put', 'order/a', { price: 0.1 + 0.2 })
    await node.upgrade()
    assert.deepEqual(await node.call(2, 'get', 'order/a'), { price: 30, zone: 'hall' })
    await node.call(2, 'put', 'order/b', { price: 500, zone: 'box' })
    await node.learn(files[2]!)
    await node.upgrade(3)
    assert.deepEqual(await node.call(1, 'get', 'order/a'), { price: 0.1 + 0.2 })
    assert.deepEqual(await node.call(2, 'get', 'order/b'), { price: 500, zone: 'box' })
    await node.close()
  })

  it('the previous release can pack the next version, with hand-written adapters, of a class that this release packed', async () => {
    const own = join(directory, 'own')
    const { pack } = await previousModule(directory, 'authoring/pack/pack.js')
    const [first] = await packVersions(own, [await writeSources(join(own, 'v1'), EUROS)])
    const files = [first!.file]
    for (const [version, past] of [
      [2, "'subtype'"],
      [3, "'./past.ts'"]
    ] as const) {
      const source = await writeSources(join(own, `v${version}`), byHand(version, past))
      const out = `${first!.file}${version}`
      const parents = await Promise.all(files.map(envelopeOf))
      await pack({ source, fleet: testFleet().trust.fleet, parents, expiresMs: FAR, out })
      files.push(out)
    }
    const node = await PackedNode.start(join(own, 'node'), 'BoxOffice', files)
    for (const version of [1, 2, 3]) {
      for (const caller of [1, 2, 3]) {
        await node.call(caller, 'put', 'order/a', { price: caller })
        for (const other of [1, 2, 3]) assert.deepEqual(await node.call(other, 'get', 'order/a'), { price: caller })
      }
      if (version < 3) await node.upgrade()
    }
    await node.close()
  })
})

/** Returns source files that do not use forms. */
function byHand(version: number, past: string): Record<string, string> {
  const simulation = `import { BoxOffice } from './box-office.ts'
const pass = (method) => function (...args) { return this.context.delegate[method](...args) }
export default class Simulation {
  static methods = BoxOffice.methods
  constructor(context) { this.context = context }
}
for (const method of Object.keys(BoxOffice.methods)) Simulation.prototype[method] = pass(method)
`
  return {
    'upgrade.ts': `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: ${version}, description: 'orders',
  classes: { BoxOffice: { object: './box-office.ts', future: './future.ts', past: ${past} } } })
`,
    'box-office.ts': `${EUROS['box-office.ts']!.replace('export default class', 'export class')}\nexport default BoxOffice\n`,
    'future.ts': simulation,
    'past.ts': simulation
  }
}
