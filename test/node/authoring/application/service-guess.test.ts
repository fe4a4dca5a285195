import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { chmodSync, mkdtempSync, readFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseServiceFile } from '../../../../node/authoring/application/service-file.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { Repository } from '../../../harness/repository.ts'
import { inProcess } from '../../cli/in-process.ts'

const DJANGO = {
  'manage.py': "os.environ.setdefault('DJANGO_SETTINGS_MODULE', 'desk.settings')",
  'requirements.txt': 'Django==4.2\n',
  'desk/settings.py': `WSGI_APPLICATION = 'desk.wsgi.application'
AUTH_PASSWORD_VALIDATORS = [{ 'NAME': 'django.contrib.auth.password_validation.MinimumLengthValidator' }]
DATABASES = { 'default': { 'ENGINE': 'django.db.backends.sqlite3', 'NAME': BASE_DIR / 'db.sqlite3' } }
# MEDIA_ROOT = BASE_DIR / 'old'
MEDIA_ROOT = os.path.join(BASE_DIR, "var", "media")
STATIC_URL = 'static/'
STATIC_ROOT = BASE_DIR / 'staticfiles'
`
}

describe('upstart init --app', () => {
  let top: string
  let app: Repository
  beforeEach(() => {
    top = mkdtempSync(join(tmpdir(), 'upstart-guess-'))
    app = new Repository(join(top, 'help-desk'))
  })
  afterEach(() => removeDirectory(top))

  const run = (...flags: string[]) => inProcess(app.directory, ['init', '--app', ...flags], 'upstart')
  async function init(files: Record<string, string>, ...flags: string[]) {
    app.write(files)
    const { code, out, error } = await run('--one', ...flags)
    assert.equal(code, 0, error)
    const text = readFileSync(app.path('upstart-service.yaml'), 'utf8')
    assert.ok(text.trimEnd().split('\n').length <= 10, text)
    const parse = (written: string) => parseServiceFile('file', Buffer.from(written)).settings
    return { out, ...parse(text), commented: parse(text.replace('# revert', 'revert')).revert }
  }

  it('it takes the command, the packages, the static files and the data from a Django project', async () => {
    const { out, name, command, build, include, data, migrate, revert, variables } = await init(DJANGO)
    assert.deepEqual([name, command], ['HelpDesk', 'python3 -m gunicorn --bind 127.0.0.1:$PORT desk.wsgi'])
    assert.match(build!, /--target packages -r requirements.txt gunicorn && PYTHONPATH=packages .* collectstatic/)
    assert.deepEqual(
      [include, data],
      [
        ['packages', 'staticfiles'],
        ['db.sqlite3', 'var/media']
      ]
    )
    assert.deepEqual([migrate, revert, variables], ['python3 manage.py migrate', undefined, { PYTHONPATH: 'packages' }])
    assert.match(out, /guesses: .*command, migrate from manage.py/)
    assert.match(out, /add packages and staticfiles to .gitignore/)
    assert.match(out, /staticfiles is shipped, but Django does not serve static files/)
    assert.match(out, /external database/)
  })

  it('it gives no advice that a Django project already follows', async () => {
    const settings = `${DJANGO['desk/settings.py']}MIDDLEWARE = ['whitenoise.middleware.WhiteNoiseMiddleware']`
    const { out } = await init({ ...DJANGO, 'desk/settings.py': settings, '.gitignore': '/packages/\r\nstaticfiles\n' })
    assert.doesNotMatch(out, /gitignore|WhiteNoise/)
  })

  it('it says if the static files of a Django project cannot be collected', async () => {
    const { out, include } = await init({ ...DJANGO, 'desk/settings.py': "STATIC_URL = 'static/'" })
    assert.deepEqual(include, ['packages'])
    assert.match(out, /no STATIC_ROOT was found/)
  })

  it('it says that the build removes the development packages', async () => {
    const manifest = { main: 'app.js', dependencies: { express: '5' }, devDependencies: { mocha: '11' } }
    const { out } = await init({ 'package.json': JSON.stringify(manifest) })
    assert.match(out, /"build" removes the development packages from node_modules, and "npm install" restores them/)
  })

  it("the comment for Django's reverse migration returns each application to the older code", async () => {
    const { commented } = await init({ ...DJANGO, 'tickets/migrations/0003_c.py': '', 'tags/migrations/0001_a.py': '' })
    const older = ['0001_a.py', '0002_b.py', '__init__.py'].map((name) => [`older/tickets/migrations/${name}`, ''])
    const outer = new Repository(top).write({ ...Object.fromEntries(older), 'bin/python3': '#!/bin/sh\necho "$@"' })
    chmodSync(outer.path('bin/python3'), 0o755)
    const env = { PATH: `${outer.path('bin')}:/usr/bin:/bin`, UPSTART_PREVIOUS_CODE: outer.path('older') }
    const called = execFileSync('sh', ['-c', commented!], { cwd: app.directory, env, encoding: 'utf8', stdio: 'pipe' })
    assert.equal(called, 'manage.py migrate tags zero\nmanage.py migrate tickets 0002_b\n')
  })

  it('it writes no migration for an external database, and says so', async () => {
    const settings = "DATABASES = { 'default': dj_database_url.config() }\nMEDIA_ROOT = BASE_DIR / 'media'"
    const { out, data, migrate } = await init({ ...DJANGO, 'desk/settings.py': settings })
    assert.deepEqual([data, migrate], [['media'], undefined])
    assert.match(out, /external database/)
  })

  it('it prefers the Procfile, and finds the database of Alembic', async () => {
    const { out, command, data, migrate, commented } = await init({
      Procfile: 'web: gunicorn app:app\r\nworker: celery -A app worker\r\n',
      'requirements.txt': 'flask\ngunicorn\n',
      'alembic.ini': '[alembic]\nsqlalchemy.url = sqlite:///./var/app.db\n'
    })
    assert.deepEqual([command, data], ['python3 -m gunicorn app:app', ['var/app.db']])
    assert.equal(migrate, 'python3 -m alembic upgrade head')
    assert.match(commented!, /^python3 -m alembic downgrade .*UPSTART_PREVIOUS_CODE/)
    assert.match(out, /not worker/)
  })

  it('it takes the scripts and the packages from package.json', async () => {
    const scripts = { start: 'node dist/main.js', build: 'tsc', migrate: 'knex migrate:latest' }
    const { name, command, build, include, data, migrate, commented } = await init({
      'package.json': JSON.stringify({ name: '@acme/notes-api', scripts, dependencies: { knex: '3' } }),
      'package-lock.json': '{}',
      'knexfile.js': "export default { connection: { filename: './notes.sqlite' } }",
      '.gitignore': 'node_modules\n/uploads/\n'
    })
    assert.deepEqual([name, command], ['NotesApi', 'node dist/main.js'])
    assert.deepEqual([build, include], ['npm ci && npm run build && npm ci --omit=dev', ['node_modules', 'dist']])
    assert.deepEqual(data, ['notes.sqlite', 'uploads'])
    assert.deepEqual([migrate, commented], ['node_modules/.bin/knex migrate:latest', undefined])
  })

  it('it leaves open what it cannot know, and never overwrites the file', async () => {
    const { missing } = JSON.parse((await run('--json')).out)
    assert.deepEqual(missing, ['command', 'hosts'])
    assert.equal(JSON.parse((await run('--json', '--one')).out).error.name, 'Usage')
  })
})
