/** SPEC L58: which blank values count against a release. */
import assert from 'node:assert/strict'
import { itemOf } from '../../../../node/peer/status/applications/recovery-report.ts'
import { States } from './states.ts'

/** Returns, for each item with blank values, how many of them have no ordinary cause. */
function countUnexplained(states: States): Record<string, number> {
  const survey = states.survey()
  const blanked = survey.lacks.filter((lack) => lack.blanked > 0)
  return Object.fromEntries(blanked.map((lack) => [itemOf(lack), survey.countBlanks(lack).unexplained]))
}

/** @param values the expressions of one row, in which `n` counts from 1 to `rows` */
const table = (
  columns: string,
  values: string,
  rows = 5
): string => `CREATE TABLE t (id INTEGER PRIMARY KEY, ${columns});
  WITH RECURSIVE s(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < ${rows}) INSERT INTO t SELECT n, ${values} FROM s;`

const BOOKS = table('title, text', "'title ' || n, 'text ' || n")
const JOBS = table('payload, state, locked_by', "'job ' || n, 'running', 'worker'")

type Case = [title: string, before: string, change: string, unexplained: Record<string, number>]

const CORRECT: Case[] = [
  ['a queue runs empty', JOBS, 'DELETE FROM t', {}],
  ['sessions expire', table('user, expires', "'user ' || n, n"), 'DELETE FROM t WHERE expires < 5', {}],
  [
    'last_seen advances',
    table('name, last_seen', "'user ' || n, 1700000000"),
    'UPDATE t SET last_seen = 1700000060',
    {}
  ],
  ['jobs finish and drop their locks', JOBS, "UPDATE t SET state = 'done', locked_by = NULL", { 't locked_by': 0 }],
  [
    'a queue gives the ids of its locked jobs to later ones',
    JOBS,
    "DELETE FROM t; INSERT INTO t (payload, state) VALUES ('a', 'running'), ('b', 'running'), ('c', 'running')",
    { 't locked_by': 0 }
  ],
  [
    'users confirm their addresses',
    table('mail, is_confirmed, token', "'mail ' || n, 0, 'token ' || n"),
    'UPDATE t SET is_confirmed = 1, token = NULL',
    { 't token': 0 }
  ],
  [
    'an outbox drops what it has sent',
    table('body, sent_at', "'body ' || n, NULL"),
    "UPDATE t SET body = '', sent_at = 1700000000 + id",
    { 't body': 0 }
  ],
  [
    'jobs reach a numbered state in which the old version has left no lock',
    `${table('payload, state, lock', "'job ' || n, 1, 'worker'")} INSERT INTO t VALUES (6, 'old', 2, NULL)`,
    'UPDATE t SET state = 2, lock = NULL',
    { 't lock': 0 }
  ],
  [
    'a backfill moves the values to a new column',
    BOOKS,
    'ALTER TABLE t ADD body; UPDATE t SET body = text, text = NULL',
    { 't text': 0 }
  ]
]

const FAULTY: Case[] = [
  ['a backfill blanks a column', BOOKS, 'UPDATE t SET text = NULL', { 't text': 5 }],
  ['it blanks the only column', table('text', "'text ' || n"), "UPDATE t SET text = ''", { 't text': 5 }],
  ['it blanks two columns', BOOKS, 'UPDATE t SET text = NULL, title = NULL', { 't title': 5, 't text': 5 }],
  [
    'some rows were blank before',
    `${BOOKS} INSERT INTO t VALUES (6, 'x', NULL)`,
    'UPDATE t SET text = NULL',
    { 't text': 5 }
  ],
  [
    'it marks its rows in a new column',
    BOOKS,
    'ALTER TABLE t ADD done; UPDATE t SET text = NULL, done = 1',
    { 't text': 5 }
  ],
  [
    'it raises the time and the version of each row',
    table('text, updated_at, version', "'text ' || n, '2030-01-01 10:00:00', 1"),
    "UPDATE t SET text = NULL, updated_at = '2030-01-02 10:00:00', version = 2",
    { 't text': 5 }
  ],
  [
    'it sets the first time of change, which rows with a value have had too',
    table('text, updated_at', "'text ' || n, iif(n = 1, 1700000000, NULL)"),
    'UPDATE t SET text = NULL, updated_at = 1800000000',
    { 't text': 5 }
  ],
  [
    'it updates a checksum',
    table('title, text, checksum', "'title ' || n, 'text ' || n, 'sum ' || n"),
    "UPDATE t SET text = NULL, checksum = 'sum of nothing'",
    { 't text': 5 }
  ],
  [
    'another column has the same constant',
    table('quota, version', '7, 7'),
    'UPDATE t SET quota = NULL',
    { 't quota': 5 }
  ],
  ['the values are large blobs', table('image', 'randomblob(900)'), 'UPDATE t SET image = NULL', { 't image': 5 }]
]

describe('L58: the blank values of a table', () => {
  for (const [verdict, cases] of [['do not count', CORRECT] as const, ['count', FAULTY] as const])
    for (const [title, before, change, unexplained] of cases)
      it(`${verdict} if ${title}`, () => {
        using states = new States(['app.db']).sql(before).keep().sql(change)
        assert.deepEqual(countUnexplained(states), unexplained)
      })

  it('are estimated from a sample if the table is large', () => {
    using states = new States(['app.db']).sql(table('text', "'text ' || n", 20_000)).keep()
    const count = countUnexplained(states.sql('UPDATE t SET text = NULL'))['t text']!
    assert.ok(count > 16_000 && count < 24_000, String(count))
  })
})

describe('L58: the blank values of a prefix', () => {
  const entries = (make: (n: number) => unknown) => Object.fromEntries([1, 2, 3, 4].map((n) => [`e/${n}`, make(n)]))
  const change = (before: (n: number) => unknown, after: (n: number) => unknown): Record<string, number> => {
    using states = new States().put(entries(before)).keep().put(entries(after))
    return countUnexplained(states)
  }

  it('count if a field, an object or the whole value is gone', () => {
    const note = (n: number) => ({ title: `t${n}`, text: `x${n}`, author: { name: `a${n}` } })
    const blanked = change(note, (n) => ({ title: `t${n}`, text: '' }))
    assert.deepEqual([blanked, change(String, () => '')], [{ 'e/ text': 4, 'e/ author': 4 }, { 'e/': 4 }])
  })

  it('count once for each entry, however many items it has', () => {
    const cart = (price: number | null) => ({ items: [1, 2, 3].map((id) => ({ id, price })) })
    const blanked = change(
      () => cart(5),
      (n) => cart(n === 1 ? null : 5)
    )
    assert.deepEqual(blanked, { 'e/ items[].price': 1 })
  })

  it('do not count if mailboxes run empty, or jobs finish', () => {
    const emptied = change(
      (n) => ({ inbox: [`m${n}`] }),
      () => ({ inbox: [] })
    )
    const finished = change(
      (n) => ({ n, state: 'running', lock: 'w' }),
      (n) => ({ n, state: 'done' })
    )
    assert.deepEqual([emptied, finished], [{ 'e/ inbox': 0 }, { 'e/ lock': 0 }])
  })
})
