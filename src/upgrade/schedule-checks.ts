/**
 * Validates the schedules of an upgrade when it is packed and when it is injected (SPEC S45). The classes that the
 * schedules refer to must exist, and the schedules must not make peers wait for each other.
 *
 * Peers do not apply these checks to entries that arrive through gossip. They store such an entry, and keep waiting.
 */

import { Refusal } from '../errors.ts'
import { describeUnknown } from '../schedule/forward-compatibility.ts'
import { type Condition, childrenOf, combinedCondition, conditionsOf } from '../schedule/schedule.ts'
import type { ClassUpgrade, Manifest } from './manifest.ts'

/** The names and versions that one class has had across all upgrades. */
interface Lineage {
  names: string[]
  versions: number[]
}

/**
 * @param earlier the known earlier manifests, in ascending order
 * @throws Refusal UnknownStrategy or UnknownClass, or Malformed if the schedules would deadlock
 */
export function checkSchedules(manifest: Manifest, earlier: Iterable<Manifest>): void {
  checkKnownKinds(manifest)
  for (const { to, schedule } of manifest.classes) {
    const orders = conflictingOrders(schedule.when)
    if (orders === undefined) continue
    const text = `class ${to}: ${orders.join(' and ')} impose two different orders on the same peers, so some peers would wait for each other`
    throw new Refusal('Malformed', text, {
      fix: 'keep only one of the orders, or write canary({ where }) with the labels of the first domain'
    })
  }
  const lineages = buildLineages([...earlier, manifest])
  for (const upgrade of manifest.classes) {
    const names = lineageOf(upgrade, lineages).names
    const { schedule, simulate } = upgrade
    for (const condition of [combinedCondition(schedule), ...(simulate === undefined ? [] : [simulate])])
      for (const one of conditionsOf(condition, names)) checkNames(one, upgrade, manifest.version, lineages)
  }
  checkCycles(manifest, lineages)
}

/** Rejects schedules that use conditions or constraints from a later release, since this release cannot check them. */
export function checkKnownKinds({ version, classes }: Manifest): void {
  for (const { to, schedule, simulate } of classes) {
    const unknown = describeUnknown([schedule.when, ...schedule.constraints, simulate])
    if (unknown !== undefined) throw new Refusal('UnknownStrategy', `version ${version}, class ${to}: ${unknown}`)
  }
}

function buildLineages(manifests: readonly Manifest[]): Lineage[] {
  const lineages: Lineage[] = []
  for (const { version, classes } of manifests) {
    const now = classes.map(({ from }) => lineages.findLast((one) => from !== null && one.names.at(-1) === from))
    classes.forEach(({ from, to }, at) => {
      const known = now[at]
      if (known === undefined) lineages.push({ names: from === null ? [to] : [from, to], versions: [version] })
      else {
        known.names.push(to)
        known.versions.push(version)
      }
    })
  }
  return lineages
}

const lineageOf = ({ to }: Pick<ClassUpgrade, 'to'>, lineages: readonly Lineage[]): Lineage =>
  lineages.find((one) => one.names.at(-1) === to)!

/** Finds the lineage that currently has this class name, or failing that, a lineage that used to have it. */
const findLineage = (name: string, lineages: readonly Lineage[]): Lineage | undefined =>
  lineages.find((one) => one.names.at(-1) === name) ?? lineages.find((one) => one.names.includes(name))

function checkNames(condition: Condition, { to }: ClassUpgrade, version: number, lineages: readonly Lineage[]): void {
  const known = lineages.map((one) => one.names.at(-1)).join(', ')
  if (condition.kind === 'byClass') {
    const unknown = Object.keys(condition.classes).find((name) => findLineage(name, lineages) === undefined)
    if (unknown === undefined) return
    const text = `class ${to}: its schedule has a branch for class ${unknown}, which does not exist; the classes are ${known}`
    throw new Refusal('UnknownClass', text, { fix: 'correct the name, or remove the branch' })
  }
  if (condition.kind !== 'afterClass') return
  const awaited = findLineage(condition.class, lineages)
  const said = `class ${to}: its schedule waits for class ${condition.class} at version ${condition.version}`
  if (awaited === undefined)
    throw new Refusal('UnknownClass', `${said}, which does not exist; the classes are ${known}`, {
      fix: 'correct the name in the schedule'
    })
  if (condition.version > version)
    throw new Refusal('Malformed', `${said}, which is later than this upgrade`, {
      fix: 'move that condition to the later upgrade'
    })
  if (awaited.versions.includes(condition.version)) return
  const versions = `the class has versions ${awaited.versions.join(', ')}`
  throw new Refusal('UnknownClass', `${said}, but ${versions}`, {
    fix: 'correct the version, or pass all earlier upgrade files'
  })
}

/** Returns descriptions of two different orderings that a condition imposes on the same peers, or undefined if there is no conflict. */
export function conflictingOrders(when: Condition): [string, string] | undefined {
  const cases = [...conditionsOf(when)].flatMap((one) => (one.kind === 'byClass' ? Object.keys(one.classes) : []))
  for (const name of ['', ...cases]) {
    for (const one of conditionsOf(when, [name])) {
      if (one.kind !== 'all' && one.kind !== 'sequence') continue
      const [first, second] = collectOrders(one, [name])
      if (first !== undefined && second !== undefined) return [first, second]
    }
  }
  return undefined
}

/**
 * Returns the orderings that a condition always imposes on peers. Canaries and waves order peers by their place, and domains
 * order them by a label.
 */
function collectOrders(condition: Condition, classes: readonly string[]): ReadonlySet<string> {
  if (condition.kind === 'canary' || condition.kind === 'waves') return new Set(['canaries or waves'])
  if (condition.kind === 'domains')
    return new Set([`domains of ${condition.by} (${condition.order.map((one) => one.join('|')).join(', ')})`])
  if (condition.kind === 'not') return new Set()
  const parts = childrenOf(condition, classes).map((one) => collectOrders(one, classes))
  if (condition.kind !== 'any') return new Set(parts.flatMap((one) => [...one]))
  // With `any`, an ordering is mandatory only if every branch imposes it.
  return new Set([...(parts[0] ?? [])].filter((order) => parts.every((one) => one.has(order))))
}

/** Rejects an upgrade whose classes wait for each other or for themselves, since none of them would ever start. */
function checkCycles({ version, classes }: Manifest, lineages: readonly Lineage[]): void {
  const awaited = new Map<Lineage, Lineage[]>()
  for (const upgrade of classes) {
    const own = lineageOf(upgrade, lineages)
    const others = [...conditionsOf(upgrade.schedule.when, own.names)].flatMap((one) =>
      one.kind === 'afterClass' && one.version === version ? [findLineage(one.class, lineages)!] : []
    )
    awaited.set(own, others)
  }
  for (const start of awaited.keys()) {
    const path = findPath(start, start, awaited)
    if (path === undefined) continue
    const names = [start, ...path].map((one) => one.names.at(-1)).join(' → ')
    throw new Refusal('Malformed', `version ${version}: schedules wait for each other: ${names}`, {
      fix: 'change one of these schedules'
    })
  }
}

/** Finds a path in the wait-for graph. The result excludes `from`, and is undefined if there is no path. */
function findPath(from: Lineage, to: Lineage, awaited: ReadonlyMap<Lineage, Lineage[]>): Lineage[] | undefined {
  const before = new Map<Lineage, Lineage | undefined>()
  const next: Lineage[] = [from]
  for (let one = next.pop(); one !== undefined; one = next.pop()) {
    for (const other of awaited.get(one) ?? []) {
      if (before.has(other)) continue
      before.set(other, one)
      next.push(other)
    }
  }
  if (!before.has(to)) return undefined
  const path = [to]
  for (let one = before.get(to); one !== undefined && one !== from; one = before.get(one)) path.unshift(one)
  return path
}
