/**
 * Tracks which versions each peer has run, and how often each peer was upgraded. A peer counts as running a version
 * as soon as one of the peer's objects serves that version.
 */

export interface VersionCount {
  /** A scenario counts its versions from 1. `number` is the one in the upgrade file. */
  version: number
  number?: number
  /** The number of peers that ran the version, and the number that skipped it. */
  ran: number
  skipped: number
  /** The number of peers that attempted the upgrade, how many of them were canaries, and how many of them failed to upgrade. */
  tried: number
  canaries: number
  failed: number
  /** Whether the version fails on some peers or causes calls to fail. */
  isBad: boolean
}

export class VersionHistory {
  readonly #highest: Int32Array
  readonly #changes: Int32Array
  readonly #ran: number[] = []
  readonly #skipped: number[] = []
  /** For each version, one flag per peer that is set once the peer has attempted the version. */
  readonly #tried = new Map<number, Uint8Array>()
  readonly #trials: { peers: number; canaries: number }[] = []

  constructor(peers: number) {
    this.#highest = new Int32Array(peers)
    this.#changes = new Int32Array(peers)
  }

  onServing(node: number, version: number): void {
    const before = this.#highest[node]!
    if (version <= before) return
    this.#highest[node] = version
    this.#ran[version] = (this.#ran[version] ?? 0) + 1
    for (let passed = before + 1; passed < version; passed++) this.#skipped[passed] = (this.#skipped[passed] ?? 0) + 1
    if (before > 0) this.#changes[node]! += 1
  }

  /** Called when an object of a peer is about to stop for an upgrade to `version`. */
  onTried(node: number, version: number, isCanary: boolean): void {
    const tried = this.#tried.getOrInsertComputed(version, () => new Uint8Array(this.#highest.length))
    if (tried[node] === 1) return
    tried[node] = 1
    this.#trials[version] ??= { peers: 0, canaries: 0 }
    const trials = this.#trials[version]
    trials.peers += 1
    if (isCanary) trials.canaries += 1
  }

  /** @param newest the newest version that was created @param failures one set of failed versions for each peer that had a failure */
  versions(
    newest: number,
    failures: readonly ReadonlySet<number>[],
    isBad: (version: number) => boolean
  ): VersionCount[] {
    return Array.from({ length: newest }, (_, index) => {
      const version = index + 1
      const failed = failures.filter((versions) => versions.has(version)).length
      return {
        version,
        ran: this.#ran[version] ?? 0,
        skipped: this.#skipped[version] ?? 0,
        tried: this.#trials[version]?.peers ?? 0,
        canaries: this.#trials[version]?.canaries ?? 0,
        failed,
        isBad: failed > 0 || isBad(version)
      }
    })
  }

  /** Returns a histogram of upgrades per peer. For example, { 0: 10, 1: 200 } means that 200 peers were upgraded once. */
  changed(): Record<number, number> {
    const counts: Record<number, number> = {}
    for (const changes of this.#changes) counts[changes] = (counts[changes] ?? 0) + 1
    return counts
  }
}
