import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { buildClasses } from '../../../../node/authoring/dev/built-classes.ts'
import { writeSources } from '../pack/sets.ts'

describe('the classes that upstart dev builds', function () {
  this.timeout(60_000)

  it('N34: have their declared types, also without the upgrade files of earlier versions', async () => {
    const directory = await mkdtemp(join(tmpdir(), 'upstart-dev-types-'))
    try {
      const source = await writeSources(join(directory, 'v1'), {
        'upgrade.ts': `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: 1, description: 'box', classes: { Box: { object: './box.ts' } } })`,
        'box.ts': "export default class Box { static methods = { put: 'mutator' }; put(bytes: Uint8Array): void {} }"
      })
      const { classes } = await buildClasses(source, join(directory, 'work'), [])
      assert.deepEqual(classes[0]!.signatures.get(1)!['put']!.parameters[0]!.type, { kind: 'bytes' })
    } finally {
      await rm(directory, { recursive: true })
    }
  })
})
