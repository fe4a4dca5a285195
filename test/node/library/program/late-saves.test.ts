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

  it('lasts until a file of the data changes', async () => {
    const waiting = awaitLateSave(root, ['data'], unsaved())
    assert.equal(await isWaiting(waiting), true)
    const timer = setInterval(() => writeFileSync(join(root, 'data/notes.json'), '[1]'), 10)
    await waiting.finally(() => clearInterval(timer))
  })

  it('is left out if a file has changed since the write began', async () => {
    assert.equal(await isWaiting(awaitLateSave(root, ['data'], { beganAt: 0, endedAt: Date.now() })), false)
  })

  it('is left out for a service with a database, and long after the write', async () => {
    assert.equal(await isWaiting(awaitLateSave(root, ['data', 'missing'], { ...unsaved(), endedAt: 0 })), false)
    using database = new DatabaseSync(join(root, 'data/shop'))
    database.exec('CREATE TABLE notes (text)')
    assert.equal(await isWaiting(awaitLateSave(root, ['data'], unsaved())), false)
  })
})
