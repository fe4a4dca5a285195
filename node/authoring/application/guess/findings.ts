/** What the readers of a project's files report, and how their guesses are combined into the values of a service file. */

export interface Values {
  name?: string | undefined
  command?: string | undefined
  stopSignal?: string | undefined
  workers?: Record<string, string> | undefined
  variables?: Record<string, string> | undefined
  secrets?: { file: string; names: string[] } | undefined
  needs?: { network: true } | undefined
  build?: string | undefined
  include?: string[] | undefined
  exclude?: string[] | undefined
  data?: string[] | undefined
  scratch?: string[] | undefined
  caches?: string[] | undefined
  migrate?: string | undefined
  skipNoopMigrate?: boolean | undefined
  migrateOnce?: string | undefined
  database?: { postgres: string } | 'none' | undefined
  overlap?: boolean | undefined
  assets?: Record<string, string> | undefined
  healthPath?: string | undefined
  hosts?: string | undefined
}

export type Key = keyof Values

export interface Guess {
  key: Key
  value: NonNullable<Values[Key]>
  /** The file that the value comes from. It is empty for a value from the command line. */
  source: string
}

export interface DatabaseServer {
  kind: 'server'
  product: string
  /** The file that names the server, and the variables from which it takes the address or the password. */
  source?: string
  variables?: readonly string[]
  /** Whether the only evidence is that the project installs the server's driver. */
  isAssumed?: boolean
}

/** Where a project's settings say that its database is. */
export type Database = { kind: 'file'; path: string } | DatabaseServer | { kind: 'unknown' }

export interface Findings {
  guesses?: Guess[]
  notes?: string[]
  databases?: Database[]
  /** The variables that the hosts have to set. */
  secrets?: { source: string; names: string[] }
  /** The reverse of the guessed `migrate`. */
  revert?: string | undefined
  /** The lines of migration tools that record in the database what they have applied. */
  recording?: string[]
}

/**
 * Returns the place of a file, relative to the project, if the framework decides it.
 * @param code the source file that names the path
 * @param before the part of the line in front of the path
 */
export type Locate = (path: string, code: string, before: string) => string | undefined

/** A kind of project. Its data is read first, then its commands, and then the build that provides what those commands need. */
export interface Framework {
  data: Findings[]
  /** Rewrites a line of the Procfile for the hosts, which do not have the launchers of the packages in their PATH. */
  forHosts(line: string): string
  /** Whether a line from `forHosts` finds this program among the project's packages. */
  provides?(program: string): boolean
  /** The relative directory in which Python finds the packages. */
  pythonPath?: string | undefined
  locate?: Locate
  /** @param known what the command line, the Procfile and the search for data have settled */
  findCommands(known: Values): Findings[]
  findBuild(chosen: Values): Findings[]
}

/** The keys in the order in which they are written. */
export const KEYS: readonly Key[] = [
  'name',
  'command',
  'stopSignal',
  'workers',
  'variables',
  'secrets',
  'needs',
  'build',
  'include',
  'exclude',
  'data',
  'scratch',
  'caches',
  'migrate',
  'skipNoopMigrate',
  'migrateOnce',
  'database',
  'overlap',
  'assets',
  'healthPath',
  'hosts'
]

/** Leaves out the values that are missing or empty. */
export function guessed(source: string, values: Values): Guess[] {
  return KEYS.flatMap((key) => {
    const value = values[key]
    const isEmpty = value === undefined || (value !== true && Object.keys(value).length === 0)
    return isEmpty ? [] : [{ key, value, source }]
  })
}

export const noteIf = (condition: boolean, note: string): string[] => (condition ? [note] : [])

/** Builds, lists and variables are joined. For the other keys, the first guess wins. */
function combineKey(key: Key, guesses: readonly Guess[]): Guess {
  const values = guesses.map(({ value }) => value)
  const source = [...new Set(guesses.map((one) => one.source))].filter((one) => one !== '').join(', ')
  if (key === 'build') return { key, value: values.join(' && '), source }
  if (key === 'variables') return { key, value: Object.assign({}, ...values), source }
  if (!Array.isArray(values[0])) return guesses[0]!
  const paths = [...new Set(values.flat() as string[])]
  const outermost = paths.filter((path) => !paths.some((other) => path.startsWith(`${other}/`)))
  return { key, value: outermost, source }
}

/** Returns one guess for each key that has any. */
export function combine(findings: readonly Findings[]): Guess[] {
  const byKey = Map.groupBy(
    findings.flatMap(({ guesses = [] }) => guesses),
    ({ key }) => key
  )
  return KEYS.filter((key) => byKey.has(key)).map((key) => combineKey(key, byKey.get(key)!))
}

export const toValues = (guesses: readonly Guess[]): Values =>
  Object.fromEntries(guesses.map(({ key, value }) => [key, value]))
