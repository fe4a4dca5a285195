import assert from 'node:assert/strict'
import { existsSync, globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { RELEASED_PATHS } from '../../scripts/released-paths.ts'

const ROOT = join(import.meta.dirname, '../..')

describe('the paths that hosts know', () => {
  it('are exactly those that the units and the remote scripts name', () => {
    const files = globSync(join(ROOT, 'scripts/deploy/**'), { withFileTypes: true }).filter((one) => one.isFile())
    const text = files.map(({ parentPath, name }) => readFileSync(join(parentPath, name), 'utf8')).join('\n')
    const named = [...text.matchAll(/dist\/node\/([\w/-]+)\.js/g)].map(([, path]) => path)
    assert.equal(named.length, text.match(/\/[\w-]+\.js\b/g)!.length, 'a script names a module by another prefix')
    assert.deepEqual([...new Set(named)].sort(), Object.keys(RELEASED_PATHS).sort())
  })

  it('each lead to a module', () => {
    const missing = Object.values(RELEASED_PATHS).filter((module) => !existsSync(join(ROOT, 'node', `${module}.ts`)))
    assert.deepEqual(missing, [])
  })
})
