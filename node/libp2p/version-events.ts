/** Turns the changes of a peer's state into the events about versions. What was true when the peer started is no event. */

import { isDeepStrictEqual } from 'node:util'
import type { TypedEventTarget } from '@libp2p/interface'
import { repeat } from '../base/os/repeating.ts'
import type { StartedPeer } from '../peer/daemon/daemon.ts'
import { findNewestOf } from '../peer/status/remedies/version-remedies.ts'
import type { Forecast, Status } from '../peer/status/report/status.ts'
import { isAborted } from '../peer/status/report/status-report.ts'
import { readOutcome, Settling } from '../peer/status/rollout/outcome.ts'
import type { ServedVersions, UpstartEvents } from './interface.ts'

type WatchedPeer = Pick<StartedPeer, 'core' | 'status' | 'watch'>

/** What has been seen of the roll-out of one version. */
interface Rollout {
  settling: Settling
  isReported: boolean
}

/** A halt becomes final by lasting, which no step of the core marks. */
const HALT_POLL_MS = 2_000

export class VersionEvents {
  readonly #peer: WatchedPeer
  readonly #target: TypedEventTarget<UpstartEvents>
  readonly #entries: Set<string>
  readonly #installed: Map<string, number>
  #served: Map<string, number[]>
  #rollouts = new Map<string, Rollout>()

  constructor(peer: WatchedPeer, target: TypedEventTarget<UpstartEvents>) {
    const { log, objects } = peer.core
    this.#peer = peer
    this.#target = target
    this.#entries = new Set([...log.entries()].map(({ hash }) => hash))
    this.#installed = new Map([...objects].map(([service, { state }]) => [service, state.current?.version ?? 0]))
    this.#served = listServed(peer.core)
  }

  start(ending: AbortSignal): void {
    this.#peer.watch(() => {
      this.#emitNew()
      this.#emitInstalled()
      this.#emitServed()
    })
    ending.addEventListener(
      'abort',
      repeat(HALT_POLL_MS, () => this.emitHalted())
    )
  }

  #emitNew(): void {
    const { log } = this.#peer.core
    if (log.size === this.#entries.size) return
    for (const { hash, version, manifest } of [...log.entries()]) {
      if (this.#entries.has(hash)) continue
      this.#entries.add(hash)
      this.#target.safeDispatchEvent('version:new', {
        detail: { version, services: manifest.classes.map(({ to }) => to) }
      })
    }
  }

  #emitInstalled(): void {
    for (const [service, { version, serving }] of Object.entries(this.#peer.core.versionVector)) {
      if (!serving || version === (this.#installed.get(service) ?? 0)) continue
      this.#installed.set(service, version)
      this.#target.safeDispatchEvent('version:installed', { detail: { service, version } })
    }
  }

  #emitServed(): void {
    const before = this.#served
    this.#served = listServed(this.#peer.core)
    for (const service of new Set([...before.keys(), ...this.#served.keys()])) {
      const versions = this.#served.get(service) ?? []
      if (isDeepStrictEqual(versions, before.get(service) ?? [])) continue
      this.#target.safeDispatchEvent('version:served', { detail: { service, versions: [...versions] } })
    }
  }

  /** A halt that still holds is reported once after a restart too, because it needs an operator. */
  emitHalted(): void {
    // Only the status knows the halts, and it is too expensive to compute for nobody.
    if (this.#target.listenerCount('version:halted') === 0) return this.#rollouts.clear()
    const status = this.#peer.status({ abridged: true })
    const before = this.#rollouts
    this.#rollouts = new Map()
    for (const { object: service } of status.tally.objects) {
      const newest = findNewestOf(status, service)
      if (newest === undefined) continue
      const key = `${service} ${newest.hash}`
      const rollout = before.get(key) ?? { settling: new Settling(), isReported: false }
      this.#rollouts.set(key, rollout)
      const reason = findNewHalt(rollout, status, newest.hash)
      if (reason === undefined) continue
      this.#target.safeDispatchEvent('version:halted', { detail: { service, version: newest.version, reason } })
    }
  }
}

function listServed(core: WatchedPeer['core']): Map<string, number[]> {
  const isUsable = (version: number): boolean => {
    const entry = core.log.at(version)
    return entry !== undefined && !isAborted(core, entry)
  }
  const listRange = ({ lowest, highest }: ServedVersions): number[] =>
    Array.from({ length: highest - lowest + 1 }, (_, offset) => lowest + offset)
  return new Map(Object.entries(core.versionVector).map(([service, one]) => [service, listRange(one).filter(isUsable)]))
}

/** Returns the reason of a halt once, at the moment at which `upstart wait` would end with it. */
function findNewHalt(rollout: Rollout, status: Status, hash: string): string | undefined {
  const reading = readOutcome(status, hash)
  const { state, text, cause } = reading.forecast
  const outcome = state === 'needs-operator' && !isAboutAbsence(reading.forecast, status) ? reading.outcome : undefined
  const isFinal = rollout.settling.isFinal({ ...reading, outcome }, Date.parse(status.at))
  if (state !== 'needs-operator') rollout.isReported = false
  if (!isFinal || rollout.isReported) return undefined
  rollout.isReported = true
  return cause === null ? text : `${text}: ${cause}`
}

/** `upstart wait` also fails for a peer that is offline after its upgrade, although that stops no roll-out. */
const isAboutAbsence = ({ keys }: Forecast, { fleetProblems }: Status): boolean =>
  keys.length > 0 && keys.every((key) => fleetProblems.some((one) => one.key === key && one.kind === 'unreachable'))
