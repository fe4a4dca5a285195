/**
 * Makes every printed command act on the fleet and the service that it was printed for (SPEC C83).
 *
 * Advice is written in many places, and some of it by peers of any release, none of which know how the operator has selected the
 * fleet. The selection is therefore added where the output leaves the program. Its flags follow the name of the command at once,
 * because a sentence does not show reliably where a command ends.
 */

import { resolve } from 'node:path'
import type { Command } from 'commander'
import { quoteWords } from '../../src/shell-words.ts'
import type { NamedService } from './applications/service-files.ts'
import { commandsOf, definitionOf } from './command.ts'
import { jsonLine, type Terminal } from './command-output.ts'
import type { FleetContext } from './context/context-file.ts'
import { CONTEXT_FILE, findUpwards, takesRoot } from './fleet-selection.ts'
import { findConfigurationFile } from './host-defaults.ts'
import { AskedHostOption, hasOption } from './options.ts'

/** What printed commands have to repeat. */
export interface Selection {
  /** Maps a flag to its values. */
  flags: ReadonlyMap<string, readonly string[]>
  service?: NamedService | undefined
  /** Whether the command runs on the host of a peer, so that its paths are also valid for commands that have to run there. */
  isOnHost: boolean
}

/** Where a printed command is to be run. `its host` is the host of the peer that the output is about. */
type Place = 'operator' | 'its host' | { host: string | undefined }

type Context = Pick<FleetContext, 'isPractice' | 'hosts' | 'pathOf'>

const SELECTING_FLAGS = ['--context', '--root', '--peer', '--ticket', '--identity', '--data', '--from']
/** These decide the fleet or the peer. The other flags only say how to reach it. */
const DECIDING_FLAGS = ['--context', '--root', '--data']

const COMMAND_NAME = /(?:(?<![\w./-])|(?<=\[\d+m))upstart\s+([a-z][a-z-]*)(\s+[a-z][a-z-]*)?/g
const COMMAND_END = /["`;()\p{Cc}]|[,.] | -- /u
/** How `describeSteps` begins a step on a host, up to its command. */
const HOST_STEP = /on\s+(?:(its)\s+host|the\s+host\s+of\s+(\S+)),(?:(?!\bthen\b)[^;:])*:?\s*$/
const MAX_STEP_LENGTH = 300
/** These commands change nothing, and are advised both for the operator's machine and for a host. */
const INSPECTIONS = ['doctor', 'logs']
/** These fields of the JSON output quote what users have written. */
const QUOTING_FIELDS = ['description', 'note']

interface GivenOption {
  flag: string
  values: string[]
  isVariable: boolean
  /** Whether the flag overrides a variable, which would apply again without it. */
  hidesVariable: boolean
}

/** Lists the selecting options that come from the command line or the environment. */
function listGiven(program: Command, command: Command): GivenOption[] {
  return [program, command].flatMap((owner) =>
    owner.options.flatMap((one) => {
      const source = owner.getOptionValueSource(one.attributeName())
      // Other commands use `--root`, `--data` and `--from` for things that select nothing.
      const isSelecting = one.envVar !== undefined || (one.long === '--from' && command.name() === 'deploy')
      if (!isSelecting || !SELECTING_FLAGS.includes(one.long!) || (source !== 'cli' && source !== 'env')) return []
      const values = [owner.getOptionValue(one.attributeName()) as string | string[]].flat().filter(Boolean)
      const hidesVariable = source === 'cli' && Boolean(process.env[one.envVar ?? ''])
      return values.length === 0 ? [] : [{ flag: one.long!, values, isVariable: source === 'env', hidesVariable }]
    })
  )
}

/**
 * Chooses the options that a pasted command needs. A variable may have been set for one command only, so it is repeated if the
 * directory or the host would then select something else. Where nothing else can be selected, a command without its flags is
 * merely refused. They are then not repeated.
 */
function chooseRepeated(given: readonly GivenOption[]): GivenOption[] {
  const nearest = findUpwards(CONTEXT_FILE, '.')
  const hasPeer = findConfigurationFile() !== undefined
  const hasContext =
    nearest !== undefined || given.some(({ flag, values }) => flag === '--context' && values[0] !== 'none')
  const repeatsFlags = hasContext || hasPeer || given.some((one) => isDeciding(one) && one.hidesVariable)
  const isNeeded = ({ flag, values, isVariable, hidesVariable }: GivenOption): boolean => {
    if (flag === '--from') return true
    if (flag !== '--context') return isVariable ? (flag === '--data' ? hasPeer : hasContext) : repeatsFlags
    const file = values[0] === 'none' ? undefined : resolve(values[0]!)
    const hasDefault = nearest !== undefined || hasPeer
    if (isVariable) return hasDefault && file !== nearest
    return hidesVariable || file !== nearest
  }
  const needed = given.filter(isNeeded)
  return needed.some(isDeciding) ? needed : needed.filter(({ isVariable }) => !isVariable)
}

const isDeciding = ({ flag }: GivenOption): boolean => DECIDING_FLAGS.includes(flag)

/** Returns the service that the command line names, unless a command without that name would mean the same one. */
async function findNamedService(command: Command): Promise<NamedService | undefined> {
  const name = definitionOf(command)!.name
  const flagged = name === 'deploy' || name === 'secrets' ? command.getOptionValue('service') : undefined
  const word = (name === 'deploy' || name === 'undo' ? command.args[0] : undefined) ?? (flagged as string | undefined)
  if (word === undefined) return undefined
  const { findOtherService } = await import('./applications/service-files.ts')
  return await findOtherService(word, name !== 'undo')
}

/** Reads what the running command has selected. It must be called before the context file fills in the missing options. */
export async function readSelection(program: Command, command: Command): Promise<Selection> {
  const given = listGiven(program, command)
  const repeated = chooseRepeated(given)
  return {
    flags: new Map(repeated.map(({ flag, values }) => [flag, values])),
    service: await findNamedService(command),
    isOnHost: given.some(({ flag }) => flag === '--data')
  }
}

/** Adds a selection to the commands in text and in JSON. It changes nothing until it has one, or if that one is the default. */
export class CommandScope {
  readonly #program: Command
  readonly #readContext: () => Context | undefined
  selection: Selection = { flags: new Map(), isOnHost: false }

  /** @param readContext returns the context file of the selected fleet, if it has one */
  constructor(program: Command, readContext: () => Context | undefined) {
    this.#program = program
    this.#readContext = readContext
  }

  get #isDefault(): boolean {
    if (this.#readContext()?.isPractice === true) return false
    return this.selection.flags.size === 0 && this.selection.service === undefined
  }

  /** Returns a terminal whose output has the selection. @param isJson whether each write to stdout is a line of JSON */
  wrap(terminal: Terminal, isJson: () => boolean): Terminal {
    const { progress, ask } = terminal
    const scopeOutput = (text: string): string => {
      if (!text.includes('upstart') || this.#isDefault) return text
      return isJson() ? jsonLine(this.scopeJson(JSON.parse(text))) : this.scopeText(text)
    }
    return {
      ...terminal,
      out: (text) => terminal.out(typeof text === 'string' ? scopeOutput(text) : text),
      error: (text) => terminal.error(this.scopeText(text)),
      scopeText: (text) => this.scopeText(text),
      ...(progress && { progress: (text, share) => progress.call(terminal, this.scopeText(text), share) }),
      ...(ask && { ask: (question, otherwise) => ask.call(terminal, this.scopeText(question), otherwise) })
    }
  }

  scopeText(text: string): string {
    if (this.#isDefault) return text
    return text.replace(COMMAND_NAME, (match, first: string, second: string | undefined, at: number) => {
      const command = this.#find(first, second?.trim())
      if (command === undefined) return match
      const isInGroup = command.name() !== first
      const name = isInGroup ? match : match.slice(0, match.length - (second?.length ?? 0))
      const after = text.slice(at + name.length)
      const [rest] = after.split(COMMAND_END, 1)
      const words = rest!.split(' ').slice(1).filter(Boolean)
      const place = findPlace(command, text.slice(Math.max(0, at - MAX_STEP_LENGTH), at), after)
      const added = this.#listAdded(command, words, place)
      return added.length === 0 ? match : `${name} ${quoteWords(added)}${match.slice(name.length)}`
    })
  }

  scopeJson(value: unknown, place: Place = 'operator'): unknown {
    if (typeof value === 'string') return this.scopeText(value)
    if (Array.isArray(value)) return value.map((one) => this.scopeJson(one, place))
    if (typeof value !== 'object' || value === null) return value
    const step = value as { place?: { at?: string; name?: string | null } | null }
    const own = step.place?.at !== 'host' ? place : step.place.name === null ? 'its host' : { host: step.place.name }
    const scopeField = (key: string, field: unknown): unknown => {
      if (key === 'argv' && Array.isArray(field)) return this.#scopeArguments(field, own)
      return QUOTING_FIELDS.includes(key) ? field : this.scopeJson(field, own)
    }
    return Object.fromEntries(Object.entries(value).map(([key, field]) => [key, scopeField(key, field)]))
  }

  #scopeArguments(argv: string[], place: Place): string[] {
    const command = argv[0] === 'upstart' ? this.#find(argv[1], argv[2]) : undefined
    if (command === undefined) return argv
    const start = command.name() === argv[1] ? 2 : 3
    const words = argv.slice(start, argv.includes('--') ? argv.indexOf('--') : undefined)
    return argv.toSpliced(start, 0, ...this.#listAdded(command, words, place))
  }

  #find(first: string | undefined, second: string | undefined): Command | undefined {
    const commands = commandsOf(this.#program)
    return commands.get(first ?? '') ?? commands.get(`${first} ${second}`)
  }

  /** Returns the words that a command lacks. @param words those that it has after its name */
  #listAdded(command: Command, words: readonly string[], place: Place): string[] {
    const has = (flag: string): boolean => words.some((word) => word === flag || word.startsWith(`${flag}=`))
    const isLocal = definitionOf(command)!.isLocal === true && !hasOption(command, '--host')
    const needsHost = place === 'its host' || isLocal || has('--data')
    // The paths of this machine mean nothing on a host, where the peer's configuration selects the fleet.
    if (has('--help')) return []
    if (typeof place === 'object') return has('--data') ? [] : this.#locateData(command, place.host)
    if (needsHost && !this.selection.isOnHost) return []
    // Such a command is for another fleet, as in the advice of `deploy --from`.
    if (has('--context')) return []
    const flags = new Map(this.selection.flags)
    // A command without `--root` would otherwise reach the hosts of the context file, which is of another fleet.
    if (flags.has('--root') && !takesRoot(command) && this.#readContext() === undefined)
      flags.set('--context', ['none'])
    const added = [...flags].filter(([flag]) => !has(flag) && isAccepted(command, flag, has, words))
    const service = has('--service') ? [] : this.#nameService(command, words)
    return [...service, ...added.flatMap(([flag, values]) => values.flatMap((value) => [flag, value]))]
  }

  /** The peers of a practice fleet share this machine, and no configuration file there names a data directory. */
  #locateData(command: Command, host: string | undefined): string[] {
    const context = this.#readContext()
    if (context?.isPractice !== true || !takesData(command)) return []
    return context.hosts.filter(({ name }) => name === host).flatMap(({ name }) => ['--data', context.pathOf(name)])
  }

  #nameService(command: Command, words: readonly string[]): string[] {
    const { service } = this.selection
    if (service === undefined) return []
    const name = definitionOf(command)!.name
    if (name === 'secrets') return ['--service', service.path ?? service.name]
    if (hasArgument(words)) return []
    if (name === 'deploy') return service.path === undefined ? ['--service', service.name] : [service.path]
    return name === 'undo' ? [service.name] : []
  }
}

const takesData = ({ options }: Command): boolean =>
  options.some(({ long, envVar }) => long === '--data' && envVar !== undefined)

const hasArgument = ([first]: readonly string[]): boolean => first !== undefined && !first.startsWith('-')

/** Whether a flag means the same for a printed command as for the running one, and contradicts none of its words. */
function isAccepted(command: Command, flag: string, has: (flag: string) => boolean, words: readonly string[]): boolean {
  if (flag === '--from') return command.name() === 'deploy'
  // `logs`, `run` and `tasks` take no root, but find their host in the context file.
  if (flag === '--context') return takesRoot(command) || hasOption(command, '--host')
  if (flag === '--ticket' || flag === '--identity') return hasOption(command, '--peer')
  if (!command.options.some(({ long, envVar }) => long === flag && envVar !== undefined)) return false
  if (flag === '--peer') return !has('--host') || !command.options.some((one) => one instanceof AskedHostOption)
  if (flag !== '--data') return true
  const namesHost = has('--host') || (command.registeredArguments[0]?.name() === 'host' && hasArgument(words))
  return !namesHost && !has('--peer')
}

/**
 * Infers from the surrounding text where a printed command is to be run. A wrong guess is harmless, because only commands that change
 * nothing can run in either place.
 */
function findPlace(command: Command, before: string, after: string): Place {
  const isInspection = INSPECTIONS.includes(command.name())
  const needsData = command.options.some(({ long, mandatory }) => long === '--data' && mandatory)
  const isLocal = needsData || definitionOf(command)!.isLocal === true
  if (!isInspection && !isLocal) return 'operator'
  if (/^"\s+on\s+that\s+host/.test(after)) return { host: undefined }
  const lead = HOST_STEP.exec(before)
  if (lead === null) return 'operator'
  return lead[1] === undefined ? { host: lead[2] } : 'its host'
}
