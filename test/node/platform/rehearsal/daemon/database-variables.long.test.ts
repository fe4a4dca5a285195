/**
 * The manual's service file for separate variables, on a real peer whose application reaches PostgreSQL through a pooler (SPEC Q42).
 * Each test depends on those before it.
 */
import assert from 'node:assert/strict'
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { findProgram } from '../../../../../node/base/os/processes.ts'
import { formatVariables } from '../../../../../node/library/program/host-variables.ts'
import { trySandbox } from '../../../../../node/peer/processes/sandbox.ts'
import { blocksUnder, readPage } from '../../../../docs/pages.ts'
import { TillFleet } from '../../../../harness/till-fleet.ts'
import { inProcess } from '../../../cli/in-process.ts'
import { findFreePort, INSTALLATION, LiveServer, makeServerDirectory } from '../../rehearsal/postgres/live-server.ts'

/** The address of the pooler. In the network of a rehearsal, nothing listens there. */
const POOLER_HOST = '127.0.0.2'
const NAME = 'Zoe Quist'
const ON_COPY = `current_setting('listen_addresses') = ''`

const migrationOf = (sql: string): string => `const { DB_HOST, DB_PORT, DB_DATABASE, DB_USER } = process.env
const words = ['-Xq', '-v', 'ON_ERROR_STOP=1', '-h', DB_HOST, '-p', DB_PORT, '-U', DB_USER, DB_DATABASE, '-c', ${JSON.stringify(sql)}]
process.exitCode = require('node:child_process').spawnSync('${INSTALLATION}/psql', words, { stdio: 'inherit' }).status
`

describe('a database in separate variables, on a real peer', function () {
  this.timeout(600_000)
  let fleet: TillFleet
  let live: LiveServer
  let pooler: ChildProcess
  let poolerDirectory: string
  let database: string
  let secrets: string
  let release = 0

  async function startPooler(program: string): Promise<number> {
    poolerDirectory = makeServerDirectory()
    const port = await findFreePort()
    const file = join(poolerDirectory, 'pooler.ini')
    const server = `host=${live.socketDirectory} port=${live.port} dbname=${database} user=shop`
    const options = `listen_addr=${POOLER_HOST}\nlisten_port=${port}\nauth_type=any\nunix_socket_dir=`
    writeFileSync(file, `[databases]\npooled=${server}\n[pgbouncer]\n${options}\n`, { mode: 0o644 })
    pooler = spawn(program, [...(process.getuid!() === 0 ? ['-u', 'nobody'] : []), file])
    const lines = createInterface({ input: pooler.stderr! })
    await new Promise((resolve) => lines.on('line', (line) => line.includes('process up') && resolve(line)))
    return port
  }

  before(async function () {
    const program = findProgram('pgbouncer', `${process.env['PATH']}:/usr/sbin`)
    if (program === null) this.skip() // lacks: pgbouncer
    if (INSTALLATION === undefined) this.skip() // lacks: postgresql
    if ((await trySandbox()).bwrap === null) this.skip() // lacks: bubblewrap
    fleet = new TillFleet()
    live = new LiveServer()
    await live.start()
    database = live.create(
      `CREATE TABLE customers (id int NOT NULL, name text); INSERT INTO customers VALUES (1, '${NAME}')`
    )
    const port = String(await startPooler(program))
    const variables = {
      ...{ DB_HOST: POOLER_HOST, DB_PORT: port, DB_DATABASE: 'pooled', DB_USER: 'tenant.shop', DB_PASSWORD: '' },
      ...{ DUMP_URL: `postgres://tenant.shop@${POOLER_HOST}:${port}/pooled`, DIRECT_URL: live.urlOf(database) }
    }
    secrets = join(fleet.directory, 'till.env')
    writeFileSync(secrets, formatVariables(Object.entries(variables)), { mode: 0o600 })
    await fleet.start([['--allow', 'network', '--allow', secrets]], { UPSTART_TEST_SPEED: '5' })
  })
  after(async () => {
    await fleet?.close()
    if (pooler?.kill('SIGKILL')) await once(pooler, 'close')
    if (poolerDirectory !== undefined) rmSync(poolerDirectory, { recursive: true })
    live?.stop()
  })

  async function deploy(sql: string): Promise<{ code: number; said: string }> {
    const { text } = blocksUnder(readPage('docs/tasks/frameworks.md'), 'Separate variables for the database')[0]!
    const settings = text
      .replace('name: Shop', 'name: Till')
      .replace('/etc/upstart-peer/shop.env', secrets)
      .replace('DUMP_URL]', 'DUMP_URL, DIRECT_URL]')
      .replace('postgres: DUMP_URL', 'postgres: DUMP_URL, direct: DIRECT_URL')
    fleet.commitFiles(++release, {
      'upstart-service.yaml': `${settings}\nschedule: { canary: { count: 1, soak: 1s } }\n`,
      'server.js': `require('node:http').createServer((_, response) => response.end()).listen(process.env.PORT)`,
      'migrate.js': migrationOf(sql)
    })
    const { code, out, error } = await fleet.sign('deploy', '--no-host-check', '--for', '5m')
    return { code, said: (error + out).replaceAll(/\s+/g, ' ') }
  }

  it('Q42: the copy has the port of the pooler, and its names for the role and the database', async () => {
    const { code, said } = await deploy('ALTER TABLE customers ADD note text')
    assert.equal(code, 0, said)
    assert.match(said, /checked: .*"migrateOnce" on a copy of the database, 1 row/)
    assert.equal(live.sql(database, 'SELECT count(note) FROM customers'), '0')
  })

  it('Q42: only "findings" shows the row in the error of a rehearsal', async () => {
    const { code, said } = await deploy('UPDATE customers SET id = NULL')
    assert.notEqual(code, 0)
    assert.match(said, /SQLSTATE 23502: null value in column "id" .* only "upstart findings till-1" shows it/)
    assert.ok(!(said + JSON.stringify(await fleet.status())).includes(NAME), said)
    assert.ok((await fleet.sign('findings', 'till-1')).out.includes(`Failing row contains (null, ${NAME}`))
  })

  it('Q42: the row in the error of the real run is not published', async () => {
    const { code, said } = await deploy(`SELECT name::int FROM customers WHERE NOT ${ON_COPY}`)
    assert.notEqual(code, 0)
    assert.match(said, /it exited with code 1; its output may quote rows, so only "upstart logs" shows it/)
    assert.ok(!(said + JSON.stringify(await fleet.status())).includes(NAME), said)
    const { out } = await inProcess(fleet.directory, ['logs', 'Till', '--data', 'till-1', '--no-follow'], 'upstart')
    assert.ok(out.includes(`invalid input syntax for type integer: "${NAME}"`), out)
  })
})
