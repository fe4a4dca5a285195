/** Lays out the help of `upstart`: the first screen, the list of all commands, and the examples of each command. */
import type { Command, Help, HelpConfiguration } from 'commander'
import { type CommandDefinition, commandsOf, definitionOf } from './command.ts'
import { CHAPTERS } from './command-list.ts'

const DAEMON = 'upstart-peer'
const DAEMON_SUMMARY = 'launch a peer (a separate program with its own --help)'

/**
 * The commands on the first screen of the help, by task. `ready` has to stay on it: `install --wait` of this and earlier
 * releases skips its wait unless a line of `upstart --help` begins with that word.
 */
const FIRST_SCREEN: Readonly<Record<string, readonly string[]>> = {
  'Launch peers, inject an upgrade, or simulate it': [DAEMON, 'inject', 'sim'],
  'Set up a fleet and ship versions': ['fleet new', 'host add', 'init', 'secrets', 'deploy', 'wait', 'undo'],
  'Watch and maintain a fleet': ['status', 'explain', 'logs', 'call', 'run', 'restart', 'host patch', 'ready']
}

const HINT_LOCAL = '* Run this command on the host of a peer. "logs --host NAME" does so over ssh.'
const HINT_COMMAND = '"upstart help COMMAND" shows the options and examples of a command.'
const HINT_MORE = '"upstart help COMMAND" explains a command, and "upstart help --all" lists all.'

/** Returns the name of a command with its aliases and arguments, but without an `[options]` placeholder. */
const termOf = (command: Command, name = command.name()): string =>
  [
    [name, ...command.aliases()].join('|'),
    ...command.registeredArguments.map((one) => (one.required ? `<${one.name()}>` : `[${one.name()}]`))
  ].join(' ')

const summaryOf = ({ summary, isLocal }: CommandDefinition): string => (isLocal ? `${summary} *` : summary)

export const HELP: HelpConfiguration = { subcommandTerm: (command) => termOf(command), showGlobalOptions: true }

/**
 * Adds the summaries, the examples and the general help.
 * @param listsAll Whether the general help lists all commands and the global options, instead of the first screen.
 */
export function addHelp(program: Command, listsAll: boolean): void {
  for (const command of commandsOf(program).values()) {
    const definition = definitionOf(command)!
    command.summary(summaryOf(definition)).addHelpText('after', () => `\n${examplesText(definition)}`)
  }
  // The subcommands keep the configuration that they inherited when they were created.
  program.configureHelp({ ...HELP, formatHelp: listsAll ? fullHelp : firstScreen })
}

type Row = readonly [term: string, description: string]

function firstScreen(program: Command, help: Help): string {
  const commands = commandsOf(program)
  const rowOf = (name: string): Row => [name, name === DAEMON ? DAEMON_SUMMARY : commands.get(name)!.summary()]
  const sections = Object.entries(FIRST_SCREEN).map(([title, names]) => [title, names.map(rowOf)] as const)
  return generalHelp(program, help, sections, [HINT_LOCAL, HINT_MORE])
}

function fullHelp(program: Command, help: Help): string {
  const commands = commandsOf(program)
  const rowOf = (one: CommandDefinition): Row => [termOf(commands.get(one.name)!, one.name), summaryOf(one)]
  const sections = Object.entries(CHAPTERS).map(([title, definitions]) => [title, definitions.map(rowOf)] as const)
  const options = help.visibleOptions(program).map((one): Row => [help.optionTerm(one), help.optionDescription(one)])
  return generalHelp(program, help, [...sections, ['Global options', options]], [HINT_LOCAL, HINT_COMMAND])
}

function generalHelp(
  program: Command,
  help: Help,
  sections: readonly (readonly [title: string, rows: readonly Row[]])[],
  hints: readonly string[]
): string {
  const width = Math.max(...sections.flatMap(([, rows]) => rows.map(([term]) => term.length)))
  const paragraphs = [
    [`Usage: ${help.commandUsage(program)}`],
    [program.description()],
    ...sections.map(([title, rows]) => [
      `${title}:`,
      ...rows.map(([term, description]) => help.formatItem(term, width, description, help))
    ]),
    hints
  ]
  return `${paragraphs.map((lines) => lines.join('\n')).join('\n\n')}\n`
}

function examplesText({ examples }: CommandDefinition): string {
  const lines = Object.entries(examples).flatMap(([line, what]) => [`  # ${what}`, `  upstart ${line}`])
  return ['Examples:', ...lines].join('\n')
}
