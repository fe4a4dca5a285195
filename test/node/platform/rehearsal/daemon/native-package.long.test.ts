/** A JavaScript application with a native package is released from its repository to two real peers. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { existsSync, globSync } from 'node:fs'
import { appendFile, mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { PACKAGE_DIRECTORY } from '../../../../../node/base/startup/package.ts'
import { trySandbox } from '../../../../../node/peer/processes/sandbox.ts'
import { HOSTS, installApplication } from './first-release.ts'
import { ask, Site, Traffic } from './site.ts'

/** The project has this package anyway, so the test needs no registry. */
const NATIVE = `@cbor-extract/cbor-extract-linux-${process.arch}`
const INSTALLED = join(PACKAGE_DIRECTORY, 'node_modules', NATIVE)

/** The native code decodes each note, which is stored as a CBOR string. */
const SERVER = `const { createServer } = require('node:http')
const { DatabaseSync } = require('node:sqlite')
const { extractStrings } = require('${NATIVE}/node.napi.glibc.node')
const database = new DatabaseSync('notes.db')
database.exec('CREATE TABLE IF NOT EXISTS notes (id INTEGER PRIMARY KEY, cbor, author)')
createServer((request, response) => {
  const text = Buffer.from(request.url.slice(1))
  if (request.method === 'PUT') database.prepare('INSERT INTO notes (cbor, author) VALUES (?, 7)').run(Buffer.from([0x60 + text.length, ...text]))
  const notes = database.prepare('SELECT cbor FROM notes').all()
  response.end(JSON.stringify(notes.map(({ cbor }) => extractStrings(1, cbor.length, cbor.length - 1, Buffer.from(cbor)))))
}).listen(process.env.PORT, '127.0.0.1')
`

const MIGRATION = `new (require('node:sqlite').DatabaseSync)('notes.db').exec('ALTER TABLE notes DROP author')`

describe('a Node.js application with a native package', function () {
  this.timeout(600_000)
  let site: Site
  let ports: number[] = []
  after(async () => {
    delete process.env['UPSTART_SETTLE']
    await site?.close()
  })

  it('serves its first response after four steps, with a file that nobody has edited', async function () {
    if (!existsSync(INSTALLED) || (await trySandbox()).bwrap === null) return this.skip() // lacks: bubblewrap
    Object.assign(process.env, { UPSTART_SETTLE: '1s' })
    site = await Site.create()
    await mkdir(site.at('notes'))
    execFileSync('tar', ['-czf', site.at('notes/native.tgz'), '-C', join(INSTALLED, '..'), NATIVE.split('/')[1]!])
    const manifest = {
      name: 'notes',
      scripts: { start: 'node server.js' },
      dependencies: { [NATIVE]: 'file:native.tgz' }
    }
    const files = {
      'package.json': JSON.stringify(manifest),
      'server.js': SERVER,
      '.gitignore': 'node_modules\n',
      '.npmrc': 'offline=true\naudit=false\nupdate-notifier=false\n'
    }
    for (const [name, text] of Object.entries(files)) await writeFile(site.at('notes', name), text)
    ports = await installApplication(site, 'notes', 'Notes')
    for (const port of ports) {
      await ask(port, 'PUT', `/port-${port}`)
      assert.deepEqual(JSON.parse(await ask(port, 'GET', '/')), [`port-${port}`])
    }
  })

  it('Q40 asks before it installs a release that drops a column, which cannot be undone afterwards', async function () {
    if (ports.length === 0) return this.skip() // lacks: bubblewrap
    await site.edit('notes/server.js', '(cbor, author) VALUES (?, 7)', '(cbor) VALUES (?)')
    await writeFile(site.at('notes/migrate.js'), MIGRATION)
    await appendFile(site.at('notes/upstart-service.yaml'), 'migrate: node migrate.js\n')
    execFileSync('git', ['add', 'migrate.js'], { cwd: site.at('notes') })
    const questions: string[] = []
    site.ask = async (question) => ['lose data', 'yes'][questions.push(question) - 1]
    const acknowledged = ports.map((port) => [`port-${port}`])
    {
      await using _ = new Traffic(async (step) => {
        for (const [at, port] of ports.entries()) {
          await ask(port, 'PUT', `/note-${step}`)
          acknowledged[at]!.push(`note-${step}`)
        }
      }, 500)
      await site.upstart('deploy notes')
    }
    assert.equal(questions.length, 2, questions.join('\n'))
    assert.match(questions[0]!, /would lose data:\n {2}table notes: .*\(author\)/)
    assert.match(questions[1]!, /this release cannot be rolled back, because PUT /)
    for (const [at, port] of ports.entries())
      assert.deepEqual(JSON.parse(await ask(port, 'GET', '/')), acknowledged[at])
    await site.until('the old state is kept', ({ peers }) =>
      peers.every(({ previousStates }) => previousStates?.length === 1)
    )
    const refusal = await site.upstart('undo', 2)
    const [path] = /previous\/\S+/.exec(refusal) ?? assert.fail(refusal)
    for (const host of HOSTS) assert.equal(globSync(site.at(host, path, 'files/object/notes.db')).length, 1, refusal)
  })
})
