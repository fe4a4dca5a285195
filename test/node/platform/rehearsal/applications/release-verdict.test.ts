/** SPEC Q40: what halts a release from a service file. The host is a fake whose versions are SQL statements on a real database. */
import assert from 'node:assert/strict'
import { cpSync, mkdirSync, mkdtempSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { Encoded } from '../../../../../node/base/encoding/encoded-value.ts'
import type { ObjectPlan, Outward, TransformPlan } from '../../../../../node/peer/process-protocol/host.ts'
import { describeReport } from '../../../../../node/platform/rehearsal/daemon/results.ts'
import type { RehearsalPlan } from '../../../../../node/platform/rehearsal/plan.ts'
import { rehearseObject } from '../../../../../node/platform/rehearsal/rehearsal.ts'
import inspect from '../../../../../node/platform/rehearsal/state/inspection.ts'
import { objectFiles } from '../../../../../node/platform/rehearsal/state/inventory.ts'
import type { ReleaseRules } from '../../../../../src/upgrade/rehearsal-settings.ts'
import type { Value } from '../../../../../src/versions/author-api.ts'
import { removeDirectory } from '../../../../harness/removal.ts'

const TABLES = `CREATE TABLE orders (id INTEGER PRIMARY KEY, price, note, details, token);
  CREATE UNIQUE INDEX tokens ON orders (token);
  INSERT INTO orders VALUES (1, 3.99, NULL, NULL, 1), (2, 5.25, 'gift', NULL, 2);
  CREATE TABLE stock (name PRIMARY KEY, count); INSERT INTO stock VALUES ('tea', 9), ('milk', 4);
  CREATE TABLE alembic_version (version); INSERT INTO alembic_version VALUES ('a')`
const ORDER = `INSERT INTO orders (price, details, token) VALUES (7, json_object('size', 'L', 'at', random() % 1e9), random())`
const TAKE = "UPDATE stock SET count = count - 1 WHERE name = 'tea'"
const OLD = { start: '', read: 'SELECT price FROM orders', write: `${ORDER}; ${TAKE}`, upload: '{"size": 1}' }
const DOUBLED = 'SELECT 2 * price AS price FROM orders'
/** The orders of the old code fail after the rollback, so its later reads lack them. */
const REQUIRED = {
  migrate: `ALTER TABLE orders ADD gift; CREATE TRIGGER required BEFORE INSERT ON orders WHEN NEW.gift IS NULL
    BEGIN SELECT RAISE(ABORT, 'gift is required'); END`,
  write: OLD.write.replace('(price,', '(gift, price,').replace('(7,', '(0, 7,')
}

interface Release extends Partial<typeof OLD>, Partial<ReleaseRules> {
  migrate?: string
  revert?: string
  /** What the first write of the new version does instead of `write`. */
  firstWrite?: string
  /** What every version does when it starts. */
  everyStart?: string
  /** The rehearsal runs out of time at this start of a version. The old version has the first start. */
  lastStart?: number
  /** The rehearsal runs out of time while `migrate` runs. */
  isSlow?: boolean
  /** The release declares a database, of which this host has no copy. */
  lacksDatabase?: boolean
  /** The shipped files that the service has rewritten. */
  replaced?: string[]
  isNumbered?: boolean
  lacksRollback?: boolean
  /** Whether every finding that halts is decisive. */
  endsEarly?: boolean
  /** Whether a failed call returns a value. */
  catchesErrors?: boolean
  /** What `migrate` writes to the WAL of an encrypted database. */
  encrypted?: string
}

const nothing = async (): Promise<void> => undefined
const callOf = (method: string) => ({ class: 'Shop', version: 1, method, args: Encoded.of([]).bytes })

function open(state: string): DatabaseSync {
  const database = new DatabaseSync(join(objectFiles(state), 'shop.db'))
  database.exec('PRAGMA synchronous = OFF')
  return database
}

function run(state: string, sql: string): void {
  using database = open(state)
  database.exec(sql)
}

function writeFile(path: string, text: string): void {
  mkdirSync(dirname(path), { recursive: true })
  writeFileSync(path, text)
}

/** Version 2 is the release, and version 3 is its rollback. */
function createHost(release: Release, stop: () => void) {
  let starts = 0
  let { firstWrite } = release
  const warm = async ({ links, attemptDirectory: state }: ObjectPlan, { log }: Outward) => {
    const { version } = links[0]!
    const code = version === 2 ? { ...OLD, ...release } : OLD
    const start = async (): Promise<void> => {
      if (++starts === release.lastStart) stop()
      run(state, `${release.everyStart ?? ''}; ${code.start}`)
      writeFile(join(objectFiles(state), `generated/${version}.json`), '1')
    }
    const respond = (method: string): Encoded => {
      using database = open(state)
      if (method === 'list') return Encoded.of(JSON.parse(JSON.stringify(database.prepare(code.read).all())) as Value)
      database.exec((version === 2 && firstWrite) || code.write)
      if (version === 2) firstWrite = undefined
      writeFile(join(objectFiles(state), 'media/upload'), code.upload)
      return Encoded.of(null)
    }
    const call = async ({ method }: { method: string }): Promise<Encoded> => {
      try {
        return respond(method)
      } catch (error) {
        log(String(error), {})
        if (release.catchesErrors !== true) throw error
        return Encoded.of(null)
      } finally {
        log(`TimeoutError: no mail server after ${starts} tries`, {})
      }
    }
    return { start, call, health: nothing, serve: nothing, stop: nothing, kill: nothing, ended: new Promise(nothing) }
  }
  const sqlOf = (module: string | null) => (module === 'migrate' ? release.migrate : release.revert)
  const warmTransform = async ({ oldDirectory, newDirectory, module }: TransformPlan) => ({
    run: async () => {
      if (release.isSlow === true) {
        stop()
        throw new Error('the process was killed')
      }
      cpSync(oldDirectory!, newDirectory, { recursive: true, filter: (path) => !path.endsWith('generated') })
      run(newDirectory, sqlOf(module) ?? '')
      if (release.encrypted !== undefined)
        writeFile(join(objectFiles(newDirectory), 'media/vault-wal'), release.encrypted)
    },
    outcome: { isDataChanged: sqlOf(module) !== undefined, replaced: release.replaced ?? [] },
    kill: nothing
  })
  return { warm, warmTransform, warmInspection: async () => ({ run: inspect, kill: nothing }) }
}

async function rehearse(release: Release) {
  const { data = ['shop.db', 'media/'], strict = false, hasAdapter = false, isNumbered = false } = release
  const work = mkdtempSync(join(tmpdir(), 'upstart-verdict-'))
  const snapshot = join(work, 'snapshot')
  const module = join(work, 'code/shop.js')
  writeFile(module, `${TABLES} ${ORDER} list order media contents`)
  mkdirSync(objectFiles(snapshot), { recursive: true })
  run(snapshot, TABLES)
  if (release.encrypted !== undefined) writeFile(join(objectFiles(snapshot), 'media/vault'), '\x01cipher')
  const version = (number: number, migration: string) => ({
    links: [
      { version: number, className: 'Shop', role: 'current', module },
      { version: 1, className: 'Shop' }
    ].slice(0, number),
    migration: { module: migration }
  })
  const stopped = new AbortController()
  const rules = isNumbered ? {} : { release: { data, strict, hasAdapter, scratchTables: release.scratchTables } }
  const activities = new Set<string>()
  const plan = {
    activity: (text: string) => activities.add(text),
    ...(release.lacksDatabase && { database: 'absent' }),
    ...(release.endsEarly && { isDecisive: () => true }),
    ...{ host: createHost(release, () => stopped.abort()), object: 'Shop', snapshot, work, signal: stopped.signal },
    ...{
      old: version(1, ''),
      next: version(2, 'migrate'),
      rollback: release.lacksRollback ? undefined : version(3, 'revert')
    },
    ...{ reads: [callOf('list')], writes: [callOf('order')], scope: 'all', isIsolated: true },
    declared: {
      hasForm: false,
      changes: [],
      loses: ['generated/'].slice(0, +isNumbered),
      ...rules
    }
  }
  const report = await rehearseObject(plan as unknown as RehearsalPlan).finally(() => removeDirectory(work))
  const subject = { object: 'Shop', version: 2, scope: 'all', mustCompareData: true, isRelease: !isNumbered } as const
  const { result, lists, details, isDataUnchanged } = describeReport({ ...subject, limitMs: 300_000 }, report, [])
  return {
    result,
    details,
    activities,
    isDataUnchanged,
    halts: lists.findings.map(({ id }) => id.replace('Shop:', ''))
  }
}

/** Each release, with the ids of the findings that halt it, and the number of changes that are reported. */
const CASES: [what: string, release: Release, halts: string[], reported?: number][] = [
  ['the same behaviour', {}, []],
  ['a rewritten file', { replaced: ['db/schema.rb'] }, []],
  ['changed values', { read: DOUBLED }, [], 1],
  ['changed values with strict', { read: DOUBLED, strict: true }, ['response:list']],
  ['changed values behind an adapter', { read: DOUBLED, hasAdapter: true }, ['response:list']],
  [
    'changed values after a migration that only adds',
    { read: DOUBLED, migrate: "ALTER TABLE orders ADD city; UPDATE alembic_version SET version = 'b'" },
    [],
    1
  ],
  [
    'changed values after a migration that converts existing data',
    { migrate: 'UPDATE orders SET price = 2 * price', revert: 'UPDATE orders SET price = price / 2' },
    ['response:list']
  ],
  [
    'changed values if every start changes some data',
    { read: DOUBLED, everyStart: "UPDATE stock SET count = random() WHERE name = 'milk'" },
    [],
    1
  ],
  [
    'changed values after a migration of an encrypted database',
    { read: DOUBLED, migrate: '', encrypted: 'x' },
    ['response:list']
  ],
  ['changed values next to an unchanged encrypted database', { read: DOUBLED, migrate: '', encrypted: '' }, [], 1],
  ['filled blanks', { migrate: "UPDATE orders SET note = 'none' WHERE note IS NULL" }, []],
  ['a dropped constraint', { migrate: 'DROP INDEX tokens' }, ['constraint:table:orders:UNIQUE_token_']],
  [
    'values that only the reverse migration overwrites',
    { migrate: '', revert: "UPDATE orders SET note = 'none'" },
    ['rollback-changed:table:orders:note']
  ],
  ['overwritten values', { migrate: "UPDATE orders SET note = 'none'" }, ['changed:table:orders:note']],
  ['an emptied scratch table', { migrate: 'DELETE FROM stock', scratchTables: ['Sto*'] }, []],
  [
    'changed values after such a migration',
    { migrate: 'DELETE FROM stock', read: DOUBLED, scratchTables: ['stock'] },
    [],
    1
  ],
  ['another stored value in a scratch table', { write: ORDER, scratchTables: ['stock'] }, []],
  [
    'deleted rows next to a scratch table',
    { migrate: 'DELETE FROM stock', scratchTables: ['sto', 'orders'] },
    ['lost:table:stock']
  ],
  [
    'a dropped scratch table that the old code uses',
    { migrate: 'DROP TABLE stock', write: ORDER, scratchTables: ['stock'] },
    ['no-rollback'],
    1
  ],
  [
    'a write that fails with the status of a success',
    { write: 'wrong', catchesErrors: true },
    ['stored:table:orders:_:details.size:note:price', 'stored:table:stock:count', 'stored:media/:_:size'],
    1
  ],
  [
    'overwritten values without a rollback',
    { migrate: "UPDATE orders SET note = 'none'", lacksRollback: true },
    ['changed:table:orders:note']
  ],
  ['an added column without a rollback', { migrate: 'ALTER TABLE orders ADD city', lacksRollback: true }, []],
  ['deleted rows', { migrate: "DELETE FROM stock WHERE name = 'milk'" }, ['lost:table:stock']],
  [
    'a column that is dropped and added under another name',
    { migrate: 'ALTER TABLE orders DROP note; ALTER TABLE orders ADD remark' },
    ['changed:table:orders:note'],
    1
  ],
  ['a renamed column that the old code does not use', { migrate: 'ALTER TABLE orders RENAME note TO remark' }, [], 1],
  [
    'a renamed table that the old code uses',
    { migrate: 'ALTER TABLE stock RENAME TO goods', write: `${ORDER}; ${TAKE.replace('stock', 'goods')}` },
    ['no-rollback'],
    1
  ],
  [
    'the same with a reverse migration',
    {
      ...{ migrate: 'ALTER TABLE stock RENAME TO goods', revert: 'ALTER TABLE goods RENAME TO stock' },
      write: `${ORDER}; ${TAKE.replace('stock', 'goods')}`
    },
    [],
    1
  ],
  ['a required column that the old code does not fill', REQUIRED, ['no-rollback']],
  ['the same with strict', { ...REQUIRED, strict: true }, ['no-rollback']],
  [
    'a failed reverse migration',
    { migrate: 'CREATE TABLE more (a)', revert: 'wrong' },
    ['no-rollback', 'not-compared:error']
  ],
  ['a failed migration', { migrate: 'wrong' }, ['failure:transform', 'not-compared:error']],
  ['a failed start', { start: 'wrong' }, ['failure:start:of:versions:2_:1']],
  ['a request that fails', { read: 'wrong' }, ['fails:list']],
  ['a write that stores another value', { write: OLD.write.replace('7', '8') }, ['stored:table:orders:price'], 1],
  ['a value that differs in only one run', { firstWrite: OLD.write.replace("'L'", "'S'") }, []],
  [
    'a write that stores a new wrong value each time',
    { write: OLD.write.replace("'L'", 'random()') },
    ['stored:table:orders:details.size']
  ],
  ['another value inside JSON', { write: OLD.write.replace("'L'", "'S'") }, ['stored:table:orders:details.size']],
  ['a write that changes too many rows', { write: OLD.write.replace(/WHERE.*/, '') }, ['stored:table:stock:count']],
  [
    'a write that stores other last digits',
    { write: OLD.write.replace('7', '7.0000000000001') },
    ['stored:table:orders:price'],
    1
  ],
  ['a write with a rounding error', { write: OLD.write.replace('7', '0.07 * 100') }, []],
  ['a write that is dropped', { write: ORDER }, ['stored:table:stock:count']],
  ['a write that deletes a row', { write: `${OLD.write}; DELETE FROM stock WHERE count = 4` }, ['stored:table:stock']],
  ['a write that stores another file', { upload: '{"size": 2}' }, ['stored:media/:size']],
  [
    'a write that stores more',
    {
      migrate: 'ALTER TABLE orders ADD city',
      write: `${OLD.write.replace("'L'", "'L', 'gift', 1")}; UPDATE orders SET city = 'Ulm'; INSERT INTO stock VALUES ('x', 1)`,
      upload: '{"size": 1, "type": "png"}'
    },
    []
  ],
  ['changed values from a numbered directory', { read: DOUBLED, isNumbered: true }, ['response:list']],
  ['another stored value from a numbered directory', { write: ORDER, isNumbered: true }, []]
]

describe('Q40 the verdict on a release from a service file', function () {
  this.timeout(60_000)
  const verdicts = new Map<string, Awaited<ReturnType<typeof rehearse>>>()
  // Each rehearsal sleeps until the clock has ticked, so they all run at once.
  before(() => Promise.all(CASES.map(async ([what, release]) => verdicts.set(what, await rehearse(release)))))

  for (const [what, , expected, reported = 0] of CASES)
    it(`${expected.length > 0 ? 'halts for' : reported > 0 ? 'reports' : 'passes'} ${what}`, () => {
      const { halts, result } = verdicts.get(what)!
      const ids = halts.map((id) => id.split('@')[0])
      assert.deepEqual([ids, result.changes?.length ?? 0], [expected, reported], JSON.stringify(result))
    })

  it('Q42: says that the start was not tried on a host without a copy of the database', async () => {
    const { details } = await rehearse({ lacksDatabase: true })
    assert.match(details.skipped.join(), /data after the start.*no copy of the database/)
  })

  it('says why changed values halt, and advises no declaration', () => {
    const { result, details } = verdicts.get('changed values behind an adapter')!
    assert.match(result.findings[0]!, /got a different response .*, and the release has an adapter$/)
    assert.equal(details.findings[0]!.declaration, null)
  })

  it('marks only a release whose old code fails as irreversible', () => {
    const marked = CASES.filter(([what]) => verdicts.get(what)!.result.isIrreversible).map(([what]) => what)
    assert.deepEqual(marked, [
      'a dropped scratch table that the old code uses',
      'a renamed table that the old code uses',
      'a required column that the old code does not fill',
      'the same with strict',
      'a failed reverse migration'
    ])
    assert.deepEqual(verdicts.get('a renamed table that the old code uses')!.result.findings, [
      'this release cannot be rolled back, because order would then fail'
    ])
  })

  it('does not count an encrypted database that has changed as compared', () => {
    const changed = verdicts.get('changed values after a migration of an encrypted database')!
    assert.doesNotMatch(changed.result.compared!, /file/)
    assert.match(changed.details.skipped.join(), /media\/ content, because .* encrypted/)
    assert.match(verdicts.get('changed values next to an unchanged encrypted database')!.result.compared!, /1 file/)
  })

  it('says that a scratch table was not compared, counts its change as one of the data, and never proposes the key', () => {
    const { details, isDataUnchanged } = verdicts.get('an emptied scratch table')!
    assert.match(details.skipped.join(), /table stock, because .*scratchTables/)
    assert.equal(isDataUnchanged, false)
    assert.match(verdicts.get('deleted rows next to a scratch table')!.details.skipped.join(), /no such table/)
    assert.doesNotMatch(JSON.stringify(verdicts.get('deleted rows')), /scratchTables|loses/)
  })

  it('tells only the operator the first failing request, with an error that the old version does not print', () => {
    for (const [what, ...expected] of [
      ['a request that fails', 'upgrade', 'list', 'Error: near "wrong": syntax error'],
      ['a write that fails with the status of a success', 'upgrade', 'order', 'Error: near "wrong": syntax error'],
      ['a required column that the old code does not fill', 'rollback', 'order', 'Error: gift is required']
    ]) {
      const { details, result } = verdicts.get(what!)!
      const { after, request, output } = details.firstFailure!
      assert.deepEqual([after, request, ...output], expected)
      assert.doesNotMatch(JSON.stringify(result), /Error:/)
    }
    for (const what of ['changed values', 'a write that stores another value'])
      assert.equal(verdicts.get(what)!.details.firstFailure, undefined)
  })

  it('reports each of its steps', () => {
    assert.deepEqual(
      [...verdicts.get('the same behaviour')!.activities],
      [
        'starting the old version',
        'migrating and starting the new version',
        'comparing the data',
        'replaying requests on the old version',
        'replaying requests on the new version',
        'repeating requests to confirm a difference',
        'rolling back',
        'replaying requests after the rollback'
      ]
    )
  })

  it('Q20: ends at a decisive finding, and says so', async () => {
    const cases: [Release, id: string, omitted: string][] = [
      [{ read: 'wrong' }, 'fails:list', 'rolling back'],
      [{ migrate: 'DELETE FROM stock' }, 'lost:table:stock', 'replaying requests on the new version'],
      [
        { migrate: "UPDATE orders SET note = 'none'" },
        'changed:table:orders:note',
        'replaying requests after the rollback'
      ]
    ]
    for (const [release, id, omitted] of cases) {
      const { halts, result, activities } = await rehearse({ ...release, endsEarly: true })
      assert.deepEqual([halts, result.isPartial, activities.has(omitted)], [[id], true, false])
      assert.match(result.skipped.join(), /ended at its first findings/)
    }
  })

  it('Q20: does not end for a difference that the old version explains', async () => {
    const everyStart = "UPDATE stock SET count = random() WHERE name = 'milk'"
    const { halts, result, activities } = await rehearse({ read: DOUBLED, everyStart, endsEarly: true })
    assert.deepEqual([halts, result.isPartial, activities.has('rolling back')], [[], undefined, true])
  })

  it('notes the shipped files that it replaces', () => {
    assert.match(verdicts.get('a rewritten file')!.result.notes.join(), /had rewritten db\/schema.rb/)
  })

  it('lists the stored values that vary as not compared', () => {
    assert.match(verdicts.get('the same behaviour')!.result.skipped.join(), /table orders token.* also vary/)
  })

  it('halts at the time limit unless neither "migrate" nor the start has changed the data', async () => {
    const change = 'ALTER TABLE orders ADD city'
    assert.deepEqual((await rehearse({ lastStart: 3 })).halts, [])
    assert.deepEqual((await rehearse({ lastStart: 2, data: [] })).halts, [])
    for (const release of [
      { lastStart: 3, migrate: change },
      { lastStart: 3, start: change },
      { lastStart: 2 },
      { lastStart: 1 }
    ])
      assert.deepEqual((await rehearse(release)).halts, ['not-compared:time'], JSON.stringify(release))
  })

  it('Y31: counts the data as unchanged only after a start that has left it so', async () => {
    assert.equal(verdicts.get('the same behaviour')!.isDataUnchanged, true)
    for (const what of ['filled blanks', 'a failed start', 'changed values if every start changes some data'])
      assert.equal(verdicts.get(what)!.isDataUnchanged, false, what)
  })

  it('says whether the new version had started at the time limit, and how to raise the limit', async () => {
    const fix = "; write rehearse: { limit: '20m' } in the service file"
    assert.deepEqual((await rehearse({ isSlow: true })).result.findings, [
      `the rehearsal ran out of time before the new version had started, so it may change data${fix}`
    ])
    assert.deepEqual((await rehearse({ lastStart: 2, migrate: 'CREATE TABLE more (a)' })).result.findings, [
      `the migrated data was not compared in full, because the rehearsal ran out of time${fix}`
    ])
  })
})
