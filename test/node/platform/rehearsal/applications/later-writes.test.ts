/** SPEC L31: an operator sees which writes a return to kept data gives up. */
import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, readFileSync, utimesSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { writeMigration } from '../../../../../node/platform/applications/sandbox/application-record.ts'
import { listLaterWrites } from '../../../../../node/platform/rehearsal/applications/later-writes.ts'
import { objectFiles } from '../../../../../node/platform/rehearsal/state/inventory.ts'
import { removeDirectory } from '../../../../harness/removal.ts'
import { Repository } from '../../../../harness/repository.ts'

const TABLES = `PRAGMA synchronous = OFF; CREATE TABLE pages (text); INSERT INTO pages VALUES ('a'), ('b'), ('c');
  CREATE TABLE users (name); INSERT INTO users VALUES ('ann'); CREATE TABLE drafts (text); INSERT INTO drafts VALUES ('d');`

describe('the writes since a state was kept', () => {
  let root: string
  let kept: Repository | undefined
  let current: Repository | undefined
  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), 'later-writes-'))
    mkdirSync(join(root, 'work'))
    ;[kept, current] = ['kept', 'current'].map((name) => new Repository(objectFiles(join(root, name))))
    for (const { directory } of [kept!, current!]) writeMigration(directory, { archive: '', data: ['db', 'media'] })
  })
  afterEach(() => removeDirectory(root))

  const list = (): string[] =>
    listLaterWrites(join(root, 'kept'), join(root, 'current'), join(root, 'work'))
      .map(({ unit, name, written, returning }) => `${unit} ${name} ${written} ${returning}`)
      .sort()

  it('L31: counts the rows of a database that is in use, and leaves that database alone', () => {
    using old = new DatabaseSync(kept!.path('db'))
    old.exec(TABLES)
    using live = new DatabaseSync(current!.path('db'))
    live.exec(`PRAGMA journal_mode = WAL; ${TABLES}
      ALTER TABLE users ADD COLUMN role DEFAULT 'member'; DROP TABLE drafts; CREATE TABLE tags (a); INSERT INTO tags VALUES (1);
      INSERT INTO pages VALUES ('a'), ('e'); UPDATE pages SET text = 'B' WHERE text = 'b';
      BEGIN; INSERT INTO pages VALUES ('not committed')`)
    const before = readFileSync(current!.path('db'))
    assert.deepEqual(list(), ['row drafts 0 1', 'row pages 3 1', 'row tags 1 0'])
    assert.deepEqual(readFileSync(current!.path('db')), before)
  })

  it('L31: counts what was written only to a new column or to a full-text table', () => {
    const tables = `${TABLES} CREATE VIRTUAL TABLE notes USING fts5(text);`
    using old = new DatabaseSync(kept!.path('db'))
    old.exec(tables)
    using live = new DatabaseSync(current!.path('db'))
    live.exec(`${tables} ALTER TABLE pages ADD COLUMN due; UPDATE pages SET due = 'May' WHERE text != 'a';
      INSERT INTO notes VALUES ('tea')`)
    assert.deepEqual(list(), ['row notes_content 1 0', 'row pages (new column due) 2 0'])
  })

  it('L31: counts the files of the data by their directory', () => {
    kept!.write({ 'media/same': '1', 'media/changed': '1', 'media/deleted': '1', code: '1' })
    current!.write({ 'media/same': '1', 'media/changed': '2', 'media/new/a': '1', code: '2' })
    for (const name of ['same', 'changed']) utimesSync(kept!.path(`media/${name}`), 1, 1)
    assert.deepEqual(list(), ['file media/ 2 1'])
  })

  it('L31: a database that cannot be read does not count as unchanged', () => {
    using old = new DatabaseSync(kept!.path('db'))
    old.exec(TABLES)
    current!.write({ db: `SQLite format 3\0${'x'.repeat(5000)}` })
    assert.deepEqual(list(), ['file db null null'])
  })
})
