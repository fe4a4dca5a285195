/**
 * A second service, which only some hosts of an episode run (SPEC P8, L11). It has no faults of its own, so the laws of the toy
 * server fail if it holds anything up. Its first version opens the upgrade log, and its next one follows once the toy server is healthy.
 */
import type { DescribedProblem } from '../../../node/peer/status/problems/problem.ts'
import type { Simulator } from '../../../sim/fleet/simulator.ts'
import { objectName, peerName } from '../../../sim/names.ts'
import type { Episode } from '../../../sim/swarm/episode.ts'
import type { Journal } from '../../../sim/swarm/journal.ts'
import type { ToyCluster } from '../../../sim/swarm/toy-cluster.ts'
import { where } from '../../../src/schedule/dsl.ts'
import { PEER_LABEL } from '../../../src/schedule/peer-label.ts'
import type { Constraint } from '../../../src/schedule/schedule.ts'

const LINEAGE = 'Side'
export const SIDE_OBJECT = objectName(LINEAGE)
const IN_TURNS: Constraint = { kind: 'rolling', by: 'group', unavailable: 1 }

interface SideSite {
  readonly episode: Episode
  readonly journal: Journal
  readonly cluster: ToyCluster
  readonly fleet: Simulator
}

export class SideService {
  /** The versions that have been shipped, oldest first. */
  readonly versions: number[] = []
  readonly #site: SideSite
  readonly #hosts: readonly number[]
  readonly #isApplication: boolean

  constructor(site: SideSite, { hosts, kind }: NonNullable<Episode['side']>) {
    this.#site = site
    this.#hosts = hosts
    this.#isApplication = kind !== 'class'
  }

  /** Signs the next version. */
  ship(): void {
    const { fleet, journal } = this.#site
    const when = where({ [PEER_LABEL]: this.#hosts.map((node) => fleet.machines[node]!.id) })
    const { version } = fleet.world.makeEntry({
      ...{ lineages: [LINEAGE], pieces: 1, future: false, past: true, isRelease: this.#isApplication },
      schedule: { when, constraints: this.versions.length === 0 ? [] : [IN_TURNS] }
    })
    this.versions.push(version)
    journal.note(`version ${version} belongs to ${SIDE_OBJECT}`)
  }

  /** Whether a problem is the abort of the first version, which this service's team leaves until the toy server is healthy. */
  isPostponed({ kind, subject }: DescribedProblem): boolean {
    return kind === 'aborted' && this.versions.length === 1 && subject.version === this.versions[0]
  }

  /** Returns why the service is not healthy. An aborted version is not expected to run anywhere. */
  findAilment(): string | undefined {
    const { cluster, fleet, episode } = this.#site
    const isAborted = episode.side!.kind === 'aborted application' && this.versions.length === 1
    for (const { node } of cluster.listed) {
      const served = fleet.machines[node]!.host.servedVersion(SIDE_OBJECT)
      const expected = this.#hosts.includes(node) ? this.versions.at(-1)! : 0
      if (served === expected || (isAborted && served === 0)) continue
      return `${peerName(node)} serves version ${served} of ${SIDE_OBJECT} instead of ${expected}`
    }
    return undefined
  }
}
