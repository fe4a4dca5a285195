import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { chmodSync } from 'node:fs'
import { guess, guessIn, inProject } from './guessed.ts'

const manage = (module: string): string => `os.environ.setdefault('DJANGO_SETTINGS_MODULE', '${module}')`
const BASE = 'BASE_DIR = Path(__file__).resolve().parent.parent\n'
const sqlite = (name: string): string => `{'ENGINE': 'django.db.backends.sqlite3', 'NAME': ${name}}`
const SETTINGS = `${BASE}WSGI_APPLICATION = 'desk.wsgi.application'
DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.sqlite3",  # it's the default (
        "NAME": BASE_DIR / "db.sqlite3",
        "OPTIONS": {"timeout": 20},
        "TEST": {"NAME": BASE_DIR / "other.sqlite3"},
    }
}
AUTH_PASSWORD_VALIDATORS = [{ 'NAME': 'django.contrib.auth.password_validation.MinimumLengthValidator' }]
"""
MEDIA_ROOT = BASE_DIR / 'old'
"""
MEDIA_ROOT = os.path.join(BASE_DIR, "var", "media")
STATIC_URL = 'static/'
STATIC_ROOT = BASE_DIR / 'staticfiles'
`
const DJANGO = { 'manage.py': manage('desk.settings'), 'requirements.txt': 'Django\n', 'desk/settings.py': SETTINGS }
const withSettings = (text: string) => guess({ ...DJANGO, 'desk/settings.py': BASE + text })

describe('init --app in a Django project', () => {
  it('it finds the command, the packages, the static files and the data', () => {
    const { notes, name, command, build, include, data, migrate, revert, variables } = guess(DJANGO)
    assert.deepEqual([name, command], ['HelpDesk', 'python3 -m gunicorn --bind 127.0.0.1:$PORT desk.wsgi'])
    assert.match(build!, /--target packages -r requirements.txt gunicorn && PYTHONPATH=packages .* collectstatic/)
    assert.deepEqual(include, ['packages', 'staticfiles'])
    assert.deepEqual(data, ['db.sqlite3', 'var/media'])
    assert.deepEqual([migrate, revert, variables], ['python3 manage.py migrate', undefined, { PYTHONPATH: 'packages' }])
    assert.match(notes, /add packages and staticfiles to .gitignore/)
    assert.deepEqual(guess(DJANGO).assets, { '/static/': 'staticfiles' })
  })

  it('it gives no advice that the project already follows', () => {
    const { notes } = guess({ ...DJANGO, '.gitignore': '/packages/\r\nstatic*\n' })
    assert.doesNotMatch(notes, /gitignore|STATIC_ROOT|database/)
  })

  it('it names the settings that do not suit production', () => {
    const { notes, include } = withSettings("STATIC_URL = 'static/'\nDEBUG = True\nALLOWED_HOSTS = []")
    assert.deepEqual(include, ['packages'])
    assert.match(notes, /DEBUG on.*\nALLOWED_HOSTS is empty.*no STATIC_ROOT was found/s)
  })

  for (const database of [
    sqlite("'var/a.db'"),
    sqlite("str(BASE_DIR.joinpath('var', 'a.db'))"),
    sqlite("os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), 'var/a.db')"),
    sqlite("Path(__file__).parents[1] / 'var' / 'a.db'"),
    sqlite("os.environ.get('DB', BASE_DIR / 'var/a.db')"),
    sqlite("Path(os.getenv('DATA') or BASE_DIR / 'var') / ('a' + '.db')"),
    `dj_database_url.config(default=f"sqlite:///{BASE_DIR / 'var'}/a.db", conn_max_age=600)`,
    "env.db('DATABASE_URL', default='sqlite:///var/a.db')"
  ])
    it(`it reads the database ${database}`, () => {
      const { data, migrate } = withSettings(`DATABASES = {'default': ${database}}`)
      assert.deepEqual([data, migrate], [['var/a.db'], 'python3 manage.py migrate'])
    })

  for (const [database, note] of [
    ["{'ENGINE': 'django.db.backends.postgresql', 'NAME': 'desk'}", /names PostgreSQL/],
    ['dj_database_url.config()', /does not show where the production database is.*add "migrate: /s],
    [sqlite("'a.db' if DEBUG else 'b.db'"), /does not show where the production database is/],
    [sqlite("'/var/lib/desk/a.db'"), /names \/var\/lib\/desk\/a.db, which is not below/]
  ] as const)
    it(`it writes no migration for the database ${database}, and says why`, () => {
      const { notes, data, migrate } = withSettings(`DATABASES = {'default': ${database}}\nMEDIA_ROOT = 'media/'`)
      assert.deepEqual([data, migrate], [['media'], undefined])
      assert.match(notes, note)
    })

  it('it writes no assets for a CDN, or for a directory in the data', () => {
    for (const change of ["STATIC_URL = 'https://cdn.example/'", "STATIC_ROOT = BASE_DIR / 'var/media/static'"])
      assert.equal(guess({ ...DJANGO, 'desk/settings.py': SETTINGS + change }).assets, undefined)
  })

  for (const [database, names] of [
    ['dj_database_url.config()', ['DATABASE_URL']],
    ["{'NAME': urlparse(os.environ['PG_URL']).path[1:]}", ['PG_URL']],
    ["env.db('DB_URL', default='sqlite:///db.sqlite3')", ['DB_URL']],
    [
      "{'ENGINE': 'django.db.backends.postgresql', 'PASSWORD': os.getenv('PASSWORD'), 'PORT': os.getenv('P')}",
      ['PASSWORD']
    ]
  ] as const)
    it(`it writes the keys of a shared database for ${database} and a driver`, () => {
      const files = {
        ...DJANGO,
        'requirements.txt': 'Django\npsycopg2-binary==2.9\n',
        'desk/settings.py': `${BASE}DATABASES = {'default': ${database}}\nSTATIC_URL = '/s/'\nSTATIC_ROOT = 'static'`,
        Procfile: 'release: python manage.py migrate --noinput',
        'db.sqlite3': '',
        '.gitignore': 'db.sqlite3\n'
      }
      const { hosts, secrets, needs, overlap, data, migrateOnce, notes } = guess(files, { hosts: undefined })
      assert.deepEqual([hosts, needs, overlap, data, secrets?.names], ['each', { network: true }, true, [], names])
      assert.equal(migrateOnce, 'python3 manage.py migrate --noinput')
      assert.doesNotMatch(notes, /no data was found|when you deploy|revert/)
      assert.equal(guess(files).hosts, 'one')
    })

  it('the build gets a value for the URL of the database, wherever the settings read it', () => {
    const { build } = withSettings("url = urlparse(os.environ['DATABASE_URL']).path\nSTATIC_ROOT = 'static'")
    assert.match(build!, / DATABASE_URL=sqlite:\/\/\/unused python3 manage.py collectstatic/)
  })

  it('a driver alone does not replace a SQLite database that the settings name', () => {
    const { migrate, migrateOnce } = guess({ ...DJANGO, 'requirements.txt': 'Django\npsycopg2' })
    assert.deepEqual([migrate, migrateOnce], ['python3 manage.py migrate', undefined])
  })

  it('it reports every database that a condition may choose', () => {
    const { data, notes } = withSettings(`DATABASES = {'default': ${sqlite("'a.db'")}, 'log': ${sqlite("'b.db'")}}
if 'DB_HOST' in os.environ:
    DATABASES['default'] = {'ENGINE': 'django.db.backends.mysql', 'HOST': os.environ['DB_HOST']}`)
    assert.deepEqual(data, ['a.db', 'b.db'])
    assert.match(notes, /names MySQL/)
    assert.doesNotMatch(notes, /DB_HOST/)
  })

  it('it uses the production module of a settings package for all commands, and finds its secrets', () => {
    const { data, variables, secrets, build, notes } = guess({
      'manage.py': manage('config.settings.local'),
      'requirements/base.txt': 'Django\ngunicorn',
      'requirements/production.txt': '-r base.txt',
      'db.sqlite3': '',
      'config/settings/local.py': 'from .base import *\nDEBUG = True',
      'config/settings/base.py': `${BASE}ROOT = BASE_DIR.parent
DATABASES = {'default': ${sqlite("ROOT / 'db.sqlite3'")}}
MEDIA_ROOT = BASE_DIR / 'media'
STATIC_ROOT: Path = ROOT / 'static'`,
      'config/settings/production.py': `from .base import *  # noqa
DATABASES['default']['NAME'] = ROOT / 'live.sqlite3'
SECRET_KEY = os.environ.get('SECRET_KEY', 'insecure')
ALLOWED_HOSTS = os.environ['HOSTS'].split(',')
TIME_ZONE = env('ZONE', default='UTC')`
    })
    assert.deepEqual(data, ['live.sqlite3', 'config/media'])
    assert.deepEqual(variables, { DJANGO_SETTINGS_MODULE: 'config.settings.production', PYTHONPATH: 'packages' })
    assert.deepEqual(secrets, { file: '/etc/upstart-peer/help-desk.env', names: ['SECRET_KEY', 'HOSTS'] })
    assert.match(build!, /production.txt && .*MODULE=config.settings.production SECRET_KEY=unused python3 manage.py/)
    assert.match(notes, /so set HOSTS when you deploy/)
    assert.doesNotMatch(notes, /DEBUG/)
  })

  it('only the line of the migration tool itself may be skipped', () => {
    const isSkippable = (line: string) => guess({ ...DJANGO, Procfile: `release: ${line}` }).skipNoopMigrate
    assert.equal(guess(DJANGO).skipNoopMigrate, true)
    assert.equal(isSkippable('python manage.py migrate --noinput'), true)
    assert.equal(isSkippable('python manage.py migrate && python manage.py clearsessions'), undefined)
  })

  it('it says if the release process of the Procfile takes the place of the migration', () => {
    const { migrate, notes } = guess({ ...DJANGO, Procfile: 'release: python manage.py clearsessions' })
    assert.equal(migrate, 'python3 manage.py clearsessions')
    assert.match(notes, /If that does not migrate, append: python3 manage.py migrate/)
  })

  it('it builds the front end before it collects the static files', () => {
    const manifest = '{ "name": "ui", "scripts": { "build": "vite build" }, "devDependencies": { "vite": "7" } }'
    const { name, build, include } = guess({ ...DJANGO, 'package.json': manifest })
    assert.match(build!, /pip install .* && npm install .* && npm run build && .* collectstatic/)
    assert.deepEqual([name, include], ['HelpDesk', ['packages', 'staticfiles']])
  })

  it('the comment for the reverse migration returns each application to the older code', () => {
    const older = ['0001_a.py', '0002_b.py', '__init__.py'].map((name) => [`older/tickets/migrations/${name}`, ''])
    const newer = { 'tickets/migrations/0003_c.py': '', 'tags/migrations/0001_a.py': '' }
    inProject({ ...DJANGO, ...newer, ...Object.fromEntries(older), 'bin/python3': '#!/bin/sh\necho "$@"' }, (app) => {
      chmodSync(app.path('bin/python3'), 0o755)
      const env = { PATH: `${app.path('bin')}:/usr/bin:/bin`, UPSTART_PREVIOUS_CODE: app.path('older') }
      const called = execFileSync('sh', ['-c', guessIn(app).reverse!], { cwd: app.directory, env, stdio: 'pipe' })
      assert.equal(String(called), 'manage.py migrate tags zero\nmanage.py migrate tickets 0002_b\n')
    })
  })
})

describe('init --app in another Python project', () => {
  const FLASK = { Procfile: 'web: gunicorn app:app\r\n', 'requirements.txt': 'flask\ngunicorn\n' }

  it('it takes the command from the Procfile, and the database from Alembic', () => {
    const { command, data, migrate, reverse } = guess({
      ...FLASK,
      'alembic.ini': '[alembic]\nsqlalchemy.url = sqlite:///%(here)s/var/app.db\n'
    })
    assert.deepEqual([command, data], ['python3 -m gunicorn app:app', ['var/app.db']])
    assert.equal(migrate, 'python3 -m alembic upgrade head')
    assert.match(reverse!, /^python3 -m alembic downgrade .*UPSTART_PREVIOUS_CODE/)
  })

  it('without a Procfile, it finds the application of Flask or FastAPI', () => {
    const commandOf = (files: Record<string, string>) => guess({ 'requirements.txt': 'flask', ...files }).command
    const gunicorn = 'python3 -m gunicorn --bind 127.0.0.1:$PORT'
    const flask = 'site = Flask(__name__)\n'
    const fastApi = 'app = FastAPI()\n'
    assert.equal(commandOf({ 'app.py': flask }), `${gunicorn} app:site`)
    assert.equal(commandOf({ 'app/__init__.py': `def create_app():\n    ${flask}` }), `${gunicorn} 'app:create_app()'`)
    assert.equal(
      commandOf({ 'app/main.py': fastApi, 'requirements.txt': 'fastapi[standard]' }),
      'python3 -m uvicorn --host 127.0.0.1 --port $PORT app.main:app'
    )
    assert.equal(commandOf({ ...FLASK, 'app.py': flask }), 'python3 -m gunicorn app:app')
  })

  it('a SQLite file for something else does not make the migration of a database server pass', () => {
    const alembic = 'sqlalchemy.url = postgresql+psycopg://desk:hunter2@db/desk'
    const { data, migrate, notes } = guess({ ...FLASK, 'alembic.ini': alembic, 'app.py': "open('cache.db')" })
    assert.deepEqual([data, migrate], [['cache.db'], undefined])
    assert.doesNotMatch(notes, /hunter2/)
  })

  it('a driver that the code loads shows that the release process of the Procfile migrates a database server', () => {
    const files = { Procfile: 'web: gunicorn app:app\nrelease: flask db upgrade', 'requirements.txt': 'PyMySQL' }
    const shared = guess({ ...files, 'app.py': 'import pymysql' })
    assert.deepEqual([shared.migrateOnce, shared.database], ['python3 -m flask db upgrade', undefined])
    assert.match(shared.text, /^database: none$/m)
    for (const { migrate, migrateOnce } of [
      guess(files, { data: ['app.db'] }),
      guess({ ...files, 'app.py': "connect('app.db')" })
    ])
      assert.deepEqual([migrate, migrateOnce], ['python3 -m flask db upgrade', undefined])
  })

  it('it installs the locked versions of another installer', () => {
    const { command, build } = guess({ Procfile: 'web: uv run uvicorn app:app', 'pyproject.toml': '', 'uv.lock': '' })
    assert.equal(command, 'python3 -m uvicorn app:app')
    assert.match(build!, /uv export .* > packages\/requirements.txt && .* -r packages\/requirements.txt$/)
  })

  it('it installs a missing server apart from requirements that have hashes', () => {
    const { build } = guess({ ...FLASK, 'requirements.txt': 'flask==3 --hash=sha256:00' })
    assert.match(build!, /packages gunicorn && .* -r requirements.txt$/)
  })
})
