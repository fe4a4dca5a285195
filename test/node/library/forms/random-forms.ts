/** Random forms that keep the laws (SPEC V15), and one sequential object that answers every version. */
import { isDeepStrictEqual } from 'node:util'
import { nextForm } from '../../../../node/library/forms/index.ts'
import type { AnyClass } from '../../../../node/library/forms/linked-class.ts'
import type { Generator } from '../../../../src/prng.ts'
import { CHANGES, CHANGES_AT_START, MANNERS, type Row, UNCHANGED } from './form-changes.ts'
import { StoredEntries } from './stored-entries.ts'

/** Entries whose keys begin alike, in one version. */
export interface PlannedKind {
  name: string
  /** How they differ from the version before: index in CHANGES. */
  change: number
}

/** A version with a class of its own. */
export interface PlannedVersion {
  version: number
  /** The version whose class its form names. */
  before: number | undefined
  /** The same ones in all versions, under other names. */
  kinds: readonly PlannedKind[]
  /** Whether it accepts no entry with this text from callers of older versions. */
  refuses: boolean
  /** How its class changes all entries while it starts: index in CHANGES_AT_START, or none. */
  atStart: number | undefined
  /** How its conversions are written: index in MANNERS. */
  manner: number
}

export const REFUSED_TEXT = 'text-2'
const NAMES = ['a/', 'b/', 'c/', 'x/y/', 'z']

/** @param befores the version that each version follows, the first one undefined */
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

/** What the form of a version names: new name, old name, change. Kinds that stay as they are it does not name. */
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

/** Version → class. Each has the same methods and a form of its own. */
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

/** What callers of each version see, by the definition of forms. */
export class SequentialObject {
  readonly #plan: readonly PlannedVersion[]
  /** Version → kind and rest of the key → entry. */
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

  /** The object starts. */
  start(version: number): void {
    const { atStart } = this.#at(version)
    if (atStart === undefined) return
    for (const [key, row] of [...this.#seen.get(version)!])
      this.put(version, Number(key[0]), key.slice(1), CHANGES_AT_START[atStart]!(row, `field${version}`))
  }

  /** Runs a change. @returns versions that see other entries than before, and the way back */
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

  /** What a version sees differently its neighbours are given, too. */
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
      // What a version does not see changes nothing for it.
      const isUnseen = found !== undefined && row !== undefined && isDeepStrictEqual(made(found), made(row))
      if (!isUnseen) this.#put(other, kind, key, made(row), version)
    }
  }

  /** Versions on the way from one to another by their forms, the last one included. */
  wayBetween(from: number, to: number): PlannedVersion[] {
    const line = (version: number | undefined): PlannedVersion[] =>
      version === undefined ? [] : [this.#at(version), ...line(this.#at(version).before)]
    const [up, down] = [line(from), line(to)]
    const common = up.find((one) => down.includes(one))!
    return [...up.slice(1, up.indexOf(common) + 1), ...down.slice(0, down.indexOf(common)).reverse()]
  }

  #at(version: number): PlannedVersion {
    return this.#plan.find((one) => one.version === version)!
  }
}

/** A value of a version, as its callers would write it. */
export function randomRow(draw: Generator, found: Row | undefined, first: Row): Row {
  const row: Row = { ...(found ?? first) }
  const names = Object.keys(row)
  const name = names[draw.below(names.length)]!
  row[name] = name === 'n' ? draw.below(50) / [1, 3, 100][draw.below(3)]! : `${name}-${draw.below(3)}`
  return row
}

export type { Row }
