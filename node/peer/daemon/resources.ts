/** The bottom layer of the daemon. It opens a peer's store, key, bundles, process host and network. */

import { realpathSync } from 'node:fs'
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import type { Logger } from 'pino'
import { unlessCode } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import { discardDamaged, isReplaceable, keptBytes } from '../../../src/overlay/protocol/snapshot.ts'
import { openTrust, type Trust } from '../../../src/trust/trust.ts'
import { DESCRIPTION_FILE } from '../../../src/upgrade/application/application-description.ts'
import { syncNow } from '../../base/files/file-sync.ts'
import { type Bundles, openBundles } from '../bundles/bundles.ts'
import { RECORD_FILE } from '../bundles/release-record.ts'
import { ROLLBACK_MANIFEST } from '../bundles/rollback.ts'
import { ROUTING_FILE } from '../calls/sharing.ts'
import type { ConfigurationSource } from '../config/configuration-watch.ts'
import type { Check } from '../config/setting-problems.ts'
import type { Configuration, Sources } from '../config/settings.ts'
import { loadPeerKey, type PeerKey, useBorrowedKey } from '../keys/peer-key.ts'
import type { Libp2pMetrics } from '../network/libp2p-metrics.ts'
import type { Network } from '../network/network.ts'
import type { Host } from '../process-protocol/host.ts'
import { listNodeLibraries } from '../processes/node-libraries.ts'
import { ProcessHost } from '../processes/process-host.ts'
import { programDirectories, resolveSandbox, type Sandbox } from '../processes/sandbox.ts'
import { HostVolumes } from '../processes/volumes/host-volumes.ts'
import { MountMemory } from '../processes/volumes/mount-memory.ts'
import { listConfiguredPaths } from '../processes/volumes/own-directories.ts'
import { storeFile } from '../store/data-directory.ts'
import { migrateStore } from '../store/earlier-releases.ts'
import { openStore, type Store } from '../store/store.ts'
import type { FunctionRegistry } from './calls/function-registry.ts'
import { InstalledRelease } from './installed-release.ts'
import { Listening, ownAddress } from './joining/default-listen-address.ts'
import { contactsOf } from './joining/joining.ts'
import type { Entitlement, TicketFile } from './joining/own-ticket.ts'
import { LateNetwork } from './late-network.ts'

const MIB = 1024 * 1024

export interface PeerOptions extends Configuration {
  /** Contents of the configuration's `root` file. */
  rootBytes: Uint8Array
  log: Logger
  /** The origin of each configuration value. @default messages refer to values by their option names */
  sources?: Sources
  /** The configuration file, which the peer reads again when it changes. @default none */
  source?: ConfigurationSource | undefined
  /**
   * Whether to start anyway and retry later if the host lacks a listener's address, or if a --gateway or --proxy port is in
   * use.
   * @default false
   */
  awaitsPorts?: boolean
  /** The `Host` that runs the objects. If it is set, the peer uses it instead of child processes. */
  host?: Host
  /** The libp2p node of another program, on which the peer runs (SPEC N40). @default the peer starts a node of its own */
  borrowed?: BorrowedNode
  /** The functions of the program that embeds the peer (SPEC V22). @default none */
  functions?: FunctionRegistry
  /** Additional checks, whose problems are reported together with problems in the settings. */
  checks?: readonly Check[]
  /**
   * Called when the peer is closing because it has failed or cannot start an object.
   * @default the error is thrown and crashes the process
   */
  failed?(error: unknown): void
  /** Called when the peer is closing because it has left the fleet. */
  left?(): void
  /**
   * Called just before objects start, if they start ahead of the network. From then on, the peer must be closed cleanly although
   * its start has not finished.
   * @default the objects start last
   */
  booting?(peer: { readonly stopMs: number; close(): Promise<void> }): void
}

export interface BorrowedNode {
  /** The node's key, which is never written to disk. */
  readonly key: PeerKey
  /** Only one of these networks may be open at a time. */
  openNetwork(): Promise<Network>
}

export interface Resources {
  readonly options: PeerOptions
  readonly store: Store
  /** The contents of the store at startup. */
  readonly snapshot: ReadonlyMap<string, unknown>
  readonly trust: Trust
  readonly key: PeerKey
  readonly entitlement: Entitlement
  /** Undefined in an open fleet, which does not load the code for tickets. */
  readonly TicketFile: typeof TicketFile | undefined
  readonly bundles: Bundles
  readonly host: Host
  readonly volumes: HostVolumes
  readonly release: InstalledRelease
  readonly sandbox: Sandbox
  /** It is not open yet. */
  readonly network: LateNetwork
  readonly listening: Listening
  readonly metering: Libp2pMetrics | undefined
}

/** Closes resources in the reverse order in which they were opened. Each resource is closed only once. */
export class CloseStack {
  readonly #closers: (() => Promise<void> | void)[] = []

  get isEmpty(): boolean {
    return this.#closers.length === 0
  }

  push(close: () => Promise<void> | void): void {
    this.#closers.push(close)
  }

  async close(): Promise<void> {
    for (const close of this.#closers.splice(0).reverse()) await close()
  }
}

/**
 * @param opened receives each resource as soon as it is open, starting with the store. The caller must close it, even on
 * failure.
 * @throws Refusal
 */
export async function openResources(options: PeerOptions, opened: CloseStack): Promise<Resources> {
  const { data, labels, classes, log } = options
  // Probe the sandbox concurrently with the rest of startup. Any failure is reported by the `await` below.
  const probedSandbox = resolveSandbox(options.sandbox)
  probedSandbox.catch(() => undefined)

  const { store, key, trust } = await openPeerStore(options, opened)
  const tickets = trust.isPrivate ? await import('./joining/own-ticket.ts') : undefined
  const entitlement = (await tickets?.loadEntitlement(options, trust, key.peer, store)) ?? { labels, classes }

  const bundles = await openBundles(join(data, 'bundles'), {
    quotaBytes: options.bundleQuotaMib * MIB,
    texts: [DESCRIPTION_FILE, RECORD_FILE, ROLLBACK_MANIFEST, ROUTING_FILE]
  })
  opened.push(() => bundles.close())
  await mkdir(join(data, 'objects'), { recursive: true })
  // Make the directory entries of the key and the new directories durable before other data depends on them.
  syncNow(data)

  const volumes = openVolumes(options)
  opened.push(() => volumes.close())
  const host = options.host ?? (await openProcessHost(options, volumes))
  opened.push(() => host.close())
  const { network, listening, metering } = await prepareNetwork(options, { store, key, trust }, opened)

  const sandbox = await probedSandbox
  // A sandbox that is installed but does not work is reported as a settings problem instead.
  if (options.sandbox === 'auto' && sandbox.bwrap === null && !sandbox.isInstalled)
    log.info({ reason: sandbox.reason }, 'upgrade code is not confined')
  return {
    options,
    store,
    snapshot: migrateStore(store, Date.now()),
    trust,
    key,
    entitlement,
    TicketFile: tickets?.TicketFile,
    bundles,
    host,
    volumes,
    release: new InstalledRelease(options.host === undefined),
    sandbox,
    network,
    listening,
    metering
  }
}

type PeerStore = Pick<Resources, 'store' | 'key' | 'trust'>

/** Opens the store, repairs it if it is damaged, and loads the peer's key and trust roots. */
async function openPeerStore(options: PeerOptions, opened: CloseStack): Promise<PeerStore> {
  const { data, rootBytes, ticket, log, borrowed } = options
  const given = openTrust(rootBytes)
  const store = openStore(data, isReplaceable)
  opened.push(() => store.close())
  checkFleet(store.read('fleet'), given.fleet, data)
  const known = store.read('identity').get('identity')
  const key = await openKey(options, known === undefined ? undefined : String(known))
  const discarding = discardDamaged([...store.damaged], Date.now())
  if (discarding.put.length + discarding.delete.length > 0) {
    log.warn(
      { damaged: [...store.damaged] },
      'stored records of other hosts are damaged; they are fetched again when other peers are online'
    )
    store.commit(discarding)
  }
  if (store.damaged.size > 0) {
    const bootstrap = contactsOf(options.bootstrap)
    const { repairStore } = await import('./store-repair.ts')
    await repairStore({ store, trust: given, key, bootstrap, ticket, log, file: storeFile(data), borrowed })
  }
  const trust = keptBytes(store.read('root/'), 'root/').reduce((older, bytes) => older.withRoot(bytes), given)
  return { store, key, trust }
}

/** @param known the peer that has used the data directory before */
async function openKey({ data, borrowed, log }: PeerOptions, known: string | undefined): Promise<PeerKey> {
  if (borrowed !== undefined) return useBorrowedKey(data, borrowed.key, known)
  const key = await loadPeerKey(join(data, 'peer.key'), known)
  if (known !== undefined) return key
  const { describeUnignored } = await import('../keys/work-tree.ts')
  const unignored = await describeUnignored(join(data, 'peer.key'), data)
  if (unignored !== undefined) log.warn(unignored)
  return key
}

/** Refuses a data directory that belongs to another fleet. */
function checkFleet(snapshot: ReadonlyMap<string, unknown>, fleet: string, data: string): void {
  const known = snapshot.get('fleet')
  if (known === undefined || known === fleet) return
  throw new Refusal(
    'WrongFleet',
    `${data} belongs to fleet ${String(known).slice(0, 16)}, but the root file belongs to fleet ${fleet.slice(0, 16)}`,
    {
      fix: 'use the root.json of the fleet that the data directory belongs to, or specify another directory with --data'
    }
  )
}

function openVolumes(options: PeerOptions): HostVolumes {
  const { data, source, allow } = options
  const listOwnPaths = (): string[] => {
    // An operator may have moved these to another disk, and left symlinks.
    const movable = ['objects', 'bundles', 'host'].map((name) => join(data, name))
    const program = [process.execPath, ...listNodeLibraries(), ...programDirectories()]
    const paths = [...listConfiguredPaths(options, source?.file), ...movable, ...program]
    return paths.flatMap((path) => unlessCode(() => [realpathSync(path)], [], 'ENOENT', 'EACCES'))
  }
  const volumes = new HostVolumes({ mounts: new MountMemory(data), listOwnPaths })
  volumes.allow(allow)
  return volumes
}

async function openProcessHost(options: PeerOptions, volumes: HostVolumes): Promise<Host> {
  const directory = join(options.data, 'host')
  await mkdir(directory, { recursive: true })
  const host: Host = new ProcessHost({
    directory,
    sandbox: options.sandbox,
    allowed: options.allow,
    volumes,
    codeDirectories: [join(options.data, 'bundles')],
    stateDirectory: join(options.data, 'objects'),
    outputDirectory: join(options.data, 'logs'),
    varTmpDirectory: join(options.data, 'var-tmp'),
    maxResidentBytes: options.memoryLimitMib * MIB,
    maxServerResidentBytes: (options.serverMemoryLimitMib ?? Number.POSITIVE_INFINITY) * MIB,
    maxProcessors: options.cpuLimit ?? Number.POSITIVE_INFINITY,
    logArguments: options.logArguments
  })
  const ended = await host.endSurvivors((text) => options.log.warn(text))
  if (ended > 0) options.log.warn({ ended }, 'killed processes that an earlier daemon left behind')
  return host
}

async function prepareNetwork(
  options: PeerOptions,
  { store, key, trust }: PeerStore,
  opened: CloseStack
): Promise<Pick<Resources, 'network' | 'listening' | 'metering'>> {
  const metering = options.libp2pMetrics
    ? (await import('../network/libp2p-metrics.ts')).createLibp2pMetrics()
    : undefined
  const listening = await Listening.of({ ...options, peer: key.peer, isPrivate: trust.isPrivate, store })
  // By default, a peer of an open fleet relays only for members of its own group.
  const isRelay = options.relay ?? (trust.isPrivate || options.group !== null)
  const init = {
    key,
    metrics: metering?.metrics,
    announce: options.announce.map((address) => ownAddress(key.peer, address)),
    fleet: trust.fleet,
    ...(isRelay ? { relay: { bytesPerSecond: options.relayLimitKib * 1024 } } : {}),
    mdns: options.mdns ?? listening.isOutward
  }
  const create = async () => {
    if (options.borrowed !== undefined) return await options.borrowed.openNetwork()
    const { createNetwork } = await import('../network/own-network.ts')
    return await createNetwork({ ...init, listen: await listening.prepare() })
  }
  const network = new LateNetwork({ peer: key.peer, fleet: trust.fleet }, create)
  opened.push(() => network.close())
  opened.push(listening.follow(network))
  return { network, listening, metering }
}
