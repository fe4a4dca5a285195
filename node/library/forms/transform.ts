/**
 * Derives transform functions from forms (SPEC V18). Callers of every version see the same values after the upgrade as before
 * it, because values that a form cannot recompute are saved as side rows.
 */
import type { KeyValueStore, TransformContext, TransformFunction, Value } from '../../../src/versions/author-api.ts'
import { namingEntry } from '../../../src/versions/failed-entry.ts'
import { FORM_MARK } from '../../../src/versions/form-methods.ts'
import {
  CONVERT_GRADUALLY,
  type GradualConversion,
  type MakeConversion
} from '../../../src/versions/gradual-transform.ts'
import { isSame } from '../conversions/same-value.ts'
import { checkNothingStored } from './adapter-state.ts'
import { copyFiles } from './copy-files.ts'
import { Conversion, type StateForm } from './form.ts'
import { StateView, StoredState } from './link-state.ts'
import { type AnyClass, formOf, ownVersionsLike } from './linked-class.ts'
import { baselineOf, entryOf, isStoredBaseline, ownEntries, SideRows, storedBaseline } from './side-rows.ts'
import { PAST_MARK, spaceOfLast } from './simulation.ts'

/** The conversion of the state from one version to the next. */
export interface Step {
  form: StateForm
  to: 'newer' | 'older'
  /** For a rollback, the earlier version whose class this step restores. */
  sameAs?: number
  /** The rolled-back versions that this step reintroduces. */
  again?: readonly number[]
}

const markIn = (state: KeyValueStore | undefined): number | undefined => state?.get(FORM_MARK) as number | undefined

/** A version that the conversion passes through or ends at. */
interface Reached {
  version: number
  conversion: Conversion
  /** The state that this version's callers see before the upgrade. */
  state: StoredState | StateView
}

/** Builds the view of the state for each step. @param first the state of the version that the peer currently runs */
function buildViews(steps: readonly Step[], first: StoredState, { to, future, skipped }: TransformContext): Reached[] {
  const versions = [...skipped.map(({ version }) => version), to]
  let below: StoredState | StateView = first
  return steps.map(({ form, to: side, sameAs, again = [] }, at) => {
    const version = versions[at]!
    const mark = markIn(version === to ? future?.state : skipped[at]!.future?.state)
    const conversion = new Conversion(form, side)
    const like = sameAs === undefined ? again : [sameAs]
    if (sameAs !== undefined && first.versions.has(sameAs)) below = first
    else
      below = new StateView(below, {
        versions: [version],
        conversion,
        space: `${version}/${mark ?? 'none'}`,
        side: 'newer',
        earlier: like.length === 0 ? undefined : spaceOfLast(like),
        isCorrected: again.length > 0,
        failed: () => undefined
      })
    return { version, conversion, state: below }
  })
}

/**
 * Converts entries from the old state to the new state, one at a time. For each entry it writes the new value. It also writes a
 * side row for every earlier version whose value cannot be recomputed from the new value. It never modifies the old state.
 */
export class StateConversion {
  readonly #from: number
  readonly #first: StoredState
  readonly #last: StoredState | StateView
  readonly #next: KeyValueStore
  readonly #nextRows: SideRows
  readonly #reached: readonly Reached[]
  /** The versions whose side rows this conversion consumes. The rows of other versions are copied unchanged. */
  readonly #converted: ReadonlySet<string>
  /**
   * The base state for the views of older versions after the upgrade. Here "older" means older than the version that the peer
   * currently runs.
   */
  readonly #baseOfOlderViews: StoredState | StateView
  /** The spaces of all side rows, if the conversion ends at the code that the peer already runs. */
  readonly #spacesIfKept: readonly string[] | undefined

  constructor(steps: readonly Step[], context: TransformContext) {
    const { old, new: next, from, to } = context
    this.#from = from
    this.#first = new StoredState(storedIn(old.state), from)
    this.#next = storedIn(next.state)
    this.#nextRows = new SideRows(this.#next, to)
    this.#reached = buildViews(steps, this.#first, context)
    this.#last = this.#reached.at(-1)!.state
    this.#spacesIfKept = this.#last === this.#first ? this.#first.rows.spaces() : undefined
    this.#baseOfOlderViews = steps.at(-1)!.sameAs === undefined ? this.#first : this.#last
    const versions = [
      from,
      ...this.#reached.map(({ version }) => version),
      ...steps.flatMap(({ sameAs, again = [] }) => [sameAs, ...again])
    ]
    this.#converted = new Set(versions.map(String))
  }

  /** @param key the key of an entry that the class has stored, not of a side row */
  convert(key: string, value: Value): void {
    // A peer that never ran a rolled-back version keeps its entries. The form of that version may be the fault, so it runs only
    // on the entries for which callers of other versions have stored something.
    if (this.#spacesIfKept?.every((space) => this.#first.rows.get(space, key) === undefined)) this.#next.put(key, value)
    else this.#convertByForms(key, value)
  }

  #convertByForms(key: string, value: Value): void {
    const keys = [key]
    const values = [value]
    for (const { conversion, state } of this.#reached) {
      const place = conversion.targetKey(keys.at(-1)!)
      values.push(state instanceof StateView ? state.seen(place, keys.at(-1)!, values.at(-1)) : value)
      keys.push(place)
    }
    const place = keys.at(-1)!
    this.#next.put(place, values.at(-1))
    for (let at = this.#reached.length - 1; at >= 0; at--) {
      const { version, state } = at === 0 ? { version: this.#from, state: this.#first } : this.#reached[at - 1]!
      const seen = this.#reached[at]!.conversion.revert(keys[at + 1]!, values[at + 1])
      if (state !== this.#last && !isSame(seen, values[at]))
        this.#nextRows.put(`${version}/${PAST_MARK}`, place, values[at])
    }
    if (this.#first.rows.hasBaselines) this.#convertBaselines(key, place)
  }

  #convertBaselines(key: string, place: string): void {
    const isPast = this.#baseOfOlderViews !== this.#last
    const older = this.#baseOfOlderViews.baseline(isPast ? key : place, 'older')
    const newer = this.#last.baseline(place, 'newer')
    if (older !== undefined)
      this.#nextRows.set(isPast ? baselineOf(`${this.#from}/${PAST_MARK}`) : storedBaseline('older'), place, older)
    if (newer !== undefined) this.#nextRows.set(storedBaseline('newer'), place, newer)
  }

  /** Redoes the conversion of an entry that has been changed or deleted since it was converted. */
  convertAgain(key: string): void {
    const value = this.#first.get(key)
    const place = this.#placeOf(key)
    if (place !== undefined) {
      this.#next.delete(place)
      this.#nextRows.forget(place)
    }
    if (value !== undefined) this.convert(key, value)
    for (const space of this.#carriedSpaces) {
      const row = this.#first.rows.get(space, key)
      if (row !== undefined) this.#carryRow(space, key, row)
    }
  }

  /**
   * Copies the side rows of more distant versions. These rows are based on the adjacent version's values, which the conversion
   * does not change, so the rows remain valid.
   */
  *carryRows(): Iterable<void> {
    for (const space of this.#carriedSpaces)
      for (const [key, value] of this.#first.rows.entries(space)) {
        this.#carryRow(space, key, value)
        yield
      }
  }
  get #carriedSpaces(): string[] {
    return this.#first.rows
      .spaces()
      .filter((space) => !isStoredBaseline(space) && !this.#converted.has(space.split('/')[0]!))
  }
  #carryRow(space: string, key: string, value: Value): void {
    const place = this.#reached.reduce((one, { conversion }) => conversion.targetKey(one), key)
    this.#nextRows.set(space, place, value)
  }
  /** Returns the entry's key in the new state, or undefined if it would collide with a renamed prefix. */
  #placeOf(key: string): string | undefined {
    let place: string | undefined = key
    for (const { conversion } of this.#reached) if (place !== undefined) place = conversion.placeOf(place)
    return place
  }
}

/**
 * A conversion that the host runs in small steps while the object keeps serving calls. `convert` makes one pass over all
 * entries. The host reports each later change with `note`, and `follow` converts the changed entries again.
 */
class ConversionInParts implements GradualConversion {
  readonly #steps: readonly Step[]
  readonly #context: TransformContext
  readonly #isAlone: boolean
  readonly #changedKeys = new Set<string>()

  constructor(steps: readonly Step[], context: TransformContext, isAlone: boolean) {
    this.#isAlone = isAlone
    this.#steps = steps
    this.#context = context
  }

  get #stored(): KeyValueStore {
    return storedIn(this.#context.old.state)
  }
  *convert(): Iterable<void> {
    this.finish()
    const conversion = new StateConversion(this.#steps, this.#context)
    for (const [key, value] of ownEntries(this.#stored)) {
      atEntry(key, () => conversion.convert(key, value))
      yield
    }
    yield* conversion.carryRows()
  }
  note(key: string): void {
    const entry = entryOf(key, this.#stored)
    if (entry !== undefined) this.#changedKeys.add(entry)
  }
  /** Checks that no data stored by a future simulation object would be lost. Each pass does so too, to fail before the downtime. */
  finish(): void {
    if (this.#isAlone) checkNothingStored(this.#context)
  }
  *follow(): Iterable<void> {
    this.finish()
    // Create a new StateConversion. Each instance caches the list of versions that have side rows, and that list may have
    // changed.
    const conversion = new StateConversion(this.#steps, this.#context)
    for (const key of this.#changedKeys) {
      atEntry(key, () => conversion.convertAgain(key))
      this.#changedKeys.delete(key)
      yield
    }
  }
}

/**
 * @param stepsOf returns the steps. There is one step for the new version, plus one for each version that the peer skips.
 * @param isAlone false if the caller is a hand-written transform function, which handles the data of future simulation objects
 * itself
 */
function transformWith(stepsOf: () => readonly Step[], isAlone: boolean): TransformFunction {
  const inParts: MakeConversion = (context) => new ConversionInParts(stepsOf(), context, isAlone)
  const transform = (context: TransformContext) => {
    for (const _ of inParts(context).convert());
    // A form does not describe files, so they are copied unchanged.
    const unkept = copyFiles(context.old, context.new)
    if (unkept.length > 0)
      context.log('some file metadata could not be preserved when the state was copied', { unkept })
  }
  return Object.assign(transform, { [CONVERT_GRADUALLY]: inParts })
}

export const transformBy = (steps: readonly Step[]): TransformFunction => transformWith(() => steps, true)

/** Returns the step from the previous version to a class that has a form. */
export const stepTo = (Newer: AnyClass): Step => ({ form: formOf(Newer), to: 'newer', again: ownVersionsLike(Newer) })

/** Derives the migration from a class's form. A hand-written migration can call the returned function. */
export function transformOf(Newer: AnyClass): TransformFunction {
  formOf(Newer)
  // Build the step lazily. `pack` records which versions the class reintroduces only after the author's module has called this
  // function.
  return transformWith(() => [stepTo(Newer)], false)
}

/**
 * The key that exposes the raw store, including side rows. A derived transform function needs the raw store when a hand-written
 * transform function calls it.
 */
export const STORED = Symbol.for('upstart-peer/forms/stored')
export const storedIn = (state: KeyValueStore): KeyValueStore =>
  (state as { [STORED]?: KeyValueStore })[STORED] ?? state

/** Adds the entry's key to any error. Operators see the message in `status`, and the conversion itself does not know the full key. */
function atEntry(key: string, convert: () => void): void {
  try {
    convert()
  } catch (error) {
    throw namingEntry(error, key, 'the entry')
  }
}
