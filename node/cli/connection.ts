/** Helpers that connect commands to a fleet. The real connections come from `node/client.ts`, and tests supply their own. */

import { Refusal, toRefusal } from '../../src/errors.ts'
import type { CommandKind } from '../../src/trust/signed-metadata.ts'
import { refusalByNewestRoot, type Trust } from '../../src/trust/trust.ts'
import type { Client, Credentials } from '../client.ts'
import type { Control } from '../peer/network/operator-protocol.ts'
import { within } from '../peer/process-protocol/deadlines.ts'
import type { PeerStatus, Status } from '../peer/status/report/status.ts'
import { readRoot } from './options.ts'

export type Connection = Pick<
  Client,
  | 'status'
  | 'history'
  | 'keptData'
  | 'injectUpgrade'
  | 'injectStatement'
  | 'injectAcceptance'
  | 'injectDirective'
  | 'upgrade'
  | 'injectRoot'
  | 'trust'
  | 'signed'
  | 'lock'
  | 'testNotification'
  | 'call'
  | 'close'
> &
  Partial<Pick<Client, 'strayFiles' | 'untilChanged'>>

export interface ConnectionOptions {
  root: string
  peer?: readonly string[] | undefined
}

export type Connect = (
  rootBytes: Uint8Array,
  peers: readonly string[],
  credentials?: Credentials
) => Promise<Connection>

/** Runs `use` with a connection, and closes it afterwards. */
export async function connected<Result>(
  connect: Connect,
  rootBytes: Uint8Array,
  peers: readonly string[] | undefined,
  use: (connection: Connection) => Promise<Result>
): Promise<Result> {
  // `--peer "$PEER"` produces an empty address if the variable is unset.
  const named = (peers ?? []).filter((address) => address !== '')
  if (named.length === 0) {
    throw new Refusal('Usage', 'no peer to connect to: pass --peer ADDRESS (or set UPSTART_PEER)', {
      fix: '"upstart-peer" prints its addresses when it starts'
    })
  }
  const connection = await connect(rootBytes, named)
  try {
    return await use(connection)
  } finally {
    await connection.close()
  }
}

/** Runs `use` with a connection to the fleet that `--root` and `--peer` select. */
export const withConnection = async <Result>(
  connect: Connect,
  { root, peer }: ConnectionOptions,
  use: (connection: Connection) => Promise<Result>
): Promise<Result> => await connected(connect, await readRoot(root), peer, use)

/**
 * Returns connections that ask for the abridged status by default.
 * @param isEnough whether a status with gaps has the versions that the command needs. Otherwise the whole status is fetched.
 */
export function withAbridgedStatus(connect: Connect, isEnough: (status: Status) => boolean = () => true): Connect {
  return async (...target) => {
    const connection = await connect(...target)
    const status: Connection['status'] = async (request = { abridged: true }) => {
      const found = await connection.status(request)
      return found.omittedVersions === undefined || isEnough(found)
        ? found
        : await connection.status({ abridged: false })
    }
    return new Proxy(connection, {
      get: (own, name) => (name === 'status' ? status : Reflect.get(own, name)?.bind(own))
    })
  }
}

export const fetchStatus = (connect: Connect, options: ConnectionOptions): Promise<Status> =>
  withConnection(connect, options, (connection) => connection.status())

/** Returns whether both a root and a peer were specified. It is used by commands that can also work offline. */
export const canConnect = (options: Partial<ConnectionOptions>): options is ConnectionOptions =>
  options.root !== undefined && options.peer?.some((address) => address !== '') === true

/** A handler for a promise's `catch` that returns an `Unreachable` refusal as a value, and rethrows any other error. */
export function toUnreachable(error: unknown): Refusal {
  if (error instanceof Refusal && error.code === 'Unreachable') return error
  throw error
}

/** The maximum number of peers that `askEach` queries. */
const MAX_ASKED = 8
/** How long each peer has to respond. */
const ANSWER_TIMEOUT_MS = 5_000

type Contact = Pick<PeerStatus, 'peer' | 'addresses'>

/**
 * Runs `ask` concurrently against the first `MAX_ASKED` peers that have an address. Returns the results in the same order, and
 * omits peers that fail or time out.
 */
export async function askEach<Result>(
  connect: Connect,
  root: Uint8Array,
  peers: readonly Contact[],
  ask: (connection: Connection) => Promise<Result>
): Promise<Result[]> {
  const reachable = peers.filter(({ addresses }) => addresses.length > 0).slice(0, MAX_ASKED)
  const results = await Promise.all(
    reachable.map((peer) =>
      connected(connect, root, dialAddresses(peer), (connection) =>
        within(ask(connection), ANSWER_TIMEOUT_MS, () => new Refusal('Unreachable', 'the peer did not respond')).catch(
          toRefusal
        )
      )
    )
  )
  return results.filter((result): result is Awaited<Result> => !(result instanceof Refusal))
}

/** Runs `ask` on a connection to this very peer, through which no other peer forwards. `client` is the id of the connection's own end. */
export async function askDirectly<Result>(
  { fleet, peers }: Status,
  peer: string,
  options: ConnectionOptions,
  ask: (control: Control, client: string) => Promise<Result>
): Promise<Result> {
  const announced = peers.filter((one) => one.peer === peer).flatMap(dialAddresses)
  const given = options.peer?.filter((address) => address.endsWith(`/p2p/${peer}`)) ?? []
  const { openControl } = await import('../peer/network/operator-protocol.ts')
  const { wires, close } = await (await import('../client.ts')).openWires(fleet)
  try {
    return await ask(await openControl(wires, peer, [...new Set([...given, ...announced])]), wires.peer)
  } finally {
    await close()
  }
}

/** Returns the addresses of a peer, each ending in the peer's ID. A connection needs the ID to authenticate the peer. */
export const dialAddresses = ({ peer, addresses }: Contact): string[] =>
  addresses.map((address) => (address.includes('/p2p/') ? address : `${address}/p2p/${peer}`))

export const openAnnexDocument = (trust: Trust, kind: 'acceptance' | 'directive', bytes: Uint8Array) =>
  trust[kind === 'acceptance' ? 'openAcceptance' : 'openDirective'](new TextDecoder().decode(bytes))

/** The method of a connection that sends each kind of command. */
export const INJECTORS = {
  statement: 'injectStatement',
  acceptance: 'injectAcceptance',
  directive: 'injectDirective'
} as const satisfies Record<CommandKind, keyof Connection>

/**
 * Refuses a document that is valid only under an earlier root (SPEC T14). Every peer would reject it, so it is not sent at all.
 * @throws Refusal UnderThreshold if its keys still have their role and only further signatures are missing, and otherwise Lapsed
 */
export function refuseLapsed(trust: Trust, kind: 'entry' | CommandKind, bytes: Uint8Array): void {
  const isBroadcast = kind === 'entry' || kind === 'statement'
  if (isBroadcast ? trust.covers(kind, bytes) : !openAnnexDocument(trust, kind, bytes).isLapsed) return
  const refusal = refusalByNewestRoot(trust, kind, bytes)
  if (refusal?.code === 'UnderThreshold') throw refusal
  throw new Refusal(
    'Lapsed',
    `the ${kind} is signed by keys of an earlier root, and root ${trust.root.version} does not vouch for it`,
    {
      fix: `${kind === 'entry' ? 'pack the upgrade' : `create the ${kind}`} again, and sign it with keys from root ${trust.root.version}`
    }
  )
}

/** @throws Refusal if peers with these roots would refuse the document */
export function checkDocument(trust: Trust, kind: CommandKind, bytes: Uint8Array): void {
  if (kind === 'statement') trust.openStatement(bytes)
  refuseLapsed(trust, kind, bytes)
}
