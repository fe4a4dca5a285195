/** Opens the terminal or the pipes of a command whose caller gets its standard streams (SPEC Y37). */
import type { ChildProcess } from 'node:child_process'
import { closeSync, constants, createReadStream, createWriteStream, openSync } from 'node:fs'
import { Socket } from 'node:net'
import type { Readable, Writable } from 'node:stream'
import { Refusal } from '../../../../../src/errors.ts'
import { WITHOUT_CLOSE } from '../../../../base/os/shared-descriptors.ts'
import { loadTerminalCalls, type TerminalCalls } from '../../../../base/os/terminal-calls.ts'
import type { StreamSetting, WindowSize } from '../../../../peer/process-protocol/command.ts'

export interface OwnEnds {
  stdin: Writable
  stdout: Readable
  /** Undefined if the command's stderr is its stdout. */
  stderr: Readable | undefined
  resize?(size: WindowSize): void
}

export interface CommandStreams {
  /** The words that precede the command. */
  prefix: string[]
  stdio: (number | 'pipe')[]
  /** Closes the command's ends in this process, and returns the other ends. */
  take(child: ChildProcess): OwnEnds
}

/**
 * A session leader gets a terminal as its controlling terminal by opening it. Without that, Ctrl-C and password prompts would not
 * work. `iutf8` makes a backspace erase a whole character.
 */
const TAKE_TERMINAL = ': <>"$0"; stty iutf8 2>/dev/null; exec "$@"'

/** Node's own pipes are socket pairs, and Linux cannot open /dev/stdin or /dev/stdout if it refers to a socket. */
function openPipes(calls: TerminalCalls | undefined, isMerged: boolean): CommandStreams {
  const input = calls?.openPipe()
  if (input === undefined)
    return {
      prefix: isMerged ? ['/bin/sh', '-c', 'exec "$@" 2>&1', 'sh'] : [],
      stdio: ['pipe', 'pipe', 'pipe'],
      take: ({ stdin, stdout, stderr }) => ({ stdin: stdin!, stdout: stdout!, stderr: stderr! })
    }
  const output = calls!.openPipe()!
  const errors = isMerged ? undefined : calls!.openPipe()!
  const stdio = [input.reader, output.writer, (errors ?? output).writer]
  const take = (): OwnEnds => {
    for (const descriptor of new Set(stdio)) closeSync(descriptor)
    const stdin = new Socket({ fd: input.writer, readable: false, writable: true })
    return { stdin, stdout: readPipe(output.reader), stderr: errors && readPipe(errors.reader) }
  }
  return { prefix: [], stdio, take }
}

const readPipe = (fd: number): Readable => new Socket({ fd, readable: true, writable: false })

function openTerminal(calls: TerminalCalls, size: WindowSize, isMerged: boolean): CommandStreams {
  const terminal = calls.openTerminal()
  const slave = openSync(terminal.path, constants.O_RDWR | constants.O_NOCTTY)
  const resize = ({ rows, columns }: WindowSize): void => terminal.resize(rows, columns)
  resize(size)
  const errors = isMerged ? undefined : calls.openPipe()
  const stdio: CommandStreams['stdio'] = [slave, slave, isMerged ? slave : (errors?.writer ?? 'pipe')]
  const take = (child: ChildProcess): OwnEnds => {
    closeSync(slave)
    if (errors !== undefined) closeSync(errors.writer)
    // Node's streams for terminals would block the event loop in a write, and lose the last output after a hangup.
    // Both file streams share the descriptor, so it stays open until this process exits.
    const master = { fd: terminal.master, fs: WITHOUT_CLOSE }
    const stderr = errors === undefined ? (child.stderr ?? undefined) : readPipe(errors.reader)
    return { stdin: createWriteStream('', master), stdout: createReadStream('', master), stderr, resize }
  }
  return { prefix: ['/bin/sh', '-c', TAKE_TERMINAL, terminal.path], stdio, take }
}

/** @throws Refusal if a terminal is wanted, and this host cannot create one */
export function openStreams({ terminal, isMerged }: StreamSetting): CommandStreams {
  const calls = loadTerminalCalls()
  if (terminal === undefined) return openPipes(calls, isMerged)
  if (calls !== undefined) return openTerminal(calls, terminal, isMerged)
  throw new Refusal('TaskRefused', 'a terminal needs the optional package koffi, which this peer lacks', {
    fix: 'install upstart-peer with its optional dependencies, or append "| cat" to run the command without a terminal'
  })
}
