/**
 * Defines how a command of `upstart` is declared. One declaration holds the command's help, its options and its action.
 * `upstart help`, the shell completions and docs/reference/commands.md are generated from the declarations.
 */
import { type Command, Option } from 'commander'
import type { Answer, Terminal } from './command-output.ts'
import type { Connect } from './connection.ts'
import type { FleetContext, SigningRole } from './context/context-file.ts'

/** What the program provides to a running command. */
export interface Invocation {
  terminal: Terminal
  connect: Connect
  /** The context file of the fleet on which the command acts, if there is one. */
  context: FleetContext | undefined
  release: string
  /** The whole command line, without the program's name. */
  words: readonly string[]
}

export interface CommandDefinition<Options = never> {
  /** The words that select the command, such as `pack` or `root new`. */
  name: string
  /** A short description for the list of all commands. */
  summary: string
  description: string
  /** Maps an example command line, without the leading `upstart`, to its description. */
  examples: Readonly<Record<string, string>>
  /**
   * Maps each field of the `--json` output to its meaning. A name that ends in `?` marks an optional field. `COMMON` has the
   * fields that many commands share.
   */
  answer: Readonly<Record<string, string>>
  /** Another command whose options this command also accepts. The reference page links to it instead of repeating them. */
  like?: string
  /** Whether the command must run on the host of a peer, because it uses the peer's data directory. */
  isLocal?: true
  /** The role whose keys the command takes from the context file. */
  role?: SigningRole
  /** Whether the command changes the fleet although it has no `role`. Such commands first print the name of the fleet. */
  changesFleet?: true
  /** Whether any one peer will do, so that the command asks the peer on this host unless another one is specified. */
  asksAnyPeer?: true
  /** Whether stdout has the data of a service, in which no command is completed (SPEC C83). */
  printsData?: true
  /**
   * When a long command prints heartbeats to a pipe. `without JSON` omits them under `--json`, because a script may parse stdout and
   * stderr together.
   */
  heartbeat?: 'always' | 'without JSON'
  /** Adds the arguments and the options. */
  options(command: Command): Command
  /** An action that needs large modules imports them itself, so that the other commands start quickly. */
  run(options: Options, args: string[], invocation: Invocation, command: Command): Promise<Answer>
}

export const defineCommand = <Options>(definition: CommandDefinition<Options>): CommandDefinition => definition

/** The fields that appear in the output of many commands. */
export const COMMON = {
  hash: 'SHA-256 of the signed document; other commands accept it as an identifier',
  path: 'the file or directory that the command wrote, signed or checked',
  version: 'version of the upgrade or root',
  fleet: 'hash that identifies the fleet',
  peer: 'id of the peer',
  data: 'the data directory',
  answer: 'response of the peer that accepted it, or null',
  signatures: 'number of signatures',
  threshold: 'number of signatures needed',
  notes: 'additional remarks, as sentences',
  obstacles: 'what will keep it from taking effect, each with `kind`, `text`, `peers`, `fix` and `remedy`',
  remedy: 'the advice in the text, as a list of options'
}

const definitions = new WeakMap<Command, CommandDefinition>()

/** Returns the declaration of a command, or undefined for a group of commands, such as `host`. */
export const definitionOf = (command: Command): CommandDefinition | undefined => definitions.get(command)

/** Maps the name of a command's first argument to the flag that may be written in its place (SPEC C82). */
const ARGUMENT_FLAGS: Readonly<Record<string, string>> = {
  service: '--service',
  host: '--host',
  peer: '--host',
  whom: '--host'
}

/** An option that stands for the first argument. Its value is moved there before parsing, so no action ever sees the option. */
export class ArgumentOption extends Option {}

/** Adds a command to the program, or to the group that the first word of its name selects. */
export function addCommand(program: Command, definition: CommandDefinition): Command {
  const [first, second] = definition.name.split(' ')
  const parent = second === undefined ? program : program.commands.find((one) => one.name() === first)!
  const command = parent.command(second ?? first!).description(definition.description)
  definitions.set(command, definition)
  const [argument] = definition.options(command).registeredArguments
  const flag = ARGUMENT_FLAGS[argument?.name() ?? '']
  if (flag !== undefined) command.addOption(new ArgumentOption(`${flag} <name>`, 'the same as the first argument'))
  return command
}

/** Returns all commands that have no subcommands, keyed by their full names. */
export function commandsOf(program: Command): Map<string, Command> {
  const leaves = program.commands.flatMap((one) => (one.commands.length === 0 ? [one] : one.commands))
  return new Map(leaves.map((one) => [definitionOf(one)!.name, one]))
}
