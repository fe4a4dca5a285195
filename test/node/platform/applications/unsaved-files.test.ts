import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { filesOf, ObjectState } from '../../../../node/base/sqlite/object-state.ts'
import { writeMigration } from '../../../../node/platform/applications/sandbox/application-record.ts'
import { holdsData } from '../../../../node/platform/applications/sandbox/statefulness.ts'
import listUnsavedFiles from '../../../../node/platform/applications/sandbox/unsaved-files.ts'

describe('what the peer holds for an application', () => {
  let attemptDirectory: string
  const at = (space: string, name = '') => join(filesOf(attemptDirectory, space), name)
  const holds = (): boolean => {
    using state = new ObjectState(attemptDirectory)
    return holdsData(attemptDirectory, state)
  }
  const list = (copiedAt: number, isRunning = false) =>
    listUnsavedFiles({ attemptDirectory, scratch: ['*.bak'], copiedAt, isRunning })

  beforeEach(() => {
    attemptDirectory = mkdtempSync(join(tmpdir(), 'unsaved-'))
    for (const space of ['object', 'so-1']) mkdirSync(at(space), { recursive: true })
  })
  afterEach(() => rmSync(attemptDirectory, { recursive: true }))

  it('Y38: only a recorded version without "data" holds none', () => {
    assert.equal(holds(), true)
    writeMigration(at('object'), { archive: 'a', data: ['media/'] })
    assert.equal(holds(), true)
    writeMigration(at('object'), { archive: 'a', data: [] })
    assert.equal(holds(), false)
  })

  const writes = {
    'a file': () => writeFileSync(at('so-1', 'ids'), ''),
    'an entry': () => {
      using state = new ObjectState(attemptDirectory)
      state.begin()
      state.space('so-1').put('id', 1)
      state.commit()
    }
  }
  for (const [what, write] of Object.entries(writes))
    it(`Y38: ${what} of an adapter is data, also if it is written during the overlap`, async () => {
      writeMigration(at('object'), { archive: 'a', data: [] })
      write()
      assert.equal(holds(), true)
      assert.equal((await list(Date.now())).length, 1)
    })

  it('Y38: a file is unsaved if it is not scratch, and was written after the last copy had begun', async () => {
    for (const name of ['upload.png', 'server.pid', 'a.bak']) writeFileSync(at('object', name), '')
    assert.deepEqual([await list(0), await list(Date.now() + 60_000)], [['upload.png'], []])
  })

  describe('the lines that are logged during an overlap', () => {
    const handOver = () => {
      const successor = join(attemptDirectory, 'next')
      return listUnsavedFiles({ attemptDirectory, scratch: [], copiedAt: 0, isRunning: false, successor })
    }
    const next = (name = '') => join(filesOf(join(attemptDirectory, 'next'), 'object'), name)
    beforeEach(() => mkdirSync(next(), { recursive: true }))

    const LONG = 'ann paid 1\n'.repeat(200_000)
    for (const [what, old, current, merged] of [
      ['follow those of the new version', 'a\nbob 1\n', 'a\nbob 2\n', 'a\nbob 2\nbob 1\n'],
      ['are found in a large log', `${LONG}bob\n`, `${LONG}eve\n`, `${LONG}eve\nbob\n`],
      ['are not invented', 'a\nb', 'a\nb\nc\n', 'a\nb\nc\n'],
      ['complete a line that was being written', 'a\nbob\n', 'a\nbo', 'a\nbob\n'],
      ['begin a log that the new version lacks', 'a\n', undefined, 'a\n']
    ] as const)
      it(`Y38: they ${what}, and only once`, async () => {
        writeFileSync(at('object', 'payments.log'), old)
        if (current !== undefined) writeFileSync(next('payments.log'), current)
        assert.deepEqual([await handOver(), await handOver()], [[], []])
        assert.ok(readFileSync(next('payments.log'), 'utf8') === merged)
      })

    it('Y38: they are unsaved if the new version has no place for the log', async () => {
      mkdirSync(at('object', 'log'))
      writeFileSync(at('object', 'log/payments.log'), 'a\n')
      assert.deepEqual(await handOver(), ['log/payments.log'])
    })
  })

  it('Y38: a draft of a running application does not count', async () => {
    for (const name of ['upload.png', 'draft']) writeFileSync(at('object', name), '')
    const listing = list(0, true)
    rmSync(at('object', 'draft'))
    assert.deepEqual(await listing, ['upload.png'])
  })
})
