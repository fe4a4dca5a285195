/**
 * A service that writes to `app.db` at random until it gets SIGTERM. After each commit it appends the number of the new row to a
 * file. Usage: random-writer.ts DIRECTORY ACKNOWLEDGED SEED HAZARD…
 */
import { appendFileSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { setTimeout as delay } from 'node:timers/promises'
import { SQLITE_BUSY, sqliteCodeOf } from '../../../../../node/base/sqlite/sqlite.ts'
import { Generator } from '../../../../../src/prng.ts'

const [directory, acknowledged, seed, ...enabled] = process.argv.slice(2) as [string, string, string, ...Hazard[]]
const random = new Generator(Number(seed))
const file = join(directory, 'app.db')
const TIMEOUT = 'PRAGMA busy_timeout = 60000'

function open(): DatabaseSync {
  const opened = new DatabaseSync(file)
  opened.exec(`${TIMEOUT}; PRAGMA synchronous = OFF; PRAGMA auto_vacuum = FULL; PRAGMA journal_mode = WAL;
    PRAGMA wal_autocheckpoint = 30; PRAGMA journal_size_limit = ${random.pick([-1, 0, 50_000])}; PRAGMA cache_size = 10;
    CREATE TABLE IF NOT EXISTS receipt (id INTEGER PRIMARY KEY); CREATE TABLE IF NOT EXISTS item (id INTEGER PRIMARY KEY, body)`)
  return opened
}

let database = open()

function write(items = 1 + random.below(4)): void {
  database.exec('BEGIN IMMEDIATE')
  for (let count = 0; count < items; count++)
    database.exec(`REPLACE INTO item VALUES (${random.below(300)}, randomblob(${random.below(6000)}))`)
  if (random.chance(0.1)) database.exec(`DELETE FROM item WHERE id % 7 = ${random.below(7)}`)
  if (random.chance(0.1)) return database.exec('ROLLBACK')
  const { lastInsertRowid } = database.prepare('INSERT INTO receipt DEFAULT VALUES').run()
  database.exec('COMMIT')
  appendFileSync(acknowledged, `${lastInsertRowid}\n`)
}

/** Runs steps that need an exclusive lock. They fail while the copy keeps the database open, as with any other connection. */
function tryExclusively(begin: string): void {
  try {
    database.exec(`PRAGMA busy_timeout = 0; ${begin}`)
    for (let count = 0; count < 15; count++) write()
  } catch (error) {
    if (sqliteCodeOf(error) !== SQLITE_BUSY) throw error
  }
}

function reopen(meanwhile = (): void => undefined): void {
  database.close()
  meanwhile()
  database = open()
}

const HAZARDS = {
  truncate: () => database.exec('PRAGMA wal_checkpoint(TRUNCATE)'),
  restart: () => database.exec('PRAGMA wal_checkpoint(RESTART)'),
  vacuum: () => database.exec('VACUUM'),
  'large-wal': () => write(600),
  reconnect: () => {
    for (let count = 0; count < 5; count++) {
      reopen()
      write()
    }
  },
  exclusive: () => {
    tryExclusively('PRAGMA locking_mode = EXCLUSIVE')
    database.exec(`PRAGMA locking_mode = NORMAL; ${TIMEOUT}; SELECT count(*) FROM receipt`)
  },
  'journal-mode': () => {
    tryExclusively(`PRAGMA journal_mode = ${random.pick(['DELETE', 'TRUNCATE'])}`)
    reopen()
  },
  replace: () => {
    rmSync(`${file}.new`, { force: true })
    rmSync(`${file}.new-journal`, { force: true })
    database.exec(`VACUUM INTO '${file}.new'; PRAGMA wal_checkpoint(TRUNCATE)`)
    reopen(() => {
      for (const suffix of ['-wal', '-shm']) rmSync(file + suffix, { force: true })
      renameSync(`${file}.new`, file)
    })
  }
}
export type Hazard = keyof typeof HAZARDS

let isStopping = false
process.on('SIGTERM', () => {
  isStopping = true
})
write(100)
process.send!('writing')
while (!isStopping && process.connected) {
  if (enabled.length > 0 && random.chance(0.04)) HAZARDS[random.pick(enabled)]()
  write()
  await delay(random.below(4))
}
database.close()
process.exit(0)
