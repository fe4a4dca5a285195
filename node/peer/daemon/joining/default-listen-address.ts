/**
 * Chooses the listen address when `--listen` is not given. A private fleet serves only admitted peers, so the peer
 * listens on the local address that has a route to the bootstrap peers. In an open fleet, any program that reaches the port may
 * make calls, so the peer listens on loopback by default.
 */

import { createSocket } from 'node:dgram'
import { lookup } from 'node:dns/promises'
import { once } from 'node:events'
import type { Logger } from 'pino'
import { onCode } from '../../../../src/error-codes.ts'
import { Refusal } from '../../../../src/errors.ts'
import { repeatWithoutOverlap } from '../../../base/os/repeating.ts'
import { obstacle } from '../../../base/os/system-errors.ts'
import type { Problem } from '../../config/setting-problems.ts'
import type { Configuration } from '../../config/settings.ts'
import {
  hostAddresses,
  isAssigned,
  isBeyondLoopback,
  isLoopback,
  isLosable,
  portIn
} from '../../network/address-strings.ts'
import { within } from '../../process-protocol/deadlines.ts'
import type { Store } from '../../store/store.ts'
import { checkAddresses } from './missing-addresses.ts'

const LOOPBACK = ['/ip4/127.0.0.1/tcp/0']
/** The port used in the documentation. Peers prefer this port, so that one firewall rule works for all hosts. */
const USUAL_PORT = 4001
/** The store key for the chosen port. The port is reused after a restart, because other peers keep dialling it. */
const PORT_KEY = 'port'
/** The timeout for DNS lookups, since the network may not be up yet. */
const LOOKUP_MS = 3_000
/** How often to check whether the host's addresses have changed, for example after a DHCP lease expires. */
const COMPARE_MS = 15_000
const MAX_TRIES = 20

const ONLY_INWARD = 'this peer listens on loopback only, so peers on other hosts cannot reach it'

export interface ListeningInit extends Pick<Configuration, 'listen' | 'announce' | 'bootstrap'> {
  /** This peer's id. */
  peer: string
  isPrivate: boolean
  store: Store
  log: Logger
}

/** The network, which can change its listening addresses while it runs. */
export interface ListeningNetwork {
  readonly isOpen: boolean
  listen(addresses: string[]): Promise<void>
}

/**
 * Holds the peer's listen addresses, and updates them when the host's addresses change. Addresses that were chosen automatically are
 * chosen again. A configured address that the host has lost is left out until it returns.
 */
export class Listening {
  readonly #init: ListeningInit
  /** Bootstrap addresses on other hosts. */
  readonly #elsewhere: readonly string[]
  /** Whether the addresses are chosen automatically rather than configured or defaulted to loopback. */
  readonly #isChosen: boolean
  /** An externally reachable address of this host, to suggest to the operator if the peer listens only on loopback. */
  #outer: string | undefined
  #missing: readonly string[] = []
  /** Why the last change of the addresses failed. */
  #failure: string | undefined
  addresses: string[]

  private constructor(init: ListeningInit) {
    this.#init = init
    this.#elsewhere = init.bootstrap.filter(isBeyondLoopback)
    this.#isChosen = init.listen === null && init.isPrivate && this.#elsewhere.length > 0
    this.addresses = init.listen ?? LOOPBACK
  }

  static async of(init: ListeningInit): Promise<Listening> {
    const listening = new Listening(init)
    if (listening.#isChosen) listening.addresses = await listening.#choose()
    if (listening.#isLoopbackOnly && listening.#elsewhere.length > 0) {
      const [host] = await ownHosts(listening.#elsewhere)
      listening.#outer = host === undefined ? undefined : multiaddrOf(host)
    }
    return listening
  }

  /** Whether the peer listens beyond loopback, or will once the host's network is up. */
  get isOutward(): boolean {
    return this.#isChosen || (this.#init.listen ?? LOOPBACK).some(isBeyondLoopback)
  }

  /** Returns the addresses with which the network opens. */
  async prepare(): Promise<string[]> {
    if (this.#init.listen !== null) this.addresses = await this.#selectConfigured([])
    return this.addresses
  }

  /** Reports the addresses that the peer waits for, or that it listens only on loopback although its fleet has peers on other hosts. */
  problems(source: string, known: Iterable<{ addresses: readonly string[] }>): Problem[] {
    const isAwaited = (address: string): boolean => this.#missing.includes(address) || !this.addresses.includes(address)
    const awaited = this.#init.listen?.filter(isAwaited) ?? []
    if (awaited.length > 0) return awaited.map((address) => this.#describeAwaited(source, address))
    if (!this.#isLoopbackOnly) return []
    const isFleetFar = [...known].some(({ addresses }) => addresses.some(isBeyondLoopback))
    if (!isFleetFar && this.#elsewhere.length === 0) return []
    const outer = this.#outer ?? hostAddresses()[0] ?? '/ip4/ADDRESS'
    return [
      {
        source,
        value: '',
        grade: 'bad',
        cause: ONLY_INWARD,
        fix: `start the peer with --listen ${outer}/tcp/${USUAL_PORT}`
      }
    ]
  }

  /** Watches the host's addresses and rebinds when they change. Returns a function that stops watching. */
  follow(listener: ListeningNetwork, everyMs = COMPARE_MS): () => void {
    const { listen, log } = this.#init
    if (!this.#isChosen && !listen?.some(isLosable)) return () => undefined
    const onFailure = (error: unknown): void => {
      const reason = obstacle(error)
      if (reason !== this.#failure) log.warn({ reason }, 'cannot listen on the new address')
      this.#failure = reason
    }
    return repeatWithoutOverlap(everyMs, () => this.#compare(listener).catch(onFailure))
  }

  #describeAwaited(source: string, value: string): Problem {
    const failure = this.#missing.includes(value) ? undefined : this.#failure
    const cause = `other hosts cannot reach the peer there: ${failure ?? 'this host does not have that address at the moment'}`
    const action = failure === undefined ? "check the host's network connection or VPN" : 'free the port'
    const fix = `${action}, and the peer will listen there automatically; if the address has changed, correct the setting and restart the peer`
    return { source, value, grade: 'bad', cause, fix }
  }

  /** The port of this peer's own entry in the bootstrap list. Such an entry exists when all peers share one configuration. */
  get #sharedPort(): number | undefined {
    const own = this.#elsewhere.find((address) => address.endsWith(`/p2p/${this.#init.peer}`))
    const port = portIn(own ?? '')
    return port === 0 ? undefined : port
  }

  get #isLoopbackOnly(): boolean {
    return this.#init.announce.length === 0 && this.addresses.length > 0 && !this.addresses.some(isBeyondLoopback)
  }

  async #compare(listener: ListeningNetwork): Promise<void> {
    if (!listener.isOpen) return
    const before = this.addresses
    const now = await (this.#isChosen ? this.#chooseAgain() : this.#selectConfigured(before))
    if (now.join() === before.join()) return
    await listener.listen(now)
    this.addresses = now
    this.#failure = undefined
    this.#init.log.info(
      { before, now },
      'the addresses of this host changed; the peer now listens on the new addresses'
    )
  }

  /** @param open the addresses that have a listener, which works again by itself when its address returns */
  async #selectConfigured(open: readonly string[]): Promise<string[]> {
    const listen = this.#init.listen!
    this.#missing = await checkAddresses(listen, this.#init.store)
    const usable = listen.filter((address) => open.includes(address) || !this.#missing.includes(address))
    if (listen.length === 0 || this.#missing.length < listen.length) return usable
    // Commands on this host then look for the peer at the same port on loopback.
    const substitute =
      open.find(isLoopback) ?? `/ip4/127.0.0.1/tcp/${await freePort(['127.0.0.1'], portIn(listen[0]!))}`
    return [...usable, substitute]
  }

  async #chooseAgain(): Promise<string[]> {
    return this.addresses.every(isAssigned) ? this.addresses : await this.#choose()
  }

  async #choose(): Promise<string[]> {
    const { store, log } = this.#init
    const hosts = await ownHosts(this.#elsewhere)
    // The network may not be up yet. `follow` tries again.
    if (hosts.length === 0) return this.addresses
    const known = store.read(PORT_KEY).get(PORT_KEY)
    const wanted = this.#sharedPort ?? (typeof known === 'number' ? known : USUAL_PORT)
    const own = (host: string): boolean => this.addresses.includes(`${multiaddrOf(host)}/tcp/${wanted}`)
    const port = await freePort(
      hosts.filter((host) => !own(host)),
      wanted
    )
    if (port !== known) store.commit({ put: [[PORT_KEY, port]], delete: [] })
    if (known !== undefined && port !== known)
      log.warn(
        { before: known, now: port },
        'another program is using the port that this peer used before; the peer now listens on a new port'
      )
    return hosts.map((host) => `${multiaddrOf(host)}/tcp/${port}`)
  }
}

/** Strips the peer id from an `--announce` address. @throws Refusal Usage if the address ends in the id of another peer */
export function ownAddress(peer: string, address: string): string {
  const [plain = '', id = peer] = address.split('/p2p/')
  if (id === peer) return plain
  throw new Refusal('Usage', `--announce ${address} ends in the id of another peer`, {
    fix: `remove the id from the address (the id of this peer is ${peer})`
  })
}

const multiaddrOf = (host: string): string => `/${host.includes(':') ? 'ip6' : 'ip4'}/${host}`

/**
 * Returns the distinct local addresses that route to these multiaddrs. No packets are sent, because connecting a UDP socket
 * only looks up the route.
 */
async function ownHosts(multiaddrs: readonly string[]): Promise<string[]> {
  const found = await Promise.allSettled(multiaddrs.map(ownHostTowards))
  // Failures are ignored here, because the check of the bootstrap addresses reports them.
  const hosts = found.flatMap((one) => (one.status === 'fulfilled' ? [one.value] : []))
  // Link-local addresses are useless to other hosts.
  return [...new Set(hosts.filter((host) => !/^fe80:/i.test(host)))]
}

async function ownHostTowards(multiaddr: string): Promise<string> {
  const [, kind = '', host = ''] = multiaddr.split('/')
  const late = () => new Error('the DNS lookup timed out')
  const { address, family } = await within(
    lookup(host, { family: Number(/[46]$/.exec(kind)?.[0] ?? 0) }),
    LOOKUP_MS,
    late
  )
  const socket = createSocket(family === 6 ? 'udp6' : 'udp4')
  try {
    const connected = once(socket, 'connect')
    socket.connect(USUAL_PORT, address)
    await connected
    return socket.address().address
  } finally {
    socket.close()
  }
}

/** Returns the wanted port if it is free on all of these addresses. Otherwise looks for another port that is free on all of them. */
async function freePort(hosts: readonly string[], wanted: number): Promise<number> {
  if (await isFree(hosts, wanted)) return wanted
  for (let tries = 0; tries < MAX_TRIES; tries++) {
    const port = await bound(hosts[0]!, 0)
    if (port !== null && (await isFree(hosts, port))) return port
  }
  return wanted
}

async function isFree(hosts: readonly string[], port: number): Promise<boolean> {
  const found = await Promise.all(hosts.map((host) => bound(host, port)))
  return !found.includes(null)
}

/** Binds a port briefly to test it. Returns the port, or null if it is in use. */
async function bound(host: string, port: number): Promise<number | null> {
  const found = await (await import('../../../base/os/listening-ports.ts')).probePort(port, host)
  return typeof found === 'number' ? found : onCode(null, 'EADDRINUSE')(found)
}
