/**
 * Makes callees upgrade before their callers (SPEC S49). If a new version calls a version of another class, an object does not
 * upgrade to it until some peer serves the called version. Otherwise the new version would run, but its calls would fail.
 */
import type { Facts } from '../../../schedule/facts.ts'
import { combinedCondition, conditionsOf } from '../../../schedule/schedule.ts'
import type { Reason } from '../../../schedule/verdict.ts'
import type { ClassUpgrade, Entry } from '../../../upgrade/manifest.ts'
import { decodeVersion } from '../../../upgrade/version-facts.ts'
import type { LineageVersion, Schema } from '../../../upgrade/version-schema.ts'
import type { Census } from '../../gossip/census.ts'
import type { View } from '../../gossip/view.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import { isWrittenOff } from '../../protocol/record.ts'
import type { ObjectRecord } from '../../protocol/version-vector.ts'
import { findOtherPlace } from './placement.ts'

type Callee = LineageVersion & { object: string }

const NONE: readonly Callee[] = []
/** The maximum number of failed peers that a reason names. */
const MAX_NAMED = 4

export class Callees {
  readonly #context: PeerContext
  readonly #view: View
  readonly #census: Census
  readonly #factsOf: (entry: Entry, object: string) => Facts

  /** @param factsOf returns the inputs of an upgrade's schedule */
  constructor(context: PeerContext, view: View, census: Census, factsOf: (entry: Entry, object: string) => Facts) {
    this.#context = context
    this.#view = view
    this.#census = census
    this.#factsOf = factsOf
  }

  /**
   * Returns the callee that an object must wait for before this upgrade, or undefined if every version that the upgrade's code
   * calls is served.
   */
  awaited(target: LineageVersion, object: string): Reason | undefined {
    if (isEmpty(target.upgrade.interface.calls)) return undefined
    for (const callee of calleesOf(this.#context.log.schemaOf(target.entry.hash), target, object)) {
      const hosted = this.#context.objects.get(callee.object)?.record()
      const isHere = hosted !== undefined && hosted.version > 0 && !this.#isForOthers(hosted, callee)
      const reason = isHere ? waitHere(hosted, callee) : this.#waitForOthers(callee)
      if (reason !== undefined) return reason
    }
    return undefined
  }

  /** Whether the callee's schedule gives its new version only to other peers. */
  #isForOthers({ version }: ObjectRecord, { version: wanted, upgrade, entry, object }: Callee): boolean {
    if (version >= wanted) return false
    return findOtherPlace(decodeVersion(upgrade).schedule, () => this.#factsOf(entry, object)) !== undefined
  }

  #waitForOthers(callee: Callee): Reason | undefined {
    const { self, statements, fleet, time } = this.#context
    const failed: string[] = []
    let areKnown = false
    for (const record of this.#view.sample()) {
      const found = record.objects[callee.object]
      if (record.peer === self || found === undefined || found.version === 0 || isWrittenOff(record, statements))
        continue
      if (found.serving && found.lowest <= callee.version && callee.version <= found.highest) return undefined
      areKnown = true
      if (findFailure(found, callee) !== undefined) failed.push(record.peer)
    }
    if (!areKnown || (failed.length === 0 && callee.upgrade.future !== null)) return undefined
    const reading = fleet.estimatesByCensus ? this.#census.read(callee.entry, callee.object, time) : undefined
    if (reading !== undefined && reading.reached > 0) return undefined
    const name = `${callee.className} ${callee.version}`
    const end = failed.length === 0 ? '' : ', and some peers rolled it back'
    const sentence = `waits for ${name}, which its code calls: no known peer serves it${end}`
    return { kind: 'turn', sentence, peers: failed.slice(0, MAX_NAMED) }
  }
}

function waitHere(hosted: ObjectRecord, callee: Callee): Reason | undefined {
  const name = `${callee.className} ${callee.version}`
  const turn = (because: string): Reason => ({
    kind: 'turn',
    sentence: `waits for ${name}, which its code calls: ${because}`
  })
  if (hosted.version >= callee.version)
    return hosted.serving ? undefined : turn('that version is not serving on this peer')
  const failure = findFailure(hosted, callee)
  if (failure !== undefined) return turn(`that version has failed on this peer (${failure.reason})`)
  // If the callee has a future simulation object, the simulation object serves the calls until the callee has upgraded.
  return callee.upgrade.future === null ? turn('that service upgrades first') : undefined
}

const findFailure = ({ version, failed }: ObjectRecord, callee: Callee) =>
  version < callee.version ? failed.find((one) => one.version === callee.version) : undefined

/** A cache of the callees of each upgrade, which all peers in a process share. */
const known = new WeakMap<ClassUpgrade, readonly Callee[]>()

/** Returns the versions of other classes that an upgrade calls. Versions that wait for this upgrade are omitted, to avoid a deadlock. */
function calleesOf(schema: Schema, target: LineageVersion, object: string): readonly Callee[] {
  const found = known.get(target.upgrade)
  if (found !== undefined) return found
  const called = calledBy(schema, target).filter((one) => one.object !== object)
  const callees = called.filter((one) => !awaits(schema, one, { ...target, object }))
  known.set(target.upgrade, callees.length === 0 ? NONE : callees)
  return callees
}

const calledBy = (schema: Schema, { upgrade }: LineageVersion): Callee[] =>
  Object.entries(upgrade.interface.calls).flatMap(([name, version]) => schema.lineageAt(name, version) ?? [])

/**
 * Whether `from` waits for `to`, directly or indirectly. A version waits for another version if its code calls that version or
 * its schedule names that version.
 */
function awaits(schema: Schema, from: Callee, to: Callee): boolean {
  const seen = new Set<ClassUpgrade>()
  const open = [from]
  for (let one = open.pop(); one !== undefined; one = open.pop()) {
    if (one.upgrade === to.upgrade) return true
    if (seen.has(one.upgrade)) continue
    seen.add(one.upgrade)
    open.push(...calledBy(schema, one))
    for (const condition of conditionsOf(combinedCondition(decodeVersion(one.upgrade).schedule)))
      if (condition.kind === 'afterClass')
        open.push(...[schema.lineageAt(condition.class, condition.version) ?? []].flat())
  }
  return false
}

function isEmpty(calls: object): boolean {
  for (const _ in calls) return false
  return true
}
