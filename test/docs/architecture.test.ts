/** Checks that the code which docs/internals/architecture.md names is where the page says, and that its folder tables are complete. */
import assert from 'node:assert/strict'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'

const ROOT = resolve(import.meta.dirname, '../..')
const read = (file: string): string => readFileSync(join(ROOT, file), 'utf8')

/** Matches "`name` in `file`" and "`Class.method` in `file`". */
const MENTION = /`(\w+)(?:\.(#?\w+))?` in `(\w+\/[^`]+\.ts)`/g

/** An import, a call or a comment does not count, because those stay behind when a declaration moves. */
function isDeclared(source: string, name: string, method: string | undefined): boolean {
  const start = source.search(new RegExp(`^(export )?(async )?(class|function|const|type|interface) ${name}\\b`, 'm'))
  if (start === -1) return false
  if (method === undefined) return true
  const body = source.slice(start, source.indexOf('\n}\n', start))
  return new RegExp(`^  (async )?${method}[(<]`, 'm').test(body)
}

function listFolders(parent: string): string[] {
  const entries = readdirSync(join(ROOT, parent), { withFileTypes: true })
  return entries.filter((entry) => entry.isDirectory()).map(({ name }) => name)
}

describe('docs/internals/architecture.md', () => {
  const page = read('docs/internals/architecture.md')

  it('opens with four paths, in which each step names a declaration', () => {
    const opening = page.split(/^## /m)[1]!
    assert.equal(opening.match(/^1\. /gm)?.length, 4)
    const unchecked = opening.match(/^\d\. .*/gm)!.filter((step) => step.match(MENTION) === null)
    assert.deepEqual(unchecked, [])
  })

  it('each named type, function or method is declared in its file', () => {
    const stale = [...page.matchAll(MENTION)]
      .filter(([, name, method, file]) => !isDeclared(read(file!), name!, method))
      .map(([mention]) => mention)
    assert.deepEqual(stale, [])
  })

  it('a table of the roles of folders has a row for each folder of its parent', () => {
    const tables = page.match(/^\| Folder \| Role \|\n(\|.*\n)+/gm)!
    for (const parent of ['src/overlay/rollout', 'src/spec', 'node/peer/daemon']) {
      const table = tables.find((text) => text.includes(`---|\n| \`${parent}/`)) ?? ''
      const rows = [...table.matchAll(/^\| `[\w/]+\/([\w-]+)` \|/gm)].map(([, name]) => name)
      assert.deepEqual(rows.sort(), listFolders(parent).sort(), parent)
    }
  })

  it('the places where code runs name every folder of node', () => {
    const [places] = /^### The five places where code runs\n[\s\S]*?^Four large folders/m.exec(page)!
    const missing = listFolders('node').filter((name) => !places.includes(`\`${name}\``))
    assert.deepEqual(missing, [])
  })

  it('the table of subfolders names every subfolder', () => {
    const [table] = /^\| Folder \| Subfolders \|\n(\|.*\n)+/m.exec(page)!
    const rows = [...table.matchAll(/^\| `(.+?)` \| (.*)/gm)]
    assert.equal(rows.length, 4)
    const missing = rows.flatMap(([, parent, text]) =>
      listFolders(parent!)
        .filter((name) => !text!.includes(`\`${name}\``))
        .map((name) => `${parent}/${name}`)
    )
    assert.deepEqual(missing, [])
  })

  it('the files that the page places in a folder are in that folder', () => {
    const lists = [...page.matchAll(/((?:`[\w/-]+\.ts`(?:, | and )?)+) in `([\w-]+\/[\w/-]+)`/g)]
    assert.ok(lists.length > 0)
    const paths = lists.flatMap(([, names, folder]) => names!.match(/[\w/-]+\.ts/g)!.map((name) => join(folder!, name)))
    const missing = paths.filter((path) => !existsSync(join(ROOT, path)))
    assert.deepEqual(missing, [])
  })
})
