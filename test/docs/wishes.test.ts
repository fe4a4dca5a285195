/** Checks that each of the fifteen wishes in docs/internals/testing.md names a test that exists. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'

const ROOT = resolve(import.meta.dirname, '../..')

describe('docs/internals/testing.md', () => {
  const page = readFileSync(join(ROOT, 'docs/internals/testing.md'), 'utf8')
  const rows = page.split('\n').filter((line) => /^\| \d+\. /.test(line))

  it('lists all fifteen wishes', () => {
    const numbers = rows.map((row) => Number(/^\| (\d+)\. /.exec(row)![1]))
    assert.deepEqual(
      numbers,
      Array.from({ length: 15 }, (_, index) => index + 1)
    )
  })

  for (const row of rows) {
    const [wish, , test] = row
      .slice(2, -2)
      .split(' | ')
      .map((cell) => cell.trim())
    it(`${wish}: its test exists`, () => {
      const [, file, title] = /^`([^`]+)`: (.+)$/.exec(test!)!
      const text = readFileSync(join(ROOT, file!), 'utf8')
      // The page quotes the test's title as it appears in the source.
      assert.ok(
        ["'", '`', '"'].some((quote) => text.includes(`it(${quote}${title}${quote},`)),
        `${file}: ${title}`
      )
    })
  }
})
