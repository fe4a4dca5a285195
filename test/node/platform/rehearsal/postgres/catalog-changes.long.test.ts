import assert from 'node:assert/strict'
import { trySandbox } from '../../../../../node/peer/processes/sandbox.ts'
import { findingId, summarize } from '../../../../../node/platform/rehearsal/findings.ts'
import { INSTALLATION, LiveServer, rehearse } from './live-server.ts'

const createTables = (names: string): string =>
  names
    .split(' ')
    .map(
      (name) => `CREATE TABLE ${name} (id serial PRIMARY KEY, name text NOT NULL, unused text);
        INSERT INTO ${name} (name) VALUES ('ann'), ('bob');`
    )
    .join('')

const trigger = (table: string, assignment: string): string =>
  `CREATE FUNCTION fill_${table}() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN ${assignment}; RETURN NEW; END';
  CREATE TRIGGER fill BEFORE INSERT ON ${table} FOR EACH ROW EXECUTE FUNCTION fill_${table}();`

const addRequired = (table: string): string =>
  `ALTER TABLE ${table} ADD gift bool NOT NULL DEFAULT false; ALTER TABLE ${table} ALTER gift DROP DEFAULT;`

describe('Q47: the catalogs of a rehearsed PostgreSQL database', function () {
  this.timeout(300_000)
  let live: LiveServer

  before(async function () {
    if (INSTALLATION === undefined) this.skip() // lacks: postgresql
    if ((await trySandbox()).bwrap === null) this.skip() // lacks: bubblewrap
    live = new LiveServer()
    await live.start()
  })
  after(() => live?.stop())

  async function findHalting(schema: string, migration: string, more = {}) {
    const { findings, obstacle, upgrade } = await rehearse(live.urlOf(live.create(schema)), migration, more)
    assert.deepEqual([obstacle, upgrade.failure], [null, null])
    const halting = findings.filter(({ halts }) => halts)
    return new Map(halting.map((one) => [findingId('Shop', one).replace(/^Shop:|@\w+$/g, ''), summarize(one)]))
  }

  it('halts once for all names that vanish, required columns and sequences that are set back', async () => {
    const found = await findHalting(
      `${createTables('renamed relabelled narrowed orders touched hidden restarted converted')}
      CREATE TABLE vacant (id int); CREATE VIEW names AS SELECT name FROM orders;
      CREATE TYPE mood AS ENUM ('sad', 'glad'); CREATE TABLE moods (one mood, many mood[]);
      CREATE DOMAIN code AS text NOT NULL; CREATE SEQUENCE invoices; SELECT setval('invoices', 70);`,
      `ALTER TABLE renamed RENAME TO clients; ALTER TABLE relabelled RENAME name TO title; ALTER TABLE narrowed DROP unused;
      DROP VIEW names; ALTER TYPE mood RENAME VALUE 'sad' TO 'blue'; ${addRequired('orders')} ALTER TABLE vacant ADD kind code;
      ${addRequired('touched')} ${trigger('touched', 'NEW.unused = NEW.name')}
      ${addRequired('hidden')} ALTER TABLE hidden RENAME TO base; CREATE VIEW hidden AS SELECT id, name, unused FROM base;
      SELECT setval('restarted_id_seq', 2, false); ALTER SEQUENCE invoices RESTART;
      ALTER TABLE converted ALTER id DROP DEFAULT; ALTER TABLE converted ALTER id ADD GENERATED ALWAYS AS IDENTITY;`
    )
    assert.deepEqual([...found.keys()].sort(), [
      ...['required:hidden:gift', 'required:orders:gift', 'required:touched:gift', 'required:vacant:kind'],
      ...['rewound:converted_id_seq1', 'rewound:invoices', 'rewound:restarted_id_seq'],
      ...['vanished:mood:sad', 'vanished:names', 'vanished:narrowed:unused', 'vanished:relabelled:name'],
      'vanished:renamed'
    ])
    assert.match(found.get('required:orders:gift')!, /^table orders: the old code can no longer insert rows/)
  })

  it('passes optional things, and views and triggers that serve the old code', async () => {
    const found = await findHalting(
      `${createTables('viewed filled optional trimmed rebuilt')} SELECT setval('trimmed_id_seq', 90);
      CREATE TYPE mood AS ENUM ('sad', 'glad'); CREATE TYPE size AS ENUM ('S'); CREATE TABLE moods (one mood, size size);
      CREATE TABLE events (id int) PARTITION BY RANGE (id); CREATE TABLE early PARTITION OF events DEFAULT;
      CREATE TABLE schema_migrations (name text);`,
      `ALTER TABLE viewed RENAME TO people; ALTER TABLE people RENAME name TO title;
      CREATE VIEW viewed AS SELECT id, title AS name, unused FROM people;
      ${addRequired('filled')} ${trigger('filled', 'NEW.gift = true')}
      ALTER TABLE optional ADD a text, ADD b int NOT NULL DEFAULT 0, ADD c serial, ADD d int GENERATED ALWAYS AS IDENTITY,
        ADD e text NOT NULL GENERATED ALWAYS AS (name) STORED;
      CREATE TABLE fresh (name text NOT NULL); SELECT setval('trimmed_id_seq', 2);
      ${createTables('copied')} DROP TABLE rebuilt; ALTER TABLE copied RENAME TO rebuilt;
      ALTER TYPE mood RENAME TO former; CREATE TYPE mood AS ENUM ('glad', 'sad', 'calm');
      ALTER TABLE moods ALTER one TYPE mood USING one::text::mood, ALTER size TYPE text; DROP TYPE former, size;
      DROP TABLE early; ALTER TABLE schema_migrations RENAME name TO version;`
    )
    assert.deepEqual([...found.keys()], [])
  })

  it('finds a sequence that is set back although its table is too large for the first copy', async () => {
    const schema = `${createTables('large')} INSERT INTO large (name) SELECT repeat('x', 500) FROM generate_series(1, 900);`
    const found = await findHalting(schema, "SELECT setval('large_id_seq', 1)", { smallBytes: 50_000 })
    assert.deepEqual([...found.keys()], ['rewound:large_id_seq'])
  })

  it('Q43: a key that is added to a document is no loss, but a changed value or order is', async () => {
    const found = await findHalting(
      `CREATE TABLE settings (id int PRIMARY KEY, added jsonb, nested json, changed jsonb, removed jsonb, sorted jsonb);
      INSERT INTO settings VALUES (1, '{"a": null}', '[{"a": {"b": 1}}]', '{"a": 1}', '{"a": null}', '[1, 2]');`,
      `UPDATE settings SET added = added || '{"b": 2}', nested = '[{"a": {"b": 1, "c": 2}}]', changed = '{"a": 2, "b": 1}',
        removed = '{}', sorted = '[2, 1]'`
    )
    assert.deepEqual([...found.keys()], ['changed:table:settings:changed:removed:sorted'])
  })
})
