/**
 * The files through which a command on the peer's host takes a turn (SPEC X24). They are in the data directory, so the command
 * needs no key and no port, and can end its work while the peer is down.
 *
 * The command holds a lock, writes its request, and removes the request when its work is done. The peer reports the state of its
 * turn. Neither file is part of a backup, and a request is void after a reboot.
 */
import { existsSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { z } from 'zod'
import { type LocalRequest, type LocalTurnState, MAX_TURN_TEXT } from '../../../src/overlay/protocol/turn.ts'
import { removeFile } from '../../base/files/removed-trees.ts'
import { bootId } from '../../base/os/processes.ts'
import { asPeer, readJson, writeJson } from '../../peer/store/adoption-directory.ts'
import { TURN_FILES, tryLock } from '../../peer/store/data-directory.ts'

export interface RequestFile extends LocalRequest {
  /** The `readBootIdentity` of the boot in which the request was made. */
  readonly boot: string
  /** The process that made the request, and its start time. Its descendants share the turn. */
  readonly pid: number
  readonly started: string | null
}

const requestSchema = z.object({
  id: z.string().min(1).max(64),
  purpose: z.enum(['maintenance', 'reboot', 'backup']),
  note: z.string().max(MAX_TURN_TEXT),
  isPeerOnly: z.boolean().optional(),
  done: z.array(z.string()).optional(),
  unlessLeader: z.boolean(),
  isForced: z.boolean(),
  boot: z.string(),
  pid: z.int(),
  started: z.string().nullable()
})

export interface TurnReport extends Partial<LocalTurnState> {
  /** The id of the request that the peer has read. */
  readonly seen?: string | undefined
  /** The peer has left its fleet, so it runs nothing. */
  readonly isAway?: boolean
  /** During a turn, the object that has crashed most often in a row. */
  readonly crashing?: { object: string; crashes: number } | undefined
}

/** systemd creates this file when it runs in a container. */
const CONTAINER = '/run/systemd/container'

/**
 * Returns a value that changes whenever the host boots. In a system container, a unit may see the boot id of the outer kernel,
 * which a reboot of the container does not change. The creation time of `/run` is used there instead.
 */
export function readBootIdentity(): string {
  if (process.platform !== 'linux') return ''
  if (!existsSync(CONTAINER)) return bootId()
  return `container ${statSync('/run').birthtimeMs || statSync(CONTAINER).mtimeMs}`
}

/** A power failure can leave a file empty, because the files are not synced. Such a file counts as absent. */
function read(data: string, name: string): unknown {
  try {
    return asPeer(data, (at) => readJson(join(at, name)))
  } catch (error) {
    if (error instanceof SyntaxError) return undefined
    throw error
  }
}

/** Returns the request, unless there is none or the host has rebooted since it was made. */
export function readRequest(data: string): RequestFile | undefined {
  const request = requestSchema.safeParse(read(data, TURN_FILES.request)).data
  return request?.boot === readBootIdentity() ? request : undefined
}

export const writeRequest = (data: string, request: RequestFile): void =>
  asPeer(data, (at) => writeJson(join(at, TURN_FILES.request), request, false))

export const removeRequest = (data: string): void => asPeer(data, (at) => removeFile(join(at, TURN_FILES.request)))

export const readTurnReport = (data: string): TurnReport | undefined =>
  read(data, TURN_FILES.report) as TurnReport | undefined

export const hasReportFile = (data: string): boolean => existsSync(join(data, TURN_FILES.report))

/** Takes the lock that admits one command at a time. Returns undefined if another process holds it. */
export const tryTurnLock = (data: string): { close(): void } | undefined =>
  tryLock(join(data, TURN_FILES.lock), statSync(data), data)
