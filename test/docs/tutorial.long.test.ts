/** Checks the tutorial: its files compile, and its commands run in order on a real peer and print what it shows. */
import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { isAsShown, shell } from './pages.ts'
import { changed, Reader } from './reader.ts'

const ROOT = resolve(import.meta.dirname, '../..')
const PAGE = 'docs/guides/class.md'

describe(PAGE, function () {
  this.timeout(600_000)
  let reader: Reader
  before(async () => {
    reader = await Reader.begin(PAGE, {
      awaited: /^upstart (status|call \w+ (get|has|authorOf))\b/,
      ports: []
    })
  })
  after(() => reader.close())

  it('its commands print what it shows', async () => {
    const blocks = await reader.follow()
    const shown = blocks.find(({ text }) => text.startsWith('export default class Notes'))!
    const written = await readFile(join(reader.directory, 'notes/v1/notes.ts'), 'utf8')
    for (const line of shown.text.split('\n')) assert(line.trim() === '…' || written.includes(`${line}\n`), line)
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
