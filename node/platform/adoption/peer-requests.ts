/**
 * The protocol between `upstart adopt` and the local peer (SPEC Z3). It uses a request file and a response file in the data
 * directory, so it needs no port or key. A request may be delivered twice if either side crashes.
 */
import { randomUUID } from 'node:crypto'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { hasCode } from '../../../src/error-codes.ts'
import { Refusal, receivedRefusal } from '../../../src/errors.ts'
import type { AdoptionOrder } from '../../../src/overlay/protocol/events.ts'
import type { Adoption } from '../../../src/overlay/rollout/objects/adoptions.ts'
import { removeFile } from '../../base/files/removed-trees.ts'
import { causeOf, type Problem, problemsFile } from '../../peer/config/setting-problems.ts'
import { asPeer, directoryOf, readJson, writeJson } from '../../peer/store/adoption-directory.ts'

/**
 * The core's adoption commands, plus the following:
 * - `look` only returns the current view.
 * - `describe` adds the `data` of an application to the view.
 * - `check` fails if a listener of the class could not be opened after the service stops.
 * - `try` starts the class on the copy while the service is running. For a server, only its `check` hook runs.
 * - `listen` opens the listeners as soon as the service has stopped, and holds their requests.
 * - `vacate` closes the listeners that `stop` kept open, so that the service can start.
 */
export type RequestedOrder = AdoptionOrder | 'look' | 'describe' | 'check' | 'try' | 'listen' | 'vacate'

export interface Request {
  id: string
  order: RequestedOrder
  discardFuture?: boolean
  /** For `stop`, whether to keep the listeners open until `vacate` and hold their requests for the service. */
  holdsPorts?: boolean
  /** For `vacate` and `check`, the port of the service, or null if it has none. */
  port?: number | null
  /** For `check`, the addresses on which the peer should first configure listeners for `port`. */
  addresses?: readonly string[]
  /** For `try`, the paths of the service's data, if known. */
  paths?: readonly string[]
  /** For `try`, whether the program may use the network, provided that the peer allows the class network access. */
  network?: boolean
}

/** A trial start of the class while the service is still running. */
export interface Trial {
  readonly state: 'running' | 'passed' | 'failed'
  readonly failure: string
  /** How long the class took to install itself on the data and to become healthy. */
  readonly startMs?: number | undefined
}

/** The additional information that the peer reports for a server. */
export interface ServerView {
  /** The recipe's `ports`, as pairs of the peer's port and the server's port. */
  ports: [number, number][]
  /** The addresses on which the peer listens on those ports. An empty list means loopback. */
  addresses: readonly string[]
  memoryLimitMib: number | null
  /** Whether the `ready` hook passes. */
  isReady: boolean
  /** Whether the server has recently exited without being asked to. */
  hasCrashed: boolean
  /** The reason why the server is not ready. */
  reason: string
}

/** The peer's view of a class that is being adopted. */
export interface View {
  peer: string
  step: Adoption['step']
  /** Why the last installation failed, or an empty string if it did not fail. */
  failure: string
  /** Whether the peer has everything it needs apart from the data. */
  ready: boolean
  /** Whether the object's process has started and is waiting for the data. */
  prepared: boolean
  /** Why the object is waiting or failing. */
  reason: string
  /** The version that owns the data on this peer, or 0 if there is none. */
  version: number
  serves: boolean
  /** Whether the object's processes or listeners are about to change. */
  busy: boolean
  /** The directory that holds the object's data, or null if it has none. */
  directory: string | null
  /** The directory that will hold the data once the class is installed, or null if no installation has begun. */
  place?: string | null
  /** Other peers that host the class. */
  others: string[]
  /**
   * The `--proxy` listeners of the class. `value` is the flag's value, and `obstacle` says why the listener is closed, or is
   * undefined if it is open.
   */
  listeners: { value: string; obstacle: string | undefined }[]
  /** The last trial start, or null if there has been none since the peer started. */
  trial: Trial | null
  /** Whether the listeners stay open until `vacate`. */
  isHeld: boolean
  /** Whether the peer sandboxes hosted code, so that a trial has no network access. */
  isConfined: boolean
  /** Whether the class appears in any upgrade that the peer knows. */
  isKnown: boolean
  /** Whether the class serves HTTP, so that `check` can configure its listeners. */
  isHttp: boolean
  /** Whether `describe` may find an application. */
  mayBeApplication: boolean
  /** For `describe`, the entries of an application's `data`, once the peer has its code. A slash marks a directory. */
  data?: readonly string[] | undefined
  /** The names that a listener on loopback accepts besides localhost. */
  hostNames: readonly string[]
  /** Undefined if the class is not a server. */
  server?: ServerView | undefined
}

/** A peer of release 0.12.0 sends an empty `obstacle` for an open listener. */
const decodeView = (sent: View): View => ({
  ...sent,
  listeners: sent.listeners.map(({ value, obstacle }) => ({ value, obstacle: obstacle || undefined }))
})

type Answer = { id: string } & ({ view: View } | { refusal: string })

/** The polling interval for responses, and for requests while a command is active. It is short because clients wait in the meantime. */
export const POLL_MS = 10
/** The response timeout is long, because a supervisor may still be starting the peer. */
const ANSWER_MS = 20_000
/** A longer gap between two polls means that the command itself did not run, for example because its host was suspended. */
const MAX_GAP_MS = 1_000
const MAX_QUOTED_PROBLEMS = 3

const requestFile = (data: string, name: string): string => join(directoryOf(data, name), 'request.json')
const answerFile = (data: string, name: string): string => join(directoryOf(data, name), 'answer.json')

/**
 * Reads a request or a response. An unparsable file is ignored: a power failure can leave the file empty, and in that case its
 * sender is no longer running anyway.
 */
function received<T>(file: string): T | undefined {
  try {
    return readJson<T>(file)
  } catch (error) {
    if (error instanceof SyntaxError) return undefined
    throw error
  }
}

/** Creates the error for a peer that does not respond. It quotes the problems that the peer recorded last, which often say why. */
function unresponsive(data: string): Refusal {
  const { problems = [] } = asPeer(data, (at) => received<{ problems?: Problem[] }>(problemsFile(at))) ?? {}
  // The problems of `--adopt` only describe the adoption that is in progress.
  const causes = problems.filter(({ grade, source }) => grade === 'bad' && source !== '--adopt').map(causeOf)
  const reported = causes.length === 0 ? '' : ` (it last reported: ${causes.slice(0, MAX_QUOTED_PROBLEMS).join('. ')})`
  return new Refusal('Unreachable', `the peer of ${data} is not responding${reported}`, {
    fix: 'start the peer, then run the command again'
  })
}

/** Sends a request and waits for the response. @throws Refusal `Usage` if the peer refuses, or `Unreachable` if it does not respond */
export async function askPeer(
  data: string,
  name: string,
  request: Omit<Request, 'id'>,
  answerMs = ANSWER_MS
): Promise<View> {
  const id = randomUUID()
  asPeer(data, (at) => writeJson(requestFile(at, name), { ...request, id }, false))
  for (let waitedMs = 0; ;) {
    const answer = asPeer(data, (at) => received<Answer>(answerFile(at, name)))
    if (answer?.id === id) {
      if ('refusal' in answer) throw receivedRefusal('Usage', answer.refusal)
      return decodeView(answer.view)
    }
    if (waitedMs >= answerMs) break
    const polledAt = performance.now()
    await pause(POLL_MS)
    waitedMs += Math.min(performance.now() - polledAt, MAX_GAP_MS)
  }
  asPeer(data, (at) => removeFile(requestFile(at, name)))
  throw unresponsive(data)
}

/**
 * Handles the pending request on the peer's side, and returns false if there is none. Neither file is deleted, so a peer that
 * is killed or stopped before responding handles the request after its restart.
 * @throws any error of `answer` that is not a refusal of the request. The request then stays pending.
 */
export async function answerRequest(
  data: string,
  name: string,
  answer: (request: Request) => Promise<View>
): Promise<boolean> {
  const file = requestFile(data, name)
  const request = received<Request>(file)
  if (request === undefined || received<Answer>(answerFile(data, name))?.id === request.id) return false
  const { id } = request
  const answered: Answer = await answer(request).then(
    (view) => ({ id, view }),
    (error: unknown) => {
      // A peer that is stopping fails with `Unreachable`, which says nothing about the request.
      if (error instanceof Refusal && !hasCode(error, 'Unreachable')) return { id, refusal: error.message }
      throw error
    }
  )
  writeJson(answerFile(data, name), answered, false)
  return true
}
