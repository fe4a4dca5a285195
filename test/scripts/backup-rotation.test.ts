/** The command of the backup unit, with a stand-in for `upstart backup`. */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

const UNIT = join(import.meta.dirname, '../../scripts/deploy/upstart-peer-backup.service')

describe('the backup unit', () => {
  let directory: string
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-rotation-'))
  })
  afterEach(() => rmSync(directory, { recursive: true }))

  /** Returns the exit code, and the contents of each backup that is kept. */
  function backUp(contents: string, code: number): unknown[] {
    const [, command] = /^ExecStart=\/bin\/sh -ec 'cd \S+; (.*)'$/m.exec(readFileSync(UNIT, 'utf8'))!
    const standIns = `date() { echo Monday; }; upstart() { mkdir "$2"; printf ${contents} >"$2/data"; return ${code}; }`
    const { status } = spawnSync('sh', ['-ec', `${standIns}; ${command!.split('$$').join('$')}`], { cwd: directory })
    const names = readdirSync(directory).sort()
    return [status, ...names.map((name) => `${name}: ${readFileSync(join(directory, name, 'data'), 'utf8')}`)]
  }

  it('does not let an incomplete backup replace a complete one', () => {
    assert.deepEqual(backUp('first', 0), [0, 'Monday: first'])
    assert.deepEqual(backUp('partial', 1), [1, 'Monday: first', 'incomplete: partial'])
    assert.deepEqual(backUp('second', 0), [0, 'Monday: second'])
  })
})
