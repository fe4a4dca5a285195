/** SPEC Z4: follows the page on importing an application's data, with a practice peer in place of the host. */
import assert from 'node:assert/strict'
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { fetchText } from '../harness/application-peer.ts'
import { until } from '../harness/fleet.ts'
import { Repository } from '../harness/repository.ts'
import { blocksOf, readPage, shell } from './pages.ts'
import { PracticeHosts } from './practice-hosts.ts'
import { Reader } from './reader.ts'

const PAGE = 'docs/tasks/application-import.md'
const BLOCKS = blocksOf(readPage(PAGE))
const OPEN = "const db = new (require('node:sqlite').DatabaseSync)('desk.db')\n"
const CODE = {
  'migrate.js': `${OPEN}db.exec("PRAGMA journal_mode = WAL; CREATE TABLE IF NOT EXISTS log (text); INSERT INTO log VALUES ('migrated')")`,
  'server.js': `${OPEN}require('node:http').createServer(({ method, url }, response) => {
  if (method === 'POST') db.prepare('INSERT INTO log VALUES (?)').run(url.slice(1))
  response.end(require('node:fs').readdirSync('uploads') + ': ' + db.prepare('SELECT text FROM log').all().map(({ text }) => text))
}).listen(process.env.PORT, '127.0.0.1')`
}
const START = 'sh ../start.sh > ../old.log 2>&1 &'
/** Shell commands stand in for the systemd unit. */
const UNIT = `--stop 'kill $(cat ../old.pid); rm ../old.pid' --start '${START}' --disable true --enable true`

describe(PAGE, function () {
  this.timeout(900_000)
  let reader: Reader
  let hosts: PracticeHosts
  let app: Repository
  let old: Repository
  let port: number

  async function run(command: string, expected = 0): Promise<string> {
    const { code, text } = await shell(command, app.directory, reader.environment)
    assert.equal(code, expected, `${command}: ${text}`)
    return text
  }
  /** On a real host, the command finds the data directory in the peer's configuration file. */
  const onHost = (command: string): string =>
    `${command.replace('/srv/desk', '../old').replace('--unit desk.service', () => UNIT)} --data .upstart/desk-1`

  beforeEach(async () => {
    reader = await Reader.begin(PAGE, { awaited: /^$/, ports: [] })
    Object.assign(reader.environment, { UPSTART_SETTLE: '100ms', XDG_CACHE_HOME: join(reader.directory, 'cache') })
    hosts = new PracticeHosts(reader, ['web-1'])
    port = await hosts.portOf('web-1', '8000')
    app = new Repository(join(reader.directory, 'desk'))
    reader.workingDirectory = app.directory
    old = new Repository(join(reader.directory, 'old')).write({
      ...CODE,
      'uploads/a.png': '',
      '.env': '',
      'unused.js': ''
    })
    old.write({ '../start.sh': `cd ../old; echo $$ > ../old.pid; PORT=${port} exec node server.js` })
    await run('cd ../old && node migrate.js')
  })
  afterEach(async () => {
    await shell('test -f old.pid && kill $(cat old.pid)', reader.directory, reader.environment)
    await reader.close()
  })

  it('Z4: a running installation is adopted and migrated once, gets its data back, and takes the next release', async () => {
    app.commit('First', CODE)
    await run(START)
    await until(
      'the old installation serves',
      () => fetchText(port, '/before', 'POST').then(Boolean, () => false),
      60_000
    )
    await hosts.follow(BLOCKS, onHost)
    const adopted = 'a.png: migrated,before,migrated,after'
    assert.equal(await fetchText(port, '/after', 'POST'), adopted)

    await run(onHost('upstart adopt Desk --undo'))
    assert.equal(await fetchText(port, '/'), adopted)
    const others = readdirSync(old.directory).filter((name) => !name.startsWith('desk.db'))
    assert.deepEqual(others.sort(), ['.env', 'migrate.js', 'server.js', 'unused.js', 'uploads'])
    assert.match(await run(onHost('upstart adopt Desk --from /srv/desk --stopped'), 2), /still listens/)

    await hosts.follow(BLOCKS.slice(-1), onHost)
    app.commit('Second', { 'migrate.js': '' })
    await run('upstart deploy')
    assert.equal(await fetchText(port, '/'), `${adopted},migrated`)
  })

  it('Z4: copied data is adopted after wrong paths were refused and the first release was corrected', async () => {
    app.commit('Faulty', { ...CODE, 'migrate.js': `${CODE['migrate.js']}; process.exit(1)` })
    await hosts.follow(BLOCKS.slice(0, -1))
    const adopt = (from: string, code: number) => run(onHost(`upstart adopt Desk --stopped --from ${from}`), code)
    assert.match(await adopt('../old/uploads', 2), /has no desk\.db and no uploads/)
    assert.match(await adopt('../old/desk.db=main.db', 2), /lists desk\.db, uploads/)
    assert.match(await adopt('../old/desk.db=desk.db --dry-run', 2), /no --from covers uploads/)
    old.write({ 'var/forgotten.db': '' })
    assert.match(await adopt('../old', 2), /var\/forgotten\.db would stay behind/)
    await run('rm -r ../old/var')
    assert.match(await adopt('../old --trial none', 2), /stays behind.*unused\.js.*"migrate" failed/s)

    app.commit('Corrected', CODE)
    await run('upstart deploy', 5)
    await run('mv ../old/uploads ../shared && ln -s ../shared ../old/uploads')
    const [, advised] = /pass --from (.*=uploads)/.exec(await adopt('../old', 2))!
    await adopt(advised!, 0)
    assert.equal(await fetchText(port, '/'), 'a.png: migrated,migrated')
  })
})
