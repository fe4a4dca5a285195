/** Turns the changes of a peer's state into the events about versions. What was true when the peer started is no event. */

import type { TypedEventTarget } from '@libp2p/interface'
import type { StartedPeer } from '../peer/daemon/daemon.ts'
import { findNewestOf } from '../peer/status/remedies/version-remedies.ts'
import { forecast } from '../peer/status/rollout/forecast.ts'
import type { UpstartEvents } from './interface.ts'

export class VersionEvents {
  readonly #peer: Pick<StartedPeer, 'core' | 'status'>
  readonly #target: TypedEventTarget<UpstartEvents>
  readonly #entries: Set<string>
  readonly #installed: Map<string, number>
  #halts = new Set<string>()

  constructor(peer: Pick<StartedPeer, 'core' | 'status'>, target: TypedEventTarget<UpstartEvents>) {
    const { log, objects } = peer.core
    this.#peer = peer
    this.#target = target
    this.#entries = new Set([...log.entries()].map(({ hash }) => hash))
    this.#installed = new Map([...objects].map(([service, { state }]) => [service, state.current?.version ?? 0]))
  }

  emitChanges(): void {
    this.#emitNew()
    this.#emitInstalled()
    // Only the status knows the halts, and it is too expensive to compute for nobody.
    if (this.#target.listenerCount('version:halted') > 0) this.#emitHalted()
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

  /** A halt that still holds is reported once after a restart too, because it needs an operator. */
  #emitHalted(): void {
    const status = this.#peer.status({ abridged: true })
    const before = this.#halts
    this.#halts = new Set()
    for (const { object: service } of status.tally.objects) {
      const newest = findNewestOf(status, service)
      if (newest === undefined) continue
      const { state, text, cause } = forecast(status, newest.hash)
      if (state !== 'needs-operator') continue
      const key = `${service} ${newest.hash}`
      this.#halts.add(key)
      const detail = { service, version: newest.version, reason: cause === null ? text : `${text}: ${cause}` }
      if (!before.has(key)) this.#target.safeDispatchEvent('version:halted', { detail })
    }
  }
}
