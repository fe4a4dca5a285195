/**
 * How `upstart adopt` and the peer of this host talk (SPEC Z3): by two files in the data directory, which need neither port nor
 * key. Each request may come twice, after a crash of either.
 */
import { randomUUID } from 'node:crypto'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { Refusal, receivedRefusal } from '../../../src/errors.ts'
import type { AdoptionOrder } from '../../../src/overlay/protocol/events.ts'
import type { Adoption } from '../../../src/overlay/rollout/adoptions.ts'
import { removeFile } from '../../files/removed-trees.ts'
import { asPeer, directoryOf, readJson, writeJson } from './adoption-directory.ts'

/**
 * Beyond the orders of the core:
 * - `look`: nothing changes;
 * - `check`: is refused if a listener of the class could not be opened once the service has ended;
 * - `try`: the class starts on the copy while the service runs; for a server only its `check` runs;
 * - `listen`: its listeners open as soon as the service has ended, and their requests wait;
 * - `vacate`: listeners that `stop` was to hold close, since the service starts.
 */
export type RequestedOrder = AdoptionOrder | 'look' | 'check' | 'try' | 'listen' | 'vacate'

export interface Request {
  id: string
  order: RequestedOrder
  discardFuture?: boolean
  /** For `stop`: the listeners stay open until `vacate`, and their requests wait for the service. Earlier commits close them. */
  holdsPorts?: boolean
  /** For `vacate` and `check`: where the service listens; null: it has no port. */
  port?: number | null
  /** For `check`: the peer first configures listeners for these addresses of `port` (SPEC Z16). Earlier releases ignore them. */
  addresses?: readonly string[]
  /** For `try`: where the service has its data. @default unknown */
  paths?: readonly string[]
  /** For `try`: the program may use the network, if the peer allows it to the class. */
  network?: boolean
}

/** A start of the class beside the service. */
export interface Trial {
  readonly state: 'running' | 'passed' | 'failed'
  readonly failure: string
}

/** What the peer adds about a class that is a server (SPEC X15). */
export interface ServerView {
  /** The `ports` of the recipe: the port of the peer, and the port of the server. */
  ports: [number, number][]
  /** Where the peer listens on them; empty means loopback. */
  addresses: readonly string[]
  memoryLimitMib: number | null
  /** Whether the `ready` hook passes. */
  isReady: boolean
  /** Whether the server has exited by itself recently. */
  hasCrashed: boolean
  /** Why it is not ready. */
  reason: string
}

/** An adopted class, as its peer sees it. */
export interface View {
  peer: string
  step: Adoption['step']
  /** Why the last installation failed; empty if it did not. */
  failure: string
  /** All but the data is there. */
  ready: boolean
  /** The object's process is started, and waits for the data. */
  prepared: boolean
  /** Why the object waits, or fails. */
  reason: string
  /** The version that has the data here; 0: none. */
  version: number
  serves: boolean
  /** Its processes or its listeners are about to change. */
  busy: boolean
  /** Directory with the data of the object, if it has any. */
  directory: string | null
  /** Where the data will lie once the class is installed; null: no installation has begun. */
  place?: string | null
  /** Other peers that host the class. */
  others: string[]
  /** The `--proxy` listeners of the class, as the flag has them, and why they are closed; empty if they are open. */
  listeners: { value: string; obstacle: string }[]
  /** The last trial start; null: none since the peer started. Undefined in peers of earlier commits, which know no trials. */
  trial?: Trial | null
  /** Whether its listeners are open until `vacate`. Undefined in peers of earlier commits. */
  isHeld?: boolean
  /** Whether the peer confines hosted code, so that a trial has no network. */
  isConfined?: boolean
  /** Whether an upgrade that the peer knows has the class. Undefined in peers of earlier releases. */
  isKnown?: boolean
  /** Whether the class serves HTTP, so that `check` can configure its listeners. Undefined in peers of earlier releases. */
  isHttp?: boolean
  /** Undefined if the class is not a server. */
  server?: ServerView | undefined
}

type Answer = { id: string } & ({ view: View } | { refusal: string })

/** Pause between two looks for an answer, and for a request while they come. Clients wait meanwhile. */
export const POLL_MS = 10
/** A supervisor may be starting the peer. */
const ANSWER_MS = 20_000

const requestFile = (data: string, name: string): string => join(directoryOf(data, name), 'request.json')
const answerFile = (data: string, name: string): string => join(directoryOf(data, name), 'answer.json')

/** A power cut may leave an empty file, whose sender has ended with it. */
function received<T>(file: string): T | undefined {
  try {
    return readJson<T>(file)
  } catch (error) {
    if (error instanceof SyntaxError) return undefined
    throw error
  }
}

/** @throws Refusal `Usage` if the peer refuses, `Unreachable` if it does not answer */
export async function askPeer(
  data: string,
  name: string,
  request: Omit<Request, 'id'>,
  answerMs = ANSWER_MS
): Promise<View> {
  const id = randomUUID()
  asPeer(data, (at) => writeJson(requestFile(at, name), { ...request, id }, false))
  for (const end = performance.now() + answerMs; performance.now() < end; await pause(POLL_MS)) {
    const answer = asPeer(data, (at) => received<Answer>(answerFile(at, name)))
    if (answer?.id !== id) continue
    if ('refusal' in answer) throw receivedRefusal('Usage', answer.refusal)
    return answer.view
  }
  asPeer(data, (at) => removeFile(requestFile(at, name)))
  throw new Refusal('Unreachable', `the peer of ${data} does not answer`, { fix: 'start it, and repeat the command' })
}

/**
 * The peer's side: answers the request that waits. Both files stay, so that a peer that is killed before it has answered does so in its
 * next life. Returns false if nothing waits.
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
      if (error instanceof Refusal) return { id, refusal: error.message }
      throw error
    }
  )
  writeJson(answerFile(data, name), answered, false)
  return true
}
