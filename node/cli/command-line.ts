/** Assembles the `upstart` program from its commands (SPEC C), runs it, and reports command-line errors. */

import { Command, CommanderError, Option } from 'commander'
import { Refusal } from '../../src/errors.ts'
import { option, step, upstart } from '../../src/remedy.ts'
import { StandardOutput } from '../base/os/standard-output.ts'
import { RELEASE } from '../base/startup/package.ts'
import type { Credentials } from '../client.ts'
import { plainVariables } from '../peer/config/environment.ts'
import { applyTestSpeed } from '../peer/config/test-speed.ts'
import { takePassphrase } from '../peer/keys/passphrase.ts'
import { ArgumentOption, addCommand } from './command.ts'
import { CHAPTERS, GROUPS } from './command-list.ts'
import {
  Exit,
  exitCodeOf,
  printMessage,
  processTerminal,
  type Terminal,
  writeAnswer,
  writeFailure
} from './command-output.ts'
import { CommandScope, readSelection } from './command-scope.ts'
import type { Connect } from './connection.ts'
import { CONTEXT_FILE, contextOption, FleetSelection } from './fleet-selection.ts'
import { addHelp, HELP } from './help-screens.ts'
import { HostDefaults } from './host-defaults.ts'
import { conflict, hasOption, rootOption } from './options.ts'

export interface ProgramInit {
  connect: Connect
  release: string
  /** @default standard output and standard error */
  terminal?: Terminal
}

/** Builds the program with all its commands, and the terminal for its messages. */
function createProgram(init: ProgramInit, plain: Terminal, words: readonly string[]) {
  const { release } = init
  const program = new Command('upstart')
    .description('Upgrade a distributed system while it runs.')
    .version(release)
    .option('--json', 'print the result as one JSON object')
    .addOption(contextOption())
    .addOption(
      new Option('--ticket <file>', 'ticket that admits you to a private fleet as an operator').env('UPSTART_TICKET')
    )
    .addOption(new Option('--identity <keyfile>', 'private key of the ticket').env('UPSTART_IDENTITY'))
    .addOption(
      new Option('--strict-keys', 'refuse private keys that other users of this host can read').env(
        'UPSTART_STRICT_KEYS'
      )
    )
    .configureHelp(HELP)
    .helpCommand('help [command]', 'show the options and examples of a command')
    .showSuggestionAfterError()
    .exitOverride()
    // Commander's error output is suppressed, because `run` prints all errors in one format.
    .configureOutput({ writeOut: (text) => plain.out(text), writeErr: () => undefined })
  const scope = new CommandScope(program, (): FleetSelection['context'] => selection.context)
  const terminal = scope.wrap(plain, () => program.getOptionValue('json') === true)
  program.hook('preAction', async (_, command) => {
    scope.selection = await readSelection(program, command)
  })
  const selection = new FleetSelection(program, terminal)
  const host = new HostDefaults(terminal)
  selection.attach()
  host.attach(program)
  program.hook('preAction', (_, command) => checkKeys(command.optsWithGlobals<KeyOptions>(), terminal))
  const connect: Connect = async (root, peers, credentials = readCredentials(program.opts()) ?? host.credentials) =>
    selection.followRoots(await init.connect(root, peers, credentials))
  for (const [name, description] of Object.entries(GROUPS)) program.command(name).description(description)
  for (const definition of Object.values(CHAPTERS).flat()) {
    const command = addCommand(program, definition)
    command.action(async () => {
      const invocation = { connect, context: selection.context, release, words }
      const act = (shown: Terminal) =>
        definition.run(command.optsWithGlobals<never>(), command.args, { ...invocation, terminal: shown }, command)
      const isJson = program.getOptionValue('json') === true
      const hasHeartbeat = definition.heartbeat === 'always' || (definition.heartbeat === 'without JSON' && !isJson)
      const output = definition.printsData
        ? { ...terminal, out: (text: string | Uint8Array) => plain.out(text) }
        : terminal
      try {
        const heartbeat = hasHeartbeat ? await import('./heartbeat.ts') : undefined
        writeAnswer(output, isJson, await (heartbeat?.withHeartbeat(output, act) ?? act(output)))
      } catch (error) {
        throw selection.explainRefusal(error)
      }
    })
  }
  addHelp(program, words.includes('--all'))
  return { program, terminal }
}

/** The options that name private key files, across all commands. */
interface KeyOptions {
  sign?: string[]
  /** For `sign`, this is a list of key files. For `call`, it is a routing key and not a file. */
  key?: string[] | string
  identity?: string
  strictKeys?: boolean
}

/** Warns about private keys that other users can read, or refuses them with `--strict-keys`. */
async function checkKeys({ sign = [], key = [], identity, strictKeys }: KeyOptions, terminal: Terminal): Promise<void> {
  const paths = [...sign, ...(Array.isArray(key) ? key : []), ...(identity === undefined ? [] : [identity])]
  if (paths.length === 0) return
  const { describeExposure } = await import('../peer/keys/operator-keys.ts')
  for (const path of new Set(paths)) {
    const exposure = await describeExposure(path)
    if (exposure === undefined) continue
    if (strictKeys === true) throw new Refusal('Usage', exposure)
    printMessage(terminal, `upstart: ${exposure}`)
  }
}

/** Returns the definitions of all commands for generating documentation. The commands cannot connect to a fleet. */
export function programOf(): Command {
  const connect: Connect = async () => {
    throw new Error('this program only describes the commands, and cannot connect to a fleet')
  }
  return createProgram({ connect, release: '' }, processTerminal, []).program
}

/** Returns the credentials for a private fleet, or undefined if none were given. */
function readCredentials({ ticket, identity }: { ticket?: string; identity?: string }): Credentials | undefined {
  if (ticket === undefined && identity === undefined) return undefined
  if (ticket !== undefined && identity !== undefined) return { ticket, key: identity }
  throw new Refusal('Usage', '--ticket FILE and --identity KEYFILE must be used together')
}

const findSubcommand = (parent: Command, word: string): Command | undefined =>
  parent.commands.find((one) => [one.name(), ...one.aliases()].includes(word))

/** Finds the command in the arguments, such as `pack` or `root new`. Options may precede it. */
function findCommand(args: readonly string[], program: Command): { name: string; command: Command } | undefined {
  let command = program
  let name = ''
  for (const word of args.filter((one) => !one.startsWith('-'))) {
    const next = findSubcommand(command, word)
    if (next === undefined) break
    command = next
    name = `${name} ${word}`.trim()
  }
  return name === '' ? undefined : { name, command }
}

/** If an option was placed before the command that it belongs to, returns the name of that command. */
function commandOfOption(program: Command, args: readonly string[], long: string | undefined): string | undefined {
  const at = args.findIndex((one) => one === long || one.startsWith(`${long}=`))
  const after = at === -1 ? [] : args.slice(at + 1)
  const isCommandFirst = args.slice(0, Math.max(0, at)).some((one) => program.commands.some((c) => c.name() === one))
  return isCommandFirst
    ? undefined
    : program.commands.find((one) => after.includes(one.name()) && hasOption(one, long!))?.name()
}

/** Converts a Commander error to a refusal that suggests a fix. */
function usageError(error: unknown, program: Command, args: readonly string[]): unknown {
  if (!(error instanceof CommanderError)) return error
  const named = findCommand(args, program)
  // If no command is given, Commander throws its help as an error whose message is only a placeholder.
  const text =
    error.code === 'commander.help' ? 'no command given' : error.message.replace(/^error: /, '').replace(/\.?$/, '')
  // Commander's message does not mention the environment variable that can replace the missing option.
  const missing = /^required option '([^']+)'/.exec(text)?.[1]
  const variable = named?.command.options.find(({ flags }) => flags === missing)?.envVar
  // `upstart-peer` and other programs use these flags to name the peer that they connect to, so users may try the same flags
  // here.
  const isPeer = /^unknown option '--(bootstrap|join|address)\b/.test(text) && hasOption(named?.command, '--peer')
  const early = commandOfOption(program, args, /^unknown option '(--[\w-]+)'/.exec(text)?.[1])
  if (early !== undefined)
    return new Refusal('Usage', `${text} before the command`, {
      fix: `put it after the command: upstart ${early} …`,
      cause: error
    })
  if (named?.name === 'run' && error.code === 'commander.unknownOption' && !args.includes('--'))
    return new Refusal('Usage', text, {
      fix: 'write the command after "--", as in "upstart run -- ls -l"',
      cause: error
    })
  const help = `see "upstart ${named === undefined ? 'help' : `${named.name} --help`}"`
  // A new user has never seen a root file, because the context file normally supplies it.
  if (missing === rootOption().flags)
    return new Refusal('Usage', `${text} (or set ${variable})`, {
      fix: [
        option(
          'repair',
          null,
          step(`run this command in a directory with ${CONTEXT_FILE}, pass --context FILE, or ${help}`)
        ),
        option('repair', 'if you have no fleet yet', step('create one', upstart`fleet new NAME`))
      ],
      cause: error
    })
  const fix = variable !== undefined ? ` (or set ${variable})` : isPeer ? '; this command uses --peer ADDRESS' : ''
  return new Refusal('Usage', `${text}${fix}`, { fix: help, cause: error })
}

/**
 * Rewrites `help host add` to `host add --help`, because Commander's own `help` reads only one word. `help UNKNOWN` becomes
 * `UNKNOWN`, so that Commander reports the unknown command instead of printing the general help.
 */
function withoutHelp(program: Command, args: readonly string[]): readonly string[] {
  const [first, name, subname] = args
  if (first !== 'help' || name === undefined || name.startsWith('-') || name === 'help') return args
  const command = findSubcommand(program, name)
  if (command === undefined) return [name]
  if (subname === undefined || subname.startsWith('-') || command.commands.length === 0) return args
  return findSubcommand(command, subname) === undefined ? [name, subname] : [name, subname, '--help']
}

/** The words after `--` belong to the command that `run` or `maintain` runs. */
const ownWordsOf = (args: readonly string[]): readonly string[] =>
  args.includes('--') ? args.slice(0, args.indexOf('--')) : args

/** Checks the value of `--host` or `--service` before it becomes an argument. Without one, the command could act on all hosts. */
function checkArgument(command: Command, flag: string, value: string, isRepeated: boolean): string {
  if (value === '' || value.startsWith('-'))
    throw new Refusal('Usage', `${flag} needs a name`, { fix: `write ${flag} NAME` })
  const takesSeveral = flag === '--host' && command.registeredArguments.some(({ variadic }) => variadic)
  if (isRepeated && !takesSeveral) throw conflict(`${flag} is given more than once`)
  return value
}

/**
 * Rewrites a command line to the spelling that the commands declare (SPEC C82). An `ArgumentOption` becomes the first
 * argument. The values of options and the words after `--` stay as they are.
 */
export function respell(program: Command, args: readonly string[]): string[] {
  const rest = [...args]
  const words: string[] = []
  const moved: string[] = []
  let command = program
  let argumentsAt = 0
  while (rest.length > 0 && rest[0] !== '--') {
    const word = rest.shift()!
    const subcommand = findSubcommand(command, word)
    if (subcommand !== undefined) {
      command = subcommand
      argumentsAt = words.push(command.name())
      continue
    }
    const [, flag, value] = /^(-[^=]+)(?:=(.*))?$/s.exec(word) ?? []
    if (flag === undefined) {
      words.push(word)
      continue
    }
    const known = [...command.options, ...program.options].find(({ long, short }) => flag === long || flag === short)
    if (known instanceof ArgumentOption)
      moved.push(checkArgument(command, flag, value ?? rest.shift() ?? '', moved.length > 0))
    else if (value !== undefined) words.push(`${flag}=${value}`)
    else words.push(flag, ...rest.splice(0, known?.required === true ? 1 : 0))
  }
  return [...words.toSpliced(argumentsAt, 0, ...moved), ...rest]
}

/**
 * Rejects `pack --version 2` and similar attempts to set the version of an upgrade. Otherwise Commander would just print
 * upstart's own release number.
 */
function refuseVersion(program: Command, args: readonly string[]): void {
  const at = args.findIndex((one) => findSubcommand(program, one) !== undefined)
  const own = ownWordsOf(args).slice(at)
  if (at === -1 || !own.some((one) => /^--version\b/.test(one))) return
  throw new Refusal('Usage', `${args[at]} takes no --version: the version of an upgrade is set in its upgrade.ts`, {
    fix: '"upstart --version" shows which release of upstart is installed'
  })
}

/**
 * Runs one command line and returns its exit code. It never throws and never exits the process.
 * @param args The arguments, without the program name.
 */
export async function run(args: readonly string[], init: ProgramInit): Promise<number> {
  const json = ownWordsOf(args).includes('--json')
  const { program, terminal } = createProgram(init, init.terminal ?? processTerminal, args)
  try {
    applyTestSpeed()
    refuseVersion(program, args)
    await program.parseAsync(respell(program, withoutHelp(program, args)), { from: 'user' })
    return 0
  } catch (error) {
    if (error instanceof CommanderError && error.exitCode === 0) return 0
    if (error instanceof Exit) return error.code
    if (!json && error instanceof CommanderError && error.code === 'commander.help') {
      const named = program.commands.find((one) => one.name() === args[0])
      terminal.error((named ?? program).helpInformation())
      return 2
    }
    const failure = usageError(error, program, args)
    writeFailure(terminal, json, failure)
    return exitCodeOf(failure)
  }
}

/** libp2p takes 0.3 s to load, so only commands that connect to a fleet load it. */
const connectClient: Connect = async (root, peers, credentials) => {
  const { createClient } = await import('../client.ts')
  return createClient({ root, peers, credentials })
}

/** Like `run`, but with the environment and the output streams of this process. */
export async function runAsProcess(args: readonly string[]): Promise<number> {
  takePassphrase()
  Object.assign(process.env, plainVariables(process.env))
  const output = new StandardOutput()
  const terminal = { ...processTerminal, closed: output.closed }
  return await output.finish('upstart', await run(args, { connect: connectClient, release: RELEASE, terminal }))
}
