/**
 * Finds the lines of a program's output that say why it has failed. They are rarely the last ones: Ruby, Node.js and Go print the
 * stack after the error, and gunicorn, Rake and npm add remarks of their own. The result is only shown to people, so a wrong guess
 * decides nothing.
 */
import { stripVTControlCharacters } from 'node:util'

export interface PrintedLine {
  text: string
  stream: 'stdout' | 'stderr'
}

const anyOf = (...patterns: RegExp[]): RegExp => new RegExp(patterns.map(({ source }) => source).join('|'))

/** Ruby begins an uncaught error with its position, and ends it with its class. */
const RUBY_ERROR = /:\d+:in [`'][^']*': (?=.* \([A-Z][\w:]*\)$)/
/** The level of a fatal record in Gitea's log. */
const FATAL_LEVEL = /\[F\] /

/** A line that states an exception or a fatal error. */
const STATEMENT = anyOf(
  /(?<!Server )(?:Error|Exception)(?: \[\w+\])?(?:: | \()\S/,
  RUBY_ERROR,
  // Python names an exception together with its module.
  /^(?:[a-z_]\w*\.)+[A-Z]\w*: /,
  // Rails logs the exception of a request in this form.
  /\w::\w+ \(.*\):$/,
  /^(?:panic|fatal error): |\bpanic serving /,
  FATAL_LEVEL,
  /\blevel"?[=:]"?(?:fatal|FATAL)\b/
)
const MENTION = /\[E\] |⨯|\b(?:errors?|fatal|failed|cannot|could not|unable to)\b/i

/** The remarks of a launcher or a runtime around a program's error, and the errors that merely accompany a 404. */
const REMARK = anyOf(
  /\bHaltServer\b|^npm (?:error|ERR!)|\bELIFECYCLE\b|^error Command failed/,
  /^Traceback \(most recent|^During handling of the above|^The above exception/,
  /^Tasks: TOP =>|^\(See full trace|^Node\.js v\d|^exit status \d+$/,
  /\bRoutingError\b|\bRecordNotFound\b|^Not Found: /
)
/** The peer's own lines about a failure, which the cause of a halt repeats. */
const OF_PEER = anyOf(
  /^(?:start|health|the migration|the installation) failed$|^the program ended: /,
  /^\s*Error: .*\b(?:exited with code \d|was killed by SIG|did not become healthy within )/,
  /^\s*\[cause\]: Error: the program responded to |^\s*\.\.\. \d+ lines matching cause stack trace/
)

const FRAME = anyOf(/^\s|^[\])}]*$/, /:\d+:in [`']/, /^goroutine \d+ \[|^created by |^[\w./*()[\]-]+\(.*\)$/)
const LIBRARY = /\bnode:|node_modules\/|-packages\/|\/gems\/|\/lib\/(?:python3|ruby\/)|<frozen |<internal:/
const PYTHON_FRAME = /^\s+File ".*", line \d+/
const LOG_RECORD = /^.{0,16}\d\d[T ]\d\d:\d\d:\d\d/
const TIME_OF_DAY = /\d\d:\d\d:\d\d(?:[.,]\d+)?/

/** How many lines after a statement may still belong to its message. */
const MESSAGE_LINES = 4
/** An excerpt has up to this many lines of the stack before the error, and this many from the end of the output. */
const LEADING_LINES = 4
const FINAL_LINES = 2
const GAP = '…'

/** Python's exceptions can have any name, but each follows the last frame of its traceback. */
function endsTraceback(lines: readonly string[], at: number): boolean {
  if (!/^[A-Za-z_][\w.]*(?::|$)/.test(lines[at]!)) return false
  const before = lines.slice(Math.max(0, at - 3), at)
  return /^\s/.test(before.at(-1) ?? '') && before.some((line) => PYTHON_FRAME.test(line))
}

/** Returns the index of the last line that states an error, or -1. */
function findStatement(lines: readonly string[]): number {
  return lines.findLastIndex((line, at) => {
    const isSource = PYTHON_FRAME.test(lines[at - 1] ?? '') && /^\s/.test(line)
    if (isSource || REMARK.test(line) || OF_PEER.test(line)) return false
    return STATEMENT.test(line) || endsTraceback(lines, at)
  })
}

const mentionsError = (line: string): boolean => MENTION.test(line) && !REMARK.test(line) && !FRAME.test(line)

const plain = (text: string): string => stripVTControlCharacters(text).trimEnd()

/** Whether a line on stderr is a message that the program has written for people, such as that of `sys.exit`. */
const isLastWord = (line: string): boolean => ![FRAME, REMARK, LOG_RECORD].some((one) => one.test(line))

/** Returns a statement without its time and position. One that ends in a colon is continued by the next lines. */
function quoteStatement([first, ...following]: readonly string[]): string {
  const prefix = RUBY_ERROR.exec(first!) ?? FATAL_LEVEL.exec(first!)
  let text = first!.slice(prefix === null ? 0 : prefix.index + prefix[0].length).trim()
  for (const line of following) if (/[^)]:$/.test(text)) text = `${text} ${line.trim()}`.trimEnd()
  return text
}

/** Returns the one line that best explains why a program has exited with an error, or an empty string. */
export function quoteCause(output: readonly PrintedLine[]): string {
  const lines = output.map(({ text }) => plain(text))
  const isOnStderr = (at: number): boolean => output[at]!.stream === 'stderr'
  const statement = findStatement(lines)
  const lastWord = lines.findLastIndex((line, at) => isOnStderr(at) && isLastWord(line))
  // A program may have survived an exception, and given up later for another reason.
  if (statement >= 0 && lastWord <= statement + MESSAGE_LINES)
    return quoteStatement(lines.slice(statement, statement + 1 + MESSAGE_LINES))
  if (statement >= 0) return lines[lastWord]!
  const last = lines.findLast((line, at) => isOnStderr(at) && !FRAME.test(line) && !REMARK.test(line))
  return (last ?? lines.findLast(mentionsError) ?? '').trim()
}

/** Removes empty lines, the peer's own lines, and the frames of libraries, which make up most of a stack. */
function withoutNoise(lines: readonly string[]): string[] {
  let isInLibrary = false
  return lines.filter((line) => {
    // Python prints the source below each frame.
    if (isInLibrary && /^\s/.test(line) && !PYTHON_FRAME.test(line)) return false
    const isLibraryFrame = LIBRARY.test(line) && FRAME.test(line) && !STATEMENT.test(line)
    isInLibrary = isLibraryFrame && PYTHON_FRAME.test(line)
    return line !== '' && !isLibraryFrame && !OF_PEER.test(line)
  })
}

/** Keeps the last of equal lines. A program prints its error again for each health check, and in each of its processes. */
function withoutRepeats(lines: readonly string[]): string[] {
  const keys = lines.map((line) => line.replace(TIME_OF_DAY, ''))
  const lastAt = new Map(keys.map((key, at) => [key, at]))
  return lines.filter((_, at) => lastAt.get(keys[at]!) === at)
}

/** Drops the log of what the program did before the line `first`. Other lines there may be a part of the error. */
const withoutEarlierRecords = (lines: readonly string[], first: number): string[] =>
  lines.slice(lines.slice(0, first).findLastIndex((line) => LOG_RECORD.test(line)) + 1)

/** Whether any line of the output mentions an error. */
export function hasError(output: readonly string[]): boolean {
  const lines = output.map(plain)
  return findStatement(lines) >= 0 || lines.some(mentionsError)
}

/**
 * Returns the last error of the output with the frames of the program's own code, and the last lines.
 * @param most the maximum number of lines, which is at least 8
 */
export function excerptCause(output: readonly string[], most: number): string[] {
  const all = output.flatMap((one) => one.split('\n')).map(plain)
  const lines = withoutRepeats(withoutNoise(all))
  // The frames of libraries may be all that marks a line as an exception, so the search includes them.
  const statement = all[findStatement(all)]
  const error = statement === undefined ? lines.findLastIndex(mentionsError) : lines.lastIndexOf(statement)
  if (error === -1) return lines.slice(-most)
  let first = error
  while (first > Math.max(0, error - LEADING_LINES) && /^\s/.test(lines[first - 1]!)) first -= 1
  if (lines.length - first <= most) return withoutEarlierRecords(lines, first).slice(-most)
  return [...lines.slice(first, first + most - FINAL_LINES - 1), GAP, ...lines.slice(-FINAL_LINES)]
}
