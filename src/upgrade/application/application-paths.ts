/**
 * Sorts the paths in the directory of an application into data, scratch files and the rest (SPEC Y30). This code is compiled into
 * bundles, so it does not import the schema library.
 */

/**
 * The caches and the runtime files that every application may lose, because it creates them again. An application's own patterns are
 * added to these. The directory `tmp` is not listed as a whole, because applications also keep uploads there.
 */
export const DEFAULT_SCRATCH: readonly string[] = [
  '__pycache__',
  '*.pyc',
  '.cache',
  '/.npm',
  '/.next/cache',
  '/tmp/cache',
  '/tmp/pids',
  '*.pid',
  // Rails and Puma.
  '/tmp/sockets',
  '/tmp/restart.txt',
  '/tmp/caching-dev.txt',
  '/tmp/local_secret.txt',
  '/tmp/development_secret.txt',
  '/tmp/puma.state',
  // These tools keep their settings in the home directory, which is the application's directory.
  '/.bundle/cache',
  '/.config/nextjs-nodejs',
  '/.config/prisma-nodejs',
  '/.gunicorn'
]

const LOGS: readonly string[] = ['/log/*.log*', '/logs/*.log*', '*.log', '*.log.?', '*.log.?.gz', '/nohup.out']

/** The files that nobody lists as `data`, and that nothing creates again. A release carries them over, as an ordinary host would. */
const CARRIED: readonly string[] = [
  ...LOGS,
  '*.tmp',
  // Celery's scheduler notes here when it last ran each task.
  '/celerybeat-schedule*',
  // Consoles, shells and pagers that are started with `upstart run`.
  '/.*_history',
  '/.*_history-*',
  '/.ipython',
  '/.lesshst',
  '/.viminfo'
]

/**
 * The files that a release ships, and that a framework generates again on the host. They are not among `DEFAULT_SCRATCH`, because
 * `deploy` leaves out the scratch files that git does not track.
 */
export const DEFAULT_GENERATED: readonly string[] = [
  '/db/schema.rb',
  '/db/*_schema.rb',
  '/db/structure.sql',
  '/db/*_structure.sql',
  '/Gemfile.lock',
  '/package-lock.json',
  '/next-env.d.ts',
  // Next.js stores the pages that it regenerates next to those of the build.
  '.next'
]

/** The files that SQLite keeps next to a database: its WAL, its shared memory, its journal and its super-journals. */
const COMPANION = /-(wal|shm|journal|mj[\dA-F]{9})$/

/** Returns the database to which a file would belong as a companion. Any other path is returned unchanged. */
export const withoutCompanionSuffix = (path: string): string => path.replace(COMPANION, '')

export const withoutTrailingSlash = (path: string): string => path.replace(/\/$/, '')

/** Whether an entry of `data` has neither an extension nor a trailing slash. A service file takes such an entry for a directory. */
export const isBareName = (entry: string): boolean => /(^|\/)[^/][^/.]*$/.test(entry)

/** The forms of a pattern that mean something else in .gitignore. Released patterns must keep their meaning. */
const UNLIKE_GIT: readonly [form: RegExp, meaning: string][] = [
  [/\[/, 'brackets match only themselves. Use ? for any one character, or list each name'],
  [/[^/]\*\*|\*\*[^/]/, '** matches slashes even inside a name. Use *, or put ** between slashes'],
  [/ $/, 'its trailing space is a part of the name. Remove the space'],
  [/^#/, 'it is not a comment. Remove it, or put **/ in front of it']
]

/** Says how a pattern of `scratch` is read and what to write instead, if git would read it differently. */
export function findUnlikeGit(pattern: string): string | undefined {
  const [, meaning] = UNLIKE_GIT.find(([form]) => form.test(pattern)) ?? []
  if (meaning !== undefined || !pattern.endsWith('/')) return meaning
  const isAnchored = withoutTrailingSlash(pattern).includes('/')
  return `it also matches a file of that name. Remove the last slash, or write "${isAnchored ? '' : '**/'}${pattern}*" for directories only`
}

/** Translates a pattern of `scratch`. The result matches a path, and everything below that path. */
function toExpression(pattern: string): string {
  const plain = withoutTrailingSlash(pattern).replace(/^\.\//, '/')
  const wildcards: Record<string, string> = { '**/': '(.*/)?', '**': '.*', '*': '[^/]*', '?': '[^/]' }
  const body = plain.replace(/^\//, '').replace(/\*\*\/?|[*?.+^${}()|[\]\\]/g, (one) => wildcards[one] ?? `\\${one}`)
  return `${plain.includes('/') ? '^' : '(^|/)'}${body}(/|$)`
}

const matchAny = (patterns: readonly string[]): RegExp => new RegExp(patterns.map(toExpression).join('|'), 's')

const GENERATED = matchAny(DEFAULT_GENERATED)
const REGENERATED = matchAny(DEFAULT_SCRATCH)
const LOG = matchAny(LOGS)
/** The standalone server of Next.js runs in this directory, so the application's own files, such as uploads, appear there. */
const STANDALONE = /(^|\/)\.next\/standalone\//

/** Whether a path is the entry itself or a companion of it, or is below one of them. A directory can have a companion's name. */
function belongsTo(entry: string, path: string): boolean {
  if (!path.startsWith(entry)) return false
  const [suffix = ''] = path.slice(entry.length).split('/', 1)
  return withoutCompanionSuffix(suffix) === ''
}

export const isLog = (path: string): boolean => LOG.test(path)

export interface PathLists {
  data: readonly string[]
  scratch: readonly string[]
}

/** Whether a release can change data. Many applications migrate when they start, without a `migrate` command. */
export const mayMigrate = ({ data, migrate }: { data: readonly string[]; migrate?: unknown }): boolean =>
  data.length > 0 || migrate !== undefined

/** All paths are relative to the application's directory, and have no trailing slash. */
export class ApplicationPaths {
  readonly #data: readonly string[]
  readonly #scratch: RegExp
  readonly #ownScratch: readonly RegExp[]

  constructor({ data, scratch }: PathLists) {
    this.#data = data.map(withoutTrailingSlash)
    this.#scratch = matchAny([...DEFAULT_SCRATCH, ...CARRIED, ...scratch])
    this.#ownScratch = scratch.map((pattern) => new RegExp(toExpression(pattern), 's'))
  }

  /** The entries of `data`. */
  get data(): readonly string[] {
    return this.#data
  }

  /** Whether a path is listed in `data`, is inside a listed directory, or is a companion of a listed SQLite database. */
  isData(path: string): boolean {
    return this.#data.some((one) => belongsTo(one, path))
  }

  /** Whether a directory has an entry of `data` below it. */
  containsData(path: string): boolean {
    return this.#data.some((one) => one.startsWith(`${path}/`))
  }

  /** Whether a file is a by-product of running the application, which may be dropped unless `isCarried`. Data never is. */
  isScratch(path: string): boolean {
    const isListed = this.#scratch.test(path) || (COMPANION.test(path) && this.isListedAsScratch(path))
    return isListed && !this.isData(path)
  }

  /** Whether a scratch file stays in place through a release. The application's own `scratch` drops it instead. */
  isCarried(path: string): boolean {
    const mayBeDropped = REGENERATED.test(path) || this.isGenerated(path) || this.isListedAsScratch(path)
    return this.isScratch(path) && !mayBeDropped
  }

  /** Whether a release may replace or drop a file that the service has written, because a framework generates that file. */
  isGenerated(path: string): boolean {
    return GENERATED.test(path.replace(STANDALONE, '$1standalone/')) && !this.isData(path)
  }

  /** Whether the application's own `scratch` matches a file or its database, as opposed to the default patterns. */
  isListedAsScratch(path: string): boolean {
    return this.#ownScratch.some((pattern) => pattern.test(path) || pattern.test(withoutCompanionSuffix(path)))
  }
}
