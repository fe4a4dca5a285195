/**
 * Finds the programs that a command needs, including the programs of a shell line (SPEC X2). It understands a small part of the
 * shell's grammar: words, quotes, redirections, pipelines and lists. For anything else it reports no programs, because only the
 * shell knows what such a line runs.
 */
import { basename, isAbsolute } from 'node:path'

export interface NeededProgram {
  name: string
  /** Whether a shell line names the program. */
  isInLine: boolean
  /** Whether other commands of the line run first. They may create the program. */
  isAfterOthers: boolean
}

interface Word {
  /** The word without its quotes. */
  text: string
  /** False if the shell would expand the word. */
  isLiteral: boolean
}

interface SimpleCommand {
  /** The operator in front of the command. */
  after: ';' | '&&' | '||' | '|'
  words: Word[]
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
const ASSIGNMENT = /^[A-Za-z_]\w*\+?=/
const OPERATOR = /^(?:&&|\|\||[;&|\n])/
const REDIRECTION = /^\d*(?:>>|[<>]&|>\||<>|[<>])[ \t]*/

/** Returns the programs without which a command cannot succeed. @param words the program and its arguments */
export function findNeededPrograms(words: readonly string[]): NeededProgram[] {
  const [name, option, line] = words
  const isShell = SHELLS.has(basename(name!)) && option === '-c' && line !== undefined
  return [{ name: name!, isInLine: false, isAfterOthers: false }, ...(isShell ? programsOf(parse(line) ?? []) : [])]
}

function programsOf(commands: readonly SimpleCommand[]): NeededProgram[] {
  // The shell carries on after a failure in an earlier list, or in front of `||`.
  const lastList = commands.findLastIndex(({ after }) => after === ';')
  if (commands.slice(lastList).some(({ after }) => after === '||')) return []
  const found: NeededProgram[] = []
  let [knowsPath, knowsDirectory] = [true, true]
  for (const [at, { words }] of commands.entries()) {
    const [first, second] = words.slice(words.findIndex(({ text }) => !ASSIGNMENT.test(text)) >>> 0)
    const isExec = first?.text === 'exec'
    const program = isExec ? second : first
    knowsPath &&= !words.some(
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
function parse(line: string): SimpleCommand[] | undefined {
  const commands: SimpleCommand[] = []
  let after: SimpleCommand['after'] | undefined = ';'
  for (let at = 0; at < line.length; ) {
    const rest = line.slice(at)
    const [blank] = /^(?:[ \t]+|\\\n|#[^\n]*)/.exec(rest) ?? []
    const [operator] = OPERATOR.exec(rest) ?? []
    at += (blank ?? operator ?? '').length
    if (operator === '&&' || operator === '||' || operator === '|') after = operator
    else if (operator !== undefined) after ??= ';'
    // A background job does not decide the exit code, so an empty list follows it.
    if (operator === '&') commands.push({ after: ';', words: [] })
    if (blank !== undefined || operator !== undefined) continue
    const [redirection = ''] = REDIRECTION.exec(rest) ?? []
    const word = readWord(line, at + redirection.length)
    if (word === undefined) return undefined
    if (after !== undefined) commands.push({ after, words: [] })
    if (redirection === '') commands.at(-1)!.words.push(word)
    after = undefined
    at = word.end
  }
  return commands
}

/** Reads the word that starts at `start`. Returns undefined if there is none, or if it is not understood. */
function readWord(line: string, start: number): (Word & { end: number }) | undefined {
  let [text, isLiteral, isQuoted, at] = ['', true, false, start]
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
  return at === start || isQuoted ? undefined : { text, isLiteral: isLiteral && !hasPattern, end: at }
}

/** Returns the position after the brackets of `$(…)` or `${…}`, or 0 if quotes inside them make that position uncertain. */
function endOfExpansion(line: string, start: number): number {
  const [open, close] = line[start] === '(' ? '()' : line[start] === '{' ? '{}' : ''
  if (open === undefined) return line[start] === "'" ? 0 : start
  for (let [at, depth] = [start, 0]; at < line.length && !`'"\\#`.includes(line[at]!); at++) {
    depth += line[at] === open ? 1 : line[at] === close ? -1 : 0
    if (depth === 0) return at + 1
  }
  return 0
}
