import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { resolve } from 'node:path'

const EXAMPLES = resolve(import.meta.dirname, '../../../examples')

describe('the examples of real servers', () => {
  for (const example of ['etcd', 'redis', 'postgres'])
    it(`${example} has at most 30 lines of at most 120 characters in all its files, apart from comments and blank lines`, () => {
      const lines = globSync(`${EXAMPLES}/${example}/**/*.{ts,js,sh,py}`)
        .flatMap((file) => readFileSync(file, 'utf8').split('\n'))
        .filter((line) => !/^\s*(\/\/|#|$)/.test(line))
      assert.ok(lines.length > 0 && lines.length <= 30, `it has ${lines.length} lines`)
      assert.deepEqual(
        lines.filter((line) => line.length > 120),
        []
      )
    })
})
