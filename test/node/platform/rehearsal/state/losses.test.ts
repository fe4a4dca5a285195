/** SPEC Q20: finding lost rows, entries and files, and keeping users' data out of the findings. */
import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { ObjectState } from '../../../../../node/base/sqlite/object-state.ts'
import { describeGaps, joinOutcomes, placeOf } from '../../../../../node/platform/rehearsal/coverage.ts'
import {
  applyDeclarations,
  declarationFor,
  type Finding,
  summarize
} from '../../../../../node/platform/rehearsal/findings.ts'
import { withPublicNames } from '../../../../../node/platform/rehearsal/public-names.ts'
import { type Inventory, objectFiles, takeInventory } from '../../../../../node/platform/rehearsal/state/inventory.ts'
import {
  combineLosses,
  compareCounts,
  compareStates,
  STORED_UNITS,
  withoutOwnChanges
} from '../../../../../node/platform/rehearsal/state/losses.ts'
import { findSchemaChanges } from '../../../../../node/platform/rehearsal/state/sqlite-schemas.ts'
import { listWritten } from '../../../../../node/platform/rehearsal/state/written-values.ts'
import type { Value } from '../../../../../src/versions/author-api.ts'

const ROWS = `CREATE TABLE bills (id INTEGER PRIMARY KEY, amount REAL, zip TEXT, extra TEXT);
  INSERT INTO bills VALUES (1, 19.99, '007', '{"a": 1, "b": 2}'), (2, 0.1 + 0.2, NULL, NULL), (3, 5, '123', NULL);
  CREATE TABLE tags (name, weight); INSERT INTO tags VALUES ('x', 1), ('x', 1), ('y', 2);`

describe('the comparison of stored data', () => {
  let root: string
  before(() => {
    root = mkdtempSync(join(tmpdir(), 'upstart-lost-'))
  })
  after(() => rmSync(root, { recursive: true }))

  function state({
    sql,
    entries = {},
    files = {}
  }: {
    sql?: string
    entries?: Record<string, Value>
    files?: Record<string, string>
  }): Inventory {
    const directory = mkdtempSync(join(root, 'state-'))
    const store = new ObjectState(directory, { bulk: true })
    for (const [key, value] of Object.entries(entries)) store.space('object').put(key, value)
    store.close()
    mkdirSync(objectFiles(directory), { recursive: true })
    for (const [name, text] of Object.entries(files)) {
      mkdirSync(dirname(join(objectFiles(directory), name)), { recursive: true })
      writeFileSync(join(objectFiles(directory), name), text)
    }
    if (sql !== undefined) {
      using database = new DatabaseSync(join(objectFiles(directory), 'app.db'))
      database.exec(`PRAGMA synchronous = OFF; ${sql}`)
    }
    return takeInventory(directory)
  }

  const brief = (findings: readonly Finding[]) =>
    findings
      .filter(({ halts }) => halts)
      .map(({ kind, subject, count, fields }) => [kind, subject, count, ...fields].join(' '))

  it('Q47: reports what the old code would miss in a SQLite schema, unless a view serves it', () => {
    const before = state({
      sql: `CREATE TABLE orders (id, note); CREATE TABLE Gone (id); CREATE TABLE people (name); CREATE TABLE spelled (Name);
        CREATE TABLE schema_migrations (name); CREATE VIEW odd AS SELECT own_function(1)`
    })
    const after = state({
      sql: `CREATE TABLE orders (id, gift NOT NULL, a, b NOT NULL DEFAULT 0, c NOT NULL AS (1), d INTEGER PRIMARY KEY NOT NULL);
        CREATE TABLE users (title); CREATE VIEW people AS SELECT title AS name FROM users; CREATE TABLE Spelled (name NOT NULL);
        CREATE TABLE schema_migrations (version); CREATE VIEW odd AS SELECT own_function(2)`
    })
    const { findings, gaps } = findSchemaChanges(before, after)
    assert.deepEqual(
      findings.map(({ kind, subject, fields, halts, isReported }) => [kind, subject, ...fields, halts, isReported]),
      [
        ['vanished', 'gone', false, true],
        ['vanished', 'orders', 'note', false, true],
        ['required', 'orders', 'gift', false, true],
        ['required', 'spelled', 'name', false, true]
      ]
    )
    assert.deepEqual(gaps, [])
  })
  const compare = (before: Inventory, after: Inventory) =>
    joinOutcomes(STORED_UNITS.map((unit) => compareStates(before, after, unit)))
  const restored = (before: Inventory, after: Inventory) => {
    const { findings, gaps } = compare(before, after)
    assert.deepEqual(gaps, [])
    return findings
  }

  for (const [what, sql, found] of [
    [
      'rounding and reformatted JSON',
      `UPDATE bills SET amount = round(amount, 2), extra = iif(id = 1, '{"b":2,"a":1}', NULL)`,
      []
    ],
    ['additional rows and columns', 'INSERT INTO bills (id) VALUES (4); ALTER TABLE tags ADD more', []],
    ['a missing row', 'DELETE FROM bills WHERE id = 2', ['lost bills 1']],
    ['truncated amounts', 'UPDATE bills SET amount = CAST(amount AS INTEGER)', ['changed bills 2 amount']],
    ['a dropped column', 'ALTER TABLE bills DROP zip', ['changed bills 2 zip']],
    [
      'strings that became numbers',
      'CREATE TABLE b (id INTEGER PRIMARY KEY, amount REAL, zip NUMERIC, extra TEXT); INSERT INTO b SELECT * FROM bills; DROP TABLE bills; ALTER TABLE b RENAME TO bills',
      ['changed bills 2 zip']
    ],
    ['a missing duplicate in a table without a key', 'DELETE FROM tags WHERE rowid = 1', ['lost tags 1']],
    [
      'a changed value in a table without a key',
      "UPDATE tags SET weight = 3 WHERE name = 'y'",
      ['changed tags 1 weight']
    ],
    ['a dropped table', 'DROP TABLE tags', ['lost tags 3']]
  ] as const)
    it(`after the rollback, ${found.length === 0 ? 'accepts' : 'finds'} ${what}`, () =>
      assert.deepEqual(brief(restored(state({ sql: ROWS }), state({ sql: ROWS + sql }))), found))

  it('without a rollback, finds missing rows and values, but accepts rows that have moved', () => {
    const counted = (sql: string) => brief(compareCounts(state({ sql: ROWS }), state({ sql: ROWS + sql })).findings)
    assert.deepEqual(counted('DELETE FROM bills'), ['lost bills 3'])
    assert.deepEqual(counted('UPDATE bills SET zip = NULL'), ['changed bills 2 zip'])
    assert.deepEqual(counted('ALTER TABLE bills RENAME TO invoices'), [])
    assert.deepEqual(
      counted('CREATE TABLE old AS SELECT * FROM bills WHERE id = 1; DELETE FROM bills WHERE id = 1'),
      []
    )
  })

  it('finds a dropped UNIQUE constraint, even if the rollback restores it, unless it is replaced or declared', () => {
    const users = (columns: string, more = '') => state({ sql: `CREATE TABLE users (${columns}); ${more}` })
    const before = users('id INTEGER PRIMARY KEY, email UNIQUE')
    const found = (columns: string, more?: string) =>
      combineLosses(compareCounts(before, users(columns, more)).findings, compare(before, before))
    const [finding] = found('id INTEGER PRIMARY KEY, email')
    assert.deepEqual([finding!.halts, summarize(finding!)], [true, 'table users: the upgrade drops UNIQUE(email)'])
    assert.equal(declarationFor(finding!), "loses: ['users UNIQUE(email)']")
    assert.equal(applyDeclarations(finding!, { changes: [], loses: ['users UNIQUE(email)'] }).halts, false)
    assert.deepEqual(brief(found('id, email UNIQUE')), ['constraint users 0 UNIQUE(id)'])
    for (const [columns, more] of [
      ['id TEXT PRIMARY KEY, email', 'CREATE UNIQUE INDEX i ON users (email) WHERE id > 0'],
      ['id INTEGER PRIMARY KEY, email', 'CREATE UNIQUE INDEX i ON users (lower(email))'],
      ['id INTEGER PRIMARY KEY, email, tenant, UNIQUE (tenant, email)'],
      ['id INTEGER PRIMARY KEY, address']
    ])
      assert.deepEqual(brief(found(columns!, more)), [], columns!)
  })

  it('takes a binary file with the name of a log for data', () => {
    const data = { 'kv.log': '\x02\0\0\0{}', 'log/000003': '\x01\0' }
    const logs = { 'app.log': 'up', 'app.log.2.gz': '\x1f\0', 'app.log-20260101': 'up', 'logs/cut': '\0\0' }
    assert.deepEqual(state({ files: { ...data, ...logs } }).files.sort(), Object.keys(data))
  })

  it('accepts fewer files only if as many have appeared elsewhere, or if the rollback restores them', () => {
    const kept = { 'keys/a': 'a' }
    const before = state({ files: { ...kept, 'keys/b': 'b', 'keys/c': 'c' } })
    const count = (after: Parameters<typeof state>[0]) => compareCounts(before, state(after)).findings
    assert.deepEqual(brief(count({ files: { ...kept, 'old/b': 'b', 'old/c': 'c' } })), [])
    const counted = count({ files: { 'keys/a': 'abc', started: 'now' }, entries: { other: 1 } })
    assert.deepEqual(brief(counted), ['lost keys/ 2'])
    assert.deepEqual(combineLosses(counted, compare(before, before)), [])
  })

  it('accepts fewer rows if the rollback restores them, and reports a real loss once', () => {
    const before = state({ sql: ROWS })
    const fewer = state({ sql: `${ROWS} DELETE FROM bills WHERE id = 1` })
    const counted = compareCounts(before, fewer).findings
    assert.deepEqual(combineLosses(counted, compare(before, before)), [])
    const gaps = [{ ...placeOf('row', 'bills'), cause: 'error' as const, reason: 'reading failed' }]
    assert.deepEqual(combineLosses(counted, { ...compare(before, before), gaps }), counted)
    assert.deepEqual(combineLosses(counted, joinOutcomes([])), counted)
    const losses = combineLosses(counted, compare(before, fewer))
    assert.deepEqual(losses.map(summarize), ['table bills: 1 of 3 rows went missing after the upgrade'])
    assert.deepEqual(losses[0]!.examples, ['the row 1 is missing'])
  })

  it('ignores what the old version changes by itself', () => {
    const changed = (sql: string) => restored(state({ sql: ROWS }), state({ sql: ROWS + sql }))
    const own = changed("UPDATE bills SET extra = 'seen'; DELETE FROM tags WHERE rowid = 1")
    const open = (sql: string) => brief(changed(sql).flatMap((one) => withoutOwnChanges(one, own).findings ?? []))
    assert.deepEqual(open("UPDATE bills SET extra = 'later'; DELETE FROM tags WHERE rowid = 1"), [])
    assert.deepEqual(open("UPDATE bills SET extra = 'later', amount = 0; DELETE FROM tags"), [
      'changed bills 3 amount',
      'lost tags 3'
    ])
  })

  it('lists a column that varies, but does not let one varying row hide the others', () => {
    const changed = (sql: string) => restored(state({ sql: ROWS }), state({ sql: ROWS + sql }))
    const own = changed('UPDATE bills SET amount = 1 WHERE id = 1')
    const all = changed('UPDATE bills SET amount = 0')
    assert.partialDeepStrictEqual(withoutOwnChanges(own[0]!, own).gaps, [{ element: 'amount', cause: 'varies' }])
    assert.deepEqual(withoutOwnChanges(all[0]!, own).findings, all)
  })

  it('compares full-text tables and large or marked JSON files', () => {
    const sql = "CREATE VIRTUAL TABLE texts USING fts5(body); INSERT INTO texts VALUES ('a'), ('b');"
    const large = JSON.stringify([{ n: 1 }, { text: 'x'.repeat(17 * 1024 * 1024) }])
    const before = state({ sql, files: { 'large.json': large, 'marked.json': '\ufeff[1]' } })
    const after = state({
      sql: `${sql} DELETE FROM texts`,
      files: { 'large.json': '[{"n":1}]', 'marked.json': '\ufeff[]' }
    })
    assert.deepEqual(brief(restored(before, after)), [
      'lost texts 2',
      'changed large.json 1 [].text',
      'changed marked.json 1'
    ])
    assert.deepEqual(brief(compareCounts(before, after).findings), ['lost texts 2'])
  })

  it('lists the files and tables that it leaves out', () => {
    const sql = "CREATE VIRTUAL TABLE words USING fts5(body, content='')"
    const { gaps } = state({ sql, files: { 'cache/a': '1', 'bad.db': 'SQLite format 3\0'.padEnd(200) } })
    assert.deepEqual(gaps.map(({ name, cause }) => `${name} ${cause}`).sort(), [
      'bad.db error',
      'cache/ scope',
      'words format'
    ])
  })

  it('sees a write that has reached only the WAL of a database that it cannot read', () => {
    const withWal = (text: string) => state({ files: { store: '\x01cipher', 'store-wal': text } })
    const isWritten = (text: string) => listWritten(withWal('\x02rows'), withWal(text), []).fields.length > 0
    assert.deepEqual([isWritten('\x02rows'), isWritten('\x02ROWS')], [false, true])
  })

  it('lists a database that it cannot read as not compared, unless all of its files are unchanged', () => {
    const files = { store: '\x01cipher', 'store-wal': '\x02rows', 'store-shm': '1', 'app.sqlite': '\x01cipher' }
    const before = state({ files })
    assert.deepEqual([before.files.toSorted(), before.gaps], [['app.sqlite', 'store'], []])
    const listGaps = (changed: Record<string, string>) =>
      describeGaps(compare(before, state({ files: { ...files, ...changed } })).gaps)
    const because = 'content, because the rehearsal cannot read the database, which may be encrypted'
    assert.deepEqual(listGaps({ 'store-shm': '2', 'app.sqlite-wal': '' }), [])
    for (const name of ['store', 'store-wal', 'store-journal'])
      assert.deepEqual(listGaps({ [name]: '\x03other' }), [`store ${because}`])
    assert.deepEqual(listGaps({ 'store-wal': '' }), [`store ${because}`])
    // SQLite writes a WAL from its start again after a checkpoint, so its size often stays the same.
    assert.deepEqual(listGaps({ 'store-wal': '\x02ROWS' }), [`store ${because}`])
    assert.deepEqual(listGaps({ 'app.sqlite': '\x01other' }), [`app.sqlite ${because}`])
  })

  it('halts for the files that were overwritten or emptied, and only notes those that have kept their contents', () => {
    const pages = (...texts: string[]) =>
      state({ files: Object.fromEntries(texts.map((one, at) => [`pages/${at}`, one])) })
    const [grown, lost] = restored(pages('a', 'b', 'c', ''), pages('a b', 'x', '', ''))
    assert.deepEqual([grown!.halts, grown!.count], [false, 1])
    assert.match(summarize(lost!), /2 of 4 files changed .* \(1 file emptied\)/)
    assert.deepEqual(lost!.examples, ['the file pages/1 was overwritten or truncated', 'the file pages/2 was emptied'])
  })

  it('passes a file that is too large to be searched only if it has grown at its end', () => {
    const rows = `name\n${'ann\n'.repeat(9 * 1024 * 1024)}`
    const [before, ...others] = [rows, `${rows}bob\n`, rows.replace('ann', '   ')].map((text) =>
      state({ files: { 'a.csv': text } })
    )
    assert.deepEqual(
      others.map((after) => brief(restored(before!, after))),
      [[], ['changed a.csv 1']]
    )
  })

  for (const [what, entries, found] of [
    ['emptied strings', { 'a/1': '', 'a/2': { due: 2, tags: ['x'] } }, ['changed a/ 1']],
    [
      'emptied fields',
      { 'a/1': 'milk', 'a/2': { due: null, tags: [], more: 1 } },
      ['changed a/ 1 due', 'changed a/ 1 tags']
    ],
    ['a string that is emptied on its way to another prefix', { 'b/1': '', 'b/2': { due: 2 } }, ['changed a/ 1']],
    ['a string that is emptied and wrapped', { 'a/1': { text: '' }, 'a/2': { due: 2 } }, ['changed a/ 1']],
    ['new fields that are blank, and renamed ones', { 'a/1': { text: 'milk', by: '' }, 'a/2': { until: 2 } }, []],
    [
      'a new prefix, next to an index without values',
      { 'b/1': 'milk', 'b/2': 2, 'a-index/1': null, 'a-index/2': null },
      []
    ]
  ] as [string, Record<string, Value>, string[]][])
    it(`by counting the values of entries, ${found.length === 0 ? 'accepts' : 'finds'} ${what}`, () => {
      const before = state({ entries: { 'a/1': 'milk', 'a/2': { due: 2, tags: ['x'] } } })
      assert.deepEqual(brief(compareCounts(before, state({ entries })).findings), found)
    })

  it('halts for an emptied JSON file', () => {
    const [before, after] = ['[1]', ''].map((text) => state({ files: { 'a.json': text } }))
    assert.deepEqual(brief(restored(before!, after!)), ['changed a.json 1'])
  })

  it('compares a file whose name leaves no room for a journal', () => {
    const files = { ['x'.repeat(255)]: '1' }
    assert.deepEqual(restored(state({ files }), state({ files })), [])
  })

  for (const [was, now, isChanged] of [
    ['1234567890.123', '1234567890.124', true],
    ['0.1234567890123', '0.1234567890124', true],
    ['1e-10', '0', true],
    ['0.30000000000000004', '0.3', false]
  ] as const)
    it(`Q41: ${isChanged ? 'finds' : 'accepts'} that a stored ${was} comes back as ${now}`, () => {
      const storing = (number: string) =>
        state({
          sql: `CREATE TABLE keyed (id INTEGER PRIMARY KEY, n, json); CREATE TABLE plain (n);
            INSERT INTO keyed VALUES (1, ${number}, '[${number}]'); INSERT INTO plain VALUES (${number})`,
          entries: { 'a/1': Number(number) },
          files: { 'a.json': number }
        })
      const all = ['changed keyed 1 n', 'changed keyed 1 json', 'changed plain 1 n', 'changed a/ 1', 'changed a.json 1']
      assert.deepEqual(brief(restored(storing(was), storing(now))), isChanged ? all : [])
    })

  it('Q41: finds a decimal in stored JSON that was rounded to a double', () => {
    const storing = (json: string) =>
      state({ sql: `CREATE TABLE t (id PRIMARY KEY, json); INSERT INTO t VALUES (1, '${json}')`, files: { a: json } })
    const found = restored(storing('{"n":1234.123456789012345678}'), storing('{"n":1234.1234567890124}'))
    assert.deepEqual(brief(found), ['changed t 1 json', 'changed a 1 n'])
  })

  it('does not let a named field stand for entries that have changed as a whole', () => {
    const before = state({ entries: { 'a/1': { due: 1 }, 'a/2': 5 } })
    const findings = restored(before, state({ entries: { 'a/1': { due: 2 }, 'a/2': 6 } }))
    const open = findings.map((one) => applyDeclarations(one, { changes: [], loses: ['a/ due'] }))
    assert.deepEqual([brief(findings), brief(open)], [['changed a/ 1 due', 'changed a/ 1'], ['changed a/ 1']])
  })

  it('lists views and triggers as not compared, if a database has any', () => {
    const sql = `${ROWS} CREATE VIEW zips AS SELECT zip FROM bills;
      CREATE TRIGGER untag AFTER DELETE ON bills BEGIN DELETE FROM tags; END`
    const plain = state({ sql: ROWS })
    assert.deepEqual(describeGaps(compareCounts(state({ sql }), plain).gaps), [
      'the stored views, the stored triggers, because only the tables of a database are compared'
    ])
    assert.deepEqual(compareCounts(plain, plain).gaps, [])
  })

  it('compares entries by prefix, and files by directory', () => {
    const files = { 'uploads/a': 'a', 'db.json': '{"posts": [{"n": 1}]}', 'server.log': 'x' }
    const before = state({ entries: { 'loan/a': { due: 1 }, 'loan/b': { due: 2 }, 'closed/a': 1 }, files })
    const after = state({
      entries: { 'loan/a': { due: 1, more: 1 }, 'loan/b': { due: 3 } },
      files: { 'db.json': '{"posts":[{"n":2}]}' }
    })
    assert.deepEqual(brief(restored(before, after)).sort(), [
      'changed db.json 1 posts[].n',
      'changed loan/ 1 due',
      'lost closed/ 1',
      'lost uploads/ 1'
    ])
  })

  it('names only words that occur in the code', async () => {
    const code = mkdtempSync(join(root, 'code-'))
    writeFileSync(join(code, 'server.py'), 'route("/users/<name>"); a = {"balances": dueDate}')
    const finding: Finding = {
      kind: 'response',
      after: 'upgrade',
      subject: 'GET /users/zoe/a',
      fields: ['balances.mueller', '[].dueDate'],
      count: 1,
      of: 1,
      unit: 'request',
      halts: true,
      examples: ['secret']
    }
    const [named] = await withPublicNames([finding], [code])
    assert.equal(
      summarize(named!),
      'GET /users/*/*: 1 of 1 request got a different response after the upgrade (balances.*, [].dueDate)'
    )
  })
})
