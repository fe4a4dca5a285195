/** Checks that the code in docs/tasks/replication.md matches examples/seats, which test/examples/seats runs. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { blocksOf } from './pages.ts'

const ROOT = resolve(import.meta.dirname, '../..')

describe('docs/tasks/replication.md', () => {
  it("quotes the example's files verbatim and in order", () => {
    const shown = blocksOf(readFileSync(join(ROOT, 'docs/tasks/replication.md'), 'utf8')).flatMap(({ text, line }) => {
      const [, path, code] = /^\/\/ (examples\/\S+)\n([\s\S]*)$/.exec(text) ?? []
      if (path === undefined) return []
      let source = readFileSync(join(ROOT, path), 'utf8')
      for (const part of code!.split('\n…\n')) {
        const at = source.indexOf(`${part}\n`)
        assert(at >= 0, `docs/tasks/replication.md:${line}: ${path} does not have, or not there:\n${part}`)
        source = source.slice(at + part.length)
      }
      return [path]
    })
    assert.deepEqual(shown, [
      'examples/seats/v1/seats.ts',
      'examples/seats/v1/upgrade.ts',
      'examples/seats/page.ts',
      'examples/seats/v2/seats.ts',
      'examples/seats/v2/upgrade.ts',
      'examples/seats/v1/owned-seats.ts'
    ])
  })
})
