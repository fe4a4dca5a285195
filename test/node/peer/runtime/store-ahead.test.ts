/** Tests that a background migration that cannot finish falls back to migrating the whole state (SPEC H15). */
import assert from 'node:assert/strict'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { Encoded } from '../../../../node/base/encoding/encoded-value.ts'
import { filesOf, ObjectState, STATE_FILE } from '../../../../node/base/sqlite/object-state.ts'
import { RESERVED } from '../../../../node/library/forms/side-rows.ts'
import { Transform } from '../../../../node/peer/runtime/transform.ts'
import type { Value } from '../../../../src/versions/author-api.ts'
import { FORM_MARK } from '../../../../src/versions/form-methods.ts'
import { CHAIN_SPACE, simulationSpace } from '../../../../src/versions/state-store.ts'
import { Place } from '../processes/fixture.ts'

/** Returns the databases that `code` uses. */
async function openedBy(code: () => Promise<unknown>): Promise<Set<DatabaseSync>> {
  const { exec } = DatabaseSync.prototype
  const opened = new Set<DatabaseSync>()
  DatabaseSync.prototype.exec = function (sql) {
    opened.add(this)
    return exec.call(this, sql)
  }
  try {
    await code()
  } finally {
    DatabaseSync.prototype.exec = exec
  }
  return opened
}

describe('host: background migration', () => {
  let place: Place
  let transform: Transform
  let opened: Set<DatabaseSync>

  function write(attempt: number, entries: [space: string, key: string, value: Value][]): void {
    const state = new ObjectState(place.attempt(attempt))
    state.begin()
    for (const [space, key, value] of entries) state.space(space).put(key, value)
    state.commit()
    state.close()
  }
  function entriesOf(attempt: number): [string, Value][] {
    const state = new ObjectState(place.attempt(attempt))
    const entries = [...state.space('object').entries()]
    state.close()
    return entries
  }

  beforeEach(async () => {
    place = new Place()
    write(1, [['object', 'row/1', { value: 1 }]])
    mkdirSync(filesOf(place.attempt(1), 'object'), { recursive: true })
    const outward = { log: () => undefined, progress: () => undefined }
    transform = await Transform.warm(place.transform('host/rows-transform', 1, 2), outward)
    await transform.copyApart(0, false)
    await transform.copyApart(0, true)
    opened = await openedBy(() => transform.convertAhead(0))
  })
  afterEach(() => place.remove())

  it('H15 a full disk while the last changes are applied does not fail the migration of the whole state', async () => {
    const output = [...opened].find((one) => one.location() === join(place.attempt(2), STATE_FILE))!
    output.exec('PRAGMA max_page_count = 20')
    const { bytes } = Encoded.of(new Uint8Array(1_000_000))
    await assert.rejects(transform.follow({ entries: [['object', 'large', bytes]], left: 0 }), /full/)
    await transform.run(0)
    assert.deepEqual(entriesOf(2), [['row/1', { value: 1, twice: 2 }]])
  })

  it('H15 writes by callers of the new version are kept if the future adapter starts during the migration', async () => {
    const written: [string, string, Value][] = [
      [CHAIN_SPACE, 'started/2', true],
      [simulationSpace(2), FORM_MARK, 1],
      ['object', `${RESERVED}2/1/row/1`, { value: 1, twice: 7 }]
    ]
    write(1, written)
    const changes = written.map(([space, key, value]): [string, string, Uint8Array] => [
      space,
      key,
      Encoded.of(value).bytes
    ])
    await transform.follow({ entries: changes, left: 0 })
    await transform.run(0, true)
    assert.deepEqual(entriesOf(2), [['row/1', { value: 1, twice: 7 }]])
  })
})
