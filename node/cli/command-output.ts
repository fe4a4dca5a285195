/**
 * How every command of `upstart` answers (SPEC C1): text, or with `--json` one JSON object on one line. A failure is one line
 * with its cause and fix, or `{ "error": { name, message } }`, of a failed call also `executed`, and an exit code other than 0.
 */

import type { Command } from 'commander'
import { CallError, type Executed, Refusal } from '../../src/errors.ts'
import { CONTROLLING, escaped } from '../os/control-characters.ts'
import { blamingDisk } from '../os/system-errors.ts'
import { bar, coloured, cut, oneLine } from '../os/text-layout.ts'

export interface Answer {
  json: Record<string, unknown>
  /** One or more lines. */
  text: string
  /** Written unchanged in place of `text` where the output is no terminal. If it is empty, `text` is a message. */
  content?: string | Uint8Array
  /** The command found something wrong: the exit code is 1. */
  failed?: boolean
  /** Exit code of a command whose answer has several. @default 0, or 1 if it has failed */
  code?: number
}

/** Ends the program with this code. Its output is complete: nothing more is printed. */
export class Exit extends Error {
  readonly code: number
  constructor(code: number) {
    super(`exit code ${code}`)
    this.name = 'Exit'
    this.code = code
  }
}

export interface Terminal {
  out(text: string | Uint8Array): void
  error(text: string): void
  /** Width in characters; undefined in a pipe. */
  columns?(): number | undefined
  rows?(): number | undefined
  /** Shows a task and the share of it that is done (0…1) on one line, which the next call overwrites. Does nothing in a pipe. */
  progress?(text: string, share?: number): void
  /** The user's answer, or `otherwise` if it is empty; undefined without an interactive terminal. */
  ask?(question: string, otherwise: string): Promise<string | undefined>
  colours?(): boolean
  /** Aborts when the reader of the output has gone. Commands that repeat their output without end then do. */
  closed?: AbortSignal
  /** Receives the result of a command that runs as a step of another command. */
  onAnswer?(answer: Answer): void
}

/** The two outputs of the running process. */
export const processTerminal: Terminal = {
  out: (text) => process.stdout.write(text),
  error: (text) => process.stderr.write(text),
  columns: () => process.stdout.columns,
  rows: () => process.stdout.rows,
  progress: (text, share) => {
    const { isTTY, columns } = process.stderr
    if (isTTY) process.stderr.write(`\r\x1b[K${cut(share === undefined ? text : `${bar(share)} ${text}`, columns - 1)}`)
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

/** Replaces what controls a terminal: text that other peers wrote must not. */
const sanitized = (text: string): string => text.replace(CONTROLLING, '\u{fffd}')

/** Text that is safe to print, in colours if the terminal has them. */
export const printable = (terminal: Terminal, text: string): string =>
  terminal.colours?.() === true ? coloured(sanitized(text)) : sanitized(text)

/** Only lines end in a line end. */
export const jsonLine = (value: unknown): string => `${escaped(JSON.stringify(value))}\n`

/** Errors of the file system and the network are named by their code, ours by their name. */
export function failureOf(thrown: unknown): { name: string; message: string; executed?: Executed } {
  const error = blamingDisk(thrown)
  if (error instanceof CallError) return { name: error.name, message: oneLine(error.message), executed: error.executed }
  if (error instanceof Refusal) return { name: error.name, message: oneLine(error.message) }
  const { name, message, code } = error as NodeJS.ErrnoException
  return { name: code ?? name ?? 'Error', message: oneLine(message ?? String(error)) }
}

/** 2 for a wrong command line, 1 for every other failure. */
export function exitCodeOf(thrown: unknown): number {
  const error = blamingDisk(thrown)
  return error instanceof Refusal && error.code === 'Usage' ? 2 : 1
}

export function writeFailure(terminal: Terminal, json: boolean, error: unknown): void {
  const failure = failureOf(error)
  if (json) terminal.out(jsonLine({ error: failure }))
  else terminal.error(printable(terminal, `upstart: ${failure.name}: ${failure.message}\n`))
}

/** Has `command` call `run` with its options and arguments, and print the answer in the form that `--json` chooses. */
export function withAction<Options extends object>(
  command: Command,
  terminal: Terminal,
  run: (options: Options & { json?: boolean }, args: string[]) => Promise<Answer>
): Command {
  return command.action(async () => {
    const options = command.optsWithGlobals<Options & { json?: boolean }>()
    const { json, text, content, failed, code = failed === true ? 1 : 0 } = await run(options, command.args)
    terminal.onAnswer?.({ json, text, code })
    terminal.progress?.('')
    if (options.json) terminal.out(jsonLine(json))
    else if (content === undefined || terminal.columns?.() !== undefined) terminal.out(printable(terminal, `${text}\n`))
    else if (content.length > 0) terminal.out(content)
    else if (text !== '') terminal.error(printable(terminal, `${text}\n`))
    if (code !== 0) throw new Exit(code)
  })
}
