/** Applies each new file of the directory `migrations` once, as the migration tool of a web framework does. */
import { readdirSync, readFileSync } from 'node:fs'
import { DatabaseSync } from 'node:sqlite'

const db = new DatabaseSync('notes.db')
db.exec('PRAGMA journal_mode = WAL')
db.exec('CREATE TABLE IF NOT EXISTS migrations (name TEXT PRIMARY KEY)')

for (const name of readdirSync('migrations').sort()) {
  if (db.prepare('SELECT 1 FROM migrations WHERE name = ?').get(name) !== undefined) continue
  db.exec('BEGIN')
  db.exec(readFileSync(`migrations/${name}`, 'utf8'))
  db.prepare('INSERT INTO migrations VALUES (?)').run(name)
  db.exec('COMMIT')
}
db.close()
