/** Generates random forms that obey the laws (SPEC V15), and a sequential model that predicts the results for every version. */
import { isDeepStrictEqual } from 'node:util'
import { nextForm } from '../../../../node/library/forms/index.ts'
import type { AnyClass } from '../../../../node/library/forms/linked-class.ts'
import type { Generator } from '../../../../src/prng.ts'
import { CHANGES, CHANGES_AT_START, MANNERS, type Row, UNCHANGED } from './form-changes.ts'
import { StoredEntries } from './stored-entries.ts'

/** The entries that share a key prefix in one version. */
export interface PlannedKind {
  name: string
  /** How the entries differ from the previous version, as an index into CHANGES. */
  change: number
}

/** A version that has its own class. */
export interface PlannedVersion {
  version: number
  /** The version whose class this version's form is based on. */
  before: number | undefined
  /** The kinds of entries. Every version has the same kinds, under different prefixes. */
  kinds: readonly PlannedKind[]
  /** Whether it accepts no entry with this text from callers of older versions. */
  refuses: boolean
  /** How the class changes all entries in `start`, as an index into CHANGES_AT_START. It is undefined if the class changes nothing. */
  atStart: number | undefined
  /** How the conversions are implemented, as an index into MANNERS. */
  manner: number
}

export const REFUSED_TEXT = 'text-2'
const NAMES = ['a/', 'b/', 'c/', 'x/y/', 'z']

/** @param befores the predecessor of each version, which is undefined for the first version */
export function randomPlan(draw: Generator, befores: Readonly<Record<number, number | undefined>>): PlannedVersion[] {
  const plan: PlannedVersion[] = []
  const count = 1 + draw.below(3)
  for (const [text, before] of Object.entries(befores)) {
    const former = plan.find(({ version }) => version === before)
    const names = draw.below(3) === 0 || former === undefined ? shuffled(draw, NAMES) : former.kinds.map(nameOf)
    const change = () => (former === undefined || draw.below(3) === 0 ? UNCHANGED : draw.below(CHANGES.length))
    const kinds = Array.from({ length: count }, (_, at) => ({ name: names[at]!, change: change() }))
    const refuses = before !== undefined && draw.below(4) === 0
    const atStart = draw.below(3) === 0 ? draw.below(CHANGES_AT_START.length) : undefined
    plan.push({ version: Number(text), before, kinds, refuses, atStart, manner: draw.below(MANNERS.length) })
  }
  return plan
}

const nameOf = ({ name }: PlannedKind): string => name

function shuffled<Kind>(draw: Generator, all: readonly Kind[]): Kind[] {
  const left = [...all]
  return all.map(() => left.splice(draw.below(left.length), 1)[0]!)
}

/** Returns the rules of a version's form as new prefix, old prefix and change. Unchanged kinds have no rule. */
export function namedIn(
  { kinds, before }: PlannedVersion,
  plan: readonly PlannedVersion[]
): [name: string, was: string, change: number][] {
  const former = plan.find(({ version }) => version === before)
  if (former === undefined) return []
  return kinds.flatMap(({ name, change }, at) => {
    const was = former.kinds[at]!.name
    return was === name && change === UNCHANGED ? [] : [[name, was, change]]
  })
}

/** Builds the class of each version. All classes have the same methods, and each has its own form. */
export function classesOf(plan: readonly PlannedVersion[]): Map<number, AnyClass> {
  const classes = new Map<number, AnyClass>()
  for (const planned of plan) {
    const { version, before, refuses, atStart, manner } = planned
    const named = namedIn(planned, plan).map(([name, was, change]) => [
      name,
      { was, ...MANNERS[manner]!(CHANGES[change]!(`field${version}`)) }
    ])
    const Class = class extends StoredEntries {
      valid = refuses ? withoutRefusedText : undefined
      start(): void {
        if (atStart !== undefined) this.changeAll((row) => CHANGES_AT_START[atStart]!(row, `field${version}`))
      }
      static form = before === undefined ? undefined : nextForm(classes.get(before)!, Object.fromEntries(named))
    }
    classes.set(version, Class)
  }
  return classes
}

export const withoutRefusedText = (_key: string, row: Row): boolean => row['text'] !== REFUSED_TEXT

/** The model, which computes what the callers of each version should see according to the definition of forms. */
export class SequentialObject {
  readonly #plan: readonly PlannedVersion[]
  /** The entries that each version sees, keyed by their kind and the rest of their key. */
  #seen: ReadonlyMap<number, ReadonlyMap<string, Row>>

  constructor(plan: readonly PlannedVersion[]) {
    this.#plan = plan
    this.#seen = new Map(plan.map(({ version }) => [version, new Map()]))
  }

  all(version: number): [string, Row][] {
    const { kinds } = this.#at(version)
    return [...this.#seen.get(version)!]
      .map(([key, row]): [string, Row] => [kinds[Number(key[0])]!.name + key.slice(1), row])
      .sort(([a], [b]) => (a < b ? -1 : 1))
  }

  get(version: number, kind: number, key: string): Row | undefined {
    return this.#seen.get(version)!.get(kind + key)
  }

  put(version: number, kind: number, key: string, row: Row | undefined): void {
    this.#put(version, kind, key, row, undefined)
  }

  /** Applies the changes that the object makes when it starts. */
  start(version: number): void {
    const { atStart } = this.#at(version)
    if (atStart === undefined) return
    for (const [key, row] of [...this.#seen.get(version)!])
      this.put(version, Number(key[0]), key.slice(1), CHANGES_AT_START[atStart]!(row, `field${version}`))
  }

  /** Runs a change. @returns the versions whose entries have changed, and a function that undoes the change */
  try(change: () => void): { changed: Map<number, Row[]>; undo: () => void } {
    const before = this.#seen
    this.#seen = new Map([...before].map(([version, entries]) => [version, new Map(entries)]))
    change()
    const changed = [...this.#seen].map(([version, entries]): [number, Row[]] => [
      version,
      [...entries].flatMap(([key, row]) => (isDeepStrictEqual(before.get(version)!.get(key), row) ? [] : [row]))
    ])
    return {
      changed: new Map(changed),
      undo: () => {
        this.#seen = before
      }
    }
  }

  /** Writes an entry for one version, and propagates any visible change to the adjacent versions. */
  #put(version: number, kind: number, key: string, row: Row | undefined, except: number | undefined): void {
    const seen = this.#seen.get(version) as Map<string, Row>
    const found = seen.get(kind + key)
    if (isDeepStrictEqual(found, row)) return
    if (row === undefined) seen.delete(kind + key)
    else seen.set(kind + key, row)
    for (const { version: other, before } of this.#plan) {
      if (other === except || (before !== version && this.#at(version).before !== other)) continue
      const [newer, convert] = before === version ? [other, 'from' as const] : [version, 'to' as const]
      const change: Partial<Record<'from' | 'to', (value: Row, last?: Row) => Row>> = CHANGES[
        this.#at(newer).kinds[kind]!.change
      ]!(`field${newer}`)
      const last = this.#seen.get(other)!.get(kind + key)
      const made = (one: Row | undefined) => one && (change[convert]?.(one, last) ?? one)
      // A change that is invisible to a version leaves its entry unchanged.
      const isUnseen = found !== undefined && row !== undefined && isDeepStrictEqual(made(found), made(row))
      if (!isUnseen) this.#put(other, kind, key, made(row), version)
    }
  }

  /** Returns the versions on the path of forms from one version to another, including the last. */
  wayBetween(from: number, to: number): PlannedVersion[] {
    const line = (version: number | undefined): PlannedVersion[] =>
      version === undefined ? [] : [this.#at(version), ...line(this.#at(version).before)]
    const up = line(from)
    const down = line(to)
    const common = up.find((one) => down.includes(one))!
    return [...up.slice(1, up.indexOf(common) + 1), ...down.slice(0, down.indexOf(common)).reverse()]
  }

  #at(version: number): PlannedVersion {
    return this.#plan.find((one) => one.version === version)!
  }
}

/** Generates a value that a caller of the version could write. */
export function randomRow(draw: Generator, found: Row | undefined, first: Row): Row {
  const row: Row = { ...(found ?? first) }
  const names = Object.keys(row)
  const name = names[draw.below(names.length)]!
  row[name] = name === 'n' ? draw.below(50) / [1, 3, 100][draw.below(3)]! : `${name}-${draw.below(3)}`
  return row
}

export type { Row }
