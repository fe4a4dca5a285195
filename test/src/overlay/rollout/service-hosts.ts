/** A group of two real cores, `peer-a` and `peer-b`, to which a test ships the versions of several services. */

import type { Status, StatusRequest } from '../../../../node/peer/status/report/status.ts'
import { statusOf } from '../../../../node/peer/status/report/status-report.ts'
import { RolloutProgress } from '../../../../node/peer/status/rollout/rollout-progress.ts'
import { HTTP_METHOD } from '../../../../src/http-method.ts'
import type { Peer } from '../../../../src/overlay/peer.ts'
import type { PeerInit } from '../../../../src/overlay/protocol/peer-defaults.ts'
import type { ObjectRecord } from '../../../../src/overlay/protocol/version-vector.ts'
import type { Condition, Constraint } from '../../../../src/schedule/schedule.ts'
import { type ClassUpgrade, type Entry, MIN_PIECE_BYTES } from '../../../../src/upgrade/manifest.ts'
import { encodeModule } from '../../../../src/upgrade/module-names.ts'
import type { LonePeer } from '../lone-peer.ts'
import { PeerNetwork } from '../peer-network.ts'
import { hash64 } from '../signers.ts'

export const HOSTS = ['peer-a', 'peer-b'] as const
type Host = (typeof HOSTS)[number]

interface Version {
  /** `install` is a release of an application. `restore` and `revert` are its rollbacks. @default 'install' */
  kind?: 'install' | 'restore' | 'revert' | 'class'
  when?: Condition
  constraints?: Constraint[]
  replaces?: Entry[]
  /** The version whose code a rollback has. */
  repeats?: number
  /** The hosts on which the version fails its health check. */
  failsOn?: readonly Host[]
}

export class ServiceHosts {
  readonly network = new PeerNetwork()
  readonly #releases: Readonly<Record<string, string>>

  /** @param releases the release of upstart-peer that a host claims to run */
  constructor(releases: Partial<Record<Host, string>> = {}, init: Partial<PeerInit> = {}) {
    this.#releases = { 'peer-a': '0.6.0', 'peer-b': '0.6.0', ...releases }
    // The status shows the expiry as a date.
    Object.assign(this.network.world.roots[0]!, { expires: this.network.now + 365 * 24 * 3_600_000 })
    for (const name of HOSTS) {
      const annex = { release: this.#releases[name]! }
      this.network.add(name, { group: 'g', labels: { role: name }, annex, isLean: false, ...init })
    }
    this.network.join(...HOSTS)
    this.state({ what: 'roster', group: 'g', number: 1, members: HOSTS })
  }

  settle(): void {
    this.network.run(30_000)
  }

  state(said: Parameters<LonePeer['state']>[0]): void {
    this.network.driver('peer-a').state(said)
    this.settle()
  }

  abort({ hash }: Entry): void {
    this.state({ what: 'abort', target: hash })
  }

  ship(name: string, version: Version = {}): Entry {
    const { world } = this.network
    const number = world.entries.length + 1
    const parent = world.entries.at(-1)?.hash ?? world.fleet
    const pieces = [hash64(`piece of ${number}`)]
    const bundle = { length: MIN_PIECE_BYTES, sha256: hash64(`bundle ${number}`), pieceLength: MIN_PIECE_BYTES, pieces }
    const manifest: Entry['manifest'] = {
      ...{ format: 1, fleet: world.fleet, version: number, parent, description: name, bundle },
      classes: [this.#describe(name, version)],
      ...(version.replaces && { replaces: version.replaces.map(({ hash }) => hash) })
    }
    const entry = world.signed({ version: number, hash: hash64(`entry ${number}`), parent, manifest })
    world.entries.push(entry)
    for (const host of version.failsOn ?? []) this.network.driver(host).failing.add(number)
    this.network.step('peer-a', { type: 'inject', request: 1, topic: 'entry', bytes: entry.bytes })
    this.settle()
    return entry
  }

  #describe(name: string, version: Version): ClassUpgrade {
    const { kind = 'install', when = { kind: 'immediately' }, constraints = [], replaces, repeats } = version
    const earlier = this.network.world.entries.filter(({ manifest }) => manifest.classes[0]!.to === name)
    const transform = kind === 'class' ? 'transform.js' : encodeModule(name, { role: kind }).slice(2)
    const isFirst = earlier.length === 0
    return {
      from: isFirst ? null : name,
      to: name,
      object: encodeModule(name, { role: kind === 'class' ? 'class' : 'program', repeats }).slice(2),
      interface: { methods: kind === 'class' ? {} : { [HTTP_METHOD]: { kind: 'mutator' } }, calls: {} },
      transform: isFirst ? null : transform,
      future: null,
      past: isFirst ? null : 'subtype',
      schedule: { when, constraints },
      ...(replaces && { ways: earlier.map(({ hash }) => ({ entry: hash, transform })) })
    }
  }

  record(host: Host, object: string): ObjectRecord {
    return this.network.peer(host).queries.versionVector[object]!
  }

  /** Returns the version of a service on each host. */
  versions(object: string): number[] {
    return HOSTS.map((host) => this.record(host, object).version)
  }

  /** Asks for maintenance on a host, and ends it again. Returns whether the host got its turn. */
  maintain(host: Host): boolean {
    const request = { id: host, purpose: 'maintenance' as const, note: '', unlessLeader: false, isForced: false }
    this.network.step(host, { type: 'turn', request })
    this.settle()
    const hasTurn = this.network.peer(host).queries.outage?.stage === 'working'
    this.network.step(host, { type: 'turn', request: null })
    this.settle()
    return hasTurn
  }

  status(host: Host = 'peer-a', request?: StatusRequest): Status {
    return statusOfCore(this.network.peer(host), this.network.now, this.#releases[host]!, request)
  }
}

/** Returns the status of a core that has no daemon. */
export function statusOfCore(peer: Peer, now: number, release: string, request?: StatusRequest): Status {
  return statusOf(
    {
      ...{ peer: peer.queries, now, upMs: 3_600_000, tally: new RolloutProgress().of(peer.queries), problems: [] },
      ...{
        release,
        http: null,
        sandbox: { bwrap: 'bwrap' },
        joined: true,
        relaying: undefined
      },
      ...{ alarms: [], sent: {}, calls: [], answered: [], guests: [] },
      bundles: { usedBytes: 0, quotaBytes: 1, sentBytes: 0 },
      rollbackIn: () => '',
      failure: () => undefined,
      unavailable: () => ({ unavailableMs: [], unavailableAt: [], cutCalls: 0 }),
      progress: () => 0
    },
    request
  )
}
