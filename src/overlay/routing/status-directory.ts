/** Looks up the peers that host a class in one peer's status, for a program that is no peer, and decides when to fetch it again. */

import type { CallTarget } from '../../versions/author-api.ts'
import { hasDeclined } from '../../wait-kinds.ts'
import type { VersionVector } from '../protocol/version-vector.ts'
import { absence, type Candidate, isServing } from './directory.ts'

type Target = CallTarget['to']

/** If the cached status is older than this, the next call triggers a refresh. */
const STALE_MS = 5_000
/** The maximum age of the cached status when no known peer serves the version that a call needs. */
const UNSERVED_STALE_MS = 200

export interface ListedPeer {
  peer: string
  name: string | null
  group: string | null
  addresses: string[]
  left: boolean
  excluded: boolean
  head: { version: number }
  objects: VersionVector
}

/** The parts of a status that routing reads. */
export interface RoutingStatus {
  log: readonly { version: number; classes: readonly { name: string; object: string; removed?: boolean }[] }[]
  fork: readonly unknown[]
  directives?: readonly unknown[]
  peers: readonly ListedPeer[]
}

export interface StatusDirectoryInit {
  /** The addresses of the configured peers, by id. */
  seeds: ReadonlyMap<string, string[]>
  /** Returns the monotonic time in milliseconds. */
  now(): number
  /** Fetches the status in the background and passes it to `update`, unless a request is in flight. */
  refresh(): void
}

/** Holds the last status. No lookup waits for a refresh, so a call may go to a peer that has stopped since. */
export class StatusDirectory {
  readonly #init: StatusDirectoryInit
  #status: RoutingStatus | undefined
  #statusAt = Number.NEGATIVE_INFINITY
  /** The classes of the status whose service has been removed. Every call asks, and the upgrade log may be long. */
  #removed: readonly { name: string; version: number }[] = []
  #hostingCache: { className: string; version: number; to: Target; known: Candidate[] } | undefined

  constructor(init: StatusDirectoryInit) {
    this.#init = init
  }

  update(status: RoutingStatus): void {
    this.#status = status
    this.#statusAt = this.#init.now()
    this.#removed = status.directives === undefined ? [] : listClasses(status).filter(({ removed }) => removed === true)
    this.#hostingCache = undefined
  }

  candidates(className: string, version: number, to: Target): Candidate[] {
    const known = this.#hosting(className, version, to)
    // While no known peer serves the version, each round of the router refreshes the status.
    const isServed = known.some((one) => isServing(one, version))
    // Refreshing here lets a call that retries for a long time learn the new addresses of peers.
    const ageMs = this.#init.now() - this.#statusAt
    if (ageMs > (isServed ? STALE_MS : UNSERVED_STALE_MS)) this.#init.refresh()
    if (known.length > 0) return known
    if (to === undefined && this.#isComingElsewhere(className, version)) return known
    if (typeof to === 'object' && 'group' in to) return known
    // The status names no suitable peer, but the configured peers may still serve the version. A call without a target tries
    // only the first one, because their data may be separate.
    const given = [...this.#init.seeds].filter(([peer]) => typeof to !== 'object' || peer === to.peer)
    return (to === undefined ? given.slice(0, 1) : given).map(([peer, addresses]) => ({
      peer,
      addresses,
      serving: true,
      serves: [version, version] as const
    }))
  }

  peersNamed(name: string): string[] {
    const peers = this.#status?.peers ?? []
    return peers.filter((one) => one.name === name && !one.left && !one.excluded).map(({ peer }) => peer)
  }

  isRemoved(className: string, version: number): boolean {
    return this.#removed.some((one) => one.version === version && one.name === className)
  }

  absence(className: string, version: number): string | undefined {
    const { fork = [] } = this.#status ?? {}
    if (fork.length > 0) return undefined
    return absence(className, version, listClasses(this.#status ?? {}))
  }

  /** An older status may predate a change of labels, so the call then waits for the refresh that `candidates` has begun. */
  isNonHost(className: string, version: number, id: string, begunAt: number): boolean {
    const status = this.#status
    if (status === undefined || this.#statusAt < begunAt - UNSERVED_STALE_MS) return false
    const called = findClass(status, className, version)
    const peer = status.peers.find((one) => one.peer === id)
    if (called === undefined || peer === undefined) return false
    const newest = status.log.findLast(({ classes }) => classes.some(({ object }) => object === called.object))!
    return hasDeclined(peer, called.object, newest.version)
  }

  /** Whether other peers know the class, but the first configured peer will never host it. */
  #isComingElsewhere(className: string, version: number): boolean {
    const [first] = this.#init.seeds.keys()
    const coming = this.#status === undefined ? [] : listCandidates(this.#status, className, version, 'any')
    return coming.length > 0 && !coming.some(({ peer }) => peer === first)
  }

  /** Lists the peers that host a class. The last result is cached, because it stays the same until the status changes. */
  #hosting(className: string, version: number, to: Target): Candidate[] {
    const last = this.#hostingCache
    if (last?.className === className && last.version === version && last.to === to) return last.known
    const known = this.#status === undefined ? [] : listCandidates(this.#status, className, version, to)
    this.#hostingCache = { className, version, to, known }
    return known
  }
}

const listClasses = ({ log = [] }: Partial<RoutingStatus>) =>
  log.flatMap(({ version, classes }) => classes.map((one) => ({ ...one, version })))

const findClass = ({ log = [] }: Partial<RoutingStatus>, className: string, version: number) =>
  log.find((one) => one.version === version)?.classes.find(({ name }) => name === className)

function listCandidates(status: RoutingStatus, className: string, version: number, to: Target): Candidate[] {
  // The name of the object stays the same when the class is renamed.
  const object = findClass(status, className, version)?.object ?? className
  const isAddressed = ({ peer, group, left, excluded, objects }: ListedPeer): boolean => {
    // Only the peers that have data count, because the callee refuses such a call if there are several.
    if (to === undefined) return !left && !excluded && objects[object]!.version > 0
    return to === 'any' || ('peer' in to ? to.peer === peer : to.group === group)
  }
  return status.peers
    .filter((peer) => Object.hasOwn(peer.objects, object) && isAddressed(peer))
    .map(({ peer, addresses, objects }) => {
      const { serving, lowest, highest } = objects[object]!
      return { peer, addresses, serving, serves: [lowest, highest] }
    })
}
