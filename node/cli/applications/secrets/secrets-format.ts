/**
 * Reads an environment file as dotenv does, and finds the lines that a host would read differently (SPEC C68). Hosts follow systemd.
 * Node's own `parseEnv` reports neither positions nor errors, and is only one of several dialects. No reason quotes a value.
 */
import { listAssignments } from '../../../library/program/host-variables.ts'

export type SecretsFormat = 'dotenv' | 'systemd'

/** An entry of the file whose meaning is in doubt. */
export interface Doubt {
  /** The numbers of its first and its last line, counted from 1. */
  first: number
  last: number
  name: string | undefined
  /** It completes a sentence that begins with the variable or the line. */
  reason: string
  /** Whether the dotenv libraries agree on a value, so that `--format dotenv` settles the doubt. */
  isValidDotenv: boolean
}

/** `fault` is set if the entry is malformed, or if the libraries for Node.js, Python and Ruby disagree about it. */
type Entry = { end: number } & (
  | { name: string; value: string; fault?: undefined }
  | { name?: string; value?: undefined; fault: string }
)

const LINE_END = /\r\n?|\n/
const SKIPPED = /\s+|[#;][^\r\n]*/y
const HEAD = /(?:export[ \t]+)?([A-Za-z_]\w*)[^\S\r\n]*=/y
const QUOTED = /[^\S\r\n]*(?:'([^']*)'|"((?:\\[\s\S]|[^"\\])*)")[^\S\r\n]*(?:#[^\r\n]*)?(?![^\r\n])/y
const REST = /[^\r\n]*/y

export const splitLines = (text: string): string[] => text.split(LINE_END)

function matchAt(pattern: RegExp, text: string, at: number): RegExpExecArray | null {
  pattern.lastIndex = at
  return pattern.exec(text)
}

class DotenvText {
  readonly #text: string
  readonly #names: ReadonlySet<string | undefined>
  readonly #lineStarts: number[]

  constructor(text: string) {
    this.#text = text
    this.#names = new Set(splitLines(text).map((line) => matchAt(HEAD, line.trim(), 0)?.[1]))
    this.#lineStarts = [0, ...Array.from(text.matchAll(new RegExp(LINE_END, 'g')), (end) => end.index + end[0].length)]
  }

  locate(start: number, end: number): Pick<Doubt, 'first' | 'last'> {
    const lineAt = (at: number): number => this.#lineStarts.findLastIndex((one) => one <= at) + 1
    return { first: lineAt(start), last: lineAt(end - 1) }
  }

  readAt(start: number): Entry {
    const text = this.#text
    const head = matchAt(HEAD, text, start)
    const at = start + (head?.[0].length ?? 0)
    const quoted = head && matchAt(QUOTED, text, at)
    const [written, literal, escaped] = quoted ?? matchAt(REST, text, at)!
    const end = at + written.length
    if (head === null) return { end, fault: 'does not have the form NAME=value' }
    const name = head[1]!
    if (literal !== undefined) return { end, name, value: splitLines(literal).join('\n') }
    return { end, name, ...(escaped === undefined ? this.#readBare(written) : this.#readEscaped(escaped)) }
  }

  #readBare(written: string): { value: string } | { fault: string } {
    const value = written.split(/\s#/, 1)[0]!.trim()
    if (/^['"]/.test(value)) return { fault: 'has a quote that is not closed at the end of its value' }
    if (/^[`“”„‘’]/.test(value)) return { fault: 'begins with a backtick or a typographic quote' }
    if (value.includes('#')) return { fault: 'has a "#", at which some dotenv libraries cut the value off' }
    return this.#findReference(value) ?? { value }
  }

  #readEscaped(written: string): { value: string } | { fault: string } {
    if (/\\[abftv'"\\$`]/.test(written)) return { fault: 'has an escape sequence that only some dotenv libraries know' }
    const value = splitLines(written).join('\n').replaceAll('\\n', '\n').replaceAll('\\r', '\r')
    return this.#findReference(value) ?? { value }
  }

  /** A generated password may have a "$" too, so a name without braces counts only if the file sets it, or if it is the whole value. */
  #findReference(value: string): { fault: string } | undefined {
    if (/\$\(.*\)|`.*`/s.test(value)) return { fault: 'has a command, which a host does not run' }
    const refers =
      /\$\{\w+[}:-]|^\$[A-Z_][A-Z\d_]*$/.test(value) ||
      [...value.matchAll(/\$(\w+)/g)].some(([, name]) => this.#names.has(name))
    return refers ? { fault: 'refers to another variable, which a host does not expand' } : undefined
  }
}

/** Returns the variables in the order of the file, or the first entry that has no certain value. */
export function parseDotenv(text: string): [name: string, value: string][] | Doubt {
  const dotenv = new DotenvText(text)
  const variables: [string, string][] = []
  for (let at = 0; at < text.length;) {
    const skipped = matchAt(SKIPPED, text, at)
    if (skipped !== null) {
      at += skipped[0].length
      continue
    }
    const { name, value, fault, end } = dotenv.readAt(at)
    if (fault !== undefined) return { ...dotenv.locate(at, end), name, reason: fault, isValidDotenv: false }
    variables.push([name, value])
    at = end
  }
  return variables
}

function describeDifference(written: string): string {
  if (written.includes('\\')) return 'has a backslash, which dotenv and systemd read differently'
  if (/[\s'"]#/.test(written)) return 'is followed by a comment, which systemd takes for a part of the value'
  return 'has Windows line ends or unusual spaces, which only systemd keeps in the value'
}

/** Lists the entries, as a host would delimit them, that do not mean the same to dotenv. */
export function listDoubts(text: string): Doubt[] {
  const dotenv = new DotenvText(text)
  return listAssignments(text).flatMap(({ start, end, variable }) => {
    const { name, value, fault } = dotenv.readAt(start)
    if (fault === undefined && value === variable?.[1]) return []
    const reason = fault ?? describeDifference(text.slice(start, end))
    return { ...dotenv.locate(start, end), name, reason, isValidDotenv: fault === undefined }
  })
}
