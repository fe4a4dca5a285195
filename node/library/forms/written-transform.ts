/**
 * Runs a hand-written transform function and maintains the side rows for it. The function can neither read nor write
 * side rows. After the function returns, the side rows are either copied, or computed from the function's output. Callers of
 * other versions therefore keep the data that only their version can represent.
 */
import { isDeepStrictEqual } from 'node:util'
import type { KeyValueStore, LinkState, TransformContext, TransformFunction } from '../../../src/versions/author-api.ts'
import { exactTransformContext } from '../../../src/versions/exact-context.ts'
import { withWriteCheck } from '../../../src/versions/state-store.ts'
import { isSame } from '../conversions/same-value.ts'
import { Conversion, isStateForm } from './form.ts'
import { StateView, StoredState } from './link-state.ts'
import { type AnyClass, authored, formOf, ownVersionsLike } from './linked-class.ts'
import { baselineOf, checkUnreserved, ownEntries, RESERVED, SideRows, storedBaseline } from './side-rows.ts'
import { PAST_MARK, spaceOfLast } from './simulation.ts'
import { STORED, storedIn } from './transform.ts'

/** Wraps a state so that its side rows are hidden. @param derived called when a derived transform function accesses the raw store */
function withoutRows(link: LinkState, derived?: () => void): LinkState {
  const { state } = link
  const own: KeyValueStore & { [STORED]: KeyValueStore } = {
    ...withWriteCheck(state, checkUnreserved),
    get [STORED]() {
      derived?.()
      return storedIn(state)
    },
    get: (key) => (String(key).startsWith(RESERVED) ? undefined : state.get(key)),
    entries: (options) => ownEntries(state, options)
  }
  // Keep all other properties. In particular, a derived transform function needs the directory, if there is one, so that it can
  // copy the files.
  const fields = { ...Object.getOwnPropertyDescriptors(link), state: { value: own, enumerable: true } }
  return Object.defineProperties({}, fields) as LinkState
}

/**
 * Wraps a hand-written transform function so that side rows are preserved.
 * @param Newer the class whose form describes this step, if there is a form
 * @param to 'older' if the step is the rollback of that class
 */
export function linkedTransform(
  transform: TransformFunction,
  Newer?: AnyClass,
  to: 'newer' | 'older' = 'newer',
  /** For a rollback, the version whose code is restored. The values in its side rows are restored too. */
  sameAs?: number
): TransformFunction {
  // If the export is not a function, leave it to `pack` to report the error.
  if (typeof transform !== 'function') return transform
  return async (context) => {
    let isDerived = false
    const old = withoutRows(context.old, () => {
      isDerived = true
    })
    await transform(exactTransformContext({ ...context, old, new: withoutRows(context.new) }))
    const hasForm = Newer !== undefined && isStateForm(authored(Newer).form)
    const conversion = hasForm ? new Conversion(formOf(Newer), to) : undefined
    if (!isDerived) carryRows(context, conversion)
    if (conversion === undefined) return
    const again = to === 'newer' ? ownVersionsLike(Newer!) : sameAs === undefined ? [] : [sameAs]
    if (!isDerived && again.length > 0) restoreValues(context, conversion, spaceOfLast(again))
    keepFormerValues(context, conversion)
  }
}

/** Writes side rows so that callers of the old version see the same values after the upgrade as before. */
function keepFormerValues({ old, new: next, from, to }: TransformContext, conversion: Conversion): void {
  const nextRows = new SideRows(next.state, to)
  for (const [key, value] of ownEntries(storedIn(old.state))) {
    const place = conversion.placeOf(key)
    const made = place === undefined ? undefined : next.state.get(place)
    if (made !== undefined && !isSame(conversion.revert(place!, made), value))
      nextRows.put(`${from}/${PAST_MARK}`, place!, value)
  }
}

/**
 * Restores the data that only the reintroduced version can represent.
 * @param space the space in which that version's side rows have been kept since the rollback
 */
function restoreValues({ old, new: next, from, to }: TransformContext, conversion: Conversion, space: string): void {
  const first = new StoredState(storedIn(old.state), from)
  const init = { versions: [to], conversion, space, side: 'older', earlier: undefined, isCorrected: true } as const
  const kept = new StateView(first, { ...init, failed: () => undefined })
  const nextRows = new SideRows(next.state, to)
  for (const [key, value] of first.entries()) {
    const place = conversion.placeOf(key)
    const made = place === undefined ? undefined : next.state.get(place)
    if (made === undefined) continue
    nextRows.delete(space, place!)
    const seen = kept.seen(place!, key, value)
    if (isSame(seen, conversion.convert(place!, value))) continue
    next.state.put(place!, conversion.reconciled(place!, conversion.revert(place!, made, value), seen))
  }
}

/** Copies the side rows of older versions. @param conversion undefined if both versions have the same form */
function carryRows({ old, new: next, from, to }: TransformContext, conversion: Conversion | undefined): void {
  const stored = storedIn(old.state)
  const rows = new SideRows(stored, from)
  const nextRows = new SideRows(next.state, to)
  const placeOf = (key: string) => (conversion === undefined ? key : conversion.placeOf(key))
  const spaces = rows.spaces().filter((space) => space === storedBaseline('older') || Number.parseInt(space, 10) < from)
  for (const space of spaces) {
    const isPast = conversion !== undefined && space === storedBaseline('older')
    for (const [key, value] of rows.entries(space)) {
      const place = placeOf(key)
      if (place !== undefined && next.state.get(place) !== undefined)
        nextRows.set(isPast ? baselineOf(`${from}/${PAST_MARK}`) : space, place, value)
    }
  }
  if (conversion !== undefined || spaces.length === 0) return
  // For older versions, changes made by the transform function are treated like changes made in `start`.
  for (const [key, value] of ownEntries(stored)) {
    const made = next.state.get(key)
    if (made !== undefined && !isDeepStrictEqual(made, value)) nextRows.changedUnseen(key, false, value)
  }
}
