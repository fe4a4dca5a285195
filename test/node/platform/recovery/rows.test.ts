/** SPEC L57: what a recovery puts back into an SQLite database, and what it leaves. */
import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { States, summarize } from './states.ts'

const NOTES = `PRAGMA journal_mode = WAL; CREATE TABLE notes (id INTEGER PRIMARY KEY, title TEXT, text TEXT);
  INSERT INTO notes VALUES (1, 'a', 'milk'), (2, 'b', 'eggs'), (3, 'c', 'tea'), (4, 'd', 'jam');`
const kept = (schema = NOTES) => new States(['app.db', 'new.db']).sql(schema).keep()
const texts = (states: States) => states.rows('SELECT text FROM notes ORDER BY id').flat()

describe('the recovery of rows', () => {
  it('L57: fills blank values, and keeps later rows and edits', async () => {
    using states = kept().sql(`UPDATE notes SET text = NULL; UPDATE notes SET text = '' WHERE id = 2;
      UPDATE notes SET text = 'edited' WHERE id = 1; INSERT INTO notes VALUES (5, 'e', 'later')`)
    assert.deepEqual(await states.recover(['notes text']), { 'notes text': { blanked: 3, differing: 1, returned: 3 } })
    assert.deepEqual(texts(states), ['edited', 'eggs', 'tea', 'jam', 'later'])
  })

  it('L57: a column brings back no row, and its table does', async () => {
    using states = kept().sql('DELETE FROM notes WHERE id = 2; UPDATE notes SET title = NULL WHERE id = 3')
    assert.deepEqual(await states.recover(['notes text']), {})
    assert.deepEqual(await states.recover(['notes']), {
      notes: { missing: 1, returned: 1 },
      'notes title': { blanked: 1, returned: 1 }
    })
    assert.deepEqual(states.rows('SELECT title FROM notes').flat(), ['a', 'b', 'c', 'd'])
  })

  it('a survey has examples and the size of the table, and changes nothing', () => {
    using states = kept().sql('DELETE FROM notes WHERE id = 2; UPDATE notes SET text = NULL WHERE id = 3')
    assert.deepEqual(
      states.survey().lacks.map(({ of, examples }) => [of, ...examples]),
      [
        [4, "the row 3: 'tea' is now NULL"],
        [4, "the row 2 is missing: 'b', 'eggs'"]
      ]
    )
    assert.deepEqual(texts(states), ['milk', null, 'jam'])
  })

  it('tells a mistyped item from one of which nothing is lacking', () => {
    using states = kept()
    assert.deepEqual(states.survey(['notes', 'note* text', 'notes txt', 'nots', 'app.db']).unmatched, [
      'notes txt',
      'nots'
    ])
  })

  it('L57: overwrites only on request, and then spares what has changed since a later state', async () => {
    using states = kept().sql('UPDATE notes SET text = upper(text); DELETE FROM notes WHERE id = 1').keep()
    states.sql("UPDATE notes SET text = 'edited' WHERE id = 2; DELETE FROM notes WHERE id = 3")
    assert.deepEqual(await states.recover(['notes text']), { 'notes text': { differing: 2 } })
    assert.deepEqual(await states.recover(['notes'], { overwrite: true, unchangedSince: 'second', ids: 'same' }), {
      notes: { missing: 2, returned: 1, edited: 1 },
      'notes text': { differing: 2, returned: 1, edited: 1 }
    })
    assert.deepEqual(texts(states), ['milk', 'edited', 'jam'])
    await states.recover(['notes text'], { overwrite: true })
    assert.deepEqual(texts(states), ['milk', 'eggs', 'jam'])
  })

  it('L57: fills the fields that the JSON in a column lacks, and keeps its edits', async () => {
    using states = kept(
      `${NOTES} UPDATE notes SET text = '{"theme":"dark","id":9007199254740993,"mail":{"weekly":true}}' WHERE id < 3`
    )
    states.sql(
      `UPDATE notes SET text = '{"theme":"light","mail":{}}' WHERE id = 1; UPDATE notes SET text = '{broken' WHERE id = 2`
    )
    assert.deepEqual(await states.recover(['notes text']), { 'notes text': { blanked: 1, differing: 1, returned: 1 } })
    assert.deepEqual(texts(states).slice(0, 2), [
      '{"theme":"light","mail":{"weekly":true},"id":9007199254740993}',
      '{broken'
    ])
  })

  it('keeps the examples of what returns apart from those of what stays', () => {
    using states = kept().sql(
      "UPDATE notes SET text = 'edited' WHERE id = 1; UPDATE notes SET text = NULL WHERE id = 2"
    )
    const [{ examples, leftExamples }] = states.survey(['notes text']).lacks as [any]
    assert.deepEqual(
      [examples, leftExamples],
      [["the row 2: 'eggs' is now NULL"], ["the row 1: 'milk' is now 'edited'"]]
    )
  })

  it('takes a column that the later state lacks for blank', async () => {
    using states = kept().sql('ALTER TABLE notes DROP text').keep()
    states.sql("ALTER TABLE notes ADD text DEFAULT ''; UPDATE notes SET text = 'edited' WHERE id = 2")
    await states.recover(['notes text'], { overwrite: true, unchangedSince: 'second' })
    assert.deepEqual(texts(states), ['milk', 'edited', 'tea', 'jam'])
  })

  it('selects the tables of a database with its file', async () => {
    using states = kept().sql('DELETE FROM notes WHERE id = 2')
    assert.deepEqual(await states.recover(['app.db']), { notes: { missing: 1, returned: 1 } })
  })

  it('L57: puts no row into another database that has a table of the same name', async () => {
    using states = kept()
      .write({ 'app.db': null })
      .sql('CREATE TABLE notes (id INTEGER PRIMARY KEY, title, text)', 'new.db')
    await states.recover(['notes'])
    assert.deepEqual(states.rows('SELECT * FROM notes', 'new.db'), [])
  })

  it('empties a column again only if it is overwritten', async () => {
    using states = kept(`${NOTES} ALTER TABLE notes ADD deleted`).sql('UPDATE notes SET deleted = 1')
    assert.deepEqual(await states.recover(['notes']), {})
    await states.recover(['notes deleted'], { overwrite: true })
    assert.deepEqual(states.rows('SELECT count(deleted) FROM notes'), [[0]])
  })

  it('L57: keeps a write that arrives between the survey and the switch', async () => {
    using states = kept().sql('UPDATE notes SET text = NULL; DELETE FROM notes WHERE id = 4')
    const recovery = states.survey(['notes'])
    states.sql("UPDATE notes SET text = 'edited' WHERE id = 1; INSERT INTO notes (title) VALUES ('later')")
    await recovery.putBack(states.present, 2)
    assert.deepEqual(texts(states), ['edited', 'eggs', 'tea', null])
  })

  it('keeps large integers, blobs and invalid text exactly', async () => {
    using states = kept(`CREATE TABLE t (a TEXT, b, c, PRIMARY KEY (a, b)) WITHOUT ROWID;
      INSERT INTO t VALUES (CAST(x'ff0061' AS TEXT), 9007199254740993, x'00'), ('k', 0.1, 1e300)`)
    const dump = () => states.rows('SELECT hex(a), typeof(a), quote(b), quote(c) FROM t')
    const before = dump()
    await states.sql('DELETE FROM t').recover(['t'])
    assert.deepEqual(dump(), before)
  })

  describe('constraints', () => {
    it('L57: leaves out a row that would replace a later one, whatever the table says about conflicts', async () => {
      using states = kept(`CREATE TABLE users (name TEXT PRIMARY KEY, email UNIQUE ON CONFLICT REPLACE);
        INSERT INTO users VALUES ('ann', 'a@x'), ('bob', 'b@x')`)
      states.sql("DELETE FROM users; INSERT INTO users VALUES ('later', 'a@x')")
      const [lack] = await states.survey(['users']).putBack(states.present, 2)
      assert.deepEqual([lack!.returned, lack!.forbidden], [1, 1])
      assert.match(lack!.reasons[0]!, /users\.email/)
      assert.deepEqual(states.rows('SELECT name FROM users ORDER BY 1').flat(), ['bob', 'later'])
    })

    const FAMILY = `CREATE TABLE posts (id INTEGER PRIMARY KEY, title, best REFERENCES comments);
      CREATE TABLE comments (id INTEGER PRIMARY KEY, post REFERENCES posts (id) DEFERRABLE INITIALLY DEFERRED, text);
      INSERT INTO posts VALUES (1, 'first', NULL), (2, 'second', 2);
      INSERT INTO comments VALUES (1, 1, 'of first'), (2, 2, 'of second')`

    it('L57: returns rows that refer to each other, but none without its parent', async () => {
      using states = kept(FAMILY).sql('DELETE FROM posts WHERE id = 2; DELETE FROM comments')
      assert.deepEqual(await states.recover(['comments']), { comments: { missing: 2, returned: 1, forbidden: 1 } })
      await states.recover(['comments', 'posts'])
      assert.deepEqual(states.rows('SELECT count(*) FROM comments JOIN posts ON post = posts.id'), [[2]])
      assert.deepEqual(states.rows('PRAGMA foreign_key_check'), [])
    })

    it('L57: attaches no row to a later row that has taken the id of its parent', async () => {
      using states = kept(FAMILY).sql(`DELETE FROM posts WHERE id = 2; DELETE FROM comments WHERE id = 2;
        INSERT INTO posts (title) VALUES ('later')`)
      const joined = () => states.rows('SELECT title, text FROM posts LEFT JOIN comments ON post = posts.id ORDER BY 1')
      assert.deepEqual(await states.recover(['comments']), { comments: { missing: 1, doubtful: 1 } })
      await states.recover(['posts', 'comments'], { ids: 'reused' })
      assert.deepEqual(joined(), [
        ['first', 'of first'],
        ['later', null],
        ['second', 'of second']
      ])
    })

    it('survives a trigger that rolls the transaction back', async () => {
      using states = kept().sql(`DELETE FROM notes WHERE id < 4;
        CREATE TRIGGER no BEFORE INSERT ON notes WHEN new.id = 2 BEGIN SELECT RAISE(ROLLBACK, 'never'); END`)
      assert.deepEqual(await states.recover(['notes']), { notes: { missing: 3, returned: 2, forbidden: 1 } })
      assert.deepEqual(texts(states), ['milk', 'tea', 'jam'])
    })

    it('L57: lets no trigger change another table', async () => {
      using states = kept(`${NOTES} CREATE TABLE total (n); INSERT INTO total VALUES (4); CREATE TABLE outbox (id)`)
      states.sql(`DELETE FROM notes WHERE id = 2; CREATE TRIGGER added AFTER INSERT ON notes BEGIN
        UPDATE total SET n = n + 1; INSERT INTO outbox VALUES (new.id); DELETE FROM notes WHERE id > new.id; END`)
      await states.recover(['notes'])
      assert.deepEqual(texts(states), ['milk', 'eggs', 'tea', 'jam'])
      assert.deepEqual(states.rows('SELECT n, (SELECT count(*) FROM outbox) FROM total'), [[4, 0]])
    })

    it('leaves nothing of a row that a trigger refuses after it was written', async () => {
      using states = kept().sql(`DELETE FROM notes WHERE id < 3;
        CREATE TRIGGER no AFTER INSERT ON notes WHEN new.id = 2 BEGIN SELECT RAISE(FAIL, 'never'); END`)
      await states.recover(['notes'])
      assert.deepEqual(texts(states), ['milk', 'tea', 'jam'])
    })

    it('leaves out a long chain of rows whose first has no parent', async () => {
      using states = kept(`CREATE TABLE chain (id TEXT PRIMARY KEY, previous REFERENCES chain); WITH RECURSIVE
        n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 5000) INSERT INTO chain SELECT 'k' || i, 'k' || (i - 1) FROM n`)
      assert.deepEqual(await states.sql('DELETE FROM chain').recover(['chain']), {
        chain: { missing: 5000, forbidden: 5000 }
      })
    })

    it('returns a row of a search table once if a trigger returns it too', async () => {
      using states =
        kept(`CREATE VIRTUAL TABLE search USING fts5(text); ${NOTES.replace('PRAGMA journal_mode = WAL;', '')}
        INSERT INTO search (rowid, text) SELECT id, text FROM notes;
        CREATE TRIGGER added AFTER INSERT ON notes BEGIN INSERT INTO search (rowid, text) VALUES (new.id, new.text); END`)
      await states.sql('DELETE FROM notes WHERE id = 2; DELETE FROM search WHERE rowid = 2').recover(['*'])
      assert.deepEqual(states.rows("SELECT text FROM notes WHERE id IN (SELECT rowid FROM search('eggs'))"), [['eggs']])
    })

    it('lets triggers keep a search index up to date', async () => {
      using states = kept(`${NOTES} CREATE VIRTUAL TABLE search USING fts5(text, content = notes, content_rowid = id);
        CREATE TRIGGER added AFTER INSERT ON notes BEGIN INSERT INTO search (rowid, text) VALUES (new.id, new.text); END`)
      await states.sql('DELETE FROM notes WHERE id = 2').recover(['*'])
      assert.deepEqual(states.rows("SELECT rowid FROM search('eggs')"), [[2]])
    })
  })

  describe('ids that SQLite has used again', () => {
    const reused = () => kept().sql("DELETE FROM notes WHERE id > 2; INSERT INTO notes (title) VALUES ('later')")

    it("L57: fills no later row with an earlier row's values", async () => {
      using states = reused()
      assert.deepEqual(await states.recover(['notes']), {
        notes: { missing: 1, doubtful: 2 },
        'notes title': { differing: 1 },
        'notes text': { blanked: 1, doubtful: 1 }
      })
      assert.deepEqual(texts(states), ['milk', 'eggs', null])
    })

    it('returns the earlier row under a new id, and only once', async () => {
      using states = reused()
      await states.recover(['notes'], { ids: 'reused' })
      assert.deepEqual(texts(states), ['milk', 'eggs', null, 'jam', 'tea'])
      assert.deepEqual(await states.recover(['notes'], { ids: 'reused' }), {})
      assert.deepEqual(await states.recover(['notes']), {})
    })

    it('fills the row if the operator says that it is the same', async () => {
      using states = reused()
      await states.recover(['notes text'], { ids: 'same' })
      assert.deepEqual(texts(states), ['milk', 'eggs', 'tea'])
    })

    it('L57: fills no column of a table that was emptied and has filled up again', async () => {
      using states = kept().sql("DELETE FROM notes; INSERT INTO notes (title) VALUES ('later'), ('last')")
      assert.deepEqual(await states.recover(['notes text']), { 'notes text': { blanked: 2, doubtful: 2 } })
    })

    it('L57: takes neither a blank row nor --overwrite for proof that the ids are the same', async () => {
      using states = reused().sql('INSERT INTO notes (title) VALUES (NULL)')
      await states.recover(['notes'], { overwrite: true })
      assert.deepEqual(states.rows('SELECT title, text FROM notes WHERE id = 3'), [['later', null]])
    })

    it('doubts no similar row of a table with AUTOINCREMENT', async () => {
      using states = kept(`CREATE TABLE notes (id INTEGER PRIMARY KEY AUTOINCREMENT, title, text, changed);
        INSERT INTO notes VALUES (1, 'a', 'milk', 1), (2, 'b', 'eggs', 1)`)
      await states.sql('UPDATE notes SET text = NULL, changed = 2').recover(['notes text'])
      assert.deepEqual(texts(states), ['milk', 'eggs'])
    })

    it('L57: fills no row of a table without a key that has taken the rowid of another', async () => {
      using states = kept("CREATE TABLE t (name, phone); INSERT INTO t VALUES ('ann', 1), ('bob', NULL), ('cy', 3)")
      states.sql("DELETE FROM t; INSERT INTO t VALUES ('bob', NULL), ('dan', NULL), ('cy', 3)")
      await states.recover(['t phone'])
      assert.deepEqual(states.rows('SELECT phone FROM t').flat(), [null, null, 3])
    })

    it('returns no row of a table without a key that has only got another rowid', async () => {
      using states = kept("CREATE TABLE tags (name); INSERT INTO tags VALUES ('x'), ('y'), ('y'), ('y'), ('z')")
      states.sql("DELETE FROM tags; INSERT INTO tags VALUES ('x'), ('y'), ('z')")
      await states.recover(['tags'], { ids: 'reused' })
      assert.deepEqual(states.rows('SELECT name FROM tags ORDER BY 1').flat(), ['x', 'y', 'y', 'y', 'z'])
    })
  })

  describe('another schema', () => {
    it('L57: says why a dropped column or table cannot return', async () => {
      using states = kept(`${NOTES} CREATE TABLE tags (name); INSERT INTO tags VALUES ('x')`)
      assert.deepEqual(await states.sql('ALTER TABLE notes DROP text; DROP TABLE tags').recover(['*']), {
        'notes text': { missing: 4, obstacle: 'the present has no such column' },
        tags: { missing: 1, obstacle: 'the present has no such table' }
      })
    })

    it('follows a table, a column and a database that the operator says were renamed', async () => {
      using states = kept().sql('CREATE TABLE memos (id INTEGER PRIMARY KEY, title, body)', 'new.db')
      const renamed = [
        ['app.db', 'new.db'],
        ['notes', 'memos'],
        ['notes text', 'body']
      ]
      await states.recover(['notes'], { renamed })
      assert.deepEqual(states.rows('SELECT body FROM memos', 'new.db').flat(), ['milk', 'eggs', 'tea', 'jam'])
    })

    it("leaves a migration tool's own records alone", async () => {
      using states = kept(
        "CREATE TABLE alembic_version (id TEXT PRIMARY KEY); INSERT INTO alembic_version VALUES ('a')"
      )
      assert.deepEqual(await states.sql("UPDATE alembic_version SET id = 'b'").recover(['*']), {})
    })

    it('brings a deleted database back as a file', async () => {
      using states = kept().write({ 'app.db': null })
      assert.deepEqual(await states.recover(['app.db']), { 'app.db': { missing: 1, returned: 1 } })
      assert.equal(texts(states).length, 4)
    })
  })

  it('L57: undoes any deletions and blanks, and changes nothing that was written later', async () => {
    const fate = fc.constantFrom('kept', 'deleted', 'blanked', 'edited', 'blanked and retitled')
    const shape = fc.constantFrom(
      'id INTEGER PRIMARY KEY, title, text)',
      'id, title, text, PRIMARY KEY (id)) WITHOUT ROWID'
    )
    await fc.assert(
      fc.asyncProperty(
        fc.array(fate, { minLength: 1, maxLength: 300, size: 'large' }),
        shape,
        async (fates, columns) => {
          const padded = (id: number) => `${id}`.padEnd(200, '.')
          const rows = [...fates, 'kept'].map((_, id) => `(${id}, 't${id}', '${padded(id)}')`)
          using states = kept(`CREATE TABLE notes (${columns}; INSERT INTO notes VALUES ${rows.join()}`)
          const where = (word: string) => `WHERE id IN (${fates.flatMap((one, id) => (one.includes(word) ? id : []))})`
          states.sql(`DELETE FROM notes ${where('deleted')}; UPDATE notes SET text = NULL ${where('blanked')};
          UPDATE notes SET text = 'edit' ${where('edited')}; UPDATE notes SET title = 'new' ${where('retitled')};
          INSERT INTO notes VALUES (1000, 'later', NULL)`)
          await states.recover(['notes'])
          const expected = [...fates, 'kept'].map((one, id) => [
            id,
            one.includes('retitled') ? 'new' : `t${id}`,
            one === 'edited' ? 'edit' : padded(id)
          ])
          assert.deepEqual(states.rows('SELECT * FROM notes ORDER BY id'), [...expected, [1000, 'later', null]])
          assert.ok(Object.values(summarize(states.survey().lacks)).every((one: any) => !one.missing && !one.blanked))
        }
      ),
      { numRuns: 12 }
    )
  })
})
