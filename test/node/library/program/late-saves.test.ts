import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { awaitLateSave } from '../../../../node/library/program/late-saves.ts'

describe('Y5: the wait for a service that saves late', () => {
  let root: string
  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), 'upstart-late-'))
    mkdirSync(join(root, 'data'))
    writeFileSync(join(root, 'data/notes.json'), '[]')
  })
  afterEach(() => rmSync(root, { recursive: true }))

  /** Every file is older than such a write. */
  const unsaved = () => ({ beganAt: Date.now() + 50, endedAt: Date.now() })
  const isWaiting = (waiting: Promise<void>) => Promise.race([waiting.then(() => false), nextTurn(true)])

  const wait = (write = unsaved(), startedAt = Infinity) => awaitLateSave(root, ['data', 'missing'], write, startedAt)
  const createDatabase = () => {
    using database = new DatabaseSync(join(root, 'data/shop'))
    database.exec('CREATE TABLE notes (text)')
  }
  async function assertWaitsForSave(waiting: Promise<void>) {
    assert.equal(await isWaiting(waiting), true)
    const timer = setInterval(() => writeFileSync(join(root, 'data/notes.json'), '[1]'), 10)
    await waiting.finally(() => clearInterval(timer))
  }

  it('lasts until a file of the data changes', () => assertWaitsForSave(wait()))

  it('is left out if a file has changed since the write began, and long after the write', async () => {
    assert.equal(await isWaiting(wait({ beganAt: 0, endedAt: Date.now() }, 0)), false)
    assert.equal(await isWaiting(wait({ ...unsaved(), endedAt: 0 })), false)
  })

  it('is left out for a service with a database, unless it has lately saved another file', async () => {
    createDatabase()
    assert.equal(await isWaiting(wait()), false)
    await assertWaitsForSave(wait(unsaved(), 0))
  })
})
