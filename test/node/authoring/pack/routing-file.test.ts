import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { unpackUpgrade } from '../../../../node/authoring/pack/parent-files.ts'
import { withScratchDirectory } from '../../../../node/base/files/temporary-directories.ts'
import { ROUTING_FILE } from '../../../../node/peer/calls/sharing.ts'
import { packVersions } from '../../library/forms/packed-versions.ts'
import { writeSources } from './sets.ts'

const classWith = (field: string): string =>
  `export default class { static methods = { put: 'mutator' }; ${field}; put() {} }`

const SOURCES = {
  'plain.js': classWith(''),
  'declared.js': classWith('static interchangeable = true'),
  'mistaken.js': classWith("static interchangeable = 'no'"),
  'seats.js': `import { Replicated } from 'upstart-peer/replicated'
export default class Seats extends Replicated { static calls = { Seats: 1 } }`,
  'program.sh': 'exit 0\n',
  'upgrade.ts': `import { defineUpgrade } from 'upstart-peer'
const program = { command: ['sh', './program.sh'], methods: { put: 'mutator' } }
export default defineUpgrade({ version: 1, description: 'every kind', classes: {
  Plain: { object: './plain.js' }, Declared: { object: './declared.js' }, Mistaken: { object: './mistaken.js' },
  Seats: { object: './seats.js' }, Program: { object: program }, Pool: { object: { ...program, interchangeable: true } } } })`
}

describe('the routing file of a bundle', function () {
  this.timeout(60_000)

  it('N29: records the declarations of classes and programs @long', () =>
    withScratchDirectory('routing', async (directory) => {
      const [packed] = await packVersions(directory, [await writeSources(join(directory, 'v1'), SOURCES)])
      await unpackUpgrade(packed!.file, join(directory, 'code'))
      const { classes } = JSON.parse(await readFile(join(directory, 'code', ROUTING_FILE), 'utf8'))
      const yes = { interchangeable: true }
      const no = { interchangeable: false }
      assert.deepEqual(classes, { Plain: no, Declared: yes, Mistaken: no, Seats: yes, Program: no, Pool: yes })
      assert.match(packed!.warnings.join('\n'), /mistaken\.js: "static interchangeable" is ignored/)
    }))
})
