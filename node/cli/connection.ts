/** Helpers that connect commands to a fleet (SPEC C6). The real connections come from `node/client.ts`, and tests supply their own. */
import { Refusal } from '../../src/errors.ts'
import type { Trust } from '../../src/trust/trust.ts'
import type { Client, Credentials } from '../client.ts'
import type { PeerStatus } from '../operator/status.ts'

export type Connection = Pick<
  Client,
  | 'status'
  | 'history'
  | 'injectUpgrade'
  | 'injectStatement'
  | 'upgrade'
  | 'injectRoot'
  | 'trust'
  | 'signed'
  | 'lock'
  | 'call'
  | 'close'
>

export interface ConnectionOptions {
  root: string
  peer?: string[]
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
  // `--peer "$PEER"` with an unset variable gives an empty address.
  const named = (peers ?? []).filter((address) => address !== '')
  if (named.length === 0) {
    throw new Refusal('Usage', 'no peer to connect to: give --peer ADDRESS (or set UPSTART_PEER)', {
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
    reachable.map(async ({ peer, addresses }) => {
      const connection = await connect(
        root,
        addresses.map((address) => withPeer(address, peer))
      )
      const timeout = Promise.withResolvers<undefined>()
      const timer = setTimeout(() => timeout.resolve(undefined), ANSWER_TIMEOUT_MS)
      try {
        return await Promise.race([ask(connection), timeout.promise])
      } catch (error) {
        if (error instanceof Refusal) return undefined
        throw error
      } finally {
        clearTimeout(timer)
        await connection.close()
      }
    })
  )
  return results.filter((result) => result !== undefined)
}

/** Appends the peer ID to an address that lacks it. A connection needs the ID to authenticate the peer. */
export const withPeer = (address: string, peer: string): string =>
  address.includes('/p2p/') ? address : `${address}/p2p/${peer}`

/** Refuses a document that is valid only under an earlier root (SPEC T14). Every peer would reject it, so it is not sent at all. */
export function refuseLapsed(trust: Trust, kind: 'entry' | 'statement', bytes: Uint8Array): void {
  if (trust.covers(kind, bytes)) return
  throw new Refusal(
    'Lapsed',
    `the ${kind} is signed by keys of an earlier root, and root ${trust.root.version} does not vouch for it`,
    {
      fix: `${kind === 'entry' ? 'pack the upgrade' : 'make it'} again, and sign it with keys of root ${trust.root.version}`
    }
  )
}
