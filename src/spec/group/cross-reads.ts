/**
 * Reads through one version what the clients of the other have written (SPEC Q44). An entry that nothing converts is unreadable
 * wherever the peers upgrade, so the two runs of a history agree on it. Instead, the same writes are made once at each version.
 * Values are not compared, because units may differ.
 */

import { describeMissing, shapeOf } from '../invisibility/missed-writes.ts'
import type { Response } from '../invisibility/paired-histories.ts'
import { isRecord, misfitOfCall } from '../invisibility/value-types.ts'
import { keyOf } from '../model/deep-equality.ts'
import {
  type ClientCall,
  type GroupHistory,
  type GroupRun,
  type GroupSetup,
  type GroupStep,
  isUpgraded,
  type PlayOptions,
  playGroup
} from './group-histories.ts'

type Side = GroupHistory['uniform']
/** A call as the clients of each version make it. */
type Twins = Readonly<Record<Side, ClientCall | undefined>>

export interface CrossScript {
  readonly writes: readonly Twins[]
  readonly reads: readonly Twins[]
}

/** The run in which the clients of each version have written. Both end with all peers upgraded. */
export type CrossRuns = Readonly<Record<Side, { history: GroupHistory; run: GroupRun }>>

export interface Unreadable {
  readonly writer: Side
  readonly twins: Twins
  readonly read: ClientCall
  readonly runs: CrossRuns
  /** Describes how the stored entries differ. */
  readonly stored: string
}

export const otherSide = (side: Side): Side => (side === 'old' ? 'new' : 'old')

function twinsOf(call: ClientCall): Twins {
  const { versions, levels } = call.object.service
  const at = (level: number): ClientCall | undefined => {
    if (level === call.level) return call
    const method = versions[level]!.methods.find(
      ({ name, kind }) => name === call.method.name && kind === call.method.kind
    )
    if (method === undefined) return undefined
    const args = call.args.slice(0, method.parameters.length)
    return misfitOfCall(args, method) === undefined ? { ...call, level, method, args } : undefined
  }
  return { old: at(levels.old), new: at(levels.new) }
}

/** Returns the writes as the clients of one version make them. Those that the version lacks are left out. */
export function withClientsOf(side: Side, history: GroupHistory): GroupHistory {
  const steps = history.steps.flatMap((step): GroupStep | [] =>
    step.do === 'call' ? (twinsOf(step)[side] ?? []) : step
  )
  return { ...history, uniform: side, steps }
}

/** Keeps the writes that both versions accept, and the reads of upgraded classes. @returns undefined if either are missing */
export function toCrossScript(writes: readonly ClientCall[], reads: readonly ClientCall[]): CrossScript | undefined {
  const comparable = writes.filter(({ object, method }) => !object.service.changes.has(method.name)).map(twinsOf)
  const shared = comparable.filter((one) => one.old !== undefined && one.new !== undefined)
  const nameOf = ({ object, method, args }: ClientCall): string =>
    keyOf([object.peer, object.service.name, method.name, args])
  const distinct = new Map(reads.filter(({ object }) => isUpgraded(object.service)).map((one) => [nameOf(one), one]))
  return shared.length === 0 || distinct.size === 0
    ? undefined
    : { writes: shared, reads: [...distinct.values()].map(twinsOf) }
}

export async function playCross(
  setup: GroupSetup,
  { writes, reads }: CrossScript,
  options?: PlayOptions
): Promise<CrossRuns> {
  const all = reads.flatMap((twins) => [twins.old, twins.new]).filter((one) => one !== undefined)
  const play = async (side: Side): Promise<CrossRuns[Side]> => {
    const history: GroupHistory = { uniform: side, steps: writes.map((one) => one[side]!), last: 'new', reads: all }
    return { history, run: await playGroup(setup, history, 'uniform', { ...options, keepsEntries: true }) }
  }
  return { old: await play('old'), new: await play('new') }
}

/** Lists the places in a value that hold something. */
function listFilled(value: unknown, path = ''): string[] {
  if (Array.isArray(value)) return [...new Set(value.flatMap((item) => listFilled(item, `${path}[]`)))]
  if (isRecord(value)) return Object.entries(value).flatMap(([name, field]) => listFilled(field, `${path}.${name}`))
  const isEmpty = typeof value === 'string' || value instanceof Uint8Array ? value.length === 0 : value == null
  return isEmpty || Number.isNaN(value) ? [] : [path]
}

const filledIn = (response: Response | undefined): string[] =>
  response?.kind === 'value' ? listFilled(response.value) : []

/**
 * Whether a read fails on the other version's data, or lacks something that each version finds in its own.
 * @param own the response to the same read if its own version has written
 * @param writers the response to the writer's version of the read
 */
function isUnreadable(
  crossed: Response | undefined,
  own: Response | undefined,
  writers: Response | undefined
): boolean {
  if (crossed === undefined || crossed.kind === 'none' || filledIn(own).length === 0) return false
  // A new observer may rightly refuse data that old clients could not supply, but it must not crash on it.
  if (crossed.kind === 'error') return crossed.label === 'TypeError' || filledIn(writers).length > 0
  const expected = filledIn(own).filter((path) => filledIn(writers).includes(path))
  return expected.some((path) => !filledIn(crossed).includes(path))
}

/** Describes an entry that the reader's version stores, and that is absent or has another shape if the other version writes. */
function describeStored(written: GroupRun, expected: GroupRun): string | undefined {
  for (const [object, wanted] of expected.entries!.final) {
    if (!isUpgraded(object.service)) continue
    const found = written.entries!.final.get(object)!
    const missing = describeMissing(found, wanted)
    if (missing !== undefined) return `${missing} is missing on ${object.peer}`
    const key = Object.keys(wanted).find(
      (one) => Object.hasOwn(found, one) && shapeOf(found[one]) !== shapeOf(wanted[one])
    )
    if (key !== undefined) return `the entry ${JSON.stringify(key)} has another shape`
  }
  return undefined
}

/** Whether the writes have succeeded at both versions, without any code that changes on purpose. */
const isComparable = ({ history, run }: CrossRuns[Side]): boolean =>
  run.failure === undefined &&
  history.steps.every((step) => run.responses.get(step as ClientCall)!.kind === 'value') &&
  run.traces.every(({ changed }) => changed.size === 0)

function findInRuns({ reads }: CrossScript, runs: CrossRuns): Unreadable | undefined {
  if (!isComparable(runs.old) || !isComparable(runs.new)) return undefined
  for (const writer of ['old', 'new'] as const) {
    const written = runs[writer].run
    const expected = runs[otherSide(writer)].run
    // If the versions store the same, then the arguments mean something else, as with another unit or another kind of key.
    const stored = describeStored(written, expected)
    if (stored === undefined) continue
    for (const twins of reads) {
      const read = twins[otherSide(writer)]
      if (read === undefined) continue
      const writers = twins[writer] && written.responses.get(twins[writer])
      // A number may be a bound in another unit, which rightly selects other entries.
      const reference = read.args.some((one) => typeof one === 'number' && one !== 0) ? undefined : writers
      if (isUnreadable(written.responses.get(read), expected.responses.get(read), reference))
        return { writer, twins, read, runs, stored }
    }
  }
  return undefined
}

/** Returns a read that fails on the other version's data, after as few writes as possible. */
export async function findUnreadable(
  setup: GroupSetup,
  script: CrossScript,
  runs: CrossRuns
): Promise<Unreadable | undefined> {
  const found = findInRuns(script, runs)
  if (found === undefined) return undefined
  const find = async (one: CrossScript, options?: PlayOptions) => findInRuns(one, await playCross(setup, one, options))
  let short: CrossScript = { writes: script.writes, reads: [found.twins] }
  for (const write of script.writes.toReversed()) {
    const shorter = { ...short, writes: short.writes.filter((one) => one !== write) }
    if ((await find(shorter)) !== undefined) short = shorter
  }
  // The new version may convert or move the entries in the background.
  if ((await find(short, { isSlow: true })) === undefined) return undefined
  const confirmed = await find(short, { isFresh: true })
  // The check of a single peer judges the writes that need no other object.
  const hasTraffic = confirmed?.runs[confirmed.writer].run.traces.some(({ calls }) => calls.length > 0)
  return hasTraffic === true ? confirmed : undefined
}
