/**
 * Defines the output format that all `upstart` commands share. A command prints text, or a single line of JSON with
 * `--json`.
 *
 * A failure prints one line with the cause and the fix, and exits with a non-zero code. Only the finding of a check may span
 * several lines. With `--json`, a failure prints `{ "error": { name, message } }`, and the error of a failed call also has the
 * field `executed`. A refusal whose fix contains commands also has the field `remedy`.
 */

import { errorMessage } from '../../src/error-codes.ts'
import { CallError, type Executed, Refusal, type UsageKind, UsageRefusal } from '../../src/errors.ts'
import type { Remedy } from '../../src/remedy.ts'
import { CONTROLLING, escaped } from '../base/os/control-characters.ts'
import { blamingDisk } from '../base/os/system-errors.ts'
import { bar, coloured, cut, oneLine } from '../base/os/text-layout.ts'

export interface Answer<Json extends Record<string, unknown> = Record<string, unknown>> {
  json: Json
  /** The human-readable result, which may span several lines. */
  text: string
  /** The steps to take next, each with its condition. They are printed after `text`. */
  next?: readonly string[]
  /** Raw output that replaces `text` when stdout is not a terminal. If it is empty, `text` is written to stderr instead. */
  content?: string | Uint8Array
  /** Whether the command found a problem, in which case it exits with 1. */
  failed?: boolean
  /** The exit code, for commands that have more than two outcomes. @default 0, or 1 if `failed` is set */
  code?: number
}

/** Thrown to exit with the given code after all output has been written. No error message is printed. */
export class Exit extends Error {
  readonly code: number
  constructor(code: number) {
    super(`exit code ${code}`)
    this.name = 'Exit'
    this.code = code
  }
}

/** A terminal on which lines can be redrawn. */
export type Screen = NodeJS.WritableStream & Pick<NodeJS.WriteStream, 'columns' | 'rows'> & { hasColors(): boolean }

export interface Terminal {
  out(text: string | Uint8Array): void
  error(text: string): void
  /** Returns the terminal width in characters, 0 if the terminal reports no size, or undefined if the output is a pipe. */
  columns?(): number | undefined
  rows?(): number | undefined
  /** Shows a task and its progress (0 to 1) on one line, which the next call overwrites. Does nothing if the output is a pipe. */
  progress?(text: string, share?: number): void
  /** Whether stderr goes to a pipe or a file, as in CI, where `progress` shows nothing. */
  isPiped?(): boolean
  /** Returns stderr if it is a terminal that can redraw lines, and undefined otherwise. */
  screen?(): Screen | undefined
  /** Prompts the user. Returns the input, `otherwise` if the input is empty, or undefined if the terminal is not interactive. */
  ask?(question: string, otherwise: string): Promise<string | undefined>
  colours?(): boolean
  /** Adds the selected fleet and service to the commands in a text. Only text that is drawn on a screen directly needs this. */
  scopeText?(text: string): string
  /** Fires when the reader closes the output. Commands that would otherwise print forever stop on this signal. */
  closed?: AbortSignal
  /** Receives the result of the command, for a program that wants both the text and the JSON. */
  onAnswer?(answer: Answer): void
}

/** The terminal of the current process, which writes to stdout and stderr. */
export const processTerminal: Terminal = {
  out: (text) => process.stdout.write(text),
  error: (text) => process.stderr.write(text),
  columns: () => process.stdout.columns,
  rows: () => process.stdout.rows,
  progress: (text, share) => {
    const { isTTY, columns } = process.stderr
    const line = share === undefined ? text : `${bar(share)} ${text}`
    if (isTTY) process.stderr.write(`\r\x1b[K${cut(line, (columns || Number.POSITIVE_INFINITY) - 1)}`)
  },
  isPiped: () => process.stderr.isTTY !== true,
  // The terminals that some CI systems and `script` create report a size of 0.
  screen: () => {
    const { isTTY, columns, rows } = process.stderr
    return isTTY && columns > 0 && rows > 0 && process.env['TERM'] !== 'dumb' ? process.stderr : undefined
  },
  ask: async (question, otherwise) => {
    if (!process.stdin.isTTY || !process.stderr.isTTY) return undefined
    const { createInterface } = await import('node:readline/promises')
    const asking = createInterface({ input: process.stdin, output: process.stderr })
    try {
      return (await asking.question(`${question} (${otherwise}): `)).trim() || otherwise
    } finally {
      asking.close()
    }
  },
  // `hasColors` also reads NO_COLOR, FORCE_COLOR and TERM.
  colours: () => process.stdout.isTTY === true && process.stdout.hasColors()
}

/** Replaces control characters, so that text from other peers cannot manipulate the terminal. */
export const sanitized = (text: string): string => text.replace(CONTROLLING, '\u{fffd}')

/** Makes text safe to print, and adds colours if the terminal supports them. */
export const printable = (terminal: Terminal, text: string): string =>
  terminal.colours?.() === true ? coloured(sanitized(text)) : sanitized(text)

/** Completes the commands in a text that does not pass through the terminal's own methods. */
export const scoped = (terminal: Terminal, text: string): string => terminal.scopeText?.(text) ?? text

/** Prints a line for the user on stderr, where it does not mix with the result of the command. */
export const printMessage = (terminal: Terminal, text: string): void => terminal.error(printable(terminal, `${text}\n`))

/** Asks a question whose default is no. Returns undefined if the terminal is not interactive. */
export async function askYesOrNo(terminal: Terminal, question: string): Promise<boolean | undefined> {
  const answer = await terminal.ask?.(`${question} Type "yes" or "no"`, 'no')
  return answer === undefined ? undefined : ['yes', 'y'].includes(answer.toLowerCase())
}

export const noteLines = (notes: readonly string[]): string[] => notes.map((note) => `note: ${note}`)

/** Prefixes each distinct text with the names of the hosts or services to which it applies. */
export const groupByText = (texts: readonly { name: string; text: string }[]): string[] =>
  [...Map.groupBy(texts, ({ text }) => text)].map(([text, all]) => `${all.map(({ name }) => name).join(', ')}: ${text}`)

/** Adds notes to a result, both as lines of its text and as the JSON field `notes`. The field is omitted if there are no notes. */
export function withNotes<Given extends Answer>(answer: Given, notes: readonly string[]): Given {
  if (notes.length === 0) return answer
  const earlier = (answer.json['notes'] as string[] | undefined) ?? []
  const json = { ...answer.json, notes: [...earlier, ...notes.filter((one) => !earlier.includes(one))] }
  return { ...answer, json, text: [answer.text, ...noteLines(notes)].join('\n') }
}

/** The exit code for each outcome of a command that waits. Codes 1 and 2 are reserved for failures and usage errors. */
export const EXIT_CODES = { done: 0, 'rolled back': 3, aborted: 4, 'waits for you': 5, 'time is over': 6 } as const

/** Serializes a value as exactly one line of JSON. Characters that could be read as line breaks are escaped. */
export const jsonLine = (value: unknown): string => `${escaped(JSON.stringify(value))}\n`

interface Failure {
  name: string
  kind?: UsageKind
  message: string
  executed?: Executed
  remedy?: Remedy
}

/** A command may add its own words to a refusal, which does not change the cause. */
function findUsageKind(error: unknown): UsageKind | undefined {
  if (error instanceof UsageRefusal) return error.kind
  return error instanceof Refusal && error.code === 'Usage' ? findUsageKind(error.cause) : undefined
}

/** Describes an error for output. File system and network errors are identified by their code, and our own errors by their name. */
export function failureOf(thrown: unknown): Failure {
  const error = blamingDisk(thrown)
  if (error instanceof CallError) return { name: error.name, message: oneLine(error.message), executed: error.executed }
  const kind = findUsageKind(error)
  // The finding of a check may contain a table.
  if (error instanceof Refusal)
    return {
      name: error.name,
      ...(kind && { kind }),
      message: error.code === 'CheckFailed' ? error.message : oneLine(error.message),
      ...(error.remedy === undefined ? {} : { remedy: error.remedy })
    }
  const { name, code } = error as NodeJS.ErrnoException
  return { name: code ?? name ?? 'Error', message: oneLine(errorMessage(error)) }
}

/** Returns 2 for a usage error, and 1 for any other failure. A full, read-only or failing disk is never a usage error. */
export function exitCodeOf(thrown: unknown): number {
  const error = blamingDisk(thrown)
  return error instanceof Refusal && error.code === 'Usage' ? 2 : 1
}

export function writeFailure(terminal: Terminal, json: boolean, error: unknown): void {
  const failure = failureOf(error)
  terminal.progress?.('')
  if (json) terminal.out(jsonLine({ error: failure }))
  else printMessage(terminal, `upstart: ${failure.name}: ${failure.message}`)
}

/** Prints the result of a command. @throws Exit unless its exit code is 0 */
export function writeAnswer(terminal: Terminal, isJson: boolean, answer: Answer): void {
  const { json, next = [], content, failed, code = failed === true ? 1 : 0 } = answer
  terminal.onAnswer?.(answer)
  const text = [answer.text, ...next.map((line) => `next: ${line}`)].join('\n')
  terminal.progress?.('')
  if (isJson) terminal.out(jsonLine(json))
  else if (content === undefined || terminal.columns?.() !== undefined) terminal.out(printable(terminal, `${text}\n`))
  else if (content.length > 0) terminal.out(content)
  else if (text !== '') printMessage(terminal, text)
  if (code !== 0) throw new Exit(code)
}
