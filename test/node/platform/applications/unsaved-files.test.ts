import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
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
    for (const name of ['upload.png', 'server.log', 'a.bak']) writeFileSync(at('object', name), '')
    assert.deepEqual([await list(0), await list(Date.now() + 60_000)], [['upload.png'], []])
  })

  it('Y38: a draft of a running application does not count', async () => {
    for (const name of ['upload.png', 'draft']) writeFileSync(at('object', name), '')
    const listing = list(0, true)
    rmSync(at('object', 'draft'))
    assert.deepEqual(await listing, ['upload.png'])
  })
})
