/**
 * The state of one object as each of its versions sees it (SPEC V15 to V17). Links of one process reach each other's state: that of
 * the current object is in the store, that of a simulation object a view of its neighbour's.
 */
import { isDeepStrictEqual } from 'node:util'
import type { KeyValueStore, Value } from '../../../src/versions/author-api.ts'
import { isSame } from '../conversions/same-value.ts'
import { type Conversion, checkedPlace, misplaced } from './form.ts'
import { renamedEntries } from './renamed-keys.ts'
import {
  baselineOf,
  checkUnreserved,
  outdated,
  ownEntries,
  RESERVED,
  reachesRows,
  type Side,
  SideRows,
  storedBaseline
} from './side-rows.ts'

/** Why a class refuses an entry; undefined if it accepts it. */
export type Validator = (key: string, value: Value) => string | undefined

/** A view that rests on the state of its neighbour. */
interface Dependent {
  /** Whether it keeps anything that depends on the neighbour's entries. */
  readonly isWatching: boolean
  /** @param before the value that the entry had. Both are undefined where there is none */
  changed(key: string, value: Value, before: Value): void
  /** Brings rows of an entry up to date that rest on a baseline. */
  refresh?(key: string): void
  /** Its own state, or one that rests on it, if callers of the version see that. */
  within(version: number): LinkState | undefined
}

/**
 * What a link gives to simulation objects beside it. Their code comes from bundles that other releases may have packed, so this only
 * grows.
 */
export interface LinkState extends KeyValueStore {
  /** Versions whose callers see this state. */
  readonly versions: ReadonlySet<number>
  readonly rows: SideRows
  /** Of the class, for entries that callers of older versions write. */
  validate: Validator | undefined
  /** The key of an entry in the store. */
  storedKey(key: string): string
  /**
   * What an entry was here when the object changed it in `start` or `stop`. Outdated rows of versions on that side were up to date then.
   * Undefined for other entries.
   */
  baseline?(key: string, side: Side): Value
  /** Brings all rows that rest on a baseline of an entry up to date, before a call changes it. */
  settle?(key: string): void
  /** Changes an entry for a view, which need not be told. @param value undefined to delete it */
  write(key: string, value: Value, writer: Dependent | null): void
  attach(view: Dependent): void
  detach(view: Dependent): void
  /** The state that callers of a version see, of any link. @param asking a view in which it is not */
  of(version: number, asking?: Dependent): LinkState | undefined
  /**
   * A version that brings this one again shares this state, and has it converted by its own form, which may be corrected.
   *
   * @param below the state on which the form of that version rests
   * @returns a function that restores the conversion; undefined if this state rests on another one
   */
  correct?(conversion: Conversion, below: LinkState): (() => void) | undefined
  /** It is in use by one link more, or less. */
  hold(): void
  release(): void
}

/** The views that rest on one state. */
class Dependents {
  #all: Dependent[] = []

  add(view: Dependent): void {
    this.#all.push(view)
  }
  remove(view: Dependent): void {
    this.#all = this.#all.filter((one) => one !== view)
  }
  within(version: number, asking?: Dependent): LinkState | undefined {
    for (const view of this.#all) {
      const found = view === asking ? undefined : view.within(version)
      if (found !== undefined) return found
    }
    return undefined
  }
  isWatching(writer: Dependent | null): boolean {
    return this.#all.some((view) => view !== writer && view.isWatching)
  }
  refresh(key: string): void {
    for (const view of this.#all) view.refresh?.(key)
  }
  tell(key: string, value: Value, before: Value, writer: Dependent | null): void {
    for (const view of this.#all) if (view !== writer && view.isWatching) view.changed(key, value, before)
  }
}

/** The state of the current object. Its own code pays for views only while one keeps side rows. */
export class StoredState implements LinkState {
  readonly versions: ReadonlySet<number>
  readonly rows: SideRows
  validate: Validator | undefined
  readonly #store: KeyValueStore
  readonly #dependents = new Dependents()

  /** Whether `start` or `stop` of the class runs, without simulation objects. They see later what it changes. */
  isUnseen = false

  /** @param like earlier versions with the same class */
  constructor(store: KeyValueStore, version: number, like: readonly number[] = []) {
    this.#store = store
    this.versions = new Set([version, ...like])
    this.rows = new SideRows(store, version)
  }

  // Fields, since the code of classes may take them out of their object.
  readonly get = (key: string): Value => (String(key).startsWith(RESERVED) ? undefined : this.#store.get(key))
  readonly entries = (options?: Parameters<KeyValueStore['entries']>[0]): Iterable<[string, Value]> =>
    reachesRows(options?.prefix) ? ownEntries(this.#store, options) : this.#store.entries(options)
  readonly put = (key: string, value: Value): void => {
    this.#change(key, value, null, () => this.#store.put(key, value))
  }
  readonly delete = (key: string): void => this.write(key, undefined, null)

  write(key: string, value: Value, writer: Dependent | null): void {
    const write = () => (value === undefined ? this.#store.delete(key) : this.#store.put(key, value))
    this.#change(key, value, writer, write)
  }

  #change(key: string, value: Value, writer: Dependent | null, write: () => void): void {
    checkUnreserved(key)
    const { rows } = this
    if (rows.isEmpty && !this.#dependents.isWatching(writer)) return write()
    const before = this.#store.get(key)
    // Written again as it was, an entry has not changed for other versions.
    if (isDeepStrictEqual(before, value)) return write()
    if (this.isUnseen) {
      write()
      if (before !== undefined) rows.changedUnseen(key, value === undefined, before)
      return
    }
    this.settle(key)
    write()
    this.#dependents.tell(key, value, before, writer)
    rows.changed(key, value === undefined)
  }

  baseline(key: string, side: Side): Value {
    return this.rows.hasBaselines ? this.rows.get(storedBaseline(side), key) : undefined
  }
  settle(key: string): void {
    if (!this.rows.hasBaselines) return
    this.#dependents.refresh(key)
    this.rows.settled(key)
  }

  storedKey(key: string): string {
    return key
  }
  attach(view: Dependent): void {
    this.#dependents.add(view)
  }
  detach(view: Dependent): void {
    this.#dependents.remove(view)
  }
  of(version: number, asking?: Dependent): LinkState | undefined {
    return this.versions.has(version) ? this : this.#dependents.within(version, asking)
  }
  hold(): void {}
  release(): void {}
}

export interface StateViewInit {
  versions: Iterable<number>
  conversion: Conversion
  /** Of the side rows. */
  space: string
  /** Where its version is, seen from the object's. */
  side: Side
  /** Side rows of an earlier time with the same form, for entries that have not changed since. */
  earlier: string | undefined
  /** Whether its rows may have been made by an earlier edition of the form. @default false */
  isCorrected?: boolean
  /** Told of conversions that throw while another version writes, which they must not disturb. */
  failed(key: string, error: unknown): void
}

/** The state of a simulation object: its neighbour's entries in the form of its own version. */
export class StateView implements LinkState, Dependent {
  readonly versions: ReadonlySet<number>
  validate: Validator | undefined
  /** Entries of the neighbour that were written, as they were before, if they are noted. */
  written: Map<string, Value> | undefined
  readonly #below: LinkState
  #conversion: Conversion
  #isCorrected: boolean
  readonly #space: string
  readonly #side: Side
  readonly #earlier: string | undefined
  /** All spaces whose rows it reads. */
  readonly #read: readonly string[]
  readonly #failed: StateViewInit['failed']
  readonly #dependents = new Dependents()
  #users = 1

  constructor(below: LinkState, { versions, conversion, space, side, earlier, isCorrected, failed }: StateViewInit) {
    this.#isCorrected = isCorrected === true
    this.#below = below
    this.versions = new Set(versions)
    this.#conversion = conversion
    this.#space = space
    this.#side = side
    this.#earlier = earlier
    this.#read = [space, ...(earlier === undefined ? [] : [earlier])].flatMap((one) => [one, outdated(one)])
    this.#failed = failed
    below.attach(this)
    below.rows.use(space)
  }

  correct(conversion: Conversion, below: LinkState): (() => void) | undefined {
    if (below !== this.#below) return undefined
    const before = this.#conversion
    this.#conversion = conversion
    this.#isCorrected = true
    return () => {
      this.#conversion = before
    }
  }

  hold(): void {
    this.#users += 1
  }
  release(): void {
    this.#users -= 1
    if (this.#users > 0) return
    this.#below.detach(this)
    this.rows.release(this.#space)
  }

  get rows(): SideRows {
    return this.#below.rows
  }
  get isWatching(): boolean {
    return this.#hasRows || this.#dependents.isWatching(null)
  }

  /** Whether it may know more of some entries than their conversion. */
  get #hasRows(): boolean {
    const { rows } = this
    for (const space of this.#read) if (rows.has(space)) return true
    return false
  }

  readonly get = (key: string): Value => {
    const source = this.#conversion.sourceKey(key)
    return source === undefined ? undefined : this.seen(key, source, this.#below.get(source))
  }
  readonly put = (key: string, value: Value): void => this.write(key, value, null)
  readonly delete = (key: string): void => this.write(key, undefined, null)
  readonly entries = (options: Parameters<KeyValueStore['entries']>[0] = {}): Iterable<[string, Value]> =>
    this.#conversion.isRenaming ? this.#renamed(options) : this.#converted(options)

  write(key: string, value: Value, writer: Dependent | null): void {
    // Both keys are checked here, since the neighbour may have been packed by a release that does not check them.
    checkUnreserved(key)
    const source = this.#conversion.sourceKey(key)
    if (source === undefined) {
      if (value === undefined) return
      throw misplaced(key, this.#conversion.rules.find((rule) => key.startsWith(rule.source))!)
    }
    checkUnreserved(source)
    this.settle(key)
    const last = this.#below.get(source)
    const before = this.seen(key, source, last)
    if (isSame(before, value)) return
    const stored = this.storedKey(key)
    // In another order its fields are the same to other versions, and not to the caller.
    const hasChanged = !isDeepStrictEqual(before, value)
    const converted = hasChanged ? this.#conversion.revert(key, value, last, before) : last
    if (hasChanged) {
      if (this.written?.has(source) === false) this.written.set(source, last)
      this.#below.write(checkedPlace(source, key), converted, this)
    }
    this.#keep(stored, value, value === undefined || isSame(this.#conversion.convert(key, converted), value))
    if (hasChanged) this.#dependents.tell(key, value, before, writer)
  }

  /** The neighbour has changed an entry. */
  changed(source: string, value: Value, before: Value): void {
    const stored = this.#below.storedKey(source)
    const key = this.#conversion.placeOf(source)
    if (key === undefined) return
    let [next, seen]: [next: Value, seen: Value] = [undefined, undefined]
    try {
      const last = this.#rowOf(key, source, stored, before)
      seen = last ?? this.#conversion.convert(key, before)
      next = this.#conversion.convert(key, value, last, before)
      if (isDeepStrictEqual(next, seen) && last !== undefined) {
        this.rows.put(this.#space, stored, last)
        return
      }
      const isPlain = last === undefined || value === undefined || isSame(next, this.#conversion.convert(key, value))
      this.#keep(stored, next, isPlain)
    } catch (error) {
      this.rows.delete(this.#space, stored)
      this.#dependents.tell(key, undefined, undefined, null)
      this.#failed(source, error)
      return
    }
    if (!isDeepStrictEqual(next, seen)) this.#dependents.tell(key, next, seen, null)
  }

  /** @param isPlain whether the conversion alone makes it */
  #keep(stored: string, value: Value, isPlain: boolean): void {
    const earlier = this.#earlier
    const hasEarlier =
      earlier !== undefined &&
      (this.rows.get(earlier, stored) ?? this.rows.get(outdated(earlier), stored)) !== undefined
    if (value === undefined || (isPlain && !hasEarlier)) this.rows.delete(this.#space, stored)
    else this.rows.put(this.#space, stored, value)
  }

  /** What it makes of an entry of its neighbour. */
  seen(key: string, source: string, value: Value): Value {
    if (value === undefined) return undefined
    const row = this.#hasRows ? this.#rowOf(key, source, this.#below.storedKey(source), value) : undefined
    return row ?? this.#conversion.convert(key, value)
  }

  /** What is known of an entry beyond its conversion. @param value of the neighbour */
  #rowOf(key: string, source: string, stored: string, value: Value): Value {
    const [earlier, { rows }] = [this.#earlier, this]
    const row = rows.get(this.#space, stored) ?? (earlier === undefined ? undefined : rows.get(earlier, stored))
    if (row !== undefined)
      return this.#isCorrected && value !== undefined ? this.#conversion.reconciled(key, value, row) : row
    return (
      this.#fromOutdated(this.#space, this.#side, key, source, stored, value) ??
      (earlier === undefined ? undefined : this.#fromOutdated(earlier, 'older', key, source, stored, value))
    )
  }

  #fromOutdated(space: string, side: Side, key: string, source: string, stored: string, value: Value): Value {
    const last = this.rows.get(outdated(space), stored)
    if (last === undefined) return undefined
    // The change may have been one that this neighbour does not see.
    const before = this.#below.baseline?.(source, side)
    if (before !== undefined && isDeepStrictEqual(before, value)) return last
    const next = this.#conversion.convert(key, value, last, before)
    return isDeepStrictEqual(next, last) ? last : next
  }

  baseline(key: string, side: Side): Value {
    const space = side === this.#side ? this.#space : this.#earlier
    const source = this.#conversion.sourceKey(key)
    if (!this.rows.hasBaselines || space === undefined || source === undefined) return undefined
    const stored = this.#below.storedKey(source)
    const own = this.rows.get(baselineOf(space), stored)
    if (own !== undefined) return own
    const before = this.#below.baseline?.(source, side)
    if (before === undefined) return undefined
    return this.rows.get(outdated(space), stored) ?? this.#conversion.convert(key, before)
  }
  settle(key: string): void {
    const source = this.#conversion.sourceKey(key)
    if (source !== undefined) this.#below.settle?.(source)
  }
  refresh(source: string): void {
    const key = this.#conversion.placeOf(source)
    if (key === undefined) return
    // Their rows depend on those of this version.
    this.#dependents.refresh(key)
    const stored = this.#below.storedKey(source)
    try {
      const value = this.#below.get(source)
      const seen = this.#rowOf(key, source, stored, value)
      if (seen !== undefined) this.#keep(stored, seen, isSame(this.#conversion.convert(key, value), seen))
    } catch (error) {
      this.rows.delete(this.#space, stored)
      this.#failed(source, error)
    }
  }

  storedKey(key: string): string {
    return this.#below.storedKey(this.#conversion.sourceKey(key) ?? key)
  }
  attach(view: Dependent): void {
    this.#dependents.add(view)
  }
  detach(view: Dependent): void {
    this.#dependents.remove(view)
  }
  within(version: number, asking?: Dependent): LinkState | undefined {
    return this.versions.has(version) ? this : this.#dependents.within(version, asking)
  }
  of(version: number, asking?: Dependent): LinkState | undefined {
    return this.within(version, asking) ?? this.#below.of(version, this)
  }

  *#converted(options: Parameters<KeyValueStore['entries']>[0]): Iterable<[string, Value]> {
    for (const [key, value] of this.#below.entries(options)) yield [key, this.seen(key, key, value)]
  }

  *#renamed(options: NonNullable<Parameters<KeyValueStore['entries']>[0]>): Iterable<[string, Value]> {
    let left = options.limit ?? Number.POSITIVE_INFINITY
    if (left <= 0) return
    for (const [key, source, value] of renamedEntries(this.#below, this.#conversion, options)) {
      yield [key, this.seen(key, source, value)]
      left -= 1
      if (left <= 0) return
    }
  }
}
