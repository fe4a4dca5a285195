/** Injects the faults that belong to a host, or to what the hosts share, and records what they may have done to a release's standing. */
import type { Machine } from '../../../../sim/machine/machine.ts'
import type { TroubleKind } from '../../../../sim/swarm/application-episode.ts'
import type { Peer } from '../../../../src/overlay/peer.ts'
import type { ShippedRelease } from './chronicle.ts'
import type { Observations } from './observations.ts'

interface Trouble {
  readonly kind: TroubleKind
  /** It is undefined for an outage that all hosts share. */
  readonly host: Machine | undefined
  readonly untilMs: number
}

const REQUEST_TROUBLES: readonly TroubleKind[] = ['errors', 'partial', 'visitor', 'scanner']

export class Troubles {
  readonly #seen: Observations
  #troubles: Trouble[] = []

  constructor(seen: Observations) {
    this.#seen = seen
  }

  add(trouble: Trouble): void {
    this.#troubles.push(trouble)
  }

  end(): void {
    this.#troubles = []
  }

  find(kind: TroubleKind, machine: Machine): Trouble | undefined {
    const lasting = this.#troubles.filter(({ untilMs }) => this.#seen.now < untilMs)
    return lasting.find((one) => one.kind === kind && (one.host ?? machine) === machine)
  }

  failsRequests(machine: Machine): boolean {
    return REQUEST_TROUBLES.some((kind) => this.find(kind, machine) !== undefined)
  }

  /** Returns whether a release fails on a host now through no fault of its own. The caller has to make it fail. */
  strike(kind: TroubleKind, machine: Machine, release: ShippedRelease): boolean {
    const trouble = this.find(kind, machine)
    if (trouble === undefined) return false
    release.wasTroubled = true
    if (kind !== 'errors' && kind !== 'crashes') release.hasUnclearTrouble = true
    release.forgivenBy = undefined
    if (!this.#isExcused(kind, machine, release)) release.isSuspect = true
    else if (trouble.host === undefined) this.#seen.journal.meet('law 9: a good release fails on all hosts')
    return true
  }

  /** Whether the release is cleared, and has stayed up or served requests, as far as this host can find out. */
  #isExcused(kind: TroubleKind, machine: Machine, release: ShippedRelease): boolean {
    const { running, told } = this.#seen
    const near = running.filter((one) => one === machine || (machine.peer as Peer).queries.neighbours.has(one.id))
    const informed = near.map(({ index }) => told[index]!).filter(({ cleared }) => cleared.has(release))
    if (informed.length === 0) return false
    if (REQUEST_TROUBLES.includes(kind)) return informed.some(({ answered }) => answered.has(release))
    return kind === 'broken' || kind === 'duplicates' || informed.some(({ steady }) => steady.has(release))
  }
}
