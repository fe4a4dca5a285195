import assert from 'node:assert/strict'
import { trySandbox } from '../../../../../node/peer/processes/sandbox.ts'
import { INSTALLATION, LiveServer, rehearse } from './live-server.ts'

const USERS = `CREATE TABLE users (id int PRIMARY KEY, plan text DEFAULT 'free', queue text NOT NULL DEFAULT 'inbox',
    created_at timestamptz DEFAULT now(), updated_at timestamptz DEFAULT now());
  INSERT INTO users SELECT n, 'pro', 'inbox', now() - interval '1 day', now() - interval '1 day' FROM generate_series(1, 5) n;
  CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.updated_at = now(); RETURN NEW; END';
  CREATE TRIGGER touch BEFORE UPDATE ON users FOR EACH ROW EXECUTE FUNCTION touch();`

describe('the columns of a rehearsed PostgreSQL table', function () {
  this.timeout(180_000)
  let live: LiveServer

  before(async function () {
    if (INSTALLATION === undefined) this.skip() // lacks: postgresql
    if ((await trySandbox()).bwrap === null) this.skip() // lacks: bubblewrap
    live = new LiveServer()
    await live.start()
  })
  after(() => live?.stop())

  async function listHalting(migration: string, schema = USERS) {
    const { findings, obstacle } = await rehearse(live.urlOf(live.create(schema)), migration)
    assert.equal(obstacle, null)
    return findings.filter(({ halts }) => halts).map(({ kind, fields }) => `${kind} ${fields}`)
  }

  it('Q43: the time that a trigger sets in each update is no loss, but another overwritten time is', async () =>
    assert.deepEqual(await listHalting('UPDATE users SET created_at = now()'), ['changed created_at']))

  it('Q43: a raised schema version is no loss, but another raised setting is', async () => {
    const schema = `CREATE TABLE settings (name text PRIMARY KEY, value text);
      INSERT INTO settings VALUES ('schema_version', '1.9'), ('price', '1.9')`
    const raise = "UPDATE settings SET value = '1.10'"
    assert.deepEqual(await listHalting(`${raise} WHERE name != 'price'`, schema), [])
    assert.deepEqual(await listHalting(raise, schema), ['changed value'])
  })

  it('Q43: a dropped default halts only if inserts would silently store NULL', async () =>
    assert.deepEqual(await listHalting('ALTER TABLE users ALTER plan DROP DEFAULT, ALTER queue DROP DEFAULT'), [
      'constraint DEFAULT(plan)'
    ]))

  it('Q43: a lost primary key halts, unless a unique index replaces it', async () => {
    const drop = 'ALTER TABLE users DROP CONSTRAINT users_pkey; ALTER TABLE users RENAME id TO number'
    assert.deepEqual(await listHalting(drop), ['constraint UNIQUE(id)', 'vanished id'])
    assert.deepEqual(await listHalting(`${drop}; CREATE UNIQUE INDEX ON users (number) INCLUDE (plan)`), [
      'vanished id'
    ])
  })
})
