/**
 * Loads the configuration of `upstart-peer` and generates its help text. Flags take precedence over environment
 * variables, which take precedence over the configuration file. An unknown flag, variable or key is an error.
 */

import { parseArgs } from 'node:util'
import type { z } from 'zod'
import { didYouMean, nearest } from '../../../src/did-you-mean.ts'
import { partsOfIssue, Refusal } from '../../../src/errors.ts'
import { remarkInvisible } from '../../../src/field-issues.ts'
import { checkWritable, listConfiguredPaths } from '../processes/volumes/own-directories.ts'
import type { ConfigurationFile } from './configuration-file.ts'
import { plainVariables, withoutQuotes } from './environment.ts'
import {
  type Configuration,
  configurationSchema,
  FIELDS,
  type Field,
  type Sources,
  TASKS,
  variableOf
} from './settings.ts'

/** The flags that are not settings: `--config`, and the actions other than running the peer. */
const ACTIONS = {
  config: { type: 'string' },
  'peer-id': { type: 'boolean' },
  'print-config': { type: 'boolean' },
  'write-config': { type: 'string' },
  version: { type: 'boolean', short: 'V' },
  help: { type: 'boolean', short: 'h' }
} as const
/** Maps flags that users may know from other programs to their equivalents here, for error messages. */
const CALLED_ELSEWHERE: Readonly<Record<string, string>> = {
  port: '--listen /ip4/0.0.0.0/tcp/PORT',
  host: '--listen /ip4/HOST/tcp/PORT',
  address: '--listen /ip4/HOST/tcp/PORT',
  join: '--bootstrap ADDR',
  peer: '--bootstrap ADDR',
  dir: '--data DIR'
}
const CONFIG_VARIABLE = 'UPSTART_PEER_CONFIG'
/** Each setting under its flag and variable, and again under those of earlier releases. */
const SPELLINGS: readonly Field[] = FIELDS.flatMap((field) => {
  const { formerFlag: flag } = field
  return flag === undefined ? [field] : [field, { ...field, flag, variable: variableOf(flag) }]
})

export type Invocation =
  | {
      action: 'run' | 'print' | 'write' | 'peer-id'
      configuration: Configuration
      sources: Sources
      /** The path of the configuration file. */
      file: string | undefined
      /** The parsed configuration file, or null if there is none. */
      read: ConfigurationFile | null
      /** The path given by `--write-config`. */
      target: string | undefined
    }
  | { action: 'help' | 'version' }

interface Given {
  value: unknown
  /** Where the value came from: a flag, a variable, or a line of the file. */
  source: string
}

/** Parses the command line and merges all configuration sources. @throws Refusal `Usage`, with a one-line message and a fix. */
export async function readConfiguration(args: string[], variables: NodeJS.ProcessEnv = {}): Promise<Invocation> {
  const environment = plainVariables(variables)
  const values = flags(args)
  if (values['help'] === true) return { action: 'help' }
  if (values['version'] === true) return { action: 'version' }
  const path = values['config'] ?? (environment[CONFIG_VARIABLE] || undefined)
  // The YAML library is loaded only if there is a file, because a slower startup means more downtime on every restart.
  const file = path === undefined ? null : (await import('./configuration-file.ts')).readFile(String(path))
  const given = new Map([
    ...fromSharedVariables(environment),
    ...fromFile(file),
    ...joinSpellings(fromEnvironment(environment)),
    ...joinSpellings(fromFlags(values))
  ])
  const parsed = configurationSchema.safeParse(Object.fromEntries([...given].map(([name, { value }]) => [name, value])))
  if (!parsed.success) throw buildRefusal(parsed.error.issues[0]!, given, file)
  const ownPaths = listConfiguredPaths(parsed.data, path === undefined ? undefined : String(path))
  checkWritable(parsed.data.allow, ownPaths, given.get('allow')?.source)
  const target = values['write-config'] as string | undefined
  return {
    action: chooseAction(values),
    configuration: parsed.data,
    file: path === undefined ? undefined : String(path),
    read: file,
    target,
    sources: new Map([...given].map(([name, { source }]) => [name, source]))
  }
}

/** Joins the values of a list that is given under both of its spellings, so that neither is dropped. */
function joinSpellings(entries: Iterable<[string, Given]>): Map<string, Given> {
  const joined = new Map<string, Given>()
  for (const [name, given] of entries) {
    const first = joined.get(name)
    joined.set(name, first === undefined ? given : { ...first, value: [first.value, given.value].flat() })
  }
  return joined
}

function chooseAction(values: Record<string, unknown>): 'run' | 'print' | 'write' | 'peer-id' {
  if (values['write-config'] !== undefined) return 'write'
  return values['print-config'] === true ? 'print' : values['peer-id'] === true ? 'peer-id' : 'run'
}

function flags(args: string[]): Record<string, unknown> {
  const ofField = ({ flag, kind }: Field) => {
    const multiple = kind === 'list' || kind === 'pairs'
    return [flag, { type: kind === 'switch' ? ('boolean' as const) : ('string' as const), multiple }] as const
  }
  const options = { ...Object.fromEntries(SPELLINGS.map(ofField)), ...ACTIONS }
  try {
    return parseArgs({ args, options, strict: true, allowNegative: true }).values
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException
    const [, unknown = ''] = /'--([^'=]*)/.exec(message) ?? []
    const usual = CALLED_ELSEWHERE[unknown]
    const similar =
      usual === undefined ? didYouMean(unknown, Object.keys(options), '--') : `; upstart-peer uses ${usual}`
    const meant = code === 'ERR_PARSE_ARGS_UNKNOWN_OPTION' ? similar : ''
    throw new Refusal('Usage', `${message.split('. ')[0]}${meant}`, { fix: 'see upstart-peer --help' })
  }
}

function* fromFlags(values: Record<string, unknown>): Iterable<[string, Given]> {
  for (const { name, flag, kind } of SPELLINGS) {
    const given = values[flag]
    if (given === undefined) continue
    const source = `--${flag}`
    yield [name, { source, value: kind === 'number' || kind === 'pairs' ? parseValue(kind, given, source) : given }]
  }
}

/**
 * Matches the variables that Kubernetes sets in every container for each service. A service named `upstart-peer` produces
 * variables with our prefix.
 */
const KUBERNETES_VARIABLE = /_SERVICE_(HOST|PORT)|_PORT(_\d|$)/

function* fromEnvironment(environment: NodeJS.ProcessEnv): Iterable<[string, Given]> {
  const known = SPELLINGS.map(({ variable }) => variable).concat(CONFIG_VARIABLE)
  for (const variable of Object.keys(environment)) {
    if (!variable.startsWith('UPSTART_PEER_') || known.includes(variable) || KUBERNETES_VARIABLE.test(variable))
      continue
    throw new Refusal('Usage', `${variable}: unknown variable${didYouMean(variable, known)}`, {
      fix: 'see upstart-peer --help'
    })
  }
  for (const { name, variable, kind } of SPELLINGS) {
    const text = environment[variable]
    // An empty variable counts as unset, because many process managers can clear a variable but not remove it.
    if (text === undefined || text === '') continue
    const given = kind === 'list' || kind === 'pairs' ? splitList(text) : text
    yield [name, { source: variable, value: parseValue(kind, given, variable) }]
  }
}

/** Reads the variables that are shared with the `upstart` command, which may run on the same host. */
function* fromSharedVariables(environment: NodeJS.ProcessEnv): Iterable<[string, Given]> {
  for (const { name, shared } of FIELDS) {
    const value = shared === undefined ? undefined : environment[shared]
    if (value) yield [name, { source: shared!, value }]
  }
}

/** Splits a comma-separated list, and removes the quotes around each element. */
const splitList = (text: string): string[] =>
  text
    .split(',')
    .map((part) => withoutQuotes(part.trim()))
    .filter((element) => element !== '')

function* fromFile(file: ConfigurationFile | null): Iterable<[string, Given]> {
  if (file === null) return
  const known = FIELDS.map(({ name }) => name)
  for (const [name, value] of Object.entries(file.values)) {
    const source = file.placeOf([name])
    if (!(known as string[]).includes(name)) {
      const meant = nearest(name, known)
      const fix = `${meant === null ? '' : `did you mean ${meant}?; `}see upstart-peer --print-config`
      throw new Refusal('Usage', `${source}: unknown setting ${name}`, { fix })
    }
    yield [name, { source, value: expandShorthand(name, value, source) }]
  }
}

/** Accepts two shorthands in the file: a single value instead of a list, and a number or boolean in quotes. */
function expandShorthand(name: string, value: unknown, source: string): unknown {
  const kind = FIELDS.find((one) => one.name === name)?.kind
  if (typeof value === 'string' && (kind === 'number' || kind === 'switch')) return parseValue(kind, value, source)
  if ((typeof value !== 'string' && typeof value !== 'number') || (kind !== 'list' && kind !== 'pairs')) return value
  return kind === 'list' ? [String(value)] : parseValue(kind, [String(value)], source)
}

/** Converts a string to the type of its setting. A malformed value stays a string, so that the schema rejects it. */
function parseValue(kind: Field['kind'], given: unknown, source: string): unknown {
  if (kind === 'pairs') return Object.fromEntries((given as string[]).map((text) => parsePair(text, source)))
  if (kind === 'number' && given !== '' && !Number.isNaN(Number(given))) return Number(given)
  if (kind === 'switch') return given === 'true' ? true : given === 'false' ? false : given
  return given
}

function parsePair(text: string, source: string): [string, string] {
  const at = text.indexOf('=')
  if (at < 1) throw new Refusal('Usage', `${source} ${text}: expected a key and a value, in the format K=V`)
  return [text.slice(0, at), text.slice(at + 1)]
}

function buildRefusal(
  issue: z.core.$ZodIssue,
  given: ReadonlyMap<string, Given>,
  file: ConfigurationFile | null
): Refusal {
  const [name] = issue.path
  const source = given.get(String(name))?.source
  const field = FIELDS.find((one) => one.name === name)
  const isOfFile = file !== null && source === file.placeOf([String(name)])
  const where = isOfFile ? `${file.placeOf(issue.path)}: ${issue.path.join('.')}` : (source ?? `--${field?.flag}`)
  const shown = field?.isSecret === true ? '' : valueAt(given.get(String(name))?.value, issue.path.slice(1))
  const { problem, fix } = partsOfIssue(issue)
  const help = 'see upstart-peer --help'
  return new Refusal('Usage', `${where}: ${shown}${problem}`, { fix: fix === undefined ? help : `${fix}; ${help}` })
}

/** Formats the offending value and a colon for an error message. Returns an empty string unless the value is a string or a number. */
function valueAt(value: unknown, path: readonly PropertyKey[]): string {
  const found = path.reduce((at: any, key) => at?.[key], value)
  return typeof found !== 'string' && typeof found !== 'number' ? '' : `${oneWord(String(found)).slice(0, 140)}: `
}

const oneWord = (text: string): string =>
  (text === '' || /\s/.test(text) ? JSON.stringify(text) : text) + remarkInvisible(text)

/** The line width of the help text, and the width of its first column. */
const LINE = 120
const NAMES = 25

function wrapped(text: string): string[] {
  const lines = ['']
  for (const word of text.split(' ')) {
    const last = lines.at(-1)!
    if (last.length + word.length + 1 > LINE - NAMES) lines.push(word)
    else lines[lines.length - 1] = last === '' ? word : `${last} ${word}`
  }
  return lines
}

function row(names: string, about: string): string {
  const lines = wrapped(about).map((line) => ' '.repeat(NAMES) + line)
  const head = `  ${names}`
  return head.length >= NAMES
    ? [head, ...lines].join('\n')
    : [head.padEnd(NAMES) + lines[0]!.trimStart(), ...lines.slice(1)].join('\n')
}

/** Describes the default of a setting, or returns null if there is nothing to show. */
export function defaultOf({ default: value, otherwise }: Field): string | null {
  if (otherwise !== undefined) return otherwise
  const isPlain = (typeof value === 'string' && value !== '') || typeof value === 'number'
  return isPlain ? String(value) : null
}

function formatSetting(field: Field): string {
  const { flag, kind, value, about } = field
  const repeatable = kind === 'list' || kind === 'pairs' ? '; repeatable' : ''
  const standard = defaultOf(field)
  const names = kind === 'switch' ? `--${flag}, --no-${flag}` : `--${flag} ${value}`
  return row(names, `${about}${repeatable}${standard === null ? '' : ` (default: ${standard})`}`)
}

export const fieldNamed = (name: string): Field => FIELDS.find((one) => one.name === name)!

/** The help for the options of `upstart-peer` that are not settings. */
export const OTHER_OPTIONS: Readonly<Record<string, string>> = {
  '--config FILE': 'read settings from this YAML file; --print-config shows the available keys',
  '--print-config': 'print all settings as YAML, with the source of each value, and exit',
  '--write-config FILE': 'atomically write the settings from flags, variables and --config to this file, and exit',
  '--peer-id': 'print the id of this peer and exit; a key is created if the peer has none',
  '--version, -V': 'print the release and exit',
  '--help, -h': 'print this help and exit'
}

export function usage(): string {
  const settings = Object.entries(TASKS).map(
    ([task, names]) => `${task}:\n${names.map((name) => formatSetting(fieldNamed(name))).join('\n')}\n`
  )
  const others = Object.entries(OTHER_OPTIONS).map(([names, about]) => row(names, about))
  return `upstart-peer: one peer of a fleet that upgrades itself

  upstart-peer --data DIR --root root.json [options]

${settings.join('\n')}
Other options:
${others.join('\n')}

Each setting is also an environment variable (--log-level: UPSTART_PEER_LOG_LEVEL; repeated values are separated by commas) and
a key of the file. A flag overrides the variable, which overrides the file. UPSTART_DATA and UPSTART_ROOT, which upstart reads,
are used if --data and --root are not set in any other way.
`
}
