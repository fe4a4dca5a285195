/**
 * A new Django project with SQLite, uploads, the admin site, Gunicorn and Django Q. Its build runs pip as usual, but pip finds wheels that
 * are made from Debian's packages, so that no package index is needed.
 */
import type { Driver } from '../driver.ts'
import { textFile } from '../http.ts'
import type { Project } from '../project.ts'
import { provideWheels } from '../wheels.ts'

/** The packages that Django Q needs are not shipped. The host has them, because Debian has installed them too. */
const PACKAGES = ['django', 'asgiref', 'sqlparse', 'pytz', 'gunicorn', 'django_q']
const FAULT = 'import payment_gateway\n'

const SETTINGS = `
DEBUG = False
ALLOWED_HOSTS = ['127.0.0.1', 'localhost']
INSTALLED_APPS += ['notes', 'django_q']
DATABASES['default']['OPTIONS'] = {'timeout': 20}
Q_CLUSTER = {'orm': 'default', 'workers': 4, 'queue_limit': 1, 'timeout': 20, 'retry': 30, 'save_limit': -1}
MEDIA_ROOT = BASE_DIR / 'media'
STATIC_ROOT = BASE_DIR / 'staticfiles'
`

const MODELS = `from django.db import models


class Attempt(models.Model):
    title = models.CharField(max_length=40)
    is_finished = models.BooleanField(default=False)


class Note(models.Model):
    title = models.CharField(max_length=40)
    file = models.FileField(upload_to='notes')
`

/** A job takes longer than the client's pause, so the worker is always in the middle of one. */
const JOBS = `import time
from notes.models import Attempt


def index(title):
    attempt = Attempt.objects.create(title=title)
    time.sleep(3)
    attempt.is_finished = True
    attempt.save()
`

const urls = (release: string): string => `from django.contrib import admin
from django.http import HttpResponse, JsonResponse
from django.urls import path
from django.views.decorators.csrf import csrf_exempt
from django_q.tasks import async_task
from notes.models import Attempt, Note


@csrf_exempt
def create(request):
    Note.objects.create(title=request.POST['title'], file=request.FILES['file'])
    async_task('notes.jobs.index', request.POST['title'])
    return HttpResponse(status=201)


def list_jobs(request):
    attempts = list(Attempt.objects.order_by('id'))
    return JsonResponse({
        'finished': [one.title for one in attempts if one.is_finished],
        'unfinished': [one.title for one in attempts if not one.is_finished],
    })


def is_complete(note):
    with note.file.open('r') as file:
        return file.read() == note.title


urlpatterns = [
    path('admin/', admin.site.urls),
    path('notes', create),
    path('notes/<int:id>', lambda request, id: HttpResponse(Note.objects.get(id=id).title)),
    path('dump', lambda request: HttpResponse(' '.join(one.title for one in Note.objects.all() if is_complete(one)))),
    path('jobs', list_jobs),
    path('release', lambda request: HttpResponse('${release}')),
]
`

function label(project: Project, release: string): string {
  project.write({ 'desk/urls.py': urls(release) })
  return release
}

export const django: Driver = {
  name: 'django',
  editLimit: 2,
  processes: /^\S*python3 \S* ?\S*gunicorn/,
  workerProcesses: /^\S*python3 manage\.py qcluster/,
  pages: ['/notes/1', '/admin/login/'],
  cause: "No module named 'payment_gateway'",

  async create(project) {
    await project.require(
      'python3 -c "import django, django_q, gunicorn, pip, wheel"',
      'run "apt-get install python3-django python3-django-q python3-gunicorn python3-pip python3-wheel"'
    )
    const requirements = await provideWheels(project, PACKAGES)
    await project.run('python3', '-m', 'django', 'startproject', 'desk', '.')
    await project.run('python3', 'manage.py', 'startapp', 'notes')
    project.write({
      '.gitignore': '__pycache__\n/db.sqlite3\n/media\n/packages\n/staticfiles\n',
      'requirements.txt': requirements.join(''),
      'desk/settings.py': project.read('desk/settings.py') + SETTINGS,
      'notes/models.py': MODELS,
      'notes/jobs.py': JOBS,
      Procfile: 'worker: python manage.py qcluster\n'
    })
    const release = label(project, 'first')
    await project.run('python3', 'manage.py', 'makemigrations')
    return release
  },

  changeCode: async (project) => label(project, 'second'),
  // Only the server imports this module, so the build and the migration succeed.
  addFault: (project) => project.write({ 'desk/wsgi.py': FAULT + project.read('desk/wsgi.py') }),
  removeFault: (project) => project.replace('desk/wsgi.py', FAULT, ''),

  async addMigration(project) {
    project.write({ 'notes/models.py': `${MODELS}    due = models.DateField(null=True)\n` })
    await project.run('python3', 'manage.py', 'makemigrations')
    return label(project, 'third')
  },

  complete(file) {
    file.fill('migrate', 'python3 manage.py migrate')
    file.list('data', ['db.sqlite3', 'media'])
  },

  workarounds: {},

  connect: async (http) => ({
    write: async (key) => void (await http.postForm('/notes', { title: key, file: textFile(key) })),
    dump: () => http.get('/dump'),
    readJobs: async () => JSON.parse(await http.get('/jobs')),
    readRelease: () => http.get('/release')
  })
}
