import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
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

  it('C66: the peer can read the settings of a timer, and installing the same timer again does not forget its missed runs', () => {
    const root = mkdtempSync(join(tmpdir(), 'timer-'))
    const file = join(root, 'job/timer.json')
    const script = `umask 077; . ./remote.sh; . ./remote-patch.sh; job=$1/job timer=$1/unit; systemctl() { :; }; install_timer 03:00 "$2"`
    const install = (withinMs: number, since: number): number => {
      const settings = JSON.stringify({ every: '03:00', withinMs, since })
      execFileSync('sh', ['-e', '-c', script, 'sh', root, settings], { cwd: DEPLOY })
      return (JSON.parse(readFileSync(file, 'utf8')) as { since: number }).since
    }
    try {
      assert.deepEqual([install(60_000, 1), install(60_000, 2), install(90_000, 3)], [1, 1, 3])
      assert.deepEqual([statSync(join(root, 'job')).mode & 0o777, statSync(file).mode & 0o777], [0o755, 0o644])
    } finally {
      rmSync(root, { recursive: true })
    }
  })
})
