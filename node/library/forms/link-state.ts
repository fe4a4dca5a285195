/**
 * Presents the state of one object to each of its versions (SPEC V15 to V17).
 *
 * Only the current object's state is in the store (`StoredState`). Each derived simulation object has a view (`StateView`) that
 * converts the state of its neighbour, which is the adjacent version in the direction of the current object. Views can be
 * stacked, and they all live in one process. Data that a conversion cannot recompute is kept in side rows (see side-rows.ts).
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

/** Returns the reason why a class rejects an entry, or undefined if the class accepts it. */
export type Validator = (key: string, value: Value) => string | undefined

/** The interface through which an underlying state sees a view that is built on top of it. */
interface Dependent {
  /** Whether the view keeps data that depends on the underlying entries, and so must be notified of changes. */
  readonly isWatching: boolean
  /**
   * Notifies the view that an underlying entry has changed.
   * @param value the new value, or undefined if the entry was deleted
   * @param before the previous value, or undefined if the entry is new
   */
  changed(key: string, value: Value, before: Value): void
  /** Recomputes the entry's outdated side rows, so that they no longer depend on a baseline. */
  refresh?(key: string): void
  /** Finds the state that callers of `version` see, searching this view and the views built on it. */
  within(version: number): LinkState | undefined
}

/**
 * The interface that one version's state offers to adjacent simulation objects. Their code may have been packed by other
 * releases, so members can be added to this interface but never changed or removed.
 */
export interface LinkState extends KeyValueStore {
  /** The versions whose callers see this state. */
  readonly versions: ReadonlySet<number>
  readonly rows: SideRows
  /** The class's validator, which checks entries written by callers of older versions. */
  validate: Validator | undefined
  /** Returns the key under which an entry is kept in the store. */
  storedKey(key: string): string
  /** Returns prefixes that cover the stored keys of all entries with the given prefix. */
  storedPrefixes?(prefix: string): string[]
  /**
   * Returns the value that an entry had in this version before the object's `start` or `stop` changed it. For the versions on
   * `side`, the outdated side rows are based on that value. Returns undefined if the entry was not changed in this way.
   */
  baseline?(key: string, side: Side): Value
  /** Recomputes all side rows that depend on the entry's baseline. It must run before a call changes the entry. */
  settle?(key: string): void
  /** Writes an entry and notifies all views except `writer`. @param value the new value, or undefined to delete the entry */
  write(key: string, value: Value, writer: Dependent | null): void
  attach(view: Dependent): void
  detach(view: Dependent): void
  /** Finds the state that callers of `version` see, searching the whole chain. @param asking a view that has already been searched */
  of(version: number, asking?: Dependent): LinkState | undefined
  /**
   * Replaces this view's conversion. A version that reintroduces a rolled-back version shares that version's view, but needs to
   * convert with its own form, which may contain a fix.
   * @param below the underlying state of the reintroducing version
   * @returns a function that restores the previous conversion, or undefined if this view is not built on `below`
   */
  correct?(conversion: Conversion, below: LinkState): (() => void) | undefined
  /** `hold` and `release` count the simulation objects that use this state. */
  hold(): void
  release(): void
}

/** A state that was packed by an earlier release cannot map a prefix, so any stored key may belong to it. */
export const storedPrefixesIn = (state: Pick<LinkState, 'storedPrefixes'>, prefix: string): string[] =>
  state.storedPrefixes?.(prefix) ?? ['']

/** The set of views that are built directly on one state. */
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

/**
 * The state of the current object, backed by the store. It hides the side rows from the class's code, and notifies the views of
 * every change. While there are no side rows, writes go straight to the store, so the views cost nothing.
 */
export class StoredState implements LinkState {
  readonly versions: ReadonlySet<number>
  readonly rows: SideRows
  validate: Validator | undefined
  readonly #store: KeyValueStore
  readonly #dependents = new Dependents()

  /**
   * True while the class's `start` or `stop` is running. No simulation objects run during that time, so they learn of the
   * changes later.
   */
  isUnseen = false

  /** @param like the earlier versions that have the same class */
  constructor(store: KeyValueStore, version: number, like: readonly number[] = []) {
    this.#store = store
    this.versions = new Set([version, ...like])
    this.rows = new SideRows(store, version)
  }

  // These are fields rather than methods because a class may destructure them from `context.state`.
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
    // Rewriting an entry with an equal value is not a change for other versions.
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
  storedPrefixes(prefix: string): string[] {
    return [prefix]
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
  /** The space in which the view keeps its side rows. */
  space: string
  /** Whether the view's version is older or newer than the current object's. */
  side: Side
  /**
   * The side-row space of an earlier version with the same form. A row in that space is still valid if its entry has not
   * changed since the row was written.
   */
  earlier: string | undefined
  /** Whether the side rows may have been written by an earlier revision of the form. @default false */
  isCorrected?: boolean
  /** Called when a conversion throws during a write by another version. Such an error must not make that write fail. */
  failed(key: string, error: unknown): void
}

/**
 * The state of a derived simulation object. It presents the entries of the underlying state in the format of its own version,
 * converting them on every read and write.
 *
 * A caller always reads back exactly what it wrote. If the conversion alone cannot reproduce a value, the view saves the whole
 * value in a side row, and updates that row whenever another version changes the entry.
 */
export class StateView implements LinkState, Dependent {
  readonly versions: ReadonlySet<number>
  validate: Validator | undefined
  /** While this map is set, it records the original value of each underlying entry that the view writes. */
  written: Map<string, Value> | undefined
  readonly #below: LinkState
  #conversion: Conversion
  #isCorrected: boolean
  readonly #space: string
  readonly #side: Side
  readonly #earlier: string | undefined
  /** All spaces from which this view reads side rows. */
  readonly #readSpaces: readonly string[]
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
    this.#readSpaces = [space, ...(earlier === undefined ? [] : [earlier])].flatMap((one) => [one, outdated(one)])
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

  /** Whether this view may have side rows. If so, a read has to consult them rather than just convert the entry. */
  get #hasRows(): boolean {
    const { rows } = this
    for (const space of this.#readSpaces) if (rows.has(space)) return true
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
    // Both keys are checked here, because the underlying state may come from a release that does not check them.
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
    // If only the order of the fields differs, other versions see no change, but the caller must read back the new order.
    const hasChanged = !isDeepStrictEqual(before, value)
    const converted = hasChanged ? this.#conversion.revert(key, value, last, before) : last
    if (hasChanged) {
      if (this.written?.has(source) === false) this.written.set(source, last)
      this.#below.write(checkedPlace(source, key), converted, this)
    }
    this.#saveSideRow(stored, value, value === undefined || isSame(this.#conversion.convert(key, converted), value))
    if (hasChanged) this.#dependents.tell(key, value, before, writer)
  }

  /** Updates the side row after an underlying entry has changed, and notifies the views built on this view. */
  changed(source: string, value: Value, before: Value): void {
    const stored = this.#below.storedKey(source)
    const key = this.#conversion.placeOf(source)
    if (key === undefined) return
    let next: Value
    let seen: Value
    try {
      const last = this.#readSideRow(key, source, stored, before)
      seen = last ?? this.#conversion.convert(key, before)
      next = this.#conversion.convert(key, value, last, before)
      if (isDeepStrictEqual(next, seen) && last !== undefined) {
        this.rows.put(this.#space, stored, last)
        return
      }
      const isPlain = last === undefined || value === undefined || isSame(next, this.#conversion.convert(key, value))
      this.#saveSideRow(stored, next, isPlain)
    } catch (error) {
      this.rows.delete(this.#space, stored)
      this.#dependents.tell(key, undefined, undefined, null)
      this.#failed(source, error)
      return
    }
    if (!isDeepStrictEqual(next, seen)) this.#dependents.tell(key, next, seen, null)
  }

  /**
   * Saves the value in a side row, or deletes the row if it is not needed.
   * @param isPlain whether the conversion alone reproduces the value
   */
  #saveSideRow(stored: string, value: Value, isPlain: boolean): void {
    const earlier = this.#earlier
    const hasEarlier =
      earlier !== undefined &&
      (this.rows.get(earlier, stored) ?? this.rows.get(outdated(earlier), stored)) !== undefined
    if (value === undefined || (isPlain && !hasEarlier)) this.rows.delete(this.#space, stored)
    else this.rows.put(this.#space, stored, value)
  }

  /** Returns the value that this version sees for an underlying entry. */
  seen(key: string, source: string, value: Value): Value {
    if (value === undefined) return undefined
    const row = this.#hasRows ? this.#readSideRow(key, source, this.#below.storedKey(source), value) : undefined
    return row ?? this.#conversion.convert(key, value)
  }

  /** Returns the entry's value according to its side rows, or undefined if it has none. @param value the underlying value */
  #readSideRow(key: string, source: string, stored: string, value: Value): Value {
    const earlier = this.#earlier
    const { rows } = this
    const row = rows.get(this.#space, stored) ?? (earlier === undefined ? undefined : rows.get(earlier, stored))
    if (row !== undefined)
      return this.#isCorrected && value !== undefined ? this.#conversion.reconciled(key, value, row) : row
    return (
      this.#readOutdatedRow(this.#space, this.#side, key, source, stored, value) ??
      (earlier === undefined ? undefined : this.#readOutdatedRow(earlier, 'older', key, source, stored, value))
    )
  }

  #readOutdatedRow(space: string, side: Side, key: string, source: string, stored: string, value: Value): Value {
    const last = this.rows.get(outdated(space), stored)
    if (last === undefined) return undefined
    // The change may be invisible in the underlying version, in which case the outdated row is still correct.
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
    // Refresh the dependent views first, because their rows are computed from this view's outdated rows.
    this.#dependents.refresh(key)
    const stored = this.#below.storedKey(source)
    try {
      const value = this.#below.get(source)
      const seen = this.#readSideRow(key, source, stored, value)
      if (seen !== undefined) this.#saveSideRow(stored, seen, isSame(this.#conversion.convert(key, value), seen))
    } catch (error) {
      this.rows.delete(this.#space, stored)
      this.#failed(source, error)
    }
  }

  storedKey(key: string): string {
    return this.#below.storedKey(this.#conversion.sourceKey(key) ?? key)
  }
  storedPrefixes(prefix: string): string[] {
    // A short prefix can also cover whole prefixes that the form renames.
    const covered = this.#conversion.rules.filter(({ target }) => target.startsWith(prefix))
    const sources = new Set([this.#conversion.sourceKey(prefix) ?? prefix, ...covered.map(({ source }) => source)])
    return [...sources].flatMap((source) => storedPrefixesIn(this.#below, source))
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
