/**
 * Stores the value of one key in the forms of all versions (SPEC E10). Members and callers of several versions read and change
 * the same keys. Each version knows the conversions of its own form and of earlier forms, but not those of later forms.
 *
 * An entry has one slot per form, with these invariants:
 * 1. A change writes the slots of its own form and of all earlier forms, so older versions never need to convert.
 * 2. Every other slot keeps its value, and collects the values that its preceding form has had since then. The slot's version
 *   converts those values when it reads the entry.
 * 3. A deletion leaves no value in any slot.
 */
import { errorMessage } from '../../../src/error-codes.ts'
import { CallError } from '../../../src/errors.ts'
import type { Value } from '../../../src/versions/author-api.ts'
import { checkedConversion, published } from '../conversions/author-functions.ts'
import type { Entry } from './acceptor.ts'
import type { Ballot } from './ballot.ts'
import { type Form, formKey, lineageOf } from './form.ts'
import { thinned } from './passed-values.ts'

interface Slot {
  /** The stamp of the change that wrote this slot. If it differs from the entry's stamp, the slot is out of date. */
  stamp: Ballot
  value: Value
  /** The key of the preceding form. Earlier releases omit it, because their keys are consecutive numbers. */
  older?: string
  /**
   * The values that the preceding form has had since this slot was written, oldest first. The value that is now in that form's
   * slot is not included.
   */
  passed?: Value[]
  /** The error from converting the value to the preceding form. If it is set, that form has no current slot. */
  failure?: string
}

type Slots = Record<string, Slot>

export interface FormedEntry extends Entry {
  /** The slots, by form key. */
  forms: Slots
  /** Code packed by earlier releases collects the intermediate values here instead of in the slots. */
  passed?: { form: number; values: Value[] }
}

function converted(form: Form, which: 'from' | 'to', value: Value, last?: Value): Value {
  if (value === undefined) return undefined
  const convert = checkedConversion(form.older![which], which)
  const result = convert(value, last)
  if (result === undefined)
    throw published(new TypeError(`"${which}" of form ${form.number} returns no value; add a "return"`))
  return result
}

/**
 * Returns the values of the form `older` that the slot has not yet incorporated.
 * @param history the result of `replayHistory` for that form
 */
function missedBy(slot: Slot, older: string, history: Value[], { forms, passed }: FormedEntry): Value[] {
  return [
    ...(slot.passed ?? []),
    ...(String(passed?.form) === older ? passed!.values : []),
    ...(forms[older]?.stamp === slot.stamp ? history.slice(1) : history)
  ]
}

/**
 * Returns the successive values of a key in one form, starting with the value in that form's slot and ending with the current
 * value. Returns undefined if the form cannot read the entry.
 */
function replayHistory(entry: FormedEntry, form: Form): Value[] | undefined {
  const slot = entry.forms[formKey(form)]
  if (slot?.stamp === entry.stamp) return [slot.value]
  const older = form.older && replayHistory(entry, form.older.form)
  if (older === undefined) return undefined
  if (slot === undefined) return [converted(form, 'from', older.at(-1))]
  const history = [slot.value]
  const missed = missedBy(slot, formKey(form.older!.form), older, entry)
  for (const [at, value] of missed.entries())
    try {
      history.push(converted(form, 'from', value, history.at(-1)))
    } catch (error) {
      // Skip an intermediate value that cannot be converted. It has since been overwritten, so it must not make the key
      // unreadable.
      if (at === missed.length - 1) throw error
    }
  return history
}

/** Returns an entry's value in the given form, or undefined if the key has no value. */
export function valueIn<State>(entry: FormedEntry, form: Form<State>): State | undefined {
  const history = replayHistory(entry, form)
  if (history !== undefined) return history.at(-1) as State | undefined
  const slots = Object.values(entry.forms)
  // The group may agree on an entry without slots, to override a first write that reached only a minority.
  if (slots.length === 0) return undefined
  const failure = slots.find((slot) => slot.stamp === entry.stamp && slot.failure !== undefined)?.failure
  if (failure !== undefined)
    throw new CallError('Disallowed', `a newer version wrote a value that this version cannot represent: ${failure}`)
  throw new CallError(
    'OutcomeUnknown',
    'a newer version wrote this value, and this version cannot read it; try another member'
  )
}

/** Builds the slots for a form and for all earlier forms. */
function buildSlots(value: Value, stamp: Ballot, form: Form): Slots {
  if (form.older === undefined) return { [formKey(form)]: { stamp, value } }
  const slot = { stamp, value, older: formKey(form.older.form) }
  return { [formKey(form)]: slot, ...buildEarlierSlots(converted(form, 'to', value), stamp, form.older.form) }
}

/**
 * Like `buildSlots`, but records a conversion error instead of throwing it. The versions that use much older forms may be
 * retired, so a change must not fail because those forms cannot represent the value.
 */
function buildEarlierSlots(value: Value, stamp: Ballot, form: Form): Slots {
  try {
    return buildSlots(value, stamp, form)
  } catch (error) {
    return {
      [formKey(form)]: { stamp, value, older: formKey(form.older!.form), failure: errorMessage(error).slice(0, 300) }
    }
  }
}

/** Returns the slots that an entry has after a change. */
export function slotsAfter(value: Value, stamp: Ballot, form: Form, found: FormedEntry | null): Slots {
  const written = buildSlots(value, stamp, form)
  if (found === null || value === undefined) return written
  const lineage = new Map(lineageOf(form).map((one) => [formKey(one), one]))
  const slots: Slots = {}
  for (const [key, slot] of Object.entries(found.forms)) {
    if (lineage.has(key) || slot.value === undefined) continue
    const older = slot.older ?? String(Number(key) - 1)
    const olderForm = lineage.get(older)
    const history = olderForm && replayHistory(found, olderForm)
    const passed = history && thinned(missedBy(slot, older, history, found), written[older]?.value)
    slots[key] = passed === undefined || passed.length === 0 ? slot : { ...slot, passed }
  }
  return { ...slots, ...written }
}

/**
 * Adds the missing slots of older forms, so that their callers can read the entry. Code packed by earlier releases writes each
 * value in only two forms.
 */
export function withAllForms<E extends FormedEntry>(entry: E, form: Form): E {
  if (form.number <= 2 || entry.forms['1'] !== undefined) return entry
  const oldest = lineageOf(form).find((one) => entry.forms[formKey(one)]?.stamp === entry.stamp)
  const slot = oldest && entry.forms[formKey(oldest)]
  if (slot === undefined || slot.failure !== undefined) return entry
  return { ...entry, forms: { ...entry.forms, ...buildEarlierSlots(slot.value, entry.stamp, oldest!) } }
}
