import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { removeFile, removeTree, removeTreeSync } from '../../../../node/base/files/removed-trees.ts'

for (const remove of [removeFile, removeTreeSync, removeTree])
  describe(remove.name, () => {
    let directory = ''
    beforeEach(() => {
      directory = mkdtempSync(join(tmpdir(), 'removed-'))
      mkdirSync(join(directory, 'target'))
      writeFileSync(join(directory, 'target/kept'), '')
    })
    afterEach(() => rmSync(directory, { recursive: true }))

    for (const target of ['target', 'missing'])
      it(`removes a symlink to "${target}", and nothing else`, async () => {
        symlinkSync(target, join(directory, 'symlink'))
        await remove(join(directory, 'symlink'))
        assert.deepEqual(readdirSync(directory, { recursive: true }), ['target', 'target/kept'])
      })
  })
