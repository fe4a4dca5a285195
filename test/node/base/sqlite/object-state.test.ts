/** The key-value store of an object, including its behaviour when the disk fails (SPEC H3, V8). */
import assert from 'node:assert/strict'
import { existsSync, mkdirSync, mkdtempSync, rmSync, statSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync, StatementSync } from 'node:sqlite'
import { decode } from '../../../../node/base/encoding/cbor.ts'
import { lacksSpace } from '../../../../node/base/os/system-errors.ts'
import { ChangedKeys } from '../../../../node/base/sqlite/changed-keys.ts'
import { ObjectState, STATE_FILE } from '../../../../node/base/sqlite/object-state.ts'

/** Opens a state that behaves as if its disk were nearly full. */
function onFullDisk(directory: string): ObjectState {
  const { exec } = DatabaseSync.prototype
  let database: DatabaseSync | undefined
  DatabaseSync.prototype.exec = function (sql) {
    database = this
    return exec.call(this, sql)
  }
  try {
    return new ObjectState(directory)
  } finally {
    DatabaseSync.prototype.exec = exec
    database?.exec('PRAGMA max_page_count = 20')
  }
}

describe('host: state', () => {
  let directory: string
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-state-'))
  })
  afterEach(() => rmSync(directory, { recursive: true }))

  it('V8 when the disk refused a write, no later write of that group becomes durable', () => {
    const state = onFullDisk(directory)
    const space = state.space('object')
    state.begin()
    space.put('kept', 1)
    state.commit()
    state.begin()
    state.savepoint()
    space.put('before', 1)
    assert.throws(() => space.put('large', new Uint8Array(1_000_000)), { name: 'NoSpace' })
    assert.throws(() => space.put('after', 1), { name: 'NoSpace' })
    assert.throws(() => space.delete('kept'), { name: 'NoSpace' })
    state.rollback()
    assert.throws(() => state.savepoint(), { name: 'NoSpace' })
    assert.throws(() => state.commit(), { name: 'NoSpace' })
    state.drop()
    const again = new ObjectState(directory)
    assert.deepEqual([...again.space('object').entries()], [['kept', 1]])
    again.close()
  })

  it('H3 keys that contain NUL are kept, even if Node truncates text at a NUL', () => {
    const keys = ['a', 'a\0', 'a\0b', 'a\0c', 'b\0\0', 'c']
    const { all } = StatementSync.prototype
    // Imitate Node 24.0, 25.9 and 26.0, which truncate text at a NUL.
    const cut = (value: unknown) => (typeof value === 'string' ? value.split('\0')[0] : value)
    const cutting = function (this: StatementSync, ...given: never[]) {
      const cutRow = (row: object) => Object.fromEntries(Object.entries(row).map(([name, value]) => [name, cut(value)]))
      return (all as (...given: never[]) => object[]).apply(this, given).map(cutRow)
    }
    const state = new ObjectState(directory)
    try {
      Object.assign(StatementSync.prototype, { all: cutting })
      const space = state.space('object')
      state.begin()
      for (const key of keys) space.put(key, key)
      state.commit()
      const listed = (options?: object) => Array.from(space.entries(options), ([key, value]) => [key, value])
      assert.deepEqual(
        listed(),
        keys.map((key) => [key, key])
      )
      assert.deepEqual(listed({ prefix: 'a\0', after: 'a\0b' }), [['a\0c', 'a\0c']])
      const copy = new ObjectState(join(directory, 'copy'), { bulk: true })
      copy.copySpace(state, 'object')
      copy.close()
      const copied = new ObjectState(join(directory, 'copy'))
      assert.deepEqual(
        Array.from(copied.space('object').entries(), ([key]) => key),
        keys
      )
      copied.close()
    } finally {
      StatementSync.prototype.all = all
      state.close()
    }
  })

  it('V8 nothing is written outside of a transaction', () => {
    const state = new ObjectState(directory)
    assert.throws(() => state.space('object').put('x', 1))
    assert.throws(() => state.savepoint())
    state.close()
  })

  it('H15 if a copy is abandoned, change tracking does not start and its file is not kept', async () => {
    const state = new ObjectState(directory)
    state.begin()
    const listed = state.listChanges(true)
    // Wait until `listChanges` is waiting for the end of the transaction.
    await import('../../../../node/base/sqlite/changed-keys.ts')
    await new Promise(setImmediate)
    await state.listChanges(false)
    state.commit()
    await assert.rejects(listed, /abandoned/)
    assert.throws(() => state.changes(), /not being tracked/)
    state.close()
  })

  it('H15 changes are listed without waiting for a running call, whose writes are listed after it ends', async () => {
    const state = new ObjectState(directory)
    const store = state.space('object')
    const changes = () => state.changes().entries.map(([, key, value]) => [key, value && decode(value)])
    await state.listChanges(true)
    state.begin()
    for (const key of ['a', 'b']) store.put(key, 1)
    state.commit()
    state.begin()
    store.put('b', 2)
    assert.deepEqual(changes(), [['a', 1]])
    state.commit()
    state.begin()
    for (const key of ['b', 'c']) store.put(key, 3)
    assert.deepEqual(changes(), [])
    // The object stops without a commit.
    state.close()
    assert.deepEqual(changes(), [
      ['b', 2],
      ['c', null]
    ])
    state.drop()
  })

  it('D34 the file does not change during a backup, and the log shrinks afterwards', () => {
    let isBackedUp = true
    const state = new ObjectState(directory, { isBackedUp: () => isBackedUp })
    const sizeOf = (end: string): number => statSync(join(directory, STATE_FILE + end)).size
    const put = (key: string, bytes: number): void => {
      state.begin()
      state.space('object').put(key, new Uint8Array(bytes))
      state.commit()
    }
    const before = sizeOf('')
    for (const key of ['a', 'b']) put(key, 5_000_000)
    assert.equal(sizeOf(''), before)
    isBackedUp = false
    for (const key of ['c', 'd']) put(key, 1)
    assert.ok(sizeOf('') > 10_000_000 && sizeOf('-wal') < 9_000_000, `${sizeOf('')} and ${sizeOf('-wal')} bytes`)
    state.close()
  })

  it('H15 the list of changes is bounded by the length of its keys, too', () => {
    const changed = new ChangedKeys()
    for (let at = 0; at < 40_000; at++) changed.note('object', `${at}`.padEnd(1000))
    assert.throws(() => [...changed.take()], /too many/)
  })

  it('H15 a conversion that exceeds a quota fails for lack of space', function () {
    if (!existsSync('/dev/full')) return this.skip() // lacks: Linux
    const output = new ObjectState(directory, { bulk: true })
    // Make the probe for free space fail.
    symlinkSync('/dev/full', join(directory, 'room-trial'))
    const { run } = StatementSync.prototype
    StatementSync.prototype.run = () => {
      throw Object.assign(new Error('disk I/O error'), { errcode: 10 })
    }
    try {
      const isFull = (error: Error) => lacksSpace(error) && error.name === 'Error'
      assert.throws(() => output.space('object').put('x', 1), isFull)
    } finally {
      StatementSync.prototype.run = run
    }
    output.close()
  })

  it('entries of 1 KB take about their size', () => {
    const state = new ObjectState(directory, { bulk: true })
    for (let at = 0; at < 1000; at++) state.space('object').put(`${at}`, new Uint8Array(1000))
    state.close()
    const { size } = statSync(join(directory, STATE_FILE))
    assert.ok(size < 1.5e6, `${size} bytes`)
  })

  it('a file from a release with smaller pages opens unchanged, and its log has the same size limit', () => {
    const earlier = join(directory, 'earlier')
    mkdirSync(earlier)
    const file = new DatabaseSync(join(earlier, STATE_FILE))
    file.exec(`PRAGMA journal_mode = WAL;
      CREATE TABLE entry (space TEXT NOT NULL, key TEXT NOT NULL, value BLOB NOT NULL, PRIMARY KEY (space, key)) STRICT, WITHOUT ROWID;
      INSERT INTO entry VALUES ('object', 'kept', x'01');
      PRAGMA application_id = 0x55505354;
      PRAGMA user_version = 1;`)
    file.close()
    const logBytes = (place: string): number => {
      const state = new ObjectState(place)
      for (let at = 0; at < 20; at++) {
        state.begin()
        state.space('object').put('large', new Uint8Array(1_000_000).fill(at))
        state.commit()
      }
      const { size } = statSync(join(place, `${STATE_FILE}-wal`))
      assert.equal(state.space('object').get('kept'), place === earlier ? 1 : undefined)
      state.close()
      return size
    }
    for (const place of [earlier, join(directory, 'present')]) assert.ok(logBytes(place) < 8e6, place)
  })
})
