/**
 * Guesses a service file from the files that common frameworks have, for `init --app`. It reads source code with patterns and
 * never runs it, so each value comes with its origin, which the user is asked to check.
 */
import { existsSync, globSync, readFileSync } from 'node:fs'
import { basename, dirname, join, normalize, resolve } from 'node:path'
import { Document, isCollection, isMap, visit } from 'yaml'
import { z } from 'zod'
import { unlessCode } from '../../../src/error-codes.ts'
import { nameSchema } from '../../../src/names.ts'
import { tryParseJson } from '../../../src/text-decoding.ts'
import { isFile } from '../pack/file-trees.ts'
import { EXTERNAL_DATABASE } from './service-file.ts'

/** The keys in the order in which they are written. */
const KEYS = ['name', 'command', 'variables', 'build', 'include', 'data', 'migrate', 'hosts'] as const
type Key = (typeof KEYS)[number]

export interface Guess {
  key: Key
  value: string | string[] | Record<string, string>
  /** The file or the option that the value comes from. */
  source: string
}

/** What one framework contributes. Lists and builds are combined, and for the other keys the first guess wins. */
interface Findings {
  guesses: Guess[]
  revert?: string
  notes?: string[]
}

const PACKAGES = 'packages'
const PYTHON_TOOLS = /(?<=^|&& )(gunicorn|uvicorn|daphne|hypercorn|flask|alembic)(?= |$)/g

/** Migrates each Django application back to the last migration that the older code has. */
const DJANGO_REVERT = `for d in */migrations; do m=$({ echo zero; ls "$UPSTART_PREVIOUS_CODE/$d" | grep '^[0-9].*py$'; } | tail -n 1); python3 manage.py migrate "$(dirname "$d")" "$(basename "$m" .py)" || exit; done`
const ALEMBIC_REVERT = `python3 -m alembic downgrade "$(cd "$UPSTART_PREVIOUS_CODE" && python3 -m alembic heads | cut -d ' ' -f 1)"`

const packageSchema = z.object({
  name: z.string().optional(),
  main: z.string().optional(),
  scripts: z.record(z.string(), z.string()).default({}),
  dependencies: z.record(z.string(), z.string()).default({}),
  devDependencies: z.record(z.string(), z.string()).default({})
})

const guessed = (source: string, values: { [One in Key]?: Guess['value'] | undefined }): Guess[] =>
  KEYS.flatMap((key) =>
    values[key] === undefined || Object.keys(values[key]).length === 0 ? [] : [{ key, value: values[key], source }]
  )

/** The files of the application. */
class Project {
  readonly directory: string
  readonly manifest: z.infer<typeof packageSchema> | undefined

  constructor(directory: string) {
    this.directory = directory
    this.manifest = packageSchema.safeParse(tryParseJson(this.read('package.json'))).data
  }

  has(path: string): boolean {
    return existsSync(join(this.directory, path))
  }

  /** Returns an empty string for a missing file. */
  read(path: string): string {
    return unlessCode(() => readFileSync(join(this.directory, path), 'utf8'), '', 'ENOENT', 'ENOTDIR', 'EISDIR')
  }

  /** Rewrites a line for the hosts, which have neither npm nor the launchers of the packages in their PATH. */
  forHosts(line: string): string {
    const { scripts = {} } = this.manifest ?? {}
    const expanded = line.replace(/^(?:npm|yarn|pnpm)(?: run)? ([\w:-]+)$/, (all, name) => scripts[name] ?? all)
    const { dependencies = {}, devDependencies = {} } = this.manifest ?? {}
    const isPackage = (name: string): boolean =>
      name in dependencies || name in devDependencies || this.has(`node_modules/.bin/${name}`)
    return expanded
      .replace(/(?<=^|&& )(?:npx )?([\w-]+)(?= |$)/g, (all, name) =>
        name !== 'node' && isPackage(name) ? `node_modules/.bin/${name}` : all
      )
      .replace(/(?<=^|&& )python(?= )/g, 'python3')
      .replace(PYTHON_TOOLS, 'python3 -m $1')
  }
}

function fromProcfile(project: Project): Findings {
  const lines = [...project.read('Procfile').matchAll(/^([\w-]+):[ \t]*(\S.*?)\s*$/gm)]
  const processes = new Map(lines.map(([, name, line]) => [name!, project.forHosts(line!)]))
  const others = [...processes.keys()].filter((name) => name !== 'web' && name !== 'release')
  return {
    guesses: guessed('Procfile', { command: processes.get('web'), migrate: processes.get('release') }),
    notes: others.length === 0 ? [] : [`only the web process of the Procfile is run, and not ${others.join(', ')}`]
  }
}

/** @param server a package that the command needs, and that the requirements may lack */
function fromRequirements(project: Project, server?: string): Findings {
  const source = ['requirements.txt', 'pyproject.toml'].find((path) => project.has(path))
  if (source === undefined) return { guesses: [] }
  const wanted = source === 'requirements.txt' ? `-r ${source}` : '.'
  const extra = server === undefined || project.read(source).toLowerCase().includes(server) ? '' : ` ${server}`
  // The directory is emptied, because pip never removes a package from its target. The name must therefore be unused.
  const isTaken = project.has(PACKAGES) && globSync(`${PACKAGES}/*.dist-info`, { cwd: project.directory }).length === 0
  const target = isTaken ? 'python-packages' : PACKAGES
  return {
    guesses: guessed(source, {
      variables: { PYTHONPATH: target },
      build: `rm -rf ${target} && python3 -m pip install --no-compile --target ${target} ${wanted}${extra}`,
      include: [target]
    }),
    notes: ['the hosts need the same version of Python as this machine']
  }
}

/** Reads a path such as `BASE_DIR / 'media'` or `os.path.join(BASE_DIR, 'media')` that follows a name in Django's settings. */
function readDjangoPath(settings: string, name: string): string | undefined {
  const pattern = String.raw`^[^#\n]*\b${name}['"]?\s*[:=].*\bBASE_DIR((?:\s*[/,]\s*['"][^'"\n]+['"])+)`
  const [, below] = new RegExp(pattern, 'm').exec(settings) ?? []
  return below && join(...[...below.matchAll(/['"]([^'"]+)['"]/g)].map(([, part]) => part!))
}

/** Only Django's development server responds with static files, so a project that works there may have pages without styles. */
function noteStaticFiles(settings: string, root: string | undefined): string[] {
  const isLocal = /^STATIC_URL\s*=\s*['"](?!https?:|\/\/)/m.test(settings)
  if (root === undefined)
    return isLocal
      ? [
          'no STATIC_ROOT was found, so pages may lack their static files. Set it, serve it with WhiteNoise, and add "collectstatic" to "build" and its directory to "include"'
        ]
      : []
  return isLocal && !/whitenoise/i.test(settings)
    ? [`${root} is shipped, but Django does not serve static files in production. Add WhiteNoise to the project`]
    : []
}

function fromDjango(project: Project, packages: string | undefined): Findings {
  const [, module] = /DJANGO_SETTINGS_MODULE['"]\s*,\s*['"]([\w.]+)/.exec(project.read('manage.py')) ?? []
  if (module === undefined) return { guesses: [] }
  const path = module.replaceAll('.', '/')
  const files = [`${path}.py`, `${path}/__init__.py`, `${path}/base.py`, `${dirname(path)}/base.py`]
  const settings = files.map((file) => project.read(file)).join('\n')
  const [, wsgi = `${module.split('.')[0]}.wsgi`] =
    /^WSGI_APPLICATION\s*=\s*['"]([\w.]+)\.application/m.exec(settings) ?? []
  const data = [readDjangoPath(settings, 'NAME'), readDjangoPath(settings, 'MEDIA_ROOT')]
  const statics = readDjangoPath(settings, 'STATIC_ROOT')
  const prefix = packages === undefined ? '' : `PYTHONPATH=${packages} `
  return {
    guesses: [
      ...guessed('manage.py', {
        command: `python3 -m gunicorn --bind 127.0.0.1:$PORT ${wsgi}`,
        migrate: 'python3 manage.py migrate'
      }),
      ...guessed(files.find((file) => project.has(file)) ?? 'manage.py', {
        data: data.filter((one) => one !== undefined),
        build: statics && `${prefix}python3 manage.py collectstatic --noinput`,
        include: statics && [statics]
      })
    ],
    revert: DJANGO_REVERT,
    notes: noteStaticFiles(settings, statics)
  }
}

function fromAlembic(project: Project): Findings {
  if (!project.has('alembic.ini')) return { guesses: [] }
  const [, database] =
    /^sqlalchemy\.url\s*=\s*sqlite:\/\/\/(?:%\(here\)s\/)?([^/\s][^\s?]*)/m.exec(project.read('alembic.ini')) ?? []
  return {
    guesses: guessed('alembic.ini', {
      migrate: 'python3 -m alembic upgrade head',
      data: database && [normalize(database)]
    }),
    revert: ALEMBIC_REVERT
  }
}

/** The lock file of each package manager, with the commands that install all packages and only those for production. */
const INSTALLERS = [
  ['pnpm-lock.yaml', 'pnpm', 'pnpm install --frozen-lockfile', 'pnpm install --frozen-lockfile --prod'],
  ['yarn.lock', 'yarn', 'yarn install --frozen-lockfile', 'yarn install --frozen-lockfile --production'],
  ['package-lock.json', 'npm', 'npm ci', 'npm ci --omit=dev'],
  ['package.json', 'npm', 'npm install --no-package-lock', 'npm install --no-package-lock --omit=dev']
] as const

/** @param servesPython whether the packages are only tools that build the static files of a Python application */
function fromPackage(project: Project, servesPython: boolean): Findings {
  if (project.manifest === undefined) return { guesses: [] }
  const { name, main, scripts, dependencies, devDependencies } = project.manifest
  const [, tool, installAll, install] = INSTALLERS.find(([lock]) => project.has(lock))!
  const hasPackages = Object.keys(dependencies).length > 0
  const hasTools = hasPackages || Object.keys(devDependencies).length > 0
  const compile = scripts['build'] === undefined ? [] : [...(hasTools ? [installAll] : []), `${tool} run build`]
  if (servesPython) return { guesses: guessed('package.json', { build: compile.join(' && ') }) }
  const file = [main, 'server.js', 'index.js', 'app.js'].find((one) => one !== undefined && project.has(one)) ?? main
  const start = scripts['start'] ?? (file && `node ${file}`)
  const migrate = scripts['migrate'] ?? scripts['db:migrate']
  const outputs = ['dist', 'build', 'out', '.output'].filter((one) => project.has(one) || start?.includes(`${one}/`))
  return {
    guesses: guessed('package.json', {
      name: name && toServiceName(name),
      command: start && project.forHosts(start),
      variables: { NODE_ENV: 'production' },
      build: [...compile, ...(hasPackages ? [install] : [])].join(' && '),
      include: [
        ...(hasPackages ? ['node_modules'] : []),
        ...(compile.length === 0 ? [] : 'next' in dependencies ? ['.next'] : outputs)
      ],
      migrate: migrate && project.forHosts(migrate)
    }),
    notes:
      hasPackages && Object.keys(devDependencies).length > 0
        ? [`"build" removes the development packages from node_modules, and "${tool} install" restores them`]
        : []
  }
}

const DATABASE = /^[\w./-]+\.(sqlite3?|db)$/
const UPLOADS = /(^|\/)(media|uploads)\w*\/?$/
const NOT_OWN = /(^|\/)(node_modules|packages|venv|tests?|fixtures)(\/|$)/

/** Finds databases that exist or that the top-level sources name, and the usual directories for uploads. */
function findData(project: Project): Findings {
  const list = (pattern: string): string[] =>
    globSync(pattern, { cwd: project.directory, exclude: (path) => NOT_OWN.test(path) }).sort()
  const named = list('{,src/}*.{js,mjs,cjs,ts,py}').flatMap((source) => {
    const strings = project.read(source).match(/(?<=['"](?:sqlite:\/\/\/|file:)?)[\w./-]+(?=['"])/g) ?? []
    const paths = strings.filter((one) => DATABASE.test(one) && !/^(\/|\.\.|django\.)/.test(one))
    return guessed(source, { data: paths.map(normalize) })
  })
  const existing = list('{,*/}*.{sqlite,sqlite3,db}').filter((path) => isFile(join(project.directory, path)))
  const ignored = project.read('.gitignore').match(/(?<=^\/?)(data|uploads|media|storage)(?=\/?\*?\s*$)/gm) ?? []
  return {
    guesses: [...named, ...guessed('the files here', { data: existing }), ...guessed('.gitignore', { data: ignored })]
  }
}

/** Converts a name such as `@acme/help-desk` to `HelpDesk`. */
function toServiceName(text: string): string | undefined {
  const words = basename(text).match(/[A-Za-z][A-Za-z0-9]*/g) ?? []
  return nameSchema.safeParse(words.map((word) => word[0]!.toUpperCase() + word.slice(1)).join('')).data
}

function combine(key: Key, guesses: readonly Guess[]): Guess | undefined {
  const own = guesses.filter((one) => one.key === key)
  const source = [...new Set(own.map((one) => one.source))].join(', ')
  if (own.length === 0) return undefined
  if (key === 'build') return { key, value: own.map(({ value }) => value).join(' && '), source }
  if (key !== 'include' && key !== 'data') return own[0]
  const paths = [...new Set(own.flatMap(({ value }) => value as string[]))]
  return { key, value: paths.filter((path) => !paths.some((other) => path.startsWith(`${other}/`))), source }
}

export interface GuessedService {
  text: string
  name: string | undefined
  guesses: Guess[]
  /** The required keys that the user has to fill in. */
  missing: Key[]
  notes: string[]
}

const HINTS: Partial<Record<Key, string>> = {
  name: 'such as Shop',
  command: 'the shell line that starts the service on $PORT',
  hosts: 'write "one", or "each" to give every host its own data'
}

/** The output of the build would otherwise end up in the next commit. */
function noteUnignored(project: Project, values: readonly Guess[]): string[] {
  const ignored = project
    .read('.gitignore')
    .split('\n')
    .map((line) => line.trim().replaceAll(/^\/|\/\*?$/g, ''))
  const built = (values.find(({ key }) => key === 'include')?.value ?? []) as string[]
  const missing = built.filter((path) => !ignored.includes(path))
  return missing.length === 0 ? [] : [`add ${missing.join(' and ')} to .gitignore`]
}

function formatFile(values: readonly Guess[], revert: string | undefined): string {
  const lines = KEYS.flatMap((key) => {
    const found = values.find((one) => one.key === key)
    if (found === undefined) return HINTS[key] === undefined ? [] : [`${key}: # ${HINTS[key]}\n`]
    const document = new Document({ [key]: found.value })
    visit(document, (_, node) => {
      if (isCollection(node) && node !== document.contents) node.flow = true
    })
    const line = document.toString({ lineWidth: 0, flowCollectionPadding: isMap(document.get(key)) })
    return key === 'migrate' && revert !== undefined
      ? [line, `# ${new Document({ revert }).toString({ lineWidth: 0 })}`]
      : [line]
  })
  return lines.join('')
}

/** @param given the values from the command line, which take precedence */
export function guessService(directory: string, given: { [One in Key]?: Guess['value'] | undefined }): GuessedService {
  const project = new Project(directory)
  const procfile = fromProcfile(project)
  const isDjango = project.has('manage.py')
  const hasCommand = given.command !== undefined || procfile.guesses.some(({ key }) => key === 'command')
  const python = fromRequirements(project, isDjango && !hasCommand ? 'gunicorn' : undefined)
  const [packages] = (python.guesses.find(({ key }) => key === 'include')?.value ?? []) as string[]
  const frameworks = [
    procfile,
    python,
    fromPackage(project, isDjango || packages !== undefined),
    fromDjango(project, packages),
    fromAlembic(project),
    findData(project)
  ]
  const all = [
    ...guessed('', given),
    ...frameworks.flatMap(({ guesses }) => guesses),
    ...guessed('the name of the directory', { name: toServiceName(resolve(directory)) })
  ]
  const hasData = all.some(({ key }) => key === 'data')
  // Directories for uploads are no database, so the tool would migrate one that is somewhere else.
  const hasDatabase = all.some(
    ({ key, value }) => key === 'data' && (value as string[]).some((path) => !UPLOADS.test(path))
  )
  const values = KEYS.flatMap((key) => (key === 'migrate' && !hasDatabase ? [] : (combine(key, all) ?? [])))
  const revert = hasDatabase ? frameworks.find((one) => one.revert !== undefined)?.revert : undefined
  const notes = [
    ...noteUnignored(project, values),
    ...frameworks.flatMap((one) => one.notes ?? []),
    ...(hasData ? [] : ['no data was found. List the files and directories that the service writes in "data"']),
    ...(all.some(({ key }) => key === 'migrate') ? [EXTERNAL_DATABASE] : []),
    ...(revert === undefined
      ? []
      : ['"revert" is only a comment, because a reverse migration drops what was written to new tables and columns'])
  ]
  return {
    text: formatFile(values, revert),
    name: values.find(({ key }) => key === 'name')?.value as string | undefined,
    guesses: values.filter(({ source }) => source !== ''),
    missing: KEYS.filter((key) => HINTS[key] !== undefined && values.every((one) => one.key !== key)),
    notes
  }
}
