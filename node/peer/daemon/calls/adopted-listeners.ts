/**
 * Stores the listeners that `upstart adopt` configures, so that the peer accepts clients on every address that the service used.
 * They are stored with the adoption, because the peer cannot write its configuration file and may not have one.
 * They stay in effect until the operator changes the `--proxy` listeners for that port.
 */
import { isIP } from 'node:net'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { removeFile } from '../../../base/files/removed-trees.ts'
import { covers, formatAddress, withoutCovered } from '../../../base/os/listening-ports.ts'
import { pinnedOf } from '../../config/http-address.ts'
import { directoryOf, readJson, writeJson } from '../../store/adoption-directory.ts'

interface Stored {
  format: 1
  port: number
  /** Both fields hold `--proxy` values: the listeners to open, and the configured listeners that they replace. */
  proxy: string[]
  replaces: string[]
}

export interface OldAddresses {
  /** The first version of the class. */
  version: number
  port: number
  /** The IP addresses on which the service listens. */
  addresses: readonly string[]
}

const placeOf = (listener: string) => pinnedOf(listener)!.place as { host?: string; port?: number }
const listenersOn = (proxy: readonly string[], port: number): string[] =>
  proxy.filter((one) => placeOf(one).port === port)

export class AdoptedListeners {
  readonly #data: string
  readonly #stored = new Map<string, Stored>()

  /** @param classes the classes that this peer adopts */
  constructor(data: string, classes: Iterable<string>) {
    this.#data = data
    for (const name of classes) {
      const stored = readJson<Stored>(this.#fileOf(name))
      if (stored?.format === 1) this.#stored.set(name, stored)
    }
  }

  /** Returns the listeners to open: the configured listeners with the stored replacements applied. */
  applyTo(configured: readonly string[]): readonly string[] {
    return [...this.#stored.values()].reduce((all, { port, proxy, replaces }) => {
      const present = listenersOn(all, port)
      const applies = present.length === 0 || isDeepStrictEqual(present, replaces)
      return applies ? [...all.filter((one) => !present.includes(one)), ...proxy] : all
    }, configured)
  }

  /**
   * Durably stores listeners for the service's addresses that the configuration does not cover.
   * @param old the addresses of the service, or undefined to remove the listeners that were added for the class
   */
  set(name: string, configured: readonly string[], old: OldAddresses | undefined): void {
    const replaces = old === undefined ? [] : listenersOn(configured, old.port)
    const hosts = replaces.map((one) => placeOf(one).host!)
    if (old === undefined || old.addresses.every((address) => hosts.some((host) => covers(host, address)))) {
      if (this.#stored.delete(name)) removeFile(this.#fileOf(name))
      return
    }
    const { port } = old
    const pinned = replaces.map((one) => pinnedOf(one)!).find((one) => one.class === name)
    const kept = hosts.map((host) => (host === 'localhost' ? '127.0.0.1' : host)).filter((host) => isIP(host) !== 0)
    const proxy = withoutCovered([...old.addresses, ...kept]).map(
      (address) => `${name}@${pinned?.version ?? old.version}=${formatAddress({ address, port })}`
    )
    const stored: Stored = { format: 1, port, proxy, replaces }
    writeJson(this.#fileOf(name), stored)
    this.#stored.set(name, stored)
  }

  #fileOf(name: string): string {
    return join(directoryOf(this.#data, name), 'listeners.json')
  }
}
