/** A service with a database and with uploads has one rehearsal for both (SPEC L54). It cannot start without its database. */
import assert from 'node:assert/strict'
import { trySandbox } from '../../../../../node/peer/processes/sandbox.ts'
import { TillFleet } from '../../../../harness/till-fleet.ts'
import { INSTALLATION, LiveServer } from '../../rehearsal/postgres/live-server.ts'
import { ask } from './site.ts'

const PSQL = `${INSTALLATION}/psql -XqAt -v ON_ERROR_STOP=1 "$DATABASE_URL"`

const server = (column: string, atStart: string): string => `
const fs = require('node:fs')
const query = () => require('node:child_process').execSync('${PSQL} -c "SELECT ${column} FROM orders"')
query()
fs.mkdirSync('uploads', { recursive: true })
${atStart}
require('node:http').createServer((request, response) => {
  if (request.method === 'POST') fs.writeFileSync('uploads/photo.txt', 'a photo')
  response.end(request.url === '/orders' ? query() : '')
}).listen(process.env.PORT)
`

describe('the rehearsal of a database and of files on real peers', function () {
  this.timeout(900_000)
  let fleet: TillFleet
  let live: LiveServer
  let database: string
  let release = 0

  before(async function () {
    if (INSTALLATION === undefined) this.skip() // lacks: postgresql
    if ((await trySandbox()).bwrap === null) this.skip() // lacks: bubblewrap
    fleet = new TillFleet()
    live = new LiveServer()
    await live.start()
    database = live.create('CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO orders VALUES (1)')
    const allowed = ['--allow', 'network']
    await fleet.start([allowed, allowed], { UPSTART_TEST_SPEED: '5' })
    const first = await deploy('channel')
    assert.equal(first.code, 0, first.said)
    for (const { port } of fleet.tills) for (const method of ['POST', 'GET']) await ask(port, method, '/orders')
  })
  after(async () => {
    await fleet?.close()
    live?.stop()
  })

  /** The release adds a column, without which it does not start. */
  async function deploy(column: string, atStart = ''): Promise<{ code: number; said: string }> {
    const settings = [
      'name: Till\ncommand: node server.cjs\nhosts: each\ndata: [uploads/]\nmigrateOnce: sh migrate.sh',
      `variables: { DATABASE_URL: ${JSON.stringify(live.urlOf(database))} }\npublicVariables: [DATABASE_URL]\nneeds: { network: true }`,
      'database: { postgres: DATABASE_URL }\nschedule: { canary: { count: 2, soak: 1s } }\n'
    ]
    fleet.commitFiles(++release, {
      'upstart-service.yaml': settings.join('\n'),
      'server.cjs': server(column, atStart),
      'migrate.sh': `${PSQL} -c "ALTER TABLE orders ADD IF NOT EXISTS ${column} text"`
    })
    const { code, out, error } = await fleet.sign('deploy', '--no-host-check', '--for', '5m')
    return { code, said: (error + out).replaceAll(/\s+/g, ' ') }
  }

  it('L54: both versions start on the data with their own schema, and no host reports unchecked responses', async () => {
    const { code, said } = await deploy('note')
    assert.equal(code, 0, said)
    const results = (await fleet.status()).peers.map(({ rehearsals }) => rehearsals!['Till']!)
    const { compared, started, skipped } = results.find(({ hasDatabase }) => hasDatabase)!
    assert.equal(compared, '"migrateOnce" on a copy of the database, 1 read, 1 row, 1 file, with the rollback')
    assert.deepEqual(started, [1, 2])
    assert.deepEqual(skipped, ['writes, because the peer had none to replay'])
    const unstarted = 'the stored data after the start, because there is no copy of the database'
    assert.deepEqual(results.find(({ hasDatabase }) => !hasDatabase)!.skipped, [unstarted])
    assert.match(said, new RegExp(`on \\S+, ${unstarted}`))
  })

  it('L54: a start that deletes uploads halts before the real migration', async () => {
    for (const { port } of fleet.tills) await ask(port, 'GET', '/orders')
    const { code, said } = await deploy('tax', "fs.rmSync('uploads/photo.txt', { force: true })")
    assert.notEqual(code, 0)
    assert.match(said, /uploads.*1 of 1 file went missing/)
    assert.equal(live.sql(database, "SELECT count(*) FROM pg_attribute WHERE attname = 'tax'"), '0')
  })
})
