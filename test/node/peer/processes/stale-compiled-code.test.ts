import assert from 'node:assert/strict'
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { dropStaleCompiledCode, MAX_STALE_MODULES } from '../../../../node/peer/processes/stale-compiled-code.ts'
import { removeDirectory } from '../../../harness/removal.ts'

describe('the compile cache of hosted processes', () => {
  it('is emptied once it holds too many deleted modules, however many modules are in use', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'upstart-stale-'))
    const cache = join(directory, 'compiled')
    const cached = join(cache, 'code')
    const modules = Array.from({ length: 2 * MAX_STALE_MODULES }, (_, at) => join(directory, `${at}.js`))
    try {
      for (const module of modules) {
        writeFileSync(module, '')
        await dropStaleCompiledCode(cache, module)
        if (module === modules[0]) writeFileSync(cached, '')
      }
      for (const module of modules.slice(0, MAX_STALE_MODULES)) {
        assert.equal(existsSync(cached), true)
        rmSync(module)
        await dropStaleCompiledCode(cache, modules.at(-1)!)
      }
      assert.equal(existsSync(cached), false)
      writeFileSync(cached, '')
      await dropStaleCompiledCode(cache, modules.at(-1)!)
      assert.equal(existsSync(cached), true, 'the count starts again')
    } finally {
      removeDirectory(directory)
    }
  })
})
