import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pino } from 'pino'
import {
  type Problem,
  readProblems,
  recordRefusal,
  type SettingProblem,
  SettingProblems
} from '../../../../node/peer/config/setting-problems.ts'
import { PlacedRefusal, Refusal } from '../../../../src/errors.ts'

const MINUTE_MS = 60_000
const PROBLEM: Problem = { source: '--allow', value: '/x', grade: 'bad', cause: 'it is not there', fix: 'create it' }

describe('settings that do not work (SPEC J9)', () => {
  let directory: string
  let now: number
  let found: Problem[]
  let lines: string[]
  let problems: SettingProblems

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'settings-'))
    now = Date.parse('2030-01-01T00:00:00Z')
    found = []
    lines = []
    const log = pino({}, { write: (line) => void lines.push((JSON.parse(line) as { msg: string }).msg) })
    problems = new SettingProblems({ directory, log, now: () => now })
    problems.add(() => found)
  })
  afterEach(async () => await rm(directory, { recursive: true }))

  it('J9: a problem is logged immediately, after 1 and 10 minutes, then hourly, and when it is resolved', () => {
    found = [PROBLEM]
    const logged: number[] = []
    for (let minute = 0; minute <= 200; minute++) {
      const before = lines.length
      problems.poll()
      if (lines.length > before) logged.push(minute)
      now += MINUTE_MS
    }
    assert.deepEqual(logged, [0, 1, 10, 60, 120, 180])
    assert.equal(lines[0], '--allow /x: it is not there; create it')
    found = []
    problems.poll()
    assert.equal(lines.at(-1), '--allow /x works now')
  })

  it('J9: a problem that comes and goes every minute does not flood the log', () => {
    for (let minute = 0; minute < 60; minute++) {
      found = minute % 2 === 0 ? [PROBLEM] : []
      problems.poll()
      now += MINUTE_MS
    }
    assert.equal(lines.filter((line) => line.endsWith('create it')).length, 3)
    assert.equal(lines.filter((line) => line.endsWith('works now')).length, 3)
  })

  it('J9: the list has the current problems with their start times, and the data directory has the same list', () => {
    found = [PROBLEM]
    const since = new Date(now).toISOString()
    assert.deepEqual(problems.poll(), [{ ...PROBLEM, since }])
    now += MINUTE_MS
    found = [{ ...PROBLEM, cause: 'it is a socket' }]
    assert.deepEqual(problems.poll(), [{ ...PROBLEM, cause: 'it is a socket', since }])
    assert.deepEqual(readProblems(directory), problems.poll())
    found = []
    assert.deepEqual(problems.poll(), [])
    assert.ok(!existsSync(join(directory, 'problems.json')))
    assert.deepEqual(readProblems(directory), [])
  })

  it('J9: the reason for a failed start is recorded, together with the setting that it concerns', () => {
    const refusal = new PlacedRefusal('Usage', '--ticket /t', 'cannot be read: there is no such file', {
      fix: 'give another; or none'
    })
    recordRefusal(directory, refusal, pino({ level: 'silent' }))
    const [{ since, ...found }] = readProblems(directory) as [SettingProblem]
    const cause = 'Usage: cannot be read: there is no such file'
    assert.deepEqual(found, { source: '--ticket', value: '/t', grade: 'bad', cause, fix: 'give another; or none' })
    recordRefusal(directory, new Refusal('NotAdmitted', 'no ticket; ask for one'), pino({ level: 'silent' }))
    assert.deepEqual([readProblems(directory)[0]!.source, readProblems(directory)[0]!.value], ['start', ''])
    assert.ok(Date.parse(since) > 0)
  })
})
