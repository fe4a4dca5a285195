import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { chmodSync, mkdtempSync, readFileSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseServiceFile } from '../../../../../node/authoring/application/service-file.ts'
import { removeDirectory } from '../../../../harness/removal.ts'
import { Repository } from '../../../../harness/repository.ts'
import { inProcess } from '../../../cli/in-process.ts'
import { guess, guessIn, inProject } from './guessed.ts'

const SHOP = {
  Procfile: 'web: node web.js\nrelease: node migrate.js\n',
  '.gitignore': 'data/\nnode_modules\n',
  'package.json': '{\n"name": "shop",\n"scripts": { "start": "node dev.js" },\n"dependencies": { "ms": "2" } }\n'
}

describe('upstart init --app', () => {
  let app: Repository
  beforeEach(() => {
    app = new Repository(mkdtempSync(join(tmpdir(), 'upstart-guess-')))
  })
  afterEach(() => removeDirectory(app.directory))
  const run = (...flags: string[]) => inProcess(app.directory, ['init', '--app', ...flags], 'upstart')

  it('it writes the file, and shows the origin of each guess and the notes', async () => {
    app.write({ ...SHOP, '.gitignore': 'data' })
    const { out } = await run('--one')
    assert.match(readFileSync(app.path('upstart-service.yaml'), 'utf8'), /^name: Shop\ncommand: node web.js\n/)
    assert.match(out, /guesses: .*command, migrate from Procfile/)
    assert.match(out, /note: add node_modules to .gitignore/)
  })

  it('L53: it proposes a smoke test, which is valid once its comment sign is removed', async () => {
    app.write(SHOP)
    assert.match((await run('--one')).out, /^ {2}# smokeTest: /m)
    const text = readFileSync(app.path('upstart-service.yaml'), 'utf8').replace('# smokeTest', 'smokeTest')
    assert.match(String(parseServiceFile('file', Buffer.from(text)).settings.smokeTest), /^curl .* \$UPSTART_URL\/$/)
  })

  it('it says how to prepare the hosts for a database server before it says to deploy', async () => {
    const manifest = '{ "name": "shop", "dependencies": { "pg": "8" } }'
    app.write({ ...SHOP, 'package.json': manifest, 'db.js': "require('pg')", '.gitignore': 'node_modules' })
    const { next, notes } = JSON.parse((await run('--json')).out)
    assert.deepEqual(next, ['upstart secrets production.env', 'upstart deploy'])
    assert.match(notes.join('\n'), /host set allow\+=network/)
  })

  it('it leaves open what it cannot know, and never overwrites the file', async () => {
    const { missing } = JSON.parse((await run('--json')).out)
    assert.deepEqual(missing, ['command', 'hosts'])
    assert.equal(JSON.parse((await run('--json', '--one')).out).error.name, 'Usage')
  })

  it('it writes no second file next to upstart-service.yml', async () => {
    app.write({ 'upstart-service.yml': 'name: Shop' })
    assert.match((await run('--one')).error, /upstart-service.yml exists/)
  })
})

describe('the files that init --app reads', () => {
  for (const [how, save] of Object.entries({
    'a byte order mark': (text: string) => `\u{feff}${text}`,
    'Windows line ends': (text: string) => text.replaceAll('\n', '\r\n'),
    'blank lines and trailing spaces': (text: string) => `\n${text.replaceAll('\n', ' \n\n')}`
  }))
    it(`files with ${how} give the same result`, () => {
      const saved = Object.fromEntries(Object.entries(SHOP).map(([name, text]) => [name, save(text)]))
      assert.deepEqual(guess(saved), guess(SHOP))
    })

  it('UTF-16 is read, except where git would not read it', () => {
    const wide = (text: string) => Buffer.from(`\u{feff}${text}`, 'utf16le')
    assert.deepEqual(guess({ ...SHOP, Procfile: wide(SHOP.Procfile) }), guess(SHOP))
    assert.match(guess({ ...SHOP, '.gitignore': wide(SHOP['.gitignore']) }).notes, /\.gitignore could not be read/)
  })

  it('a comment among the scripts of package.json changes nothing', () => {
    const commented = SHOP['package.json'].replace('"start"', '"//": ["a comment"], "start"')
    assert.deepEqual(guess({ ...SHOP, 'package.json': commented }), guess(SHOP))
  })

  it('a note names a line of the Procfile that does not mean what it shows', () => {
    assert.match(guess({ Procfile: 'web: ./shop\u{a0}serve' }).notes, /line 1 of the Procfile has an invisible/)
    assert.match(guess({ Procfile: 'web: ./a\nweb: ./b' }).notes, /line 2 of the Procfile replaces/)
  })

  it('a note names each file or line that cannot be read', () => {
    assert.match(guess({ 'package.json': '{ "name": "shop", }' }).notes, /package.json could not be read.*JSON/)
    assert.match(guess({ 'package.json': '[]' }).notes, /package.json could not be read/)
    assert.match(guess({ Procfile: '# a comment\nweb node web.js' }).notes, /^line 2 of the Procfile could not be read/)
    const latin = guess({ Procfile: Buffer.from('# café\nweb: ./shop', 'latin1') })
    assert.equal(latin.command, './shop')
    assert.match(latin.notes, /Procfile: line 1: .* read as Latin-1/)
    inProject({}, (app) => {
      execFileSync('mkfifo', [app.path('Procfile')])
      symlinkSync('package.json', app.path('package.json'))
      assert.match(guessIn(app).notes, /package.json could not be read.*\nProcfile could not be read/)
    })
  })

  it('a note names the packages that no build installs, and the variables of .env without their values', () => {
    const { notes } = guess({ ...SHOP, 'go.mod': '', '.env': 'TOKEN=hunter2\nPORT=1\nNODE_ENV=test\n' })
    assert.match(notes, /nothing was guessed from go.mod/)
    assert.match(notes, /\.env is never shipped.*: TOKEN$/m)
    assert.doesNotMatch(notes, /hunter2/)
  })
})

describe('the Procfile', () => {
  it('every process that is not run is named with its line', () => {
    const { notes, migrate } = guess({ Procfile: 'web: ./shop\nrelease: ./prepare all\nworker: ./work -q mail' })
    assert.equal(migrate, undefined)
    assert.match(notes, /add "migrate: .\/prepare all"/)
  })

  it('the other processes of a Procfile are workers, unless they are meant to be run by hand', () => {
    const { workers, notes } = guess({
      Procfile:
        'web: ./shop\nworker: celery -A shop worker\nbeat: source ./env && ./tick\nconsole: ./shop shell\n2nd: ./x'
    })
    assert.deepEqual(workers, { worker: 'python3 -m celery -A shop worker', beat: '. ./env && ./tick' })
    assert.match(notes, /console of the Procfile was not taken as a worker.*2nd of the Procfile/s)
    assert.match(notes, /the worker beat runs on every host.*label: beat=here/)
  })

  it('a server in a Procfile is no worker, and a note says where it belongs', () => {
    const servers = {
      redis: 'redis-server --port 6379',
      db: 'PGDATA=tmp/db exec /usr/lib/postgresql/17/bin/postgres',
      cache: 'sh -c "mkdir -p tmp && memcached"',
      elasticsearch: 'docker compose up search'
    }
    const clients = { jobs: './jobs --queue redis', 'redis-jobs': 'redis-cli ping && ./jobs' }
    const lines = Object.entries({ web: './shop', ...servers, ...clients }).map(([type, line]) => `${type}: ${line}`)
    const { workers, notes } = guess({ Procfile: lines.join('\n') })
    assert.deepEqual(workers, clients)
    for (const type of Object.keys(servers))
      assert.match(notes, new RegExp(`${type} of the Procfile runs a server.*docs/tasks/servers\\.md`))
  })

  it('the release process is the migration once the database is known', () => {
    const Procfile = 'web: ./shop\nrelease: ./prepare'
    assert.equal(guess({ Procfile }, { data: ['shop.db'] }).migrate, './prepare')
    assert.equal(guess({ Procfile }, { data: ['uploads'] }).migrate, undefined)
  })

  it('a line is adapted to sh and to the port of the peer', () => {
    const { command, notes } = guess({ Procfile: 'web: source ./settings && wait-for -p 5432 && ./shop --port 8000' })
    assert.equal(command, '. ./settings && wait-for -p 5432 && ./shop --port $PORT')
    assert.match(notes, /in place of the fixed port 8000/)
  })
})

describe('the data that no settings name', () => {
  it('the databases of development and tests, and those outside of the directory, get a note instead', () => {
    const { data, notes } = guess({
      'server.js': "open('./var/shop.db'); open('/var/lib/old.db')\n// open('gone.db')",
      'dev.db': '',
      'cache.sqlite': ''
    })
    assert.deepEqual(data, ['var/shop.db', 'cache.sqlite'])
    assert.match(notes, /does not list dev.db/)
    assert.match(notes, /server.js names \/var\/lib\/old.db/)
  })
})

describe("a directory with only a vendor's program", () => {
  it('a binary is named, and shipped although git ignores it', () => {
    const { missing, include, notes } = inProject({ forge: '', 'app.ini': '', '.gitignore': '/forge' }, (app) => {
      chmodSync(app.path('forge'), 0o755)
      return guessIn(app)
    })
    assert.deepEqual([missing, include], [['command'], ['forge']])
    assert.match(notes, /the program seems to be .\/forge, whose options are not known/)
  })

  it('the program of a single npm package is named, and the package is installed', () => {
    const { missing, build, include, notes } = guess({
      'package.json': '{ "main": "index.js", "dependencies": { "@vendor/sync": "1" } }',
      'package-lock.json': '{ "packages": { "node_modules/@vendor/sync": { "bin": { "sync-server": "cli.js" } } } }'
    })
    assert.deepEqual([missing, build, include], [['command'], 'npm ci --include=dev', ['node_modules']])
    assert.match(notes, /node_modules\/.bin\/sync-server, whose options are not known/)
  })
})
