import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { join } from 'node:path'

const DEPLOY = join(import.meta.dirname, '../../scripts/deploy')

describe('the shell scripts that run on hosts', () => {
  it('C64: pass shellcheck', function () {
    const { error, status, stdout } = spawnSync('shellcheck', ['install', 'remote.sh', 'remote-patch.sh'], {
      cwd: DEPLOY,
      encoding: 'utf8'
    })
    if (error !== undefined) return this.skip() // lacks: shellcheck
    assert.deepEqual([stdout, status], ['', 0])
  })
})
