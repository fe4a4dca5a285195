/** SPEC L55: what halts a host that compares its real data, and what must not. */
import assert from 'node:assert/strict'
import {
  appendFileSync,
  cpSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  utimesSync,
  writeFileSync
} from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { setTimeout as delay } from 'node:timers/promises'
import { gzipSync } from 'node:zlib'
import { ObjectState } from '../../../../node/base/sqlite/object-state.ts'
import { writeMigration } from '../../../../node/platform/applications/sandbox/application-record.ts'
import { declarationFor, findingId, listWiderIds } from '../../../../node/platform/rehearsal/findings.ts'
import {
  type ComparisonOptions,
  type ComparisonPlan,
  RealComparison
} from '../../../../node/platform/rehearsal/real-comparison.ts'
import type { RehearsalReport } from '../../../../node/platform/rehearsal/report.ts'
import inspect from '../../../../node/platform/rehearsal/state/inspection.ts'
import { objectFiles } from '../../../../node/platform/rehearsal/state/inventory.ts'
import type { Value } from '../../../../src/versions/author-api.ts'

const DATA = ['shop.db', 'other.db', 'uploads', 'orders', 'logs', 'docs', 'tmp/cache']
const RELEASE = { data: DATA, scratchTables: ['cache'], strict: false, hasAdapter: false }
const HAND_WRITTEN = { declared: { changes: [], loses: [] } }
const SCHEMA = `PRAGMA journal_mode = WAL;
  CREATE TABLE notes (id INTEGER PRIMARY KEY, text TEXT, zip INTEGER, extra TEXT);
  INSERT INTO notes VALUES (1, 'milk', 89073, '{"tags":["a"]}'), (2, 'plants', NULL, NULL);
  CREATE TABLE seats (seat TEXT UNIQUE, buyer TEXT); INSERT INTO seats VALUES ('A1', 'ann'), ('A2', NULL);
  CREATE TABLE immigration (name); INSERT INTO immigration VALUES ('ann');
  CREATE TABLE migrations (bird); INSERT INTO migrations VALUES ('stork'), ('swift');
  CREATE TABLE sessions (id INTEGER PRIMARY KEY); INSERT INTO sessions VALUES (1), (2), (3), (4);
  CREATE TABLE cache (value TEXT); INSERT INTO cache VALUES ('old')`
const FILES = {
  'uploads/a.json': '{"total":1,"items":[1,2]}',
  'uploads/b.png': '\x89PNG',
  'orders/open.csv': 'name,currency\nann,EUR\nbob,EUR\n',
  'orders/paid.jsonl': '{"by":"ann","cents":5}\n',
  'orders/due.csv': '\ufeffwho,cents\ncy,75\nann,2500\nbo,\n',
  'orders/due.jsonl': '{"who":"cy","cents":75}\n{"who":"ann","cents":2500}\n',
  'orders/todos.db': '{"text":"milk"}\n{"text":"rent"}\n',
  'docs/queue/CURRENT': 'MANIFEST-000010',
  'docs/queue/MANIFEST-000010': '\0m',
  'docs/queue/000005.ldb': '\0a',
  'docs/queue/000009.log': '\0b',
  'logs/payments.log': 'paid\n',
  'logs/payments.log.1': 'paid earlier\n',
  'logs/access.log': 'GET\n',
  'docs/diary.txt': 'monday\ntuesday\n',
  'docs/state.yaml': 'owner: ann\nbalance: 12\n',
  'docs/contract.lock': 'signed '.repeat(50),
  'docs/tmp/draft.tmp': 'draft',
  'docs/travel-journal': 'Rome',
  'docs/cache/page': 'rendered',
  'docs/server.lock': '4711',
  'docs/VERSION': '1.2.3',
  'tmp/cache/tiles': 'tiles'
}
const MANY_ROWS = `CREATE TABLE events (id INTEGER PRIMARY KEY, text TEXT);
  WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 50000) INSERT INTO events SELECT i, 'event ' || i FROM n`
/** The clock of a file system advances at least this often. */
const TICK_MS = 12
const NEVER = new AbortController().signal

/** A string is SQL. A function gets the paths of the object's files. */
type Step = string | ((at: (file: string) => string, state: string) => void)

const hostWith = (run: typeof inspect) =>
  ({
    warmInspection: async () => ({
      run: async (...args: Parameters<typeof inspect>) => run(...args),
      kill: async () => {}
    })
  }) as unknown as ComparisonPlan['host']

function apply(state: string, step: Step): void {
  const at = (file: string): string => join(objectFiles(state), file)
  if (typeof step !== 'string') return step(at, state)
  using database = new DatabaseSync(at('shop.db'))
  database.exec(`PRAGMA synchronous = OFF; ${step}`)
}

const write =
  (file: string, contents: string): Step =>
  (at) =>
    writeFileSync(at(file), contents)

const replaceQueue = (number: string) => (at: (path: string) => string) => {
  for (const name of ['MANIFEST-000010', '000005.ldb', '000009.log']) rmSync(at(`docs/queue/${name}`))
  writeFileSync(at(`docs/queue/MANIFEST-${number}`), '\0n')
  writeFileSync(at('docs/queue/CURRENT'), `MANIFEST-${number}`)
}
const remove =
  (...files: string[]): Step =>
  (at) => {
    for (const file of files) rmSync(at(file))
  }

const rebuild = (table: string, columns: string): string =>
  `CREATE TABLE fresh (${columns}); INSERT INTO fresh SELECT * FROM ${table}; DROP TABLE ${table}; ALTER TABLE fresh RENAME TO ${table}`

const store =
  (entries: Record<string, Value>): Step =>
  (_, state) => {
    using object = new ObjectState(state, { bulk: true })
    for (const key of ['loan/a', 'loan/b', 'all', 'debt/a', 'debt/b']) object.space('object').delete(key)
    for (const [key, value] of Object.entries(entries)) object.space('object').put(key, value)
    object.close()
  }

const listHalting = ({ findings }: RehearsalReport): string[] =>
  findings.flatMap((one) =>
    one.halts ? [`${findingId('Shop', one).split('@')[0]!.slice(5)} ${one.count}/${one.of}`] : []
  )

const LOSSES: [what: string, migrate: Step, halting: string[]][] = [
  ['a deleted row', 'DELETE FROM notes WHERE id = 1', ['lost:table:notes 1/2']],
  ['a dropped table', 'DROP TABLE notes', ['lost:table:notes 2/2']],
  ['a table whose name only ends like that of a tool', 'DELETE FROM immigration', ['lost:table:immigration 1/1']],
  ['overwritten values', "UPDATE notes SET text = 'unknown'", ['changed:table:notes:text 2/2']],
  [
    'emptied values',
    "UPDATE notes SET text = '', zip = NULL",
    ['changed:table:notes:text 2/2', 'changed:table:notes:zip 1/2']
  ],
  ['a dropped column', 'ALTER TABLE notes DROP text', ['changed:table:notes:text 2/2']],
  [
    'a column that is replaced without a write to its rows',
    'ALTER TABLE notes RENAME text TO former; ALTER TABLE notes ADD text TEXT',
    ['changed:table:notes:text 2/2']
  ],
  ['an item that JSON has lost', `UPDATE notes SET extra = '{"tags":[]}'`, ['changed:table:notes:extra 1/2']],
  ['a forgotten UNIQUE', rebuild('seats', 'seat TEXT, buyer TEXT'), ['constraint:table:seats:UNIQUE_seat_ 2/2']],
  [
    'a UNIQUE that has moved to another column',
    rebuild('seats', 'seat TEXT, buyer TEXT UNIQUE'),
    ['constraint:table:seats:UNIQUE_seat_ 2/2']
  ],
  [
    'a UNIQUE that now includes another column',
    rebuild('seats', 'seat TEXT, buyer TEXT, UNIQUE (seat, buyer)'),
    ['constraint:table:seats:UNIQUE_seat_ 2/2']
  ],
  [
    'a UNIQUE that is lost in a rename',
    rebuild('seats', 'place TEXT, buyer TEXT'),
    ['constraint:table:seats:UNIQUE_seat_ 2/2']
  ],
  ['a forgotten primary key', rebuild('sessions', 'id INTEGER'), ['constraint:table:sessions:UNIQUE_id_ 4/4']],
  ['a deleted file', remove('uploads/b.png'), ['lost:uploads/ 1/2']],
  ['an overwritten upload', write('uploads/b.png', '\x89GIF'), ['changed:uploads/ 1/2']],
  ['a truncated text file', write('docs/diary.txt', 'monday\n'), ['changed:docs/diary.txt 1/1']],
  ['a YAML file without a value', write('docs/state.yaml', 'owner: ann\nbalance:\n'), ['changed:docs/state.yaml 1/1']],
  [
    'a JSON key that is renamed without its value',
    write('uploads/a.json', '{"sum":0,"items":[1,2]}'),
    ['changed:uploads/:total 1/2']
  ],
  ['a truncated log', write('logs/payments.log.1', 'paid'), ['changed:logs/ 1/3']],
  [
    'each deleted file that the code names',
    remove('docs/diary.txt', 'docs/state.yaml'),
    ['lost:docs/diary.txt 1/1', 'lost:docs/state.yaml 1/1']
  ],
  [
    'data that is only named like a lock, a temporary file or a journal',
    remove('docs/contract.lock', 'docs/tmp/draft.tmp', 'docs/travel-journal'),
    ['lost:docs/ 3/5']
  ],
  ['a cache directory that is itself listed as data', remove('tmp/cache/tiles'), ['lost:tmp/ 1/1']],
  ['an emptied file of an unknown format', write('uploads/b.png', ''), ['changed:uploads/ 1/2']],
  ['an emptied CSV file', write('orders/open.csv', '\n'), ['changed:orders/ 1/5']],
  ['a CSV file without a column', write('orders/open.csv', 'name\nann\nbob\n'), ['changed:orders/ 1/5']],
  ['JSON Lines without their values', write('orders/paid.jsonl', '{}\n'), ['changed:orders/ 1/5']],
  ['CSV with mixed-up records', write('orders/due.csv', 'who,cents\nann,75\ncy,2500\nbo,\n'), ['changed:orders/ 1/5']],
  [
    'JSON Lines with mixed-up records',
    write('orders/due.jsonl', '{"who":"ann","cents":75}\n{"who":"cy","cents":2500}\n'),
    ['changed:orders/ 1/5']
  ],
  [
    'lines that text with the name of a database has lost',
    write('orders/todos.db', '{"text":"rent"}\n'),
    ['changed:orders/ 1/5']
  ],
  ['a store that has begun again', replaceQueue('000002'), ['lost:docs/ 1/5']],
  ['an emptied table with the name of a migration tool', 'DELETE FROM migrations', ['lost:table:migrations 2/2']],
  ['a CSV file with fewer rows', write('orders/open.csv', 'name,currency\nann,EUR\n'), ['changed:orders/ 1/5']],
  [
    'a changed file that has kept its size and its time',
    (at) => {
      writeFileSync(at('uploads/a.json'), '{"total":2,"items":[1,2]}')
      utimesSync(at('uploads/a.json'), 1000, 1000)
    },
    ['changed:uploads/:total 1/2']
  ],
  [
    'an emptied log, although another one has grown',
    (at) => {
      writeFileSync(at('logs/payments.log'), '')
      appendFileSync(at('logs/access.log'), 'GET\n')
    },
    ['changed:logs/ 1/3']
  ]
]

const CORRECT: [what: string, migrate: Step][] = [
  ['a new column and an emptied scratch table', 'ALTER TABLE notes ADD done INTEGER DEFAULT 0; DELETE FROM cache'],
  ['renames', 'ALTER TABLE notes RENAME text TO body; ALTER TABLE notes RENAME TO memos; VACUUM'],
  ['a rebuild that renames the key', rebuild('notes', 'number INTEGER PRIMARY KEY, body TEXT, zip INTEGER, extra')],
  ['a rebuild that changes the types', rebuild('notes', 'id TEXT PRIMARY KEY, text TEXT, zip TEXT, extra TEXT')],
  ['a rebuild that renames a column without a key', rebuild('seats', 'seat TEXT UNIQUE, customer TEXT')],
  ['a backfill', "UPDATE notes SET zip = coalesce(zip, 0); UPDATE seats SET buyer = coalesce(buyer, 'nobody')"],
  ['more keys and items in JSON', `UPDATE notes SET extra = '{"new":1,"tags":["z","a"]}'`],
  [
    'a constraint that includes a new column',
    `CREATE TABLE fresh (seat, buyer, hall DEFAULT 1, UNIQUE (hall, seat)); INSERT INTO fresh (seat, buyer) SELECT * FROM seats;
      DROP TABLE seats; ALTER TABLE fresh RENAME TO seats`
  ],
  ['a renamed database', (at) => renameSync(at('shop.db'), at('other.db'))],
  ['a moved file', (at) => renameSync(at('uploads/b.png'), at('orders/b.png'))],
  ['a text file that has grown', write('docs/diary.txt', 'sunday\nmonday\ntuesday\n')],
  ['a binary file that has grown', write('uploads/b.png', '\x89PNGmore')],
  ['a YAML file with another layout', write('docs/state.yaml', 'balance: "12"\nnew: 1\nowner:\n  - ann')],
  ['a cleared cache and a removed lock', remove('docs/cache/page', 'docs/server.lock')],
  ['a store that has merged its numbered files', replaceQueue('000012')],
  ['a new version stamp', write('docs/VERSION', '1.3.0')],
  ['a rewritten CSV file', write('orders/open.csv', 'buyer;currency;paid\r\n"bob";EUR;no\r\nann;EUR;')],
  [
    'a JSON file whose contents move under a key',
    write('uploads/a.json', '{"version":2,"order":{"total":1,"items":[1,2]}}')
  ],
  [
    'sorted records with another order of columns',
    write('orders/due.csv', 'cents,new,who\n2500,75,ann\n,,bo\n75,75,cy\n')
  ],
  ['a field whose values move to another one', write('orders/due.csv', 'who,cents,old\ncy,1,75\nann,2,2500\nbo,3,\n')],
  ['JSON Lines with another layout', write('orders/paid.jsonl', '{ "cents": 5, "by": "ann", "at": 1 }\r\n')],
  ['a JSON file with a renamed key', write('uploads/a.json', '{"sum":1,"items":[1,2]}')],
  ['a JSON file with more items', write('uploads/a.json', '{"items": [1, 2, 3], "total": 1}')],
  [
    'a rotated CSV file',
    (at) => {
      renameSync(at('orders/open.csv'), at('orders/open-2026.csv'))
      writeFileSync(at('orders/open.csv'), 'name,currency\n')
    }
  ],
  [
    'a rotated log',
    (at) => {
      rmSync(at('logs/payments.log.1'))
      writeFileSync(at('logs/payments.log.1.gz'), gzipSync(FILES['logs/payments.log']))
      writeFileSync(at('logs/payments.log'), '')
    }
  ]
]

describe('L55: the comparison of real data', () => {
  let root: string
  const at = (...path: string[]): string => join(root, ...path)
  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), 'upstart-compared #'))
  })
  afterEach(() => rmSync(root, { recursive: true }))

  interface Scenario extends Partial<ComparisonPlan>, Partial<ComparisonOptions> {
    /** What the old version has done to the usual data. */
    served?: Step
  }

  async function compare(migrate: Step, { served = '', ...changes }: Scenario = {}) {
    for (const directory of [at('work'), at('code')]) mkdirSync(directory)
    writeFileSync(at('code', 'schema.sql'), `${SCHEMA} ${MANY_ROWS} ${DATA} total loan UNIQUE diary.txt state.yaml`)
    for (const [file, contents] of Object.entries(FILES)) {
      const path = join(objectFiles(at('old')), file)
      mkdirSync(dirname(path), { recursive: true })
      writeFileSync(path, contents)
      utimesSync(path, 1000, 1000)
    }
    apply(at('old'), SCHEMA)
    apply(at('old'), served)
    cpSync(at('old'), at('new'), { recursive: true, preserveTimestamps: true })
    await delay(TICK_MS)
    const began = Date.now()
    await delay(TICK_MS)
    apply(at('new'), migrate)
    writeMigration(objectFiles(at('new')), { archive: '', data: DATA, migrated: [began, Date.now()] })
    const comparison = new RealComparison({
      host: hostWith(inspect),
      states: { before: at('old'), after: at('new') },
      work: at('work'),
      declared: { changes: [], loses: [], release: RELEASE },
      code: [at('code')],
      reserveBytes: 0,
      ...changes
    })
    const report = await comparison.compare({ signal: NEVER, ...changes })
    return { ...report, comparison, halting: listHalting(report) }
  }

  for (const [what, migrate, halting] of LOSSES)
    it(`halts for ${what}`, async () => {
      const report = await compare(migrate)
      assert.deepEqual([report.halting, report.obstacle], [halting, null])
    })

  for (const [what, migrate] of CORRECT)
    it(`passes ${what}`, async () => {
      const report = await compare(migrate)
      assert.deepEqual([report.halting, report.obstacle], [[], null])
    })

  it('passes a dropped column whose values an earlier release has copied', async () => {
    const served = 'ALTER TABLE notes ADD body; UPDATE notes SET body = text'
    assert.deepEqual((await compare('ALTER TABLE notes DROP text', { served })).halting, [])
  })

  it('L24: is covered by the ids that release 0.11.0 gave to the same loss', async () => {
    const { findings } = await compare("UPDATE notes SET text = '', zip = NULL")
    for (const finding of findings)
      for (const id of ['Shop:changed:table:notes:text:zip', 'Shop:rollback-changed:table:notes:text:zip'])
        assert.ok(listWiderIds('Shop', finding).includes(id), id)
    assert.equal(findings.length, 2)
  })

  it('L24: names the declaration of a file, and is covered by the id of its directory', async () => {
    const [finding] = (await compare(remove('docs/diary.txt'))).findings
    assert.ok(listWiderIds('Shop', finding!).includes('Shop:lost:docs/'))
    assert.equal(declarationFor(finding!), "loses: ['docs/diary.txt']")
  })

  for (const [loses, halting] of [
    ['docs/diary.txt', []],
    ['docs/', []],
    ['docs/state.yaml', ['lost:docs/diary.txt 1/1']]
  ] as const)
    it(`${halting.length > 0 ? 'halts for' : 'passes'} the loss of docs/diary.txt if ${loses} is declared`, async () => {
      const declared = { changes: [], loses: [loses], release: RELEASE }
      assert.deepEqual((await compare(remove('docs/diary.txt'), { declared })).halting, halting)
    })

  it('reads only the changed rows of a large table, and still says how large it is', async () => {
    const migrate = `ALTER TABLE events ADD kind; INSERT INTO events (text) VALUES ('started'); DELETE FROM events WHERE id = 777`
    const { halting, compared } = await compare(migrate, { served: MANY_ROWS })
    assert.deepEqual(halting, ['lost:table:events 1/50000'])
    assert.ok(compared.rows < 1000, `${compared.rows} rows were read`)
  })

  it('finds a row that has moved to a new page behind an unchanged one', async () => {
    const served = 'CREATE TABLE pages (text); INSERT INTO pages SELECT randomblob(3000) FROM notes, sessions'
    const migrate = 'INSERT INTO pages SELECT text FROM pages WHERE rowid = 1; DELETE FROM pages WHERE rowid = 1'
    assert.deepEqual((await compare(migrate, { served })).halting, [])
  })

  for (const mode of ['WAL', 'DELETE'])
    it(`reads a database in ${mode} mode while its service is paused in a transaction, and leaves its files alone`, async () => {
      using stack = new DisposableStack()
      const readFiles = () =>
        ['old', 'new'].flatMap((state) => {
          const names = readdirSync(objectFiles(at(state))).filter((name) => name.startsWith('shop.db'))
          return names.map((name) => [name, readFileSync(join(objectFiles(at(state)), name))])
        })
      let files: unknown
      const start: Step = (path) => {
        stack.use(new DatabaseSync(path('shop.db'))).exec(`PRAGMA locking_mode = EXCLUSIVE; PRAGMA cache_size = 1;
          DELETE FROM notes WHERE id = 1; BEGIN; UPDATE events SET text = 'unfinished'`)
        files = readFiles()
      }
      const { halting, obstacle } = await compare(start, { served: `PRAGMA journal_mode = ${mode}; ${MANY_ROWS}` })
      assert.deepEqual([halting, obstacle], [['lost:table:notes 1/2'], null])
      assert.deepEqual(readFiles(), files)
      assert.equal(readdirSync(at('work')).length, mode === 'WAL' ? 0 : 1)
    })

  describe('with a reverse migration', () => {
    const reverting = (revert: Step) => async (): Promise<string> => {
      cpSync(at('new'), at('work', 'back'), { recursive: true })
      apply(at('work', 'back'), revert)
      return at('work', 'back')
    }

    it('halts only for the values that it does not restore', async () => {
      const roundTrip = reverting('UPDATE notes SET zip = zip / 100')
      const { halting } = await compare("UPDATE notes SET zip = 100 * zip, text = 'x'", { roundTrip })
      assert.deepEqual(halting, ['changed:table:notes:text 2/2'])
    })

    for (const copy of ['other.db', 'shop.db.bak', 'tmp/shop.sql'])
      it(`does not trust one that may only bring back ${copy}`, async () => {
        const migrate: Step = (path, state) => {
          cpSync(path('shop.db'), path(copy))
          apply(state, 'DELETE FROM notes')
        }
        const roundTrip = reverting((path) => renameSync(path(copy), path('shop.db')))
        const { halting, findings } = await compare(migrate, { roundTrip })
        assert.deepEqual(halting, ['lost:table:notes 2/2'])
        assert.match(findings[0]!.cause!, /outdated copy/)
      })

    it('does not trust that of a hand-written migration which may only bring back a copy', async () => {
      const migrate: Step = (path, state) => {
        cpSync(path('shop.db'), path('shop.bak'))
        apply(state, 'DELETE FROM notes WHERE id = 1')
      }
      const roundTrip = reverting((path) => renameSync(path('shop.bak'), path('shop.db')))
      assert.deepEqual((await compare(migrate, { ...HAND_WRITTEN, roundTrip })).halting, ['lost:table:notes 1/2'])
    })

    it('trusts one that turns a new file into the one that it has replaced, or that has only left a log', async () => {
      const migrate: Step = (path) => {
        writeFileSync(path('docs/diary.gz'), gzipSync(readFileSync(path('docs/diary.txt'))))
        writeFileSync(path('migrate.log'), 'done')
        rmSync(path('docs/diary.txt'))
      }
      const roundTrip = reverting(write('docs/diary.txt', FILES['docs/diary.txt']))
      assert.deepEqual((await compare(migrate, { roundTrip })).halting, [])
    })

    it('finds the values that a hand-written migration has rounded in a table', async () => {
      const roundTrip = reverting('UPDATE notes SET zip = 100 * zip')
      const { halting } = await compare('UPDATE notes SET zip = zip / 100', { ...HAND_WRITTEN, roundTrip })
      assert.deepEqual(halting, ['rollback-changed:table:notes:zip 1/2'])
    })

    it('lets the loss stand if it fails', async () => {
      const { halting, upgrade } = await compare('DELETE FROM notes', { roundTrip: reverting('wrong') })
      assert.deepEqual([halting, upgrade.failure?.step], [['lost:table:notes 2/2'], 'reverse migration'])
    })

    it('does not pass converted values if it fails', async () => {
      const options = { ...HAND_WRITTEN, roundTrip: reverting('wrong') }
      const { halting, obstacle } = await compare('UPDATE notes SET zip = zip / 100', options)
      assert.deepEqual([halting, obstacle], [[], 'error'])
    })

    it('reports no failure if the version turns out to have none', async () => {
      const { halting, upgrade } = await compare('DELETE FROM notes', { roundTrip: async () => undefined })
      assert.deepEqual([halting, upgrade.failure], [['lost:table:notes 2/2'], null])
    })

    const served = store({ 'loan/a': 1, 'loan/b': 2 })
    for (const [what, migrated, restored, halting] of [
      ['values that are all kept, without a round trip', { 'loan/a': { cents: 1 }, 'loan/b': 2 }, undefined, []],
      ['converted values that come back', { 'debt/a': 100, 'debt/b': 200 }, { 'loan/a': 1, 'loan/b': 2 }, []],
      [
        'as many entries, of which one comes back wrong',
        { 'loan/a': 1, 'loan/b': 1 },
        { 'loan/a': 1, 'loan/b': 1 },
        ['rollback-changed:prefix:loan/ 1/2']
      ],
      ['fewer entries that come back', { all: 12 }, { 'loan/a': 1, 'loan/b': 2 }, []],
      [
        'fewer entries that come back wrong',
        { all: 12 },
        { 'loan/a': 1, 'loan/b': 0 },
        ['lost:prefix:loan/ 2/2', 'rollback-changed:prefix:loan/ 1/2']
      ],
      ['one entry fewer under a new prefix', { 'debt/a': 1 }, { 'loan/a': 1 }, ['lost:prefix:loan/ 1/2']],
      ['a blank that comes back', { 'debt/a': 1, 'debt/b': null }, { 'loan/a': 1, 'loan/b': 2 }, []],
      [
        'a blank that stays',
        { 'debt/a': 1, 'debt/b': '' },
        { 'loan/a': 1, 'loan/b': '' },
        ['changed:prefix:loan/ 1/2']
      ],
      ['an entry that does not come back', { 'loan/a': 1 }, { 'loan/a': 1 }, ['lost:prefix:loan/ 1/2']]
    ] as const)
      it(`judges a hand-written migration with ${what}`, async () => {
        const roundTrip = reverting(restored === undefined ? 'wrong' : store(restored))
        const report = await compare(store(migrated), { ...HAND_WRITTEN, served, roundTrip })
        assert.deepEqual([report.halting, report.upgrade.failure], [halting, null])
      })
  })

  it('lets a hand-written migration convert values, but not empty them or a file', async () => {
    const migrate: Step = (path, state) => {
      apply(state, "UPDATE notes SET zip = 100 * zip, text = ''")
      writeFileSync(path('uploads/b.png'), '')
    }
    const { halting } = await compare(migrate, HAND_WRITTEN)
    assert.deepEqual(halting, ['changed:table:notes:text 2/2', 'changed:uploads/ 1/2'])
  })

  describe('without a reverse migration', () => {
    const text = 'Dear Ann, the rent is due on Friday'
    for (const [what, migrated, isLoss] of [
      ['cuts a string short', { 'loan/a': { text: 'Dear Ann, the', at: 1 } }, true],
      ['shortens a string that it renames', { 'loan/a': { body: 'Dear Ann, the…' } }, true],
      ['keeps only the first words of a string', { 'loan/a': { first: 'Dear', last: 'Ann' } }, true],
      ['splits a string', { 'loan/a': { greeting: 'Dear Ann', text: 'the rent is due on Friday' } }, false],
      ['keeps a preview next to a string', { 'loan/a': { text: 'Dear Ann, the', whole: text } }, false],
      ['moves a string to a new entry', { 'loan/a': { text: 'Dear Ann, the' }, 'debt/a': text }, false],
      ['converts a string', { 'loan/a': { text: text.toUpperCase() } }, false]
    ] as const)
      it(`${isLoss ? 'halts' : 'passes'} a hand-written migration that ${what}`, async () => {
        const { halting } = await compare(store(migrated), { ...HAND_WRITTEN, served: store({ 'loan/a': { text } }) })
        assert.deepEqual(halting, isLoss ? ['changed:prefix:loan/:text 1/1'] : [])
      })

    for (const [target, halting] of [
      ['archive (id, text, zip, extra)', []],
      ['owners (id, name, zip, extra)', ['lost:table:notes 1/2']]
    ] as const)
      it(`${halting.length > 0 ? 'halts' : 'passes'} one that replaces a row with one in ${target}`, async () => {
        const migrate = `CREATE TABLE ${target}; INSERT INTO ${target} SELECT * FROM notes WHERE id = 2; DELETE FROM notes WHERE id = 2`
        assert.deepEqual((await compare(migrate, HAND_WRITTEN)).halting, halting)
      })

    for (const rows of ['(1)', '(1), (2)'])
      it(`counts the rows ${rows} against the two records of a JSON file that is gone`, async () => {
        const migrate: Step = (path, state) => {
          rmSync(path('loan.json'))
          apply(state, `CREATE TABLE loans (id); INSERT INTO loans VALUES ${rows}`)
        }
        const served = write('loan.json', '{"loans":[{"id":1},{"id":2}]}')
        assert.equal((await compare(migrate, { ...HAND_WRITTEN, served })).halting.length, rows === '(1)' ? 1 : 0)
      })

    it('finds a string that is cut short in a table whose key has an unknown collation', async () => {
      const fill =
        (value: string): Step =>
        (path) => {
          rmSync(path('other.db'), { force: true })
          using database = new DatabaseSync(path('other.db'), { defensive: false })
          database.exec(`CREATE TABLE letters (id TEXT COLLATE RTRIM PRIMARY KEY, text);
            INSERT INTO letters VALUES ('a', '${value}'); PRAGMA writable_schema = ON;
            UPDATE sqlite_schema SET sql = replace(sql, 'RTRIM', 'german')`)
        }
      const { halting, obstacle } = await compare(fill(text.slice(0, 13)), { ...HAND_WRITTEN, served: fill(text) })
      assert.deepEqual([halting, obstacle], [['changed:table:_:text 1/1'], null])
    })

    it('does not pass a place in which the search for such strings fails', async () => {
      const nest = (value: string): Step => write('uploads/a.json', `${'['.repeat(1e5)}"${value}"${']'.repeat(1e5)}`)
      const { halting, obstacle } = await compare(nest(text.slice(0, 13)), { ...HAND_WRITTEN, served: nest(text) })
      assert.deepEqual([halting, obstacle], [[], 'error'])
    })

    it('halts one that cuts short a value in a table, one in a JSON file, and a plain file', async () => {
      const fill =
        (value: string): Step =>
        (path, state) => {
          apply(state, `UPDATE notes SET text = '${value}' WHERE id = 1`)
          writeFileSync(path('uploads/a.json'), JSON.stringify({ total: value }))
          writeFileSync(path('docs/diary.txt'), value)
        }
      const { halting } = await compare(fill(text.slice(0, 13)), { ...HAND_WRITTEN, served: fill(text) })
      const places = halting.map((one) => one.split(' ')[0])
      assert.deepEqual(
        places.toSorted(),
        ['changed:table:notes:text', 'changed:uploads/:total', 'changed:docs/'].toSorted()
      )
    })
  })

  const move =
    (names: Record<string, string>): Step =>
    (path) => {
      for (const [from, to] of Object.entries(names)) renameSync(path(`uploads/${from}`), path(`orders/${to}`))
    }
  for (const [names, halting] of [
    [{ '1.png': '2.png', '2.png': '1.png' }, ['changed:uploads/ 2/4']],
    [{ '1.png': 'photo-002.png', '2.png': 'photo-001.png' }, ['changed:uploads/ 2/4']],
    [{ '1.png': 'photo-001.png', '2.png': 'photo-002.png' }, []],
    [{ '1.png': 'front.png', '2.png': 'back.png' }, []]
  ] as const)
    it(`${halting.length > 0 ? 'halts' : 'passes'} a move of 1.png and 2.png to ${Object.values(names)}`, async () => {
      const served: Step = (path) => {
        for (const name of Object.keys(names)) writeFileSync(path(`uploads/${name}`), `picture ${name}`)
      }
      assert.deepEqual((await compare(move(names), { served })).halting, halting)
    })

  it('does not take a numbered log for a file of a store', async () => {
    const served: Step = (path) => {
      for (const name of ['000123.log', '000124.log']) writeFileSync(path(`orders/${name}`), `paid ${name}`)
    }
    assert.deepEqual((await compare(remove('orders/000123.log'), { served })).halting, ['lost:orders/ 1/7'])
  })

  const SETTINGS =
    "CREATE TABLE total (name TEXT PRIMARY KEY, text); INSERT INTO total VALUES ('schema_version', '9'), ('loan', '9')"
  const ONE_VERSION = 'CREATE TABLE total (version); INSERT INTO total VALUES (1)'
  const json = (value: unknown): Step => write('uploads/a.json', JSON.stringify(value))
  for (const [what, served, migrate, isLoss] of [
    ['in a table of settings', SETTINGS, "UPDATE total SET text = '10' WHERE name != 'loan'", false],
    [
      'as the time of a migration',
      json({ migratedAt: '2026-01-09T10:00:00Z' }),
      json({ migratedAt: '2027-01-08T09:00:00Z' }),
      false
    ],
    ['together with another setting', SETTINGS, "UPDATE total SET text = '10'", true],
    ['in a table of its own', ONE_VERSION, 'UPDATE total SET version = 2', false],
    ['in one of several rows', `${ONE_VERSION}, (2)`, 'UPDATE total SET version = 3 WHERE version = 1', true],
    ['at the top of a JSON file', json({ version: 1, all: [1] }), json({ version: 2, all: [1, 2] }), false],
    ['in a record of a JSON file', json([{ version: 1 }]), json([{ version: 2 }]), true]
  ] as [string, Step, Step, boolean][])
    it(`${isLoss ? 'halts for' : 'passes'} a version number that is raised ${what}`, async () => {
      assert.equal((await compare(migrate, { served })).halting.length, Number(isLoss))
    })

  it('leaves the entries to a form', async () => {
    const scenario = { ...HAND_WRITTEN, served: store({ 'loan/a': 1 }), isConverted: true }
    assert.deepEqual((await compare(store({}), scenario)).halting, [])
  })

  for (const deleted of [[], ['loan/a']])
    it(`reads the copied entries of a class only if its start writes, and then finds ${deleted.length} lost`, async () => {
      using stack = new DisposableStack()
      const start: Step = (_, state) => {
        apply(state, store({ 'loan/b': 2, 'loan/a': 100_000 }))
        const object = stack.use(new ObjectState(state))
        object.begin()
        for (const key of deleted) object.space('object').delete(key)
        object.commit()
      }
      const declared = { ...HAND_WRITTEN.declared, hasMigration: false }
      const { halting, compared } = await compare(start, { declared, served: store({ 'loan/a': 1, 'loan/b': 2 }) })
      assert.deepEqual([halting, compared.entries], deleted.length === 0 ? [[], 0] : [['lost:prefix:loan/ 1/2'], 2])
    })

  it('names only a few fields of a JSON file that has lost many', async () => {
    const fields = Array.from({ length: 40 }, (_, at) => [
      `total${String.fromCharCode(97 + (at % 20)).repeat(1 + at / 20)}`,
      1
    ])
    const served = write('uploads/a.json', JSON.stringify(Object.fromEntries(fields)))
    const migrate: Step = (path) => {
      appendFileSync(at('code', 'schema.sql'), ` ${fields.join(' ')}`)
      writeFileSync(path('uploads/a.json'), '{}')
    }
    assert.equal((await compare(migrate, { served })).halting.length, 9)
  })

  const EXPIRE = 'DELETE FROM sessions WHERE id <= 2'
  for (const [what, start, migrate, halting] of [
    ['clears its sessions', 'DELETE FROM sessions', 'DELETE FROM sessions', []],
    ['expires some sessions', EXPIRE, EXPIRE, []],
    ['expires fewer sessions', EXPIRE, 'DELETE FROM sessions WHERE id <= 3', ['lost:table:sessions 3/4']],
    [
      'changes another column',
      'UPDATE notes SET zip = 1',
      "UPDATE notes SET text = ''",
      ['changed:table:notes:text 2/2']
    ],
    ['rewrites the same file', write('docs/diary.txt', 'started'), write('docs/diary.txt', 'begun'), []],
    [
      'rewrites another file',
      write('docs/diary.txt', 'started'),
      write('docs/state.yaml', '{}'),
      ['changed:docs/state.yaml 1/1']
    ],
    ['rewrites a file', write('uploads/b.png', 'other'), write('uploads/b.png', ''), ['changed:uploads/ 1/2']]
  ] as [string, Step, Step, string[]][])
    it(`${halting.length > 0 ? 'still halts' : 'no longer halts'} once it has seen that the old version ${what}`, async () => {
      const first = await compare(migrate)
      await first.comparison.keepOriginals(NEVER)
      apply(at('old'), start)
      const { report, ownChanges } = await first.comparison.learnOwnChanges(NEVER)
      assert.deepEqual([first.halting.length, listHalting(report), ownChanges.length], [1, halting, 1 - halting.length])
    })

  it('remembers a table that the old version clears for any number of rows, and says that it has used this', async () => {
    const cleared = { kind: 'lost', unit: 'row', subject: 'sessions', fields: [], count: 1, of: 1 } as const
    const ownChanges = [cleared, { ...cleared, subject: 'notes' }].map((one) => ({ ...one, fields: [] }))
    const report = await compare('DELETE FROM sessions', { ownChanges })
    assert.deepEqual([report.halting, report.ownChanges], [[], [cleared]])
  })

  it('names only the files that neither the old version nor a declaration explains', async () => {
    const migrate: Step = (path) => {
      for (const file of ['diary.txt', 'state.yaml', 'travel-journal']) writeFileSync(path(`docs/${file}`), 'other')
    }
    const declared = { changes: [], loses: ['docs/travel-journal'], release: RELEASE }
    const { comparison } = await compare(migrate, { declared })
    await comparison.keepOriginals(NEVER)
    apply(at('old'), write('docs/diary.txt', 'started'))
    const { report } = await comparison.learnOwnChanges(NEVER)
    assert.deepEqual(listHalting(report), ['changed:docs/state.yaml 1/1'])
  })

  it('lets a file that the old version is remembered to rewrite explain no other', async () => {
    const stamp = { kind: 'changed', unit: 'file', subject: 'docs/', count: 1, of: 5 } as const
    const ownChanges = [{ ...stamp, fields: [], files: [{ subject: 'docs/diary.txt', examples: [] }] }]
    assert.deepEqual((await compare(write('docs/state.yaml', '{}'), { ownChanges })).halting, [
      'changed:docs/state.yaml 1/1'
    ])
  })

  const SOUND = 'ALTER TABLE notes ADD done INTEGER'

  it('does not pass at its time limit', async () => {
    assert.equal((await compare(SOUND, { signal: AbortSignal.abort() })).obstacle, 'time')
  })

  it('does not pass if its process dies', async () => {
    assert.equal((await compare(SOUND, { host: hostWith(() => assert.fail('killed')) })).obstacle, 'error')
  })

  it('does not pass without the space to recover a database', async () => {
    const crash: Step = (path) => writeFileSync(path('shop.db-journal'), 'unfinished')
    assert.equal((await compare(crash, { reserveBytes: 2 ** 60 })).obstacle, 'space')
  })
})
