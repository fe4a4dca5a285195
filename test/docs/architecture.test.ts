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

  it('each step of the four paths names a declaration', () => {
    const paths = page.split(/^## /m).find((section) => section.startsWith('Four paths'))!
    assert.equal(paths.match(/^1\. /gm)?.length, 4)
    const unchecked = paths.match(/^\d\. .*/gm)!.filter((step) => step.match(MENTION) === null)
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
    for (const parent of ['node/peer', 'node/platform']) {
      const table = tables.find((text) => text.includes(`---|\n| \`${parent}/`)) ?? ''
      const rows = [...table.matchAll(/^\| `[\w/]+\/([\w-]+)` \|/gm)].map(([, name]) => name)
      assert.deepEqual(rows.sort(), listFolders(parent).sort(), parent)
    }
  })

  for (const parent of ['src', 'node'])
    it(`the tree names every folder of ${parent}`, () => {
      const [branch] = new RegExp(`^${parent}/.*\n(  .*\n)+`, 'm').exec(page)!
      const names = [...branch.matchAll(/^ {2}([\w-]+)\//gm)].map(([, name]) => name)
      assert.deepEqual(names.sort(), listFolders(parent).sort())
    })

  it('the files that the page places in a folder are in that folder', () => {
    const lists = [...page.matchAll(/((?:`[\w/-]+\.ts`(?:, | and )?)+) in `([\w-]+\/[\w/-]+)`/g)]
    assert.ok(lists.length > 0)
    const paths = lists.flatMap(([, names, folder]) => names!.match(/[\w/-]+\.ts/g)!.map((name) => join(folder!, name)))
    const missing = paths.filter((path) => !existsSync(join(ROOT, path)))
    assert.deepEqual(missing, [])
  })
})
