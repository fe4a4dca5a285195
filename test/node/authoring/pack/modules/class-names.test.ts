import assert from 'node:assert/strict'
import { mkdtemp, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { listEditedFiles } from '../../../../../node/authoring/pack/checks/edited-sources.ts'
import { buildModules } from '../../../../../node/authoring/pack/modules/build.ts'
import { removeDirectory } from '../../../../harness/removal.ts'

const SCRIPT = '\nvar Widget = class _Widget {\n};\n'
const SOURCES = {
  'former.ts': 'export default class Notes { static first = new Notes() }',
  'notes.ts': `import Former from './former.ts'
export default class Notes extends Former {}
export { Former }
export const script = \`${SCRIPT}\``
}

describe('the classes that the bundler renames', function () {
  this.timeout(30_000)
  let directory: string
  let built: string
  const load = async () => {
    await writeFile(join(directory, 'built.mjs'), built)
    return await import(pathToFileURL(join(directory, 'built.mjs')).href)
  }
  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-names-'))
    for (const [name, text] of Object.entries(SOURCES)) await writeFile(join(directory, name), text)
    built = new TextDecoder().decode((await buildModules(directory, ['./notes.ts'])).get('notes.js'))
  })
  after(() => removeDirectory(directory))

  it('keep their names, and a string that looks like such a class stays unchanged', async () => {
    const { default: Notes, Former, script } = await load()
    assert.deepEqual([Notes.name, Former.name, script], ['Notes', 'Notes', SCRIPT])
  })

  it('do not count as edits of a version that upstart-peer 0.10.0 has packed', async () => {
    const earlier = built.replaceAll(/ static \{ Object.*/g, '')
    assert.notEqual(earlier, built)
    assert.deepEqual(await listEditedFiles(directory, './notes.ts', Buffer.from(earlier)), [])
  })
})
