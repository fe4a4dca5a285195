import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, utimesSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { stampOf } from '../../../../node/base/startup/bundled-dependencies.ts'
import { currentHeaderOf } from '../../../../node/base/startup/prebuilt-programs.ts'

describe('a prebuilt program of a checkout', () => {
  let root: string
  before(() => {
    root = `${mkdtempSync(join(tmpdir(), 'prebuilt-'))}/`
  })
  after(() => rmSync(root, { recursive: true }))

  const changes: Record<string, (source: string) => void> = {
    'is edited': (source) => writeFileSync(source, 'a longer text'),
    'is replaced by an older file of the same size': (source) => utimesSync(source, 1, 1),
    'is deleted': (source) => rmSync(source)
  }
  for (const [what, change] of Object.entries(changes))
    it(`is not used after a source file ${what}`, () => {
      const source = join(root, 'source.ts')
      writeFileSync(source, 'text')
      const text = `//${JSON.stringify({ id: 'code', sources: { 'source.ts': stampOf(source) } })}\n`
      assert.equal(currentHeaderOf(text, root)?.id, 'code')
      change(source)
      assert.equal(currentHeaderOf(text, root), undefined)
    })
})
