/** SPEC U9: a source that is not valid UTF-8 never reaches a bundle with replacement characters. */
import assert from 'node:assert/strict'
import { mkdtempSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { buildModules } from '../../../../../node/authoring/pack/modules/build.ts'
import { removeDirectory } from '../../../../harness/removal.ts'

describe('the encoding of sources', () => {
  let directory: string
  const build = (files: Record<string, string>, encoding: BufferEncoding = 'latin1') => {
    for (const [name, text] of Object.entries(files)) writeFileSync(join(directory, name), text, encoding)
    return buildModules(directory, ['./main.ts'])
  }

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-encoding-'))
  })
  afterEach(() => removeDirectory(directory))

  it('U9: a string in Latin-1 is refused with its file and line, also in an imported file', async () => {
    await assert.rejects(build({ 'main.ts': "// Zoë wrote this.\nexport const name = 'Müller'\n" }), {
      name: 'Malformed',
      message: /^main\.ts: line 2: .*UTF-8/
    })
    const main = "export { default } from './names.json'\n"
    await assert.rejects(build({ 'main.ts': main, 'names.json': '["Müller"]' }), { message: /^names\.json: line 1/ })
  })

  it('U9: such bytes in a comment, and a replacement character that the author wrote, are accepted', async () => {
    const commented = '/*! Zoë */\nexport const one = 1 // Müller\n'
    assert.ok((await build({ 'main.ts': commented })).has('main.js'))
    assert.ok((await build({ 'main.ts': "export const mark = '\u{fffd}'\n" }, 'utf8')).has('main.js'))
  })
})
