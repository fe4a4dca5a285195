import assert from 'node:assert/strict'
import { ApplicationPaths } from '../../../../../src/upgrade/application/application-paths.ts'
import { type Files, guess } from './guessed.ts'

const UNSURE = /I am not sure/
const manifest = (fields: object): Files => ({ 'package.json': JSON.stringify(fields) })
const RAILS = { Gemfile: '', 'config/application.rb': '' }

describe('the versions that init --app knows', () => {
  const projects: Record<string, (major: number) => Files> = {
    Prisma: (major) => manifest({ devDependencies: { prisma: `^${major}.0.1` } }),
    Yarn: (major) => manifest({ packageManager: `yarn@${major - 1}.0.0`, dependencies: { a: '1' } }),
    'Next.js': (major) => ({
      ...manifest({ dependencies: { next: 'latest' } }),
      'node_modules/next/package.json': `{ "version": "${major + 10}.0.0" }`
    }),
    Rails: (major) => ({ ...RAILS, 'Gemfile.lock': `    railties (${major}.2.0)\n` }),
    Django: (major) => ({ 'requirements.txt': '-r base.txt', 'base.txt': `-r base.txt\nDjango>=1.8,<${major + 1}` }),
    Alembic: (major) => ({ 'requirements.txt': `alembic>=${major - 5}.1` }),
    Flask: (major) => ({
      'pyproject.toml': '[project]\ndependencies = ["Flask-Login"]',
      'uv.lock': `[[package]]\nname = "flask"\nversion = "${major - 2}.0"`
    })
  }
  for (const [title, filesOf] of Object.entries(projects))
    it(`it is not sure about a later major version of ${title}`, () => {
      assert.doesNotMatch(guess(filesOf(5)).notes, UNSURE)
      assert.match(guess(filesOf(9)).notes, new RegExp(`^I am not sure about ${title} \\d+, `))
    })
})

describe('the lines of a Procfile that cannot start as they are', () => {
  const guessWeb = (line: string, files: Files = {}) =>
    guess({ Procfile: `web: ${line}`, 'requirements.txt': 'gunicorn', ...files })

  for (const [line, adapted, files] of [
    ['./manage.py serve', 'python3 manage.py serve', { 'manage.py': '' }],
    ['env A=1 gunicorn a', 'A=1 python3 -m gunicorn a'],
    ['flask db upgrade; gunicorn a', 'python3 -m flask db upgrade; python3 -m gunicorn a'],
    ['fastapi run --port 80', 'python3 -m fastapi run --port $PORT'],
    ['bundle exec thrust bin/rails server', 'bundle exec bin/rails server', RAILS],
    ['./bin/thrust puma', 'bundle exec puma', RAILS]
  ] as const)
    it(`"${line}" is adapted`, () => {
      const { command, notes } = guessWeb(line, files)
      assert.equal(command, adapted)
      assert.doesNotMatch(notes, UNSURE)
    })

  for (const [line, why] of [
    ['newrelic-admin run-program gunicorn a', 'the hosts may not have newrelic-admin in their PATH'],
    ['bin/start-nginx gunicorn a', 'bin/start-nginx is not in this directory'],
    ['uvicorn a:app', 'uvicorn is not given $PORT'],
    ['PYTHONPATH=src gunicorn a', 'its PYTHONPATH lacks the installed packages'],
    ['./start.sh', './start.sh is not executable'],
    ['bash start.sh', 'start.sh runs gunicorn, which the hosts may not have in their PATH'],
    ['python gone.py', 'gone.py is not in this directory'],
    ['sh -c "gunicorn a"', 'the hosts may not have gunicorn in their PATH'],
    ['(gunicorn a)', 'its shell syntax was not understood']
  ] as const)
    it(`"${line}" is named`, () => {
      const [first] = guessWeb(line, { 'start.sh': 'set -e\ndate\nexec gunicorn a' }).notes.split('\n')
      assert.equal(first, `I am not sure that web of the Procfile can start, because ${why}`)
    })

  it('a line that leaves the directory of the packages is named', () => {
    assert.match(guessWeb('cd src && gunicorn a').notes, /^I am not sure .*export PYTHONPATH="\$PWD\/packages"/)
  })

  it('a worker with a broker is named, unless the service has the network', () => {
    const line = 'gunicorn a\nworker: celery -A a worker'
    assert.match(guessWeb(line).notes, /^the service has no network, although a worker runs celery/)
    assert.doesNotMatch(guessWeb(line, { 'alembic.ini': 'sqlalchemy.url = postgresql://db' }).notes, /has no network/)
  })
})

describe('the evidence for a shared database', () => {
  const SHOP = { 'alembic.ini': '', 'app/database.py': "URL = os.environ['DATABASE_URL']" }
  const isShared = (files: Files) => guess({ ...SHOP, ...files }).migrateOnce !== undefined

  it('only a driver that production installs counts', () => {
    const lock = '[[package]]\nname = "sqlalchemy"\nversion = "2"\n[package.extras]\nmysql = ["mysqlclient"]'
    for (const [project, expected] of [
      ['[project]\ndependencies = ["sqlalchemy"]', false],
      ['[project]\ndependencies = []\n[project.optional-dependencies]\npg = ["psycopg"]', false],
      ['[tool.poetry.dependencies]\npsycopg = { version = "3", optional = true }', false],
      ['[tool.poetry.group.dev.dependencies]\npsycopg = "3"', false],
      ['[tool.poetry.dependencies]\npsycopg = "3"', true],
      ['[project]\ndependencies = ["SQLAlchemy[postgresql] >=2"]', true]
    ] as const)
      assert.equal(isShared({ 'pyproject.toml': project, 'poetry.lock': lock }), expected, project)
    assert.equal(isShared({ 'Pipfile.lock': '{ "default": {}, "develop": { "psycopg": {} } }' }), false)
    assert.equal(isShared({ 'Pipfile.lock': '{ "default": { "psycopg": {} } }' }), true)
    assert.equal(isShared({ 'requirements.txt': 'cffi  # via psycopg' }), false)
  })

  it('a driver is not enough if nothing shows its use, or if the code names SQLite', () => {
    for (const code of ['', "os.getenv('DATABASE_URL', f'sqlite:///{path}')"]) {
      const { needs, overlap, notes } = guess({ ...SHOP, 'requirements.txt': 'psycopg', 'app/database.py': code })
      assert.deepEqual([needs, overlap], [undefined, undefined])
      assert.match(notes, /^I am not sure that production uses psycopg/)
    }
  })

  it('a database for tests, the name of a module and an example do not outweigh the server', () => {
    const others = { 'app/db.py': "getLogger('app.db'); 'sqlite:///:memory:'", 'examples/a.py': "'sqlite:///a.db'" }
    assert.ok(isShared({ 'requirements.txt': 'psycopg', ...others }))
    const variables = { '.env': 'URL=sqlite:///a.db', '.env.production': 'URL=postgres://db' }
    assert.ok(isShared({ 'requirements.txt': 'psycopg', ...variables }))
    assert.ok(!isShared({ 'requirements.txt': 'psycopg', 'app/models.py': "'sqlite:///a.db'" }))
  })

  it('the SQLite file of a package is found', () => {
    const { data, migrate } = guess({ ...SHOP, 'app/database.py': 'URL = "sqlite+aiosqlite:///./shop.db"' })
    assert.deepEqual([data, migrate], [['shop.db'], 'python3 -m alembic upgrade head'])
  })

  it('a broken pyproject.toml does not pass for an empty one', () => {
    assert.match(guess({ 'pyproject.toml': '\n[project' }).notes, /pyproject.toml could not be read.*line 2/)
  })
})

describe('the files that tools put in places of their own', () => {
  const APP = 'app = Flask(__name__)\n'
  const URI = `${APP}app.config['SQLALCHEMY_DATABASE_URI'] = `
  const RELATIVE = `${URI}'sqlite:///a.db'`

  for (const [title, files, path] of [
    ['a module', { 'app.py': RELATIVE }, 'instance/a.db'],
    ['a package', { 'src/shop/__init__.py': RELATIVE }, 'src/instance/a.db'],
    ['version 2', { 'shop/__init__.py': RELATIVE, 'requirements.txt': 'Flask_SQLAlchemy==2.5.1' }, 'shop/a.db'],
    ['an absolute path', { 'app.py': `${URI}'sqlite:///' + join(basedir, 'a.db')` }, 'a.db'],
    ['a constant', { 'app.py': `NAME = 'a.db'\n${URI}f'sqlite:///{NAME}'` }, 'instance/a.db'],
    ['instance_path', { 'app.py': `${APP}join(app.instance_path, 'a.db')` }, 'instance/a.db']
  ] as const)
    it(`the database of Flask is found with ${title}`, () => {
      assert.deepEqual(guess({ 'requirements.txt': 'Flask-SQLAlchemy', ...files }).data, [path])
    })

  it('it is not sure about a path that the code puts together', () => {
    const { notes } = guess({ 'requirements.txt': '', 'app/__init__.py': `${URI}'sqlite:///' + join(here, 'a.db')` })
    assert.match(notes, /^I am not sure in which directory app\/__init__.py keeps a.db/)
  })

  it("Prisma's own settings are scratch", () => {
    assert.ok(new ApplicationPaths({ data: [], scratch: [] }).isScratch('.config/prisma-nodejs/commands.json'))
  })
})

describe('init --app without a known framework', () => {
  it('suggests a usual directory as data, and points to the examples', () => {
    const { data, notes } = guess({ 'index.php': '', 'data/pages/start.txt': 'Hello' })
    assert.deepEqual(data ?? [], [])
    assert.match(notes, /may keep data in data\/.*frameworks\.md/s)
  })
})
