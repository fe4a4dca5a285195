/** Checks the guide for classes: its files compile, and its commands run in order on a practice fleet and print what it shows. */
import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { blocksOf, commandsOf, isAsShown, readPage, shell } from './pages.ts'
import { changed, Reader } from './reader.ts'

const ROOT = resolve(import.meta.dirname, '../..')
const PAGE = 'docs/guides/class.md'

describe(PAGE, function () {
  this.timeout(600_000)
  let reader: Reader
  before(async () => {
    reader = await Reader.begin(PAGE, {
      awaited: /^upstart status\b/,
      ports: []
    })
  })
  after(() => reader.close())

  it('its commands print what it shows', async () => {
    const blocks = blocksOf(readPage(PAGE))
    const [setup, ...rest] = blocks
    assert.deepEqual(
      commandsOf(setup!).map(({ command }) => command),
      ['upstart fleet new app', 'upstart host add admin@app-1 admin@app-2 admin@app-3']
    )
    const [practice] = /upstart fleet new app --local \d/.exec(readPage(PAGE))!
    await reader.followBlocks([{ ...setup!, text: `$ ${practice}\n…` }, ...rest])
    const shown = blocks.find(({ text }) => text.startsWith('export default class Notes'))!
    const written = await readFile(join(reader.directory, 'notes/v1/notes.ts'), 'utf8')
    for (const line of shown.text.split('\n')) assert(line.trim() === '…' || written.includes(`${line}\n`), line)
  })

  it('the model in docs/reference/check.md describes its version 2', async () => {
    const blocks = blocksOf(readPage('docs/reference/check.md'))
    await reader.write(blocks.find(({ text }) => text.startsWith('// notes/v2/models.ts'))!)
    const path = join(reader.directory, 'notes/v2/upgrade.ts')
    const object = "       object: './notes.ts',"
    await writeFile(path, changed(await readFile(path, 'utf8'), `${object}\n+      spec: './notes-spec.ts',`))
    const command = 'upstart check notes/v2 --parent notes/v1.upgrade --effort short'
    const { code, text } = await shell(command, reader.directory, reader.environment)
    assert.equal(code, 0, text)
    assert.match(text, /^put@1 +mutator +direct +delegated/m)
  })

  it('its files compile', async () => {
    const { compilerOptions } = JSON.parse(await readFile(join(ROOT, 'tsconfig.json'), 'utf8'))
    const config = { compilerOptions: { ...compilerOptions, rootDir: '/', types: ['node'] }, include: ['notes'] }
    await writeFile(join(reader.directory, 'tsconfig.json'), JSON.stringify(config))
    const { code, text } = await shell('tsc --singleThreaded -p .', reader.directory, reader.environment)
    assert.equal(code, 0, text)
  })

  it('the comparison with the real output fails if the page has one extra letter', () => {
    assert(isAsShown('a … c\n…\ne', 'a b c\nd\nd\ne'))
    assert(isAsShown('a\n…\ne', 'a\ne'))
    assert(!isAsShown('a … c\n…\ne', 'a b c\nd\nd\nee'))
    assert(!isAsShown('a.c', 'abc'))
    assert(!isAsShown('a', 'a\nb'))
    assert(!isAsShown('', 'a'))
  })

  it('a patch that matches nowhere or twice is rejected', () => {
    assert.equal(changed('a\nb\nc\n', ' a\n-b\n+d\n…\n-c'), 'a\nd\n')
    assert.throws(() => changed('a\nb\n', '-c\n+d'), /found once/)
    assert.throws(() => changed('a\na\n', '-a\n+d'), /found once/)
  })
})
