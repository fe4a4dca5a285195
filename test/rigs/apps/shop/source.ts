/** The repository of the shop: a Django project with PostgreSQL, a worker, hashed scripts and a Procfile. */
import { rmSync } from 'node:fs'
import type { Project } from '../project.ts'
import { provideWheels } from '../wheels.ts'

const PACKAGES = ['django', 'asgiref', 'sqlparse', 'pytz', 'gunicorn', 'psycopg2']
/** These parts of Django are most of its files, and would make each of the many releases slower. */
const UNUSED = /\/django\/(contrib\/(?!staticfiles|__init__)|conf\/locale\/(?!en\b|__init__))/

const SETTINGS = `import os
from pathlib import Path
from urllib.parse import urlparse

BASE_DIR = Path(__file__).resolve().parent.parent
SECRET_KEY = os.environ['SECRET_KEY']
ALLOWED_HOSTS = ['127.0.0.1']
INSTALLED_APPS = ['django.contrib.staticfiles', 'orders']
MIDDLEWARE = ['orders.views.mark_release']
ROOT_URLCONF = 'orders.views'
WSGI_APPLICATION = 'shop.wsgi.application'
DEFAULT_AUTO_FIELD = 'django.db.models.AutoField'
DATABASES = {
    'default': {
        'ENGINE': 'django.db.backends.postgresql',
        'NAME': urlparse(os.environ['DATABASE_URL']).path[1:],
        'USER': urlparse(os.environ['DATABASE_URL']).username,
        'PASSWORD': urlparse(os.environ['DATABASE_URL']).password,
        'HOST': urlparse(os.environ['DATABASE_URL']).hostname,
        'PORT': urlparse(os.environ['DATABASE_URL']).port,
        'CONN_MAX_AGE': 60,
    }
}
LOGGING = {
    'version': 1,
    'disable_existing_loggers': False,
    'handlers': {'stderr': {'class': 'logging.StreamHandler'}},
    'root': {'handlers': ['stderr'], 'level': 'ERROR'},
}
STATIC_URL = '/static/'
STATIC_ROOT = BASE_DIR / 'staticfiles'
STATICFILES_STORAGE = 'django.contrib.staticfiles.storage.ManifestStaticFilesStorage'
`

const VIEWS = `import uuid
from django.http import HttpResponse
from django.templatetags.static import static
from django.urls import path
from orders.models import Order
from shop import release

PROCESS = uuid.uuid4().hex


def mark_release(get_response):
    def respond(request):
        is_failing = release.IS_BROKEN and request.path != '/health'
        response = HttpResponse(status=500) if is_failing else get_response(request)
        response['X-Release'] = release.NAME
        response['X-Process'] = PROCESS
        return response
    return respond


def show_page(request):
    latest = Order.objects.last()
    return HttpResponse(
        f'<link rel="icon" href="data:,"><script src="{static("page.js")}"></script>'
        f'<p data-chart="{static("chart.js")}">{latest}</p>'
    )


def add_order(request, key):
    Order.objects.create(key=key)
    return HttpResponse(status=201)


urlpatterns = [path('', show_page), path('orders/<key>', add_order), path('health', lambda request: HttpResponse())]
`

/** Each run of `migrate` records itself, and waits at a step for as long as the scenario has shut the gate of that step. */
const APPS = `import time
from django.apps import AppConfig
from django.db import connection
from django.db.models.signals import post_migrate, pre_migrate
from shop import release


def pass_step(step):
    with connection.cursor() as cursor:
        cursor.execute("SET application_name = 'migrate'")
        cursor.execute('INSERT INTO steps (release, step) VALUES (%s, %s)', [release.NAME, step])
        while True:
            cursor.execute('SELECT 1 FROM gates WHERE step = %s', [step])
            if cursor.fetchone() is None:
                return
            time.sleep(0.1)


class OrdersConfig(AppConfig):
    name = 'orders'

    def ready(self):
        pre_migrate.connect(lambda **_: pass_step('begin'), sender=self, weak=False)
        post_migrate.connect(lambda **_: pass_step('end'), sender=self, weak=False)
`

/** The tables that `APPS` uses. */
export const OBSERVING_TABLES = `CREATE TABLE steps (release text, step text, at timestamptz DEFAULT clock_timestamp());
CREATE TABLE gates (step text)`

const WORKER = `import time
from django.core.management.base import BaseCommand
from django.db import transaction
from orders.models import Order


class Command(BaseCommand):
    def handle(self, **options):
        while True:
            with transaction.atomic():
                for order in Order.objects.select_for_update(skip_locked=True).filter(shipments=0):
                    order.shipments += 1
                    order.save(update_fields=['shipments'])
            time.sleep(1)
`

const USE_SETTINGS = "import os\nos.environ.setdefault('DJANGO_SETTINGS_MODULE', 'shop.settings')\n"

const FILES = {
  '.gitignore': '__pycache__\n/packages\n/production.env\n/staticfiles\n',
  Procfile:
    'web: gunicorn --bind 127.0.0.1:$PORT shop.wsgi\nworker: python manage.py ship\nrelease: python manage.py migrate\n',
  'manage.py': `${USE_SETTINGS}from django.core.management import execute_from_command_line\nexecute_from_command_line()\n`,
  'shop/__init__.py': '',
  'shop/settings.py': SETTINGS,
  'shop/wsgi.py': `${USE_SETTINGS}import time
from django.core.wsgi import get_wsgi_application
from shop import release
time.sleep(release.START_SECONDS)
application = get_wsgi_application()
`,
  'orders/__init__.py': '',
  'orders/apps.py': APPS,
  'orders/views.py': VIEWS,
  'orders/management/commands/ship.py': WORKER,
  'orders/migrations/__init__.py': ''
}

const COLUMN = 'models.IntegerField(null=True)'
const CREATION = `migrations.CreateModel('Order', [
        ('id', models.AutoField(auto_created=True, primary_key=True, serialize=False, verbose_name='ID')),
        ('key', models.CharField(max_length=40)),
        ('shipments', models.IntegerField(default=0)),
        ('note', ${COLUMN}),
    ])`

export interface Change {
  migration?: 'add a column' | 'rename a column'
  startSeconds?: number
  /** Whether every page fails. The health check still succeeds, so only the guard can notice. */
  isBroken?: boolean
}

export class Source {
  readonly #project: Project
  /** The columns that no code uses by name. Django still selects them. */
  #columns = ['note']
  #migrations = 0
  #releases = 0

  constructor(project: Project) {
    this.#project = project
  }

  /** Writes the first release, and returns its name. */
  async create(): Promise<string> {
    const project = this.#project
    await project.require(
      'python3 -c "import django, gunicorn, psycopg2, pip, wheel"',
      'run "apt-get install python3-django python3-gunicorn python3-psycopg2 python3-pip python3-wheel"'
    )
    const requirements = await provideWheels(project, PACKAGES, UNUSED)
    project.write({ ...FILES, 'requirements.txt': requirements.join('') })
    this.#addMigration(CREATION)
    return this.change({})
  }

  /** Commits the next release, and returns its name. */
  change({ migration, startSeconds = 0, isBroken = false }: Change): string {
    const name = `release-${++this.#releases}`
    const column = `column_${this.#releases}`
    if (migration === 'add a column') this.#addMigration(`migrations.AddField('Order', '${column}', ${COLUMN})`)
    if (migration === 'rename a column')
      this.#addMigration(`migrations.RenameField('Order', '${this.#columns.shift()}', '${column}')`)
    if (migration !== undefined) this.#columns.push(column)
    // The scripts of earlier builds would otherwise be shipped again, unlike in the fresh checkout of a build server.
    rmSync(this.#project.path('staticfiles'), { recursive: true, force: true })
    this.#project.commit(`Make ${name}`, {
      'shop/release.py': `NAME = '${name}'\nSTART_SECONDS = ${startSeconds}\nIS_BROKEN = ${isBroken ? 'True' : 'False'}\n`,
      'orders/static/page.js': `window.release = '${name}'\n`,
      'orders/static/chart.js': `export default '${name}'\n`,
      'orders/models.py': `from django.db import models


class Order(models.Model):
    key = models.CharField(max_length=40)
    shipments = models.IntegerField(default=0)
${this.#columns.map((one) => `    ${one} = ${COLUMN}\n`).join('')}`
    })
    return name
  }

  #addMigration(operation: string): void {
    const nameOf = (number: number): string => `${String(number).padStart(4, '0')}_change`
    const dependency = this.#migrations === 0 ? '' : `('orders', '${nameOf(this.#migrations)}')`
    this.#project.write({
      [`orders/migrations/${nameOf(++this.#migrations)}.py`]: `from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [${dependency}]
    operations = [${operation}]
`
    })
  }
}
