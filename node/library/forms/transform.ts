/**
 * Transform functions that follow from forms (SPEC V18). What callers of each version saw before the upgrade they see after it: values
 * that a form cannot recompute become side rows.
 */
import type { KeyValueStore, TransformContext, TransformFunction, Value } from '../../../src/versions/author-api.ts'
import { namingEntry } from '../../../src/versions/failed-entry.ts'
import {
  CONVERT_GRADUALLY,
  type GradualConversion,
  type MakeConversion
} from '../../../src/versions/gradual-transform.ts'
import { isSame } from '../conversions/same-value.ts'
import { checkNothingStored, MARK } from './adapter-state.ts'
import { copyFiles } from './copy-files.ts'
import { Conversion, type StateForm } from './form.ts'
import { StateView, StoredState } from './link-state.ts'
import { type AnyClass, formOf, ownVersionsLike } from './linked-class.ts'
import { baselineOf, entryOf, isStoredBaseline, ownEntries, SideRows, storedBaseline } from './side-rows.ts'
import { PAST_MARK, spaceOfLast } from './simulation.ts'

/** A step from the state of one version to that of the next. */
export interface Step {
  form: StateForm
  to: 'newer' | 'older'
  /** The earlier version whose class this step brings back. */
  sameAs?: number
  /** Versions that were rolled back, and that this step brings again. */
  again?: readonly number[]
}

const markIn = (state: KeyValueStore | undefined): number | undefined => state?.get(MARK) as number | undefined

/** One version on the way. */
interface Reached {
  version: number
  conversion: Conversion
  /** What its callers see before the upgrade. */
  state: StoredState | StateView
}

/** @param first the state of the version that the peer runs */
function reachedBy(steps: readonly Step[], first: StoredState, { to, future, skipped }: TransformContext): Reached[] {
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

/** Converts one state, any number of entries at a time. */
export class StateConversion {
  readonly #from: number
  readonly #first: StoredState
  readonly #last: StoredState | StateView
  readonly #next: KeyValueStore
  readonly #nextRows: SideRows
  readonly #reached: readonly Reached[]
  /** Versions with rows that this conversion reads. */
  readonly #converted: ReadonlySet<string>
  /** Versions before the peer's rest on this state after the upgrade. */
  readonly #olderRestOn: StoredState | StateView

  constructor(steps: readonly Step[], context: TransformContext) {
    const { old, new: next, from, to } = context
    this.#from = from
    this.#first = new StoredState(storedIn(old.state), from)
    this.#next = storedIn(next.state)
    this.#nextRows = new SideRows(this.#next, to)
    this.#reached = reachedBy(steps, this.#first, context)
    this.#last = this.#reached.at(-1)!.state
    this.#olderRestOn = steps.at(-1)!.sameAs === undefined ? this.#first : this.#last
    const versions = [
      from,
      ...this.#reached.map(({ version }) => version),
      ...steps.flatMap(({ sameAs, again = [] }) => [sameAs, ...again])
    ]
    this.#converted = new Set(versions.map(String))
  }

  /** @param key of an entry that the class has stored */
  convert(key: string, value: Value): void {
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
    const isPast = this.#olderRestOn !== this.#last
    const older = this.#olderRestOn.baseline(isPast ? key : place, 'older')
    const newer = this.#last.baseline(place, 'newer')
    if (older !== undefined)
      this.#nextRows.set(isPast ? baselineOf(`${this.#from}/${PAST_MARK}`) : storedBaseline('older'), place, older)
    if (newer !== undefined) this.#nextRows.set(storedBaseline('newer'), place, newer)
  }

  /** Converts an entry that has changed since, or is gone. */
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

  /** Takes over the rows of versions further away, which depend on what their neighbour sees. That is the same as before. */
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
  /** Undefined if an entry with this key has no place in the new state. */
  #placeOf(key: string): string | undefined {
    let place: string | undefined = key
    for (const { conversion } of this.#reached) if (place !== undefined) place = conversion.placeOf(place)
    return place
  }
}

/** For a host that converts while the object serves. */
class ConversionInParts implements GradualConversion {
  readonly #steps: readonly Step[]
  readonly #context: TransformContext
  readonly #isAlone: boolean
  readonly #noted = new Set<string>()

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
    if (entry !== undefined) this.#noted.add(entry)
  }
  /** Hosts of earlier releases do not call it, so each round does. */
  finish(): void {
    if (this.#isAlone) checkNothingStored(this.#context)
  }
  *follow(): Iterable<void> {
    this.finish()
    // Another one, since the state may have its first row of a version by now.
    const conversion = new StateConversion(this.#steps, this.#context)
    for (const key of this.#noted) {
      atEntry(key, () => conversion.convertAgain(key))
      this.#noted.delete(key)
      yield
    }
  }
}

/**
 * @param stepsOf one step, or for an upgrade that replaces others, one for each version that the peer skips as well
 * @param isAlone false if a hand-written function calls it, which reads what future SOs have stored
 */
function transformWith(stepsOf: () => readonly Step[], isAlone: boolean): TransformFunction {
  const inParts: MakeConversion = (context) => new ConversionInParts(stepsOf(), context, isAlone)
  const transform = (context: TransformContext) => {
    for (const _ of inParts(context).convert());
    // A form says nothing about files, so they stay as they are.
    const unkept = copyFiles(context.old, context.new)
    if (unkept.length > 0) context.log('files of the state have lost something in the copy', { unkept })
  }
  return Object.assign(transform, { [CONVERT_GRADUALLY]: inParts })
}

export const transformBy = (steps: readonly Step[]): TransformFunction => transformWith(() => steps, true)

/** The step from the version before to a class with a form. */
export const stepTo = (Newer: AnyClass): Step => ({ form: formOf(Newer), to: 'newer', again: ownVersionsLike(Newer) })

/** The transform function that follows from the form of a class. One that is written by hand can call it. */
export function transformOf(Newer: AnyClass): TransformFunction {
  formOf(Newer)
  // `pack` notes on the class which versions it brings again, after the author's module has called this.
  return transformWith(() => [stepTo(Newer)], false)
}

/** Side rows included, for a derived transform function that one by hand calls. */
export const STORED = Symbol.for('upstart-peer/forms/stored')
export const storedIn = (state: KeyValueStore): KeyValueStore =>
  (state as { [STORED]?: KeyValueStore })[STORED] ?? state

/** Operators see the message in `status`, and a conversion does not know which entry it was given. */
function atEntry(key: string, convert: () => void): void {
  try {
    convert()
  } catch (error) {
    throw namingEntry(error, key, 'the entry')
  }
}
