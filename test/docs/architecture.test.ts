/** Checks that the code which docs/internals/architecture.md names is declared where the page says. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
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
})
