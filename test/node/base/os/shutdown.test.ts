import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { findShutdown } from '../../../../node/base/os/shutdown.ts'

describe('finding a shutdown (SPEC X24)', () => {
  let root: string
  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), 'upstart-shutdown-'))
    for (const name of ['system', 'shutdown']) mkdirSync(join(root, 'run/systemd', name), { recursive: true })
  })
  afterEach(() => rmSync(root, { recursive: true }))
  const find = (systemctl = 'running', busctl = 'b false') =>
    findShutdown({ root, query: ([program]) => ({ output: program === 'busctl' ? busctl : systemctl }) })

  it('X24: every schedule counts, except for a mere warning', () => {
    const file = join(root, 'run/systemd/shutdown/scheduled')
    const schedules = {
      'USEC=60000000\nMODE=reboot\n': 'a reboot is scheduled for 1970-01-01T00:01:00Z',
      'USEC=60000000\nMODE=poweroff\n': 'a shutdown is scheduled for 1970-01-01T00:01:00Z',
      'USEC=60000000\nMODE=dry-reboot\n': undefined,
      damaged: 'a shutdown is scheduled'
    }
    for (const [content, text] of Object.entries(schedules)) {
      writeFileSync(file, content)
      assert.deepEqual([find()?.text, find()?.evidence], [text, text && content])
    }
    assert.equal(find('stopping')?.state, 'begun')
    rmSync(file)
    mkdirSync(file)
    assert.equal(find()?.state, 'unknown')
  })

  it('X24: a shutdown has begun if systemd or logind says so, and is unknown if systemd does not respond', () => {
    const states = [find(), find('degraded', ''), find('stopping', ''), find('running', 'b true'), find('')]
    assert.deepEqual(
      states.map((one) => one?.state),
      [undefined, undefined, 'begun', 'begun', 'unknown']
    )
    rmSync(join(root, 'run/systemd/system'), { recursive: true })
    assert.equal(find(''), undefined)
  })
})
