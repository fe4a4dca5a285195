/** The interface for a command that runs in the environment of an application's version, in a hosted process of its own (SPEC Y37). */

import type { Socket } from 'node:net'
import type { Readable } from 'node:stream'
import type { Needs } from '../../../src/upgrade/permissions.ts'

export interface CommandPlan {
  /** The purpose of the process, as `ps` shows it. A `smoke` test gets `UPSTART_URL`, whose connections the daemon accepts. */
  role: 'task' | 'smoke' | 'worker' | 'once'
  /** The name of a worker, which becomes part of its host name. @default the role */
  name?: string
  /** The name under which the command appears in the object's log. */
  title: string
  object: string
  peer: string
  group: string | null
  version: number
  /** The absolute path of the version's module, which knows the variables and the secrets. */
  module: string
  /** The directory of an attempt in which the version's files are installed. */
  attemptDirectory: string
  /** Whether that directory is empty, so that the files have to be installed first. A failure to start is then reported as an exit. */
  installs?: boolean
  needs?: Needs | undefined
  /** The program and its arguments. */
  words: readonly string[]
  /** Additional environment variables. */
  variables?: Record<string, string>
  /** The pid files and sockets from after this Unix time, in milliseconds, are those of a killed predecessor. @default none is removed */
  staleSince?: number | undefined
}

export interface CommandExit {
  /** The exit code, or null if the command was killed. */
  code: number | null
  /** The signal that killed the command, if it is known. */
  signal: NodeJS.Signals | null
  /** A sentence with the program's name. If the output went to the log, it quotes the line that states the cause. */
  reason: string
  /** Whether another program killed the command, so that the code is not at fault (SPEC L20). */
  isInterrupted: boolean
  /** How long the command itself has run, if that is known. On a busy host, its sandbox takes seconds more to exit. */
  ranMs?: number | undefined
  /** Whether the command has never started, because a bundle with its code is damaged. */
  lacksCode?: boolean | undefined
}

export interface HostedCommand {
  /** Resolves once the command and all of its descendants have exited. */
  readonly ended: Promise<CommandExit>
  /** Sends the signal, kills whatever still runs after `graceMs`, and resolves after `ended`. */
  stop(graceMs: number, signal?: NodeJS.Signals): Promise<{ isKilled: boolean }>
  /** Kills the command at once, and resolves after `ended`. */
  kill(reason: string): Promise<void>
  /** Returns the PIDs of the hosted process and all of its descendants. */
  pids(): Promise<number[]>
}

export interface WindowSize {
  rows: number
  columns: number
}

export type OutputName = 'stdout' | 'stderr'

/** How a command's standard streams reach its caller. */
export interface StreamSetting {
  /** If this is set, stdin and stdout are a terminal of this size. */
  terminal?: WindowSize | undefined
  /** Whether stderr is the same file as stdout, so that the order of their writes is kept. */
  isMerged: boolean
}

/** Passes bytes on, and resolves once they have been written. It resolves with false if nobody reads them anymore. */
export type Send = (bytes: Uint8Array) => Promise<boolean>

export interface Attachment extends StreamSetting {
  output(name: OutputName, bytes: Uint8Array): Promise<boolean>
}

/** What the caller of an attached command can do while it runs. */
export interface CommandControls {
  write: Send
  endInput(): void
  resize(size: WindowSize): void
  signal(name: NodeJS.Signals): void
}

export interface AttachedCommand extends HostedCommand, CommandControls {
  /** Hides the secrets of the version in a line of the command's output. */
  readonly mask: (line: string) => string
  /** Resolves with the next connection to `UPSTART_URL`, or with undefined once the command has exited. */
  accept(): Promise<Socket | undefined>
}

/** The limits on what has been sent but not written. They bound the memory of every process on the way. */
const WINDOW_BYTES = 1024 * 1024
const WINDOW_CHUNKS = 256

/** Sends a stream, and resolves once it has been written. The source is closed early if nobody reads it anymore. */
export async function forwardStream(source: Readable, send: Send): Promise<void> {
  const unwritten: { size: number; isWritten: Promise<boolean> }[] = []
  let unwrittenBytes = 0
  let isUnread = false
  const onSent = (isWritten: boolean): boolean => {
    isUnread ||= !isWritten
    if (isUnread) source.destroy()
    return isWritten
  }
  try {
    for await (const chunk of source as AsyncIterable<Buffer>) {
      unwritten.push({ size: chunk.length, isWritten: send(chunk).then(onSent) })
      unwrittenBytes += chunk.length
      while (unwrittenBytes >= WINDOW_BYTES || unwritten.length >= WINDOW_CHUNKS) {
        const oldest = unwritten.shift()!
        await oldest.isWritten
        unwrittenBytes -= oldest.size
      }
    }
  } catch (error) {
    if (!isUnread) throw error
  } finally {
    await Promise.all(unwritten.map(({ isWritten }) => isWritten))
  }
}
