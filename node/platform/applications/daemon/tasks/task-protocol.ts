/**
 * The protocol between a peer and `upstart run` or `upstart tasks` (SPEC Y40). It uses a Unix socket in the data directory, so only
 * the peer's account and root can speak it. From another machine, ssh carries the same bytes.
 *
 * The command sends the requests `list`, `end`, `ignore-open` and `run`. During a `run`, it sends `write`, `end-input`, `resize`,
 * `signal` and `ping`, and the peer sends `waiting`, `started` and `output`. The two ends may be different releases, so a message
 * may gain fields, but must keep its meaning.
 */
import { constants } from 'node:os'
import { join } from 'node:path'
import type { Duplex } from 'node:stream'
import { z } from 'zod'
import { Refusal } from '../../../../../src/errors.ts'
import { nameSchema } from '../../../../../src/names.ts'
import { HeldDirectory } from '../../../../base/files/held-directory.ts'
import { type Handlers, IpcChannel } from '../../../../peer/process-protocol/ipc.ts'

const SOCKET = 'tasks.sock'
const MAX_FRAME_BYTES = 4 * 1024 * 1024
const MAX_WORDS = 100_000
/** A connection counts as dead once this many pings in a row are missing. */
export const MISSED_PINGS = 12

const socketDirectoryOf = (data: string): string => join(data, 'host')
export const socketFileOf = (data: string): string => join(socketDirectoryOf(data), SOCKET)

/** Returns a path for the socket that is valid until it is disposed. The system limits such paths to about 100 bytes. */
export function holdSocketPath(data: string): { path: string } & Disposable {
  const directory = HeldDirectory.open(Buffer.from(socketDirectoryOf(data)).toString('latin1'))
  return { path: String(directory.at(SOCKET)), [Symbol.dispose]: () => directory[Symbol.dispose]() }
}

/** @param closed is called when the connection has closed. The pending requests then fail with `Unreachable`. */
export function openChannel(stream: Duplex, handlers: Handlers, closed?: () => void): IpcChannel {
  const channel: IpcChannel = new IpcChannel(stream, {
    handlers,
    maxFrameBytes: MAX_FRAME_BYTES,
    maxQueuedBytes: MAX_FRAME_BYTES,
    closed: (reason) => {
      channel.abandon(reason)
      closed?.()
    },
    lost: () => new Refusal('Unreachable', 'the connection to the peer was lost')
  })
  return channel
}

export const windowSizeSchema = z.object({ rows: z.int().min(0).max(65_535), columns: z.int().min(0).max(65_535) })
export const signalSchema = z.enum(Object.keys(constants.signals) as NodeJS.Signals[])
export const bytesSchema = z.instanceof(Uint8Array)

/** Without a name, a request means the only application of the peer. */
export const serviceRequestSchema = z.object({ service: nameSchema.optional() })
export const endRequestSchema = serviceRequestSchema.extend({ number: z.int().min(1) })

export const runRequestSchema = serviceRequestSchema.extend({
  words: z
    .array(z.string().regex(/^[^\0]*$/))
    .min(1)
    .max(MAX_WORDS),
  isMerged: z.boolean(),
  terminal: windowSizeSchema.optional(),
  /** The value of TERM. */
  terminalType: z
    .string()
    .regex(/^[\w.+-]{1,64}$/)
    .optional(),
  /** The interval of the command's pings. It is omitted on the host itself, where the kernel reports a dead connection. */
  pingMs: z.int().min(10).max(600_000).optional()
})
export type RunRequest = z.infer<typeof runRequestSchema>

export const runResultSchema = z.object({
  service: z.string(),
  version: z.int(),
  task: z.int(),
  /** The exit code, or 128 plus the number of the signal, as a shell reports it. */
  exitCode: z.int().min(0).max(255),
  /** Why the peer has ended the task, if it has. */
  endedBecause: z.string().optional()
})
export type RunResult = z.infer<typeof runResultSchema>

/** A process that has a database open. Without root, the peer cannot always tell which process that is. */
const holderSchema = z.object({
  database: z.string(),
  pid: z.int().optional(),
  name: z.string().optional(),
  /** Set if the process has made an attempt fail, and has closed the database since. */
  isGone: z.boolean().optional()
})
export type Holder = z.infer<typeof holderSchema>

export function describeHolder({ database, pid, name, isGone }: Holder): string {
  if (isGone === true) return `another process has used ${database} during the last attempt`
  return `${pid === undefined ? 'a process of another account' : `process ${pid} (${name})`} has ${database} open`
}

export const listingSchema = z.object({
  service: z.string(),
  /** The directory of the running version on the host. */
  directory: z.string().optional(),
  /** Whether the service keeps files on its host. */
  hasData: z.boolean(),
  tasks: z.array(z.object({ number: z.int(), version: z.int(), program: z.string(), since: z.string() })),
  /** The holders for which an upgrade waits. */
  holders: z.array(holderSchema),
  /** In the response to `end`, whether the task was still running. */
  hasEnded: z.boolean().optional()
})
export type Listing = z.infer<typeof listingSchema>
