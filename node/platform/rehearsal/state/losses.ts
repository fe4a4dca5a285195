/**
 * Finds data that an upgrade loses. The rehearsal does not know how the new version stores its data, so after the upgrade it can
 * only count. After the rollback, the state has its original format again, and every value is compared.
 */
import type { Declared } from '../../../../src/upgrade/rehearsal-settings.ts'
import { isObstacle, joinOutcomes, nameOf, type Outcome, placeOf, placesOf, type Why } from '../coverage.ts'
import { type Finding, isDeclared, type OwnChange, splitByFile, type Unit, withoutFiles } from '../findings.ts'
import type { CollectionCounts, Gap } from '../report.ts'
import { namedPaths } from '../responses/fields.ts'
import { compareEntries } from './compared-entries.ts'
import { compareFiles, countRecords } from './compared-files.ts'
import { compareTables, findSuccessor } from './compared-tables.ts'
import { type Collection, type CountedTable, findUnread, type Inventory, sumCollections } from './inventory.ts'
import { judgeChange, judgeConstraints } from './loss-table.ts'
import { findTruncated } from './truncated-values.ts'

const VARIES: Why = { cause: 'varies', reason: 'the old version changes this data by merely running' }

const keyOfCollection = ({ name, unit }: Collection): string => `${unit} ${name}`
const byKey = ({ collections }: Inventory) => new Map(collections.map((one) => [keyOfCollection(one), one]))

export function countCollections(before: Inventory, after: Inventory): CollectionCounts[] {
  const old = byKey(before)
  const now = byKey(after)
  return [...new Map([...old, ...now])].map(([key, { name, unit }]) => ({
    name,
    unit,
    before: old.get(key)?.count ?? null,
    after: now.get(key)?.count ?? null
  }))
}

function findDroppedConstraints(before: Inventory, after: Inventory): Finding[] {
  return [...before.databases.values()].flat().flatMap((table) => {
    const { name: subject, count } = table
    const next = findSuccessor(before, after, table)
    return next === undefined ? [] : judgeConstraints(table, next, { subject, unit: 'row', count, of: count })
  })
}

/** Compares the states before and after the upgrade, without comparing any values. */
export function compareCounts(before: Inventory, after: Inventory): Pick<Outcome, 'findings' | 'gaps'> {
  const unread = before.collections.flatMap(({ name, unit }) => (unit === 'row' && findUnread(after, name)) || [])
  const emptied = compareFiles(before, after, 'emptied')
  const findings = [...findShrunk(before, after), ...emptied.findings, ...findDroppedConstraints(before, after)]
    .filter(({ unit, subject }) => unit !== 'row' || findUnread(after, subject) === undefined)
    .map((one): Finding => ({ ...one, after: 'upgrade' }))
  return { findings, gaps: [...before.gaps, ...unread, ...emptied.gaps] }
}

/** Tables of one name count together, so that rows may move between databases. But a backup must not make up for missing rows. */
function withBackupsApart(before: Inventory, after: Inventory): Inventory {
  const tables = [...after.databases.values()].flat()
  const kept = new Set(tables.flatMap(({ file, name }) => (before.databases.has(file) ? name : [])))
  const countedAs = ({ file, name }: CountedTable): string =>
    kept.has(name) && !before.databases.has(file) ? `${name} in new databases` : name
  const rows = [...Map.groupBy(tables, countedAs)].map(([name, some]) => ({ ...sumCollections(some), name }))
  return { ...after, collections: [...after.collections.filter(({ unit }) => unit !== 'row'), ...rows] }
}

/** Finds what is certainly lost in a migration that may have changed the format of the data. */
export function compareConverted(before: Inventory, after: Inventory): Outcome {
  const counted = compareCounts(before, withBackupsApart(before, after))
  const truncated = findTruncated(before, after)
  const findings = truncated.findings.filter((one) => !counted.findings.some((other) => isSameChange(one, other)))
  return joinOutcomes([counted, { ...truncated, findings }])
}

/** Finds the collections that have shrunk in the upgrade, and the columns and fields that have fewer values. */
function findShrunk(before: Inventory, after: Inventory): Finding[] {
  const was = byKey(before)
  const now = byKey(after)
  const countGained = (one: Collection): number => one.count - (was.get(keyOfCollection(one))?.count ?? 0)
  const gainedRecords = after.collections.reduce(
    (sum, one) => sum + (one.unit === 'file' ? 0 : Math.max(0, countGained(one))),
    0
  )
  const countFilled = (state: typeof was, keys: readonly string[], field: string): number =>
    keys.reduce((sum, key) => sum + (state.get(key)?.filled.get(field) ?? 0), 0)
  /** A field that no longer exists may have a new name. @param keys the old collection, and then the one to which data has moved */
  const findEmptied = ({ name: subject, unit, count: of, filled }: Collection, ...keys: string[]): Finding[] =>
    [...filled.keys()].flatMap((field) => {
      const count = Math.min(of, countFilled(was, keys, field) - countFilled(now, keys, field))
      if (count <= 0 || !now.get(keys.at(-1)!)!.filled.has(field)) return []
      return judgeChange('overwritten', { subject, unit, fields: namedPaths([field]), count, of })
    })
  return before.collections.flatMap((old) => {
    const { name: subject, unit, count: of } = old
    const key = keyOfCollection(old)
    const next = now.get(key)
    const count = of - (next?.count ?? 0)
    if (count <= 0) return next === undefined ? [] : findEmptied(old, key)
    const observed = { subject, unit, count, of }
    const couldHold = (other: Unit) => (unit === 'file' ? of === 1 || other === 'file' : other !== 'file')
    const hasRoom = (gained: number) => (next === undefined ? gained >= count : gained === count)
    // If only a part has moved, the format is still the old one.
    const hasFields = (one: Collection) =>
      next === undefined || [...old.filled.keys()].every((field) => one.filled.has(field))
    const homes = after.collections.filter((one) => couldHold(one.unit) && hasRoom(countGained(one)) && hasFields(one))
    const hasLostRecords = () => unit === 'file' && countRecords(before, subject) > gainedRecords
    if (homes.every((one) => one.unit !== 'file') && hasLostRecords()) return judgeChange('gone', observed)
    const emptied = homes.map((one) => (one.unit === unit ? findEmptied(old, key, keyOfCollection(one)) : []))
    if (emptied.some(({ length }) => length === 0)) return judgeChange('moved', observed)
    return emptied[0] ?? judgeChange('gone', observed)
  })
}

const COMPARISONS = {
  row: compareTables,
  entry: compareEntries,
  file: (before: Inventory, after: Inventory, onlyLosses: boolean) =>
    compareFiles(before, after, onlyLosses ? 'losses' : 'all')
}

export type StoredUnit = keyof typeof COMPARISONS
export const STORED_UNITS = Object.keys(COMPARISONS) as StoredUnit[]

/**
 * Compares one kind of data in two states of the same version. Additional tables, rows, fields and files are not findings.
 * @param onlyLosses whether to pass over tables, columns and files that were renamed, and blank values that were filled
 */
export const compareStates = (before: Inventory, after: Inventory, unit: StoredUnit, onlyLosses = false): Outcome =>
  COMPARISONS[unit](before, after, onlyLosses)

const isSameSubject = (a: OwnChange, b: OwnChange): boolean => a.unit === b.unit && a.subject === b.subject

const isSameChange = (a: OwnChange, b: OwnChange): boolean =>
  isSameSubject(a, b) && a.kind === b.kind && a.fields.join() === b.fields.join()

function findComplete(compared: Outcome['compared'], gaps: readonly Gap[]): (finding: Finding) => boolean {
  const complete = new Set(compared.map(nameOf))
  for (const gap of gaps) if (gap.cause !== 'scope') complete.delete(nameOf(gap))
  return ({ unit, subject }) => complete.has(nameOf(placeOf(unit, subject)))
}

const isRepeated = (one: Finding, other: Finding): boolean => isSameChange(one, other) && one.halts === other.halts

/**
 * Returns the findings after the upgrade that its rollback has not disproved. Data that the rollback restores was not lost, but only
 * a complete comparison of a place shows that it was restored.
 */
export function confirmLosses(counted: readonly Finding[], { findings: restored, compared, gaps }: Outcome): Finding[] {
  const isComplete = findComplete(compared, gaps)
  const stillDiffers = (one: Finding, other: Finding): boolean => {
    if (!isSameSubject(one, other) || other.kind === 'constraint') return false
    if (one.unit === 'file' && !other.halts) return false
    // One column may have been restored, although another one was not. A count of entries names its fields less exactly.
    const isWhole = one.unit === 'entry' || [one.kind, other.kind].includes('lost')
    return isWhole || one.fields.join() === other.fields.join()
  }
  const confirmed = counted.filter(
    (one) =>
      // A rollback that restores a constraint does not make up for its absence in the new version.
      one.kind === 'constraint' || !isComplete(one) || (one.halts && restored.some((other) => stillDiffers(one, other)))
  )
  return confirmed.map((one) => {
    const { count, examples, files } = restored.find((other) => isRepeated(one, other)) ?? one
    // What has come back was not lost. A count alone misses all entries of a renamed prefix if one of them is gone.
    if (count < one.count) return { ...one, count, examples, files }
    return one.examples.length > 0 ? one : { ...one, examples }
  })
}

/** Combines the findings after the upgrade with those after the rollback. A loss that both show is the upgrade's. */
export function combineLosses(counted: readonly Finding[], restored: Outcome): Finding[] {
  const confirmed = confirmLosses(counted, restored)
  return [...confirmed, ...restored.findings.filter((one) => !confirmed.some((other) => isRepeated(one, other)))]
}

/** The counts and the values describe the same state. The counts matter only where the values could not all be compared. */
export function combineUnreverted(counted: readonly Finding[], { findings, compared, gaps }: Outcome): Finding[] {
  const isComplete = findComplete(compared, gaps)
  const others = counted.filter((one) => {
    if (findings.some((other) => isSameChange(one, other))) return false
    return one.kind === 'constraint' || !isComplete(one)
  })
  return [...others, ...findings].map((one) => ({ ...one, after: 'upgrade' }))
}

/** A change of the old version explains a finding if it concerns as many rows, or all rows. */
function explains(own: OwnChange, finding: Finding, factor: number): boolean {
  const isTotal = ({ count, of }: OwnChange): boolean => count >= of
  if (!isSameChange(own, finding) || (finding.halts && own.halts === false)) return false
  // A file that the old version rewrites must not be emptied.
  if ((finding.emptied ?? 0) > factor * (own.emptied ?? 0)) return false
  return finding.count <= factor * own.count || (isTotal(own) && isTotal(finding))
}

/**
 * Returns the part of a finding that the old version does not cause too, as it does by expiring sessions. A file that it rewrites
 * explains no other, whereas the sessions that it deletes have other names each time.
 * @param factor how many times as often as the old version the other versions have started
 */
export function findUnexplained(finding: Finding, own: readonly OwnChange[], factor = 1): Finding | undefined {
  const counted = own.filter(({ kind, files }) => kind === 'lost' || files === undefined)
  if (counted.some((one) => explains(one, finding, factor))) return undefined
  return withoutFiles(finding, (file) => own.flatMap(splitByFile).some((one) => explains(one, file, 1)))
}

/** Turns a finding of a rehearsal into a gap if the old version also causes it. The rollback is a second start. */
export function withoutOwnChanges(finding: Finding, own: readonly Finding[]): Partial<Outcome> {
  const rest = findUnexplained(finding, own, 2)
  return rest ? { findings: [rest] } : { gaps: placesOf(finding).map((place) => ({ ...place, ...VARIES })) }
}

/** Nobody has to wait for a comparison whose result the author has accepted in advance. */
export const excuseDeclaredGap = (gap: Gap, { loses }: Declared): Gap =>
  isObstacle(gap.cause) && isDeclared(loses, gap.name) ? { ...gap, cause: 'scope' } : gap
