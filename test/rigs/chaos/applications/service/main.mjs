// An application of `scripts/chaos`. Its argument is `migrate`, `revert`, `serve` or `work`.
import { randomUUID } from 'node:crypto'
import { createServer } from 'node:http'
import { setTimeout as delay } from 'node:timers/promises'
import { edition, listTables, migrate, open, readFormat, revert } from './database.mjs'
import { describeInstallation, markVolume, regeneratePage, upload } from './files.mjs'

/** A write adds its key to each table that this commit knows. The list of rows works whatever the format of the data is. */
function respond(database, { method, url, headers }) {
  if (url === '/health') return 'ok'
  // The client reads its rows from `/`, so that page fails only for the peer.
  const isPage = url === '/page' || headers['user-agent'] === 'upstart-peer'
  if (isPage && edition.hasErrors) throw new Error(`this page is broken with ${process.env.TOKEN}`)
  if (url === '/page') return 'a page'
  if (url === '/installation') return describeInstallation()
  const isWritable = readFormat(database) <= edition.format
  if (method === 'GET') {
    const listRows = (table) => database.prepare(`SELECT '${table}/' || key AS row FROM ${table} ORDER BY key`).all()
    const rows = listTables(database).flatMap(listRows)
    const format = readFormat(database)
    const isUnmigrated = format < edition.format || edition.tables.some((one) => !listTables(database).includes(one))
    return { edition: edition.number, format, isWritable, isUnmigrated, rows: rows.map(({ row }) => row) }
  }
  if (!isWritable) throw new Error('the data has a newer format')
  upload(url.slice(1))
  database.exec('BEGIN IMMEDIATE')
  try {
    for (const table of edition.tables) database.prepare(`INSERT OR IGNORE INTO ${table} VALUES (?)`).run(url.slice(1))
    database.exec('COMMIT')
  } catch (error) {
    database.exec('ROLLBACK')
    throw error
  }
  return { edition: edition.number, tables: edition.tables }
}

function serve() {
  if (edition.migratesAtStart) migrate()
  if (edition.number % 2 === 1) regeneratePage()
  const database = open()
  // No episode cuts the power.
  database.exec('PRAGMA synchronous = OFF')
  createServer((request, response) => {
    // Every other commit has a weak health check, so that the peer requests `/` during its switch.
    if (request.url === '/health' && edition.number % 2 === 0) response.statusCode = 404
    try {
      response.end(JSON.stringify(respond(database, request)))
    } catch (error) {
      response.writeHead(500).end(error.message)
    }
  }).listen(process.env.PORT, '127.0.0.1')
}

/** A job writes its row at its end, so a worker that is not waited for loses that row. `../job-law.ts` reads the output. */
async function work() {
  if (edition.hasBrokenWorker) throw new Error(`this worker is broken with ${process.env.TOKEN}`)
  let isStopping = false
  // Any other signal cuts the job off, and so does a second one.
  process.once(edition.stopSignal, () => (isStopping = true))
  const database = open()
  database.exec('PRAGMA synchronous = OFF')
  // Like many workers, it exits with 0 after a number of jobs.
  for (let jobs = 0; jobs < 6 && !isStopping; jobs++) {
    const key = `job-${randomUUID()}`
    const report = (step) => console.log(JSON.stringify({ step, key, edition: edition.number, atMs: Date.now() }))
    report('begun')
    await delay(700)
    database.prepare('INSERT INTO table1 VALUES (?)').run(key)
    report('done')
  }
}

const commands = { migrate, revert, serve, work }
if (['migrate', 'revert'].includes(process.argv[2])) markVolume()
commands[process.argv[2]]()
