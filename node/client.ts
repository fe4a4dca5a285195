/**
 * A client for programs that use a fleet without being a peer. It opens no port, uses a temporary key, and
 * identifies the fleet by its root.json. It starts with the given addresses, and discovers other peers from the status of the
 * first peer that responds.
 */

import { createHash } from 'node:crypto'
import { performance } from 'node:perf_hooks'
import { z } from 'zod'
import { CallError, Refusal } from '../src/errors.ts'
import { shortPeer } from '../src/format.ts'
import { hashSchema, peerIdSchema } from '../src/names.ts'
import type { Candidate } from '../src/overlay/routing/directory.ts'
import { StatusDirectory } from '../src/overlay/routing/status-directory.ts'
import { option, step, upstart } from '../src/remedy.ts'
import type { Roster, Rosters } from '../src/statements/statement-set.ts'
import { isTooOld, OldStatusRefusal } from '../src/supported-releases.ts'
import { parseEntry } from '../src/trust/signed-metadata.ts'
import { MAX_TICKET_BYTES } from '../src/trust/ticket.ts'
import { MAX_ROOTS_BYTES, openTrust, type Trust } from '../src/trust/trust.ts'
import { validated } from '../src/validation.ts'
import type { CallRequest, CallTarget, Declared, Value } from '../src/versions/author-api.ts'
import { calledObject } from '../src/versions/called-object.ts'
import { type Address, toAddressString, type WithPeerId } from './base/encoding/libp2p-values.ts'
import { readBounded } from './base/files/bounded-file.ts'
import type { UpgradeFile } from './peer/bundles/upgrade-file.ts'
import { type Calls, createCalls } from './peer/calls/connections.ts'
import { Declarations } from './peer/calls/declarations.ts'
import { type CallCount, Router } from './peer/calls/router.ts'
import { readSeed } from './peer/keys/operator-keys.ts'
import { createPeerKey, localSeed, readPeerKey } from './peer/keys/peer-key.ts'
import { peerOfAddress } from './peer/network/addresses.ts'
import type { Wires } from './peer/network/network.ts'
import {
  type Control,
  isBusy,
  type LockChange,
  type NotificationTest,
  openControl,
  type SignedItem
} from './peer/network/operator-protocol.ts'
import { createNode, Libp2pTransport } from './peer/network/transport.ts'
import { protocolOf } from './peer/network/wire.ts'
import { type KeptData, keptDataSchema } from './peer/status/applications/kept-copies.ts'
import type { History } from './peer/status/report/history.ts'
import type { PeerStatus, Status, StatusRequest } from './peer/status/report/status.ts'
import type { PageReader } from './peer/status/report/whole-log.ts'

export interface ClientInit {
  /** The contents or the path of the fleet's root.json. */
  root: Uint8Array | string
  /** The addresses of one or more peers, each ending in /p2p/⟨peer⟩. */
  peers: readonly Address[]
  /** The credentials for a private fleet (SPEC A7). */
  credentials?: Credentials | undefined
}

export interface Credentials {
  /** The contents or the path of the signed ticket. With empty contents, `key` is the `peer.key` of the peer on this host. */
  ticket: Uint8Array | string
  /** The path of the private key that belongs to the ticket. */
  key: string
}

/** A signed upgrade whose bundle can be read piece by piece. */
export type UpgradeParts = Pick<UpgradeFile, 'envelope' | 'piece'>

export interface Client {
  /** Calls a method of the class and version that this program was written for. Rejects with CallError. */
  call(request: WithPeerId<CallRequest>): Promise<Value>
  /**
   * Returns a typed proxy whose methods use `call`. Pass the class as the type argument, such as `typeof Seats`. Proxies are
   * cheap, so create one for each target, call id or timeout.
   * @param version the version that this program was written for
   */
  object<Class = any>(className: string, version: number, target?: WithPeerId<CallTarget>): Declared<Class>
  /** Returns the status of the first peer that responds. */
  status(request?: StatusRequest): Promise<Status>
  /** Returns the history of the first peer that responds. */
  history(): Promise<History>
  /**
   * Describes the data of a service that the first responding peer keeps from before the versions after `version`, and what has
   * been written since. Returns null if the peer keeps none.
   */
  keptData(object: string, version: number): Promise<KeptData | null>
  /**
   * Returns the files that a running application has written on the first responding peer, and that a release with these `data` and
   * `scratch` would drop.
   * @throws Refusal if the peer cannot tell
   */
  strayFiles(
    object: string,
    rules: { data: string[]; scratch: string[] }
  ): Promise<{
    files: { path: string; bytes: number }[]
    notDirectories?: string[] | undefined
    problem?: string | undefined
    fix?: string | undefined
  }>
  /** Resolves when a roll-out or a peer has changed since the last `status`, and after at most `ms` or five seconds. */
  untilChanged(ms: number): Promise<void>
  /**
   * Sends an upgrade to one peer, with the pieces that the peer lacks. Resolves when the peer has stored the upgrade durably.
   * @param file the path or contents of a signed upgrade file, or the result of `upgrade`
   * @throws Refusal `Malformed` or `WrongBundle` if the file is damaged. Nothing is sent in that case.
   */
  injectUpgrade(
    file: string | Uint8Array | UpgradeParts,
    progress?: (done: number, of: number) => void
  ): Promise<string>
  /** Fetches an upgrade by the hash of its entry, and verifies its pieces. */
  upgrade(hash: string): Promise<UpgradeParts>
  injectStatement(bytes: Uint8Array): Promise<string>
  /** Sends a document that `upstart accept --only` has signed. */
  injectAcceptance(bytes: Uint8Array): Promise<string>
  /** Sends a signed directive, such as the removal of a service. */
  injectDirective(bytes: Uint8Array): Promise<string>
  injectRoot(bytes: Uint8Array): Promise<string>
  /** Returns the keys that the fleet currently trusts. It starts from the given root and applies any newer roots that a peer has. */
  trust(): Promise<Trust>
  /** Returns the peer's upgrade log entries and statements, with the keys that signed them. */
  signed(): Promise<SignedItem[]>
  /** Locks the upgrades of a peer, or releases the lock if `change` is null. It is meant for programs on the peer's host. */
  lock(token: string, name: string, change: LockChange | null): Promise<string>
  /** Makes the peer send a test notification. In an open fleet, this needs the same token as `lock`. */
  testNotification(token: string | null): Promise<NotificationTest>
  /** Returns the number of calls by class, version, method and outcome. */
  counts(): CallCount[]
  /** Returns the number of attempts that were refused without being executed, and then retried. */
  refusals(): number
  close(): Promise<void>
}

/** The maximum age of the cached rosters. A roster never changes, but it can become disputed if a conflicting statement appears. */
const ROSTERS_STALE_MS = 60_000
/** The maximum age of the cached rosters while a call is waiting for an unknown roster. */
const UNKNOWN_ROSTER_STALE_MS = 1_000
/** The number of pieces that are sent concurrently, so that the network and the peer's disk work in parallel. */
const PIECES_IN_FLIGHT = 4

/** Validates only the fields that this client uses. Other fields are passed on unchanged. */
const statusSchema = z.looseObject({
  fleet: hashSchema,
  peer: peerIdSchema,
  objects: z.record(z.string(), z.looseObject({ className: z.string() })),
  peers: z.array(
    z.looseObject({
      peer: peerIdSchema,
      group: z.string().nullable(),
      addresses: z.array(z.string()),
      objects: z.record(z.string(), z.looseObject({ lowest: z.number(), highest: z.number(), serving: z.boolean() }))
    })
  )
})

const historySchema = z.looseObject({ peer: peerIdSchema, items: z.array(z.looseObject({ kind: z.string() })) })

/** Creates a client, which connects on first use. @throws Refusal `Usage` if an address is invalid */
export async function createClient(init: ClientInit): Promise<Client> {
  const root = typeof init.root === 'string' ? await readBounded(init.root, MAX_ROOTS_BYTES, PASS_ROOT) : init.root
  const trust = openTrust(root)
  const seeds = Map.groupBy(init.peers.map(toAddressString), (address) => peerOfAddress(address))
  if (seeds.size === 0)
    throw new Refusal('Usage', 'there is no peer to connect to; pass the address of at least one peer')
  const credentials = await readCredentials(init.credentials)
  const { wires, close } = await openWires(trust.fleet, credentials?.seed)
  return new LightClient(wires, seeds, trust, credentials?.ticket, close)
}

/** Opens a transport that only makes outgoing connections. @param seed the private key. A temporary key is used by default. */
export async function openWires(
  fleet: string,
  seed?: Uint8Array
): Promise<{ wires: Wires; close(): Promise<void> } & AsyncDisposable> {
  const transport = new Libp2pTransport(await createNode({ key: await createPeerKey(seed), listen: [] }, () => false))
  const close = () => transport.close()
  return { wires: wiresOf(fleet, transport), close, [Symbol.asyncDispose]: close }
}

const PASS_ROOT = 'pass the root.json of the fleet'
const PASS_TICKET = [
  option('repair', null, step("pass the file that contains an operator's ticket")),
  option('repair', 'if you have no ticket', step('create one', upstart`admit KEYFILE.pub --operator`))
]

async function readCredentials(
  credentials: Credentials | undefined
): Promise<{ ticket: string; seed: Uint8Array } | undefined> {
  if (credentials === undefined) return undefined
  const { ticket } = credentials
  if (ticket instanceof Uint8Array && ticket.length === 0)
    return { ticket: '', seed: localSeed((await readPeerKey(credentials.key)).seed) }
  const bytes = typeof ticket === 'string' ? await readBounded(ticket, MAX_TICKET_BYTES, PASS_TICKET) : ticket
  return { ticket: new TextDecoder().decode(bytes), seed: await readSeed(credentials.key) }
}

function wiresOf(fleet: string, transport: Libp2pTransport): Wires {
  return {
    peer: transport.peer,
    fleet,
    reachable: (peer) => transport.connected(peer),
    serve: async (name) => {
      throw new Error(`a client cannot serve ${name}`)
    },
    wire: async (peer, addresses, name, signal) => {
      await transport.dial(peer, addresses, signal)
      const wire = await transport.open(peer, protocolOf(fleet, name), signal)
      if (wire !== undefined) return wire
      throw new Refusal('WrongFleet', `peer ${peer} does not belong to fleet ${fleet.slice(0, 16)}`, {
        fix: "use the root.json of that peer's fleet"
      })
    }
  }
}

const isNotAdmitted = (error: unknown): error is Refusal => error instanceof Refusal && error.code === 'NotAdmitted'

/**
 * Routes calls using a cached status and cached rosters, which it refreshes in the background. At most one status request and
 * one roster request are in flight. Administrative requests share one control connection, which is reopened when it closes.
 */
class LightClient implements Client {
  readonly #wires: Wires
  readonly #calls: Calls
  readonly #router: Router
  readonly #directory: StatusDirectory
  readonly #seeds: ReadonlyMap<string, string[]>
  readonly #ticket: string | undefined
  readonly #end: () => Promise<void>
  readonly #declarations = new Declarations({
    hashOf: (version) => this.#status?.log?.find((one) => one.version === version)?.hash,
    fetch: async (hash) => (await this.upgrade(hash)).envelope.content
  })
  #trust: Trust
  #control: Control | undefined
  #status: Status | undefined
  /** The peers of the last status, which are tried if no configured peer responds. */
  #fallbacks: readonly PeerStatus[] = []
  #requestedStatus: Promise<Status> | undefined
  /** The error from the last failed status request. */
  #refusal: unknown
  /** The rosters by group. They are not fetched until a call needs them. */
  #rosters: ReadonlyMap<string, Rosters> | undefined
  #rostersAt = Number.NEGATIVE_INFINITY
  #requestedRosters: Promise<void> | undefined

  constructor(
    wires: Wires,
    seeds: ReadonlyMap<string, string[]>,
    trust: Trust,
    ticket: string | undefined,
    end: () => Promise<void>
  ) {
    this.#trust = trust
    this.#ticket = ticket
    this.#wires = wires
    this.#calls = createCalls({ wires, ticket: () => ticket })
    this.#seeds = seeds
    this.#end = end
    const refresh = (): void => void this.#refreshStatus()
    const directory = new StatusDirectory({ seeds, now: () => performance.now(), refresh })
    this.#directory = directory
    this.#router = new Router({
      self: null,
      calls: this.#calls,
      reachable: (peer) => wires.reachable(peer),
      candidates: (className, version, to) => this.#candidates(className, version, to),
      peersNamed: (name) => directory.peersNamed(name),
      declaration: (call) => this.#declarations.find(call),
      roster: (group, number) => this.#roster(group, number),
      absence: (className, version) => directory.absence(className, version),
      isNonHost: (...asked) => directory.isNonHost(...asked),
      isRemoved: (className, version) => directory.isRemoved(className, version)
    })
  }

  call(request: WithPeerId<CallRequest>): Promise<Value> {
    const { to } = request
    const needsRosters = typeof to === 'object' && 'group' in to && to.roster !== undefined
    // Only the first call waits for the status or the rosters. Later calls use the cached values while those are refreshed.
    if (this.#status !== undefined && (!needsRosters || this.#rosters !== undefined)) return this.#route(request)
    const requested = [this.#refreshStatus(), ...(needsRosters ? [this.#refreshRosters()] : [])]
    return Promise.all(requested).then(() => this.#route(request))
  }

  #route(request: WithPeerId<CallRequest>): Promise<Value> {
    this.#declarations.prefetch(request.version)
    return this.#router.call(request)
  }

  object<Class = any>(className: string, version: number, target: WithPeerId<CallTarget> = {}): Declared<Class> {
    return calledObject((method, args) =>
      this.call({ ...target, class: className, version, method, args })
    ) as Declared<Class>
  }

  async status({ abridged = false }: StatusRequest = {}): Promise<Status> {
    // Calls may name any version, so an abridged status is not kept for routing them.
    if (abridged) return await this.#readStatus(await this.#ask((control) => control.abridgedStatus()))
    this.#requestedStatus ??= this.#requestStatus().finally(() => {
      this.#requestedStatus = undefined
    })
    return await this.#requestedStatus
  }

  async history(): Promise<History> {
    const history = historySchema.safeParse(await this.#ask((control) => control.history()))
    if (!history.success)
      throw new Refusal('Malformed', "cannot parse the peer's history", {
        fix: 'use the same release of upstart as the peer'
      })
    return history.data as unknown as History
  }

  async keptData(object: string, version: number): Promise<KeptData | null> {
    const kept = await this.#ask((control) => control.keptData(object, version))
    return validated(keptDataSchema.nullable(), kept, 'kept data', 'use the same release of upstart as the peer')
  }

  strayFiles(...args: Parameters<Client['strayFiles']>): ReturnType<Client['strayFiles']> {
    return this.#ask((control) => control.strayFiles(...args))
  }

  untilChanged(ms: number): Promise<void> {
    return this.#ask((control) => control.untilChanged(ms))
  }

  async injectUpgrade(
    file: string | Uint8Array | UpgradeParts,
    progress: (done: number, of: number) => void = () => undefined
  ): Promise<string> {
    if (typeof file !== 'string' && !(file instanceof Uint8Array))
      return await this.#ask((control) => this.#sendUpgrade(control, file, progress))
    // Imported lazily, because most programs never inject an upgrade.
    const { openUpgradeFile } = await import('./peer/bundles/upgrade-file.ts')
    await using opened = await openUpgradeFile(file)
    await opened.verify()
    return await this.#ask((control) => this.#sendUpgrade(control, opened, progress))
  }

  async #sendUpgrade(
    control: Control,
    file: UpgradeParts,
    progress: (done: number, of: number) => void
  ): Promise<string> {
    const { bytes, content } = file.envelope
    const first = await control.injectEntry(bytes)
    if ('accepted' in first) return first.accepted
    const left = first.need.values()
    let done = 0
    progress(done, first.need.length)
    const send = async (): Promise<void> => {
      for (const index of left) {
        await control.injectPiece(content.bundle.sha256, index, await file.piece(index))
        done += 1
        progress(done, first.need.length)
      }
    }
    await Promise.all(Array.from({ length: PIECES_IN_FLIGHT }, send))
    const last = await control.injectEntry(bytes)
    if ('accepted' in last) return last.accepted
    throw new Refusal('WrongBundle', `the peer still lacks ${last.need.length} pieces of the bundle`, {
      fix: 'inject the upgrade again'
    })
  }

  async upgrade(hash: string): Promise<UpgradeParts> {
    const envelope = parseEntry(await this.#ask((control) => control.entry(hash)))
    if (envelope.hash !== hash)
      throw new Refusal('Malformed', `the peer sent entry ${envelope.hash} instead of ${hash}`, {
        fix: 'ask another peer'
      })
    const { sha256, pieces } = envelope.content.bundle
    return {
      envelope,
      piece: async (index) => {
        const bytes = await this.#ask((control) => control.piece(sha256, index))
        if (createHash('sha256').update(bytes).digest('hex') === pieces[index]) return bytes
        throw new Refusal('WrongBundle', `the peer sent a damaged copy of piece ${index} of the bundle`, {
          fix: 'ask another peer'
        })
      }
    }
  }

  async injectStatement(bytes: Uint8Array): Promise<string> {
    return await this.#ask((control) => control.injectStatement(bytes))
  }

  async injectAcceptance(bytes: Uint8Array): Promise<string> {
    return await this.#ask((control) => control.injectAcceptance(bytes))
  }

  async injectDirective(bytes: Uint8Array): Promise<string> {
    return await this.#ask((control) => control.injectDirective(bytes))
  }

  async injectRoot(bytes: Uint8Array): Promise<string> {
    return await this.#ask((control) => control.injectRoot(bytes))
  }

  /** A peer could withhold newer roots. That is safe, because other peers would refuse anything that is signed with the outdated keys. */
  async trust(): Promise<Trust> {
    for (;;) {
      const known = this.#trust
      const newer = await this.#ask((control) => control.roots(known.root.version))
      this.#trust = newer.reduce((trust, root) => trust.withRoot(root), known)
      if (this.#trust === known) return known
    }
  }

  async signed(): Promise<SignedItem[]> {
    return await this.#ask((control) => control.signed())
  }

  async testNotification(token: string | null): Promise<NotificationTest> {
    return await this.#ask((control) => control.testNotification(token))
  }

  async lock(token: string, name: string, change: LockChange | null): Promise<string> {
    return await this.#ask((control) => control.lock(token, name, change))
  }

  counts(): CallCount[] {
    return this.#router.counts()
  }

  refusals(): number {
    return this.#router.refusals()
  }

  async close(): Promise<void> {
    this.#router.close()
    await this.#calls.close()
    await this.#declarations.settled()
    await this.#control?.close()
    await this.#end()
  }

  #roster(group: string, number: number): Roster | undefined {
    const known = this.#rosters?.get(group)?.byNumber.get(number)
    const ageMs = performance.now() - this.#rostersAt
    if (ageMs > (known === undefined ? UNKNOWN_ROSTER_STALE_MS : ROSTERS_STALE_MS)) void this.#refreshRosters()
    return known
  }

  /** Fetches the rosters from the history, because the status contains only the newest ones. */
  #refreshRosters(): Promise<void> {
    // A failure is reported by the call that needs the roster, which says that the roster is unknown.
    this.#requestedRosters ??= this.#requestRosters()
      .catch(() => undefined)
      .finally(() => {
        this.#rostersAt = performance.now()
        this.#requestedRosters = undefined
      })
    return this.#requestedRosters
  }

  async #requestRosters(): Promise<void> {
    const { items } = await this.history()
    // Imported lazily, because few programs use rosters.
    const { readRosters } = await import('../src/statements/statement-set.ts')
    const { statementBodySchema } = await import('../src/statements/statement.ts')
    const stated = items.flatMap((item) => {
      const { data } = statementBodySchema.safeParse(item.kind === 'statement' ? item.statement : undefined)
      return data?.what === 'roster' ? [{ body: data }] : []
    })
    const groups = Map.groupBy(stated, ({ body }) => body.group)
    this.#rosters = new Map([...groups].map(([group, some]) => [group, readRosters(some)]))
  }

  /** Refreshes the status without throwing. After a failure, calls fall back to the configured peers and report their own errors. */
  async #refreshStatus(): Promise<void> {
    await this.status().catch((error: unknown) => {
      this.#refusal = error
    })
  }

  async #requestStatus(): Promise<Status> {
    this.#status = await this.#ask(async (control) => {
      const abridged = this.#readStatus(await control.abridgedStatus())
      if (abridged.omittedVersions === undefined) return abridged
      const { withWholeLog } = await import('./peer/status/report/whole-log.ts')
      const readPage: PageReader = async (head, from) => (await control.logPage(head, from)) as Status['log']
      return (await withWholeLog(abridged, readPage)) ?? this.#readStatus(await control.status())
    })
    this.#directory.update(this.#status)
    return this.#status
  }

  #readStatus(response: unknown): Status {
    const status = statusSchema.safeParse(response)
    if (!status.success) {
      const issue = status.error.issues[0]
      throw new Refusal('Malformed', `cannot parse the peer's status: ${issue?.path.join('.')}: ${issue?.message}`)
    }
    const parsed = status.data as unknown as Status
    // The status of release 0.1.0 names no release.
    const { peer, name, release = '0.1.0' } = parsed
    if (isTooOld(release)) throw new OldStatusRefusal({ name: name ?? shortPeer(peer), release })
    this.#fallbacks = parsed.peers
    return parsed
  }

  /**
   * Sends a control request. It retries once if the peer closed the connection while it was idle or waiting for its turn,
   * which is safe because all requests are idempotent.
   */
  async #ask<T>(request: (control: Control) => Promise<T>): Promise<T> {
    const previous = this.#control
    const control = await this.#openControl()
    try {
      return await request(control)
    } catch (error) {
      const wasClosed = !control.open && error instanceof Refusal && error.code === 'Unreachable'
      if (!wasClosed || (control !== previous && !isBusy(error))) throw error
      return await request(await this.#openControl())
    }
  }

  /**
   * Returns the open control connection, or connects to the first peer that accepts, starting with the configured peers.
   * @throws Refusal if no peer accepts
   */
  async #openControl(): Promise<Control> {
    if (this.#control?.open) return this.#control
    const others = this.#fallbacks.map(({ peer, addresses }) => [peer, addresses] as const)
    const failures: Refusal[] = []
    for (const [peer, addresses] of new Map([...this.#seeds, ...others.filter(([peer]) => !this.#seeds.has(peer))])) {
      try {
        const control = await openControl(this.#wires, peer, addresses)
        this.#control = control
        if (this.#ticket !== undefined) await control.ticket(this.#ticket)
        return control
      } catch (error) {
        if (!(error instanceof Refusal)) throw error
        failures.push(error)
      }
    }
    const worst = failures.find(({ code }) => code === 'WrongFleet' || code === 'NotAdmitted') ?? failures[0]!
    throw new Refusal(worst.code, failures.map(({ message }) => message).join('; '), { cause: worst })
  }

  #candidates(className: string, version: number, to: CallTarget['to']): Candidate[] {
    const found = this.#directory.candidates(className, version, to)
    const isForGroup = typeof to === 'object' && 'group' in to
    // Only the status lists the members of a group, and a client that is not admitted to the fleet gets no status.
    if (isForGroup && this.#status === undefined && isNotAdmitted(this.#refusal))
      throw new CallError('Forbidden', `${this.#refusal.message}; not executed`)
    return found
  }
}
