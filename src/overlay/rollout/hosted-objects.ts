/** The objects of one peer. They upgrade one at a time, and share its permit (SPEC L, P). */
import { listOf, type SmallMap } from '../../small-map.ts'
import type { UpgradeLog } from '../../upgrade/log.ts'
import type { LineageVersion } from '../../upgrade/version-schema.ts'
import type { ObjectState } from '../protocol/lifecycle.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import { HostedObject } from './object-upgrade.ts'
import type { ObjectHost } from './rollout-components.ts'

/** Times that objects and the permit answer each other in one tick. */
const MAX_ADVANCES = 4

export class HostedObjects {
  readonly #context: PeerContext
  readonly #host: ObjectHost
  readonly byName: SmallMap<string, HostedObject>
  all: readonly HostedObject[] = []
  /** When they ran last some object waited for what the census shows, or read it: a guard or the code of a schedule may halt one that waits for its permit. */
  readsCensus = false

  /** @param byName is empty; lower layers read it as `context.objects` */
  constructor(context: PeerContext, host: ObjectHost, byName: SmallMap<string, HostedObject>) {
    this.#context = context
    this.#host = host
    this.byName = byName
  }

  add(state: ObjectState): void {
    this.byName.set(state.object, new HostedObject(state, this.#host))
    this.all = listOf(this.byName.values())
  }

  /**
   * An object's wish changes the permit, a permit lets an object begin, and one that ends lets the next begin. Returns when to run again
   * without a change, ms.
   */
  tick(now: number): number {
    this.#context.report('objectStates')
    const { census } = this.#host
    let next = now
    let reads = census.reads
    for (let time = 0; time < MAX_ADVANCES; time++) {
      next = Number.POSITIVE_INFINITY
      this.#host.observesPeers = false
      reads = census.reads
      const busy = this.#countBusy()
      let haveOtherFutures = false
      for (const object of this.all) {
        const { futures } = object.state
        next = Math.min(next, object.advance(now))
        // A future SO starts after its object has decided, and a copy of the state without it is of no use.
        haveOtherFutures ||= object.state.futures.length !== futures.length
      }
      if (!this.#host.permit.decide(this.all) && this.#countBusy() === busy && !haveOtherFutures) break
      // After the last time there is more to settle, in a step of its own.
      next = now
    }
    this.readsCensus = census.reads > reads || this.all.some((object) => object.readsCensus)
    return next
  }

  #countBusy(): number {
    return this.all.reduce((count, { busy }) => count + Number(busy), 0)
  }
}

/** `object`: the lineage. */
export type Resolved = LineageVersion & { object: string }

/** By the chain, or by a branch that an object here runs: it stays in service (T6). */
export function resolveClass(
  log: UpgradeLog,
  objects: Iterable<HostedObject>,
  className: string,
  version: number
): Resolved | undefined {
  const found = log.schema.find(className, version)
  if (found !== undefined || log.fork.length === 0) return found
  for (const { state } of objects) {
    const branch = state.current === null ? undefined : log.schemaOf(state.current.entry)
    const known = branch?.find(className, version)
    if (known !== undefined) return known
  }
  return undefined
}
