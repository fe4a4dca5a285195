/** Implements `upstart completion`, which generates shell completion scripts from the command definitions. */

import { type Command, InvalidArgumentError, type Option } from 'commander'
import { commandsOf, defineCommand } from './command.ts'

type Words = ReturnType<typeof collectWords>

const listFlags = (options: readonly Option[]): string[] =>
  options.flatMap(({ long, short }) => [long, short].filter((flag): flag is string => typeof flag === 'string'))
const listFlagsWithValues = (options: readonly Option[]): string[] =>
  listFlags(options.filter((one) => one.required || one.optional))

/** `commands` has the description of each first word, and `subcommands` the words that may follow one such as `root`. */
function collectWords(program: Command) {
  const groups = program.commands.filter((one) => one.commands.length > 0)
  return {
    commands: new Map(program.commands.map((one) => [one.name(), one.description()])),
    subcommands: new Map(groups.map((group) => [group.name(), group.commands.map((one) => one.name())])),
    options: new Map(
      [...commandsOf(program)].map(([name, command]) => [name, command.options.filter(({ hidden }) => !hidden)])
    ),
    global: program.options
  }
}

/** Wraps a string in single quotes for the shell. */
const quoted = (text: string): string => `'${text.replaceAll("'", `'\\''`)}'`

/** Generates the code shared by bash and zsh, which finds the command before the cursor and the words that may follow it. */
function cases({ commands, subcommands, options, global }: Words): string {
  const always = [...listFlags(global), '--help'].join(' ')
  const all = [...options.values(), global].flat()
  const branches = [...options].map(
    ([name, own]) => `    ${quoted(name)}) options=${quoted([...listFlags(own), always].join(' '))} ;;`
  )
  const groups = [...subcommands].map(([first, seconds]) => `    ${first}) names=${quoted(seconds.join(' '))} ;;`)
  return `  local command='' names='' options=${quoted(always)} word before=''
  for word in "\${words_before[@]}"; do
    case "$before" in
      ${[...new Set(listFlagsWithValues(all))].join('|')}) before=''; continue ;;
    esac
    before=$word
    case "$word" in
      -*) ;;
      *) case "$command" in
        '') command=$word ;;
        ${[...subcommands.keys()].join('|')}) command="$command $word" ;;
      esac ;;
    esac
  done
  case "$before" in
    ${[...new Set(listFlagsWithValues(all))].join('|')}) options=''; current_is_value=1 ;;
  esac
  case "$command" in
    '') names=${quoted([...commands.keys(), 'help'].join(' '))} ;;
    help) names=${quoted([...commands.keys()].join(' '))} ;;
${[...groups, ...branches].join('\n')}
  esac`
}

const bash = (words: Words): string => `# bash completion of upstart
_upstart() {
  local current=\${COMP_WORDS[COMP_CWORD]} current_is_value=''
  local words_before=("\${COMP_WORDS[@]:1:COMP_CWORD-1}")
${cases(words)}
  COMPREPLY=()
  # Without a reply the shell completes file names.
  if [[ -n $current_is_value ]]; then return; fi
  if [[ $current == -* ]]; then names=$options; fi
  COMPREPLY=($(compgen -W "$names" -- "$current"))
}
complete -o default -F _upstart upstart
`

const zsh = (words: Words): string => `#compdef upstart
_upstart() {
  local current=\${words[CURRENT]} current_is_value=''
  local -a words_before
  words_before=(\${words[2,CURRENT-1]})
${cases(words)}
  if [[ -n $current_is_value ]]; then _files; return; fi
  if [[ $current == -* ]]; then names=$options; fi
  if [[ -n $names ]]; then compadd -- \${=names}; else _files; fi
}
if [[ $funcstack[1] == _upstart ]]; then _upstart "$@"; else compdef _upstart upstart; fi
`

function fish({ commands, subcommands, options, global }: Words): string {
  const lines = ['# fish completion of upstart']
  const add = (...words: string[]) => lines.push(['complete -c upstart', ...words].join(' '))
  for (const [name, description] of commands)
    add('-n __fish_use_subcommand -f', `-a ${name}`, `-d ${quoted(description)}`)
  for (const [first, seconds] of subcommands)
    add(`-n '__fish_seen_subcommand_from ${first}'`, '-f', `-a ${quoted(seconds.join(' '))}`)
  const optionOf = ({ long, short, required, description }: Option): string[] => [
    `-l ${long!.slice(2)}`,
    ...(short === undefined ? [] : [`-s ${short.slice(1)}`]),
    ...(required ? ['-r'] : []),
    `-d ${quoted(description)}`
  ]
  for (const one of global) add(...optionOf(one))
  for (const [name, own] of options) {
    const seen = name.split(' ').map((word) => `__fish_seen_subcommand_from ${word}`)
    for (const one of own) add(`-n ${quoted(seen.join('; and '))}`, ...optionOf(one))
  }
  return `${lines.join('\n')}\n`
}

const SHELLS: Readonly<Record<string, (words: Words) => string>> = { bash, zsh, fish }

function checkShell(name: string): string {
  if (!Object.hasOwn(SHELLS, name)) throw new InvalidArgumentError(`write ${Object.keys(SHELLS).join(', ')}.`)
  return name
}

export const completionCommand = defineCommand({
  name: 'completion',
  summary: 'complete commands in your shell',
  description: 'print a script that makes a shell complete commands and options',
  examples: {
    'completion bash > ~/.local/share/bash-completion/completions/upstart': 'install completions for bash',
    'completion fish > ~/.config/fish/completions/upstart.fish': 'install completions for fish'
  },
  answer: { shell: '', script: '' },
  options: (command) => command.argument('<shell>', Object.keys(SHELLS).join(', '), checkShell),
  run: async (_, [shell], __, command) => {
    const script = SHELLS[shell!]!(collectWords(command.parent!))
    return { json: { shell, script }, text: script.trimEnd() }
  }
})
