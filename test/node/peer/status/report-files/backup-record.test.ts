import assert from 'node:assert/strict'
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import {
  findBackupProblem,
  readBackupRecord,
  recordRestoredBackup,
  withBackupRecord
} from '../../../../../node/peer/status/report-files/backup-record.ts'
import { storeFile } from '../../../../../node/peer/store/data-directory.ts'
import { Refusal } from '../../../../../src/errors.ts'

const HOUR_MS = 3_600_000
const DAY_MS = 24 * HOUR_MS

describe('the record of backups (SPEC D34)', () => {
  let data: string
  let now: number
  const backUp = (everyMs?: number, failure?: Error) =>
    withBackupRecord({ data, everyMs, warn: assert.fail, now: () => now }, async () => {
      if (failure !== undefined) throw failure
    })
  const problemAfter = (ms: number) => findBackupProblem(readBackupRecord(data), now + ms)[0]
  beforeEach(() => {
    data = mkdtempSync(join(tmpdir(), 'upstart-backups-'))
    writeFileSync(storeFile(data), '')
    now = Date.UTC(2030, 0)
  })
  afterEach(() => rmSync(data, { recursive: true }))

  it('declared backups are overdue after one and a half intervals, even after a manual backup', async () => {
    await backUp(DAY_MS)
    assert.equal(problemAfter(35 * HOUR_MS), undefined)
    assert.partialDeepStrictEqual(problemAfter(40 * HOUR_MS), { kind: 'backup', since: '2030-01-02T12:00:00.000Z' })
    now += 40 * HOUR_MS
    await backUp()
    assert.deepEqual([problemAfter(0), problemAfter(2 * DAY_MS)?.kind], [undefined, 'backup'])
  })

  it('a failure is a problem until the next good backup, even if there has never been one', async () => {
    await assert.rejects(backUp(DAY_MS, new Error('no space left')), /no space left/)
    assert.partialDeepStrictEqual(problemAfter(0), { facts: { hasFailed: true }, detail: 'no space left' })
    await backUp(DAY_MS)
    assert.equal(problemAfter(0), undefined)
    await assert.rejects(backUp(undefined, new Refusal('Usage', 'it already exists')))
    assert.equal(problemAfter(0), undefined, 'a mistyped manual command')
  })

  it('undeclared backups are expected only if they were made at regular intervals', async () => {
    const backUpAfter = async (...hours: number[]) => {
      for (const gap of hours) {
        now += gap * HOUR_MS
        await backUp()
      }
      return problemAfter(365 * DAY_MS)?.kind
    }
    assert.equal(await backUpAfter(0, 0.1, 0.1, 0.1), undefined)
    assert.equal(await backUpAfter(50, 2, 300), undefined)
    assert.equal(await backUpAfter(24, 23.5, 24.7), 'backup')
  })

  it('a restored backup is the last good one, unless a later one is known', async () => {
    const restore = () => recordRestoredBackup(data, new Date(now - DAY_MS).toISOString(), assert.fail)
    restore()
    assert.deepEqual(readBackupRecord(data), { goodAt: [now - DAY_MS] })
    await backUp()
    restore()
    assert.equal(readBackupRecord(data).goodAt.at(-1), now)
  })

  it('a damaged record is replaced, and a directory without a peer gets none', async () => {
    writeFileSync(join(data, 'backups.json'), '{"goodAt":')
    assert.equal(problemAfter(0), undefined)
    await backUp()
    assert.deepEqual(readBackupRecord(data), { goodAt: [now] })
    for (const name of readdirSync(data)) rmSync(join(data, name))
    await assert.rejects(backUp(DAY_MS, new Refusal('Usage', 'no peer')))
    assert.deepEqual(readdirSync(data), [])
  })
})
