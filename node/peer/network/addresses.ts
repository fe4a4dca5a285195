/**
 * Parses and classifies multiaddrs, and determines where other peers can dial this peer. libp2p announces a public
 * address only after another host has confirmed it. We let the operator choose which addresses are listened on and announced.
 */

import { BlockList, isIP } from 'node:net'
import { type Multiaddr, multiaddr } from '@multiformats/multiaddr'
import { Refusal } from '../../../src/errors.ts'
import { containerHosts, hostIn, isLoopback } from './address-strings.ts'

/** The parts of libp2p's components that are used here. */
export interface AddressComponents {
  transportManager: {
    getAddrs(): Multiaddr[]
    listen(addresses: Multiaddr[]): Promise<void>
    unlisten(addresses: Multiaddr[]): Promise<void>
  }
  addressManager: {
    getListenAddrs(): Multiaddr[]
    confirmObservedAddr(address: Multiaddr, options: { type: 'transport'; ttl: number }): void
  }
}

/** The maximum number of addresses in a peer's record. */
export const MAX_ADDRESSES = 8

/**
 * Manages the addresses that this peer listens on and announces. A host may have more addresses than a record can hold, so
 * they are ranked by how likely other hosts are to reach them (SPEC N33).
 */
export class OwnAddresses {
  readonly #peer: string
  readonly #announced: readonly string[]
  readonly #components: AddressComponents
  /** The addresses of the listeners as they were requested, which may have a wildcard or port 0. */
  readonly #requested: Set<string>
  /** The IP addresses that connections with other hosts have used. They stay in the order of first use, so that the record rarely changes. */
  #used: string[] = []

  /** @param announced Additional addresses to announce. Each must end in the peer's id. */
  constructor(peer: string, announced: readonly string[], components: AddressComponents) {
    this.#peer = peer
    this.#announced = announced
    this.#components = components
    this.#requested = new Set(components.addressManager.getListenAddrs().map(String))
  }

  /** Returns the best 8 addresses, each ending in the peer's id. Loopback addresses are included only if there are no others. */
  all(): string[] {
    return this.#ranked().slice(0, MAX_ADDRESSES)
  }

  /** Returns the addresses for which `all` has no room. */
  omitted(): string[] {
    return this.#ranked().slice(MAX_ADDRESSES)
  }

  /**
   * Records that the peer at `remote` sees this peer at `observed`. A false report can only reorder this peer's own addresses.
   * @returns Whether the ranking may have changed.
   */
  noteConnection(observed: Multiaddr, remote: Multiaddr): boolean {
    const host = hostIn(String(observed))
    if (host === undefined || this.#used.includes(host) || isRelayed(remote)) return false
    const own = this.listened().map(hostIn)
    // A program on this host can connect to every address, so its connection proves nothing.
    if (!own.includes(host) || own.includes(hostIn(String(remote)))) return false
    this.#used = [...this.#used.filter((one) => own.includes(one)), host]
    return true
  }

  #ranked(): string[] {
    const listened = this.listened()
    const outward = listened.filter((address) => !isLoopback(address))
    const used = this.#used.flatMap((host) => outward.filter((address) => hostIn(address) === host))
    const bridges = outward.length > 1 ? containerHosts() : []
    const likely = outward.filter((address) => !bridges.includes(hostIn(address)!))
    const ranked = [...new Set([...this.#announced, ...used, ...likely, ...outward])]
    return ranked.length > 0 ? ranked : listened
  }

  /** Replaces the listen addresses. Connections that were accepted on a removed address are closed. */
  async listen(addresses: readonly string[]): Promise<void> {
    const { transportManager } = this.#components
    const wanted = new Set(addresses.map((address) => multiaddr(address).toString()))
    for (const address of wanted) {
      if (this.#requested.has(address)) continue
      await transportManager.listen([multiaddr(address)])
      this.#requested.add(address)
    }
    // The old listeners close last, so that they remain if a new one cannot be opened.
    for (const address of this.#requested) {
      if (wanted.has(address)) continue
      this.#requested.delete(address)
      await transportManager.unlisten([multiaddr(address)])
    }
  }

  /** Returns the listen addresses. A wildcard is expanded to the current addresses of the network interfaces. */
  listened(): string[] {
    const addresses = this.#components.transportManager.getAddrs()
    // Mark the addresses as confirmed, because libp2p's relay sends only confirmed addresses to its clients.
    for (const address of addresses)
      this.#components.addressManager.confirmObservedAddr(address, { type: 'transport', ttl: Number.POSITIVE_INFINITY })
    return addresses.filter((address) => !isRelayed(address)).map((address) => `${address}/p2p/${this.#peer}`)
  }
}

/** Returns the peer id at the end of an address. Throws Refusal `Usage` if the address is malformed or has no id. */
export function peerOfAddress(address: string): string {
  let named: string | undefined
  try {
    named = peerIn(multiaddr(address))
  } catch (error) {
    const [, host, port] = /^([\w.-]+):(\d{1,5})$/.exec(address) ?? []
    const kind = isIP(host ?? '') === 4 ? 'ip4' : 'dns4'
    const fix =
      host === undefined
        ? 'use the form /ip4/1.2.3.4/tcp/4001/p2p/PEER, which "upstart-peer" prints when it starts'
        : `use /${kind}/${host}/tcp/${port}/p2p/PEER, where PEER is the id that "upstart-peer" prints when it starts`
    throw new Refusal('Usage', `"${address}" is not an address`, { fix, cause: error })
  }
  if (named === undefined)
    throw new Refusal(
      'Usage',
      `"${address}" has no peer id; append /p2p/ followed by the id that "upstart-peer --peer-id" prints on that host`
    )
  return named
}

export const peerIn = (address: Multiaddr): string | undefined =>
  address.getComponents().findLast(({ name }) => name === 'p2p')?.value

export const isRelayed = (address: Multiaddr): boolean =>
  address.getComponents().some(({ name }) => name === 'p2p-circuit')

const PRIVATE_IPV4 = ['10.0.0.0/8', '100.64.0.0/10', '127.0.0.0/8', '169.254.0.0/16', '172.16.0.0/12', '192.168.0.0/16']
const PRIVATE_IPV6 = ['::1/128', 'fc00::/7', 'fe80::/10']
const PRIVATE = new BlockList()
for (const subnet of [...PRIVATE_IPV4, ...PRIVATE_IPV6]) {
  const [network, prefix] = subnet.split('/') as [string, string]
  PRIVATE.addSubnet(network, Number(prefix), PRIVATE_IPV4.includes(subnet) ? 'ipv4' : 'ipv6')
}

/** Whether an address can be dialled only from within the same network. DNS names count as public. */
export function isPrivate(address: Multiaddr): boolean {
  const host = address.getComponents().find(({ name }) => name === 'ip4' || name === 'ip6')
  return host?.value !== undefined && PRIVATE.check(host.value, host.name === 'ip4' ? 'ipv4' : 'ipv6')
}
