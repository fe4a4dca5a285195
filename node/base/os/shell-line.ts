/**
 * Reads a shell line, to find the programs that it needs (SPEC X2) and the way to start it. It understands a small part of the
 * shell's grammar: words, quotes, redirections, pipelines and lists. For anything else it reports no programs and changes nothing,
 * because only the shell knows what such a line runs.
 */
import { basename, isAbsolute } from 'node:path'

export interface NeededProgram {
  name: string
  /** Whether a shell line names the program. */
  isInLine: boolean
  /** Whether other commands of the line run first. They may create the program. */
  isAfterOthers: boolean
}

export interface Word {
  /** The word without its quotes. */
  text: string
  /** False if the shell would expand the word. */
  isLiteral: boolean
  /** The position of the word in the line. */
  start: number
  end: number
}

export interface SimpleCommand {
  /** The operator in front of the command. */
  after: ';' | '&&' | '||' | '|'
  words: Word[]
  /** The position of the command in the line, including its redirections. */
  start: number
  end: number
}

const SHELLS: ReadonlySet<string> = new Set(['sh', 'bash', 'dash'])
const setOf = (names: string): ReadonlySet<string> => new Set(names.split(' '))
/** Built-in commands that do not change which programs the rest of the line starts. */
const HARMLESS = setOf(': true false echo printf pwd kill wait umask ulimit set shift trap export cd test [')
/** After these commands, `&&` is a condition, and the line may expect the next program to be absent. */
const CONDITIONS = setOf('test [ which')
/** The keywords and the other built-in commands of dash and bash. */
const UNKNOWN = setOf(
  '! { } [[ . if then elif else fi case esac for select while until do done function time coproc alias bg bind break builtin ' +
    'caller chdir command compgen complete compopt continue declare dirs disown enable eval exit fc fg getopts hash help history ' +
    'jobs let local logout mapfile popd pushd read readarray readonly return shopt source suspend times type typeset unalias unset'
)
const DEFINING = setOf('trap . source eval alias')
const PLAIN = /^[\w@%+=:,./-]+( [\w@%+=:,./-]+)*$/
const ASSIGNMENT = /^[A-Za-z_]\w*\+?=/
const OPERATOR = /^(?:&&|\|\||[;&|\n])/
const REDIRECTION = /^\d*(?:>>|[<>]&|>\||<>|[<>])[ \t]*/

/** Whether a name is a keyword or a built-in command, and not a program. */
export const isOfShell = (name: string): boolean => name === 'exec' || HARMLESS.has(name) || UNKNOWN.has(name)

/** Returns the name of a command and its arguments, without the assignments in front of them. */
export function withoutAssignments({ words }: SimpleCommand): Word[] {
  const first = words.findIndex(({ text }) => !ASSIGNMENT.test(text))
  return first < 0 ? [] : words.slice(first)
}

/**
 * Returns the program and the arguments that run a shell line. Where it makes no other difference, the last program replaces the
 * shell, so that it alone gets the stop signal and can stop its children in its own order. Otherwise the signal terminates the
 * shell, and `ProcessStop` passes it on.
 */
export function toCommandWords(line: string): string[] {
  const program = findLastProgram(line)
  if (program === undefined) return ['sh', '-c', line]
  if (program.start === 0 && PLAIN.test(line)) return line.split(' ')
  return ['sh', '-c', `${line.slice(0, program.start)}exec ${line.slice(program.start)}`]
}

/** Whether the main process of a command from `toCommandWords` remains a shell. */
export function leavesShell([program, flag, line = '']: readonly string[]): boolean {
  if (program !== 'sh' || flag !== '-c') return false
  const last = parseShellLine(line)?.at(-1)
  return last === undefined || withoutAssignments(last)[0]?.text !== 'exec'
}

/** This follows a writer of a pipe. The code 141 only says that its reader has exited first. */
const REPORT_FAILURE = '|| [ $? = 141 ] || kill -s ALRM $$'

/**
 * Makes a command from `toCommandWords` fail if the first program of its last pipeline does. Otherwise, a crash in `worker | logger` would
 * look like an exit with 0. Not every `sh` has the option `pipefail`.
 */
export function withPipeFailures(words: readonly string[]): readonly string[] {
  const [program, flag, line = '', ...rest] = words
  const commands = (program === 'sh' && flag === '-c' ? parseShellLine(line) : undefined) ?? []
  const writer = commands.findLast(({ after }) => after !== '|')
  if (writer === undefined || writer === commands.at(-1)) return words
  if (UNKNOWN.has(writer.words[0]?.text ?? '')) return words
  const { start, end } = writer
  const wrapped = `${line.slice(0, start)}{ (${line.slice(start, end)}) ${REPORT_FAILURE}; }${line.slice(end)}`
  return ['sh', '-c', `trap 'exit 1' ALRM; ${wrapped}`, ...rest]
}

/** Returns the name of the last command, if that is certainly a program and the shell has nothing left to do after it. */
function findLastProgram(line: string): Word | undefined {
  const commands = parseShellLine(line) ?? []
  const last = commands.at(-1)
  if (last === undefined || last.after === '|' || commands.some(mayDefine)) return undefined
  const [name] = withoutAssignments(last)
  if (name === undefined || isOfShell(name.text)) return undefined
  // A variable may name a built-in command, but a path cannot.
  return name.isLiteral || /\/[\w.-]+$/.test(name.text) ? name : undefined
}

/** Whether a command may set a trap, or define a function or an alias. It may follow a keyword, as in `then . ./settings`. */
function mayDefine(command: SimpleCommand): boolean {
  const name = withoutAssignments(command).find(({ text }) => DEFINING.has(text) || !UNKNOWN.has(text))
  return DEFINING.has(name?.text ?? '')
}

/** Returns the programs without which a command cannot succeed. @param words the program and its arguments */
export function findNeededPrograms(words: readonly string[]): NeededProgram[] {
  const [name, option, line] = words
  const isShell = SHELLS.has(basename(name!)) && option === '-c' && line !== undefined
  return [
    { name: name!, isInLine: false, isAfterOthers: false },
    ...(isShell ? programsOf(parseShellLine(line) ?? []) : [])
  ]
}

function programsOf(commands: readonly SimpleCommand[]): NeededProgram[] {
  // The shell carries on after a failure in an earlier list, or in front of `||`.
  const lastList = commands.findLastIndex(({ after }) => after === ';')
  if (commands.slice(lastList).some(({ after }) => after === '||')) return []
  const found: NeededProgram[] = []
  let knowsPath = true
  let knowsDirectory = true
  for (const [at, command] of commands.entries()) {
    const [first, second] = withoutAssignments(command)
    const isExec = first?.text === 'exec'
    const program = isExec ? second : first
    knowsPath &&= !command.words.some(
      ({ text }) => /^PATH\+?=/.test(text) || (first?.text === 'export' && text.startsWith('$'))
    )
    if (program === undefined) continue
    const { text: name, isLiteral } = program
    if (!isLiteral || UNKNOWN.has(name) || name.startsWith('-') || (isExec && at < lastList)) break
    const isKnown = isAbsolute(name) || (name.includes('/') ? knowsDirectory : knowsPath)
    if (at >= lastList && isKnown && !HARMLESS.has(name)) found.push({ name, isInLine: true, isAfterOthers: at > 0 })
    if (at >= lastList && CONDITIONS.has(name)) break
    knowsDirectory &&= name !== 'cd'
  }
  return found
}

/** Splits a line into its simple commands. Returns undefined if the line has subshells, functions or here-documents. */
export function parseShellLine(line: string): SimpleCommand[] | undefined {
  const commands: SimpleCommand[] = []
  let after: SimpleCommand['after'] | undefined = ';'
  for (let at = 0; at < line.length;) {
    const rest = line.slice(at)
    const [blank] = /^(?:[ \t]+|\\\n|#[^\n]*)/.exec(rest) ?? []
    const [operator] = OPERATOR.exec(rest) ?? []
    at += (blank ?? operator ?? '').length
    if (operator === '&&' || operator === '||' || operator === '|') after = operator
    else if (operator !== undefined) after ??= ';'
    // A background job does not decide the exit code, so an empty list follows it.
    if (operator === '&') commands.push({ after: ';', words: [], start: at, end: at })
    if (blank !== undefined || operator !== undefined) continue
    const [redirection = ''] = REDIRECTION.exec(rest) ?? []
    const word = readWord(line, at + redirection.length)
    if (word === undefined) return undefined
    if (after !== undefined) commands.push({ after, words: [], start: at, end: at })
    commands.at(-1)!.end = word.end
    if (redirection === '') commands.at(-1)!.words.push(word)
    after = undefined
    at = word.end
  }
  return commands
}

/** Reads the word that starts at `start`. Returns undefined if there is none, or if it is not understood. */
function readWord(line: string, start: number): Word | undefined {
  let text = ''
  let isLiteral = true
  let isQuoted = false
  let at = start
  while (at < line.length && (isQuoted || !' \t\n;&|<>()'.includes(line[at]!))) {
    const character = line[at]!
    let end = at + 1
    if (character === '"') isQuoted = !isQuoted
    else if (character === "'" && !isQuoted) {
      end = line.indexOf("'", end) + 1
      text += line.slice(at + 1, end - 1)
    } else {
      if (character === '\\') end += 1
      else if (character === '`') end = line.indexOf('`', end) + 1
      else if (character === '$') end = endOfExpansion(line, end)
      isLiteral &&= !(isQuoted ? '$`\\' : '$`\\*?~').includes(character)
      text += line.slice(at, end)
    }
    if (end === 0) return undefined
    at = end
  }
  const hasPattern = text.length > 1 && /[[{]/.test(text)
  return at === start || isQuoted ? undefined : { text, isLiteral: isLiteral && !hasPattern, start, end: at }
}

/** Returns the position after the brackets of `$(…)` or `${…}`, or 0 if quotes inside them make that position uncertain. */
function endOfExpansion(line: string, start: number): number {
  const [open, close] = line[start] === '(' ? '()' : line[start] === '{' ? '{}' : ''
  if (open === undefined) return line[start] === "'" ? 0 : start
  for (let at = start, depth = 0; at < line.length && !`'"\\#`.includes(line[at]!); at++) {
    depth += line[at] === open ? 1 : line[at] === close ? -1 : 0
    if (depth === 0) return at + 1
  }
  return 0
}
