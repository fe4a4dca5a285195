/** Describes a Django project from its production settings. */
import { join, normalize } from 'node:path'
import { withoutTrailingSlash } from '../../../../src/upgrade/application/application-paths.ts'
import { canBeData, keepDatabases, keepPaths, parseDatabaseUrl, toServer, UNKNOWN_DATABASE } from './databases.ts'
import { DjangoSettings, findModule } from './django-settings.ts'
import { type Database, type Findings, guessed, noteIf } from './findings.ts'
import type { Project } from './project.ts'
import type { Value } from './python-values.ts'

const MIGRATE = 'python3 manage.py migrate'
/** Migrates each Django application back to the last migration that the older code has. */
const REVERT = `for d in */migrations; do m=$({ echo zero; ls "$UPSTART_PREVIOUS_CODE/$d" | grep '^[0-9].*py$'; } | tail -n 1); python3 manage.py migrate "$(dirname "$d")" "$(basename "$m" .py)" || exit; done`
const SECRET = /SECRET|KEY|PASSWORD|TOKEN/
const URL_VARIABLE = /UR[LI]$/

/** Returns a value with which the settings can be read. The build connects to no database. */
function inventValue(name: string): string {
  if (URL_VARIABLE.test(name)) return 'sqlite:///unused'
  return name.endsWith('PORT') ? '1' : 'unused'
}

const toPath = (module: string): string => module.replaceAll('.', '/')
const readDefaultModule = (project: Project, file: string): string | undefined =>
  /DJANGO_SETTINGS_MODULE['"]\s*,\s*['"]([\w.]+)/.exec(project.readCode(file))?.[1]

/** `manage.py` often names the settings for development, next to those for production. */
function chooseModule(project: Project, managed: string): string {
  const [top] = managed.split('.')
  const served = readDefaultModule(project, `${top}/wsgi.py`) ?? managed
  const packages = [served, served.replace(/\.\w+$/, '')]
  const production = packages.flatMap((one) => [`${one}.production`, `${one}.prod`])
  return production.find((module) => findModule(project, toPath(module)) !== undefined) ?? served
}

export class Django {
  readonly #project: Project
  readonly #settings: DjangoSettings
  readonly #source: string
  readonly #module: string
  /** The variable that makes `manage.py` and the server use the same settings, if they need one. */
  readonly #variables: Record<string, string>

  /** Returns undefined if this is no Django project, or if a note says that its settings were not found. */
  static find(project: Project): Django | undefined {
    if (!project.has('manage.py')) return undefined
    const managed = readDefaultModule(project, 'manage.py')
    const module = managed && chooseModule(project, managed)
    const file = module && findModule(project, toPath(module))
    if (file) return new Django(project, file, module, module === managed)
    project.noteUnread('manage.py', 'it does not name a settings module of this directory')
    return undefined
  }

  private constructor(project: Project, file: string, module: string, isDefault: boolean) {
    this.#project = project
    this.#settings = new DjangoSettings(project, file)
    this.#source = file
    this.#module = module
    this.#variables = isDefault && !/\.prod(uction)?$/.test(module) ? {} : { DJANGO_SETTINGS_MODULE: module }
  }

  /** Makes a path, or the path in a URL, relative to the project. */
  #shorten(path: string): string {
    return path.replace(`${this.#project.directory}/`, '')
  }

  #toDatabase(value: Value): Database {
    const entry = (key: string): string | undefined => {
      const found = value instanceof Map ? value.get(key) : undefined
      return typeof found === 'string' ? found : undefined
    }
    const engine = entry('ENGINE')
    if (engine !== undefined && !/sqlite|spatialite/.test(engine)) return toServer(engine)
    const url = typeof value === 'string' ? value : engine && entry('NAME')
    return parseDatabaseUrl(url && this.#shorten(url))
  }

  /** Whether the default database may come from the environment, or may be a server. */
  get #mayUseServer(): boolean {
    const isUrlRead = [...this.#settings.ofDatabases].some((name) => URL_VARIABLE.test(name))
    const defaults = this.#settings.possible('DATABASES').map((all) => (all instanceof Map ? all.get('default') : null))
    return isUrlRead || defaults.some((one) => this.#toDatabase(one ?? null).kind !== 'file')
  }

  /** @param driver the server whose driver is among the project's packages. A SQLite file is then only the fallback for development. */
  findData(driver: Database | undefined): Findings[] {
    const named = this.#settings
      .possible('DATABASES')
      .flatMap((all) => (all instanceof Map ? [...all.values()].map((one) => this.#toDatabase(one)) : UNKNOWN_DATABASE))
    const servers = named.filter(({ kind }) => kind === 'server')
    const production = servers.length > 0 ? servers : [driver!]
    const databases = driver !== undefined && this.#mayUseServer ? production : named
    const media = this.#settings.possible('MEDIA_ROOT')
    const roots = media.filter((root) => typeof root === 'string' && root !== '') as string[]
    const unknown = `${this.#source} does not show where MEDIA_ROOT is. List that directory in "data"`
    return [
      keepDatabases(this.#source, databases, [...this.#settings.ofDatabases]),
      keepPaths(
        this.#source,
        roots.map((root) => this.#shorten(root))
      ),
      { notes: noteIf(media.includes(null), unknown) }
    ]
  }

  findCommands(): Findings {
    const settings = this.#settings
    const application = settings.get('WSGI_APPLICATION')
    const wsgi =
      typeof application === 'string'
        ? application.replace(/\.(\w+)$/, (_, name) => (name === 'application' ? '' : `:${name}`))
        : `${this.#module.split('.')[0]}.wsgi`
    const isDebugging = settings.get('DEBUG') === true
    const hosts = settings.get('ALLOWED_HOSTS')
    return {
      guesses: guessed('manage.py', {
        command: `python3 -m gunicorn --bind 127.0.0.1:$PORT ${wsgi}`,
        variables: this.#variables,
        migrate: MIGRATE
      }),
      secrets: { source: this.#source, names: [...settings.required] },
      revert: REVERT,
      recording: [MIGRATE, `${MIGRATE} --noinput`, `${MIGRATE} --no-input`],
      notes: [
        ...noteIf(isDebugging, `${this.#source} turns DEBUG on, so error pages show clients the code and the settings`),
        ...noteIf(
          Array.isArray(hosts) && hosts.length === 0,
          `ALLOWED_HOSTS is empty in ${this.#source}. Add the names that clients use, or Django responds with 400`
        )
      ]
    }
  }

  /** @param variables what the build needs to find the installed packages */
  findStaticFiles(variables: Record<string, string>): Findings {
    const settings = this.#settings
    const url = settings.get('STATIC_URL')
    // Only Django's development server responds with static files, so a project that works there may have pages without styles.
    const isLocal = typeof url === 'string' && !/^(https?:|\/\/)/.test(url)
    const configured = settings.get('STATIC_ROOT')
    const root = typeof configured === 'string' ? this.#shorten(configured) : undefined
    if (root === undefined || !canBeData(root)) {
      const note =
        'no STATIC_ROOT was found below this directory, so pages may lack their static files. Set it, add "collectstatic" to "build", and add its directory to "include" and "assets"'
      return { notes: noteIf(isLocal, note) }
    }
    const { secrets = [], others = [] } = Object.groupBy(settings.required, (name) =>
      SECRET.test(name) || settings.ofDatabases.has(name) ? 'secrets' : 'others'
    )
    const assignments = [
      ...Object.entries({ ...variables, ...this.#variables }).map(([name, value]) => `${name}=${value}`),
      ...secrets.map((name) => `${name}=${inventValue(name)}`)
    ]
    const build = [...assignments, 'python3 manage.py collectstatic --noinput'].join(' ')
    // The URL may lack its slashes, as in a new project.
    const assets = isLocal ? { [join('/', url, '/')]: withoutTrailingSlash(normalize(root)) } : undefined
    return {
      guesses: guessed(this.#source, { build, include: [root], assets }),
      notes: noteIf(others.length > 0, `"build" reads the settings, so set ${others.join(' and ')} when you deploy`)
    }
  }
}
