/**
 * The value of one key in the forms of all versions (SPEC E10). Members and callers of several versions read and change the same keys,
 * and each version has the conversions of its own form and of the forms before it, but not those of later forms.
 *
 * An entry has one slot for each form, and keeps these invariants:
 * 1. A change writes the slots of its own form and of all forms before it, so every older version finds its value ready.
 * 2. Any other slot stays as it is, and collects the values that the form before it has had since. Its version converts them when it reads.
 * 3. A deletion leaves no value in any slot.
 */
import { CallError } from '../../../src/errors.ts'
import type { Value } from '../../../src/versions/author-api.ts'
import { checkedConversion, published } from '../conversions/author-functions.ts'
import type { Entry } from './acceptor.ts'
import type { Ballot } from './ballot.ts'
import { type Form, keyOf, lineageOf } from './form.ts'
import { thinned } from './passed-values.ts'

interface Slot {
  /** The slot is out of date if this is not the stamp of the entry. */
  stamp: Ballot
  value: Value
  /** The key of the form before. Earlier releases leave it out, since their keys are consecutive numbers. */
  older?: string
  /** The values that the form before has had since this slot was written, oldest first, without the value in that form's slot. */
  passed?: Value[]
  /** Why the value could not be converted to the form before, which therefore has no slot. */
  failure?: string
}

type Slots = Record<string, Slot>

export interface FormedEntry extends Entry {
  /** By the key of the form. */
  forms: Slots
  /** Code that earlier releases packed collects its values here, and not in the slots. */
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

/** The values of the form `older` that a slot has not seen. @param history of that form */
function missedBy(slot: Slot, older: string, history: Value[], { forms, passed }: FormedEntry): Value[] {
  return [
    ...(slot.passed ?? []),
    ...(String(passed?.form) === older ? passed!.values : []),
    ...(forms[older]?.stamp === slot.stamp ? history.slice(1) : history)
  ]
}

/** The values that a key has had in a form, from the value in its slot to the present value; undefined if the form cannot read it. */
function historyOf(entry: FormedEntry, form: Form): Value[] | undefined {
  const slot = entry.forms[keyOf(form)]
  if (slot?.stamp === entry.stamp) return [slot.value]
  const older = form.older && historyOf(entry, form.older.form)
  if (older === undefined) return undefined
  if (slot === undefined) return [converted(form, 'from', older.at(-1))]
  const history = [slot.value]
  const missed = missedBy(slot, keyOf(form.older!.form), older, entry)
  for (const [at, value] of missed.entries())
    try {
      history.push(converted(form, 'from', value, history.at(-1)))
    } catch (error) {
      // A value that the older version has replaced since must not make the key unreadable.
      if (at === missed.length - 1) throw error
    }
  return history
}

/** The value of an entry; undefined where there is none. */
export function valueIn<State>(entry: FormedEntry, form: Form<State>): State | undefined {
  const history = historyOf(entry, form)
  if (history !== undefined) return history.at(-1) as State | undefined
  const slots = Object.values(entry.forms)
  // The group can agree on an entry without any slot, to overrule a first change that reached only a minority.
  if (slots.length === 0) return undefined
  const failure = slots.find((slot) => slot.stamp === entry.stamp && slot.failure !== undefined)?.failure
  if (failure !== undefined)
    throw new CallError('Disallowed', `a newer version wrote a value that this version cannot express: ${failure}`)
  throw new CallError(
    'OutcomeUnknown',
    'a newer version wrote this value, which this one cannot read; ask another member'
  )
}

/** The slots of a form and of all forms before it. */
function slotsOf(value: Value, stamp: Ballot, form: Form): Slots {
  if (form.older === undefined) return { [keyOf(form)]: { stamp, value } }
  const slot = { stamp, value, older: keyOf(form.older.form) }
  return { [keyOf(form)]: slot, ...earlierSlotsOf(converted(form, 'to', value), stamp, form.older.form) }
}

/** The versions of the forms further back may be retired, so a value that they cannot express does not fail the change. */
function earlierSlotsOf(value: Value, stamp: Ballot, form: Form): Slots {
  try {
    return slotsOf(value, stamp, form)
  } catch (error) {
    return { [keyOf(form)]: { stamp, value, older: keyOf(form.older!.form), failure: String(error).slice(0, 300) } }
  }
}

/** The slots of an entry after a change. */
export function slotsAfter(value: Value, stamp: Ballot, form: Form, found: FormedEntry | null): Slots {
  const written = slotsOf(value, stamp, form)
  if (found === null || value === undefined) return written
  const lineage = new Map(lineageOf(form).map((one) => [keyOf(one), one]))
  const slots: Slots = {}
  for (const [key, slot] of Object.entries(found.forms)) {
    if (lineage.has(key) || slot.value === undefined) continue
    const older = slot.older ?? String(Number(key) - 1)
    const olderForm = lineage.get(older)
    const history = olderForm && historyOf(found, olderForm)
    const passed = history && thinned(missedBy(slot, older, history, found), written[older]?.value)
    slots[key] = passed === undefined || passed.length === 0 ? slot : { ...slot, passed }
  }
  return { ...slots, ...written }
}

/** Code that earlier releases packed writes a value in two forms only. This adds the forms before these, for their callers. */
export function withAllForms<E extends FormedEntry>(entry: E, form: Form): E {
  if (form.number <= 2 || entry.forms['1'] !== undefined) return entry
  const oldest = lineageOf(form).find((one) => entry.forms[keyOf(one)]?.stamp === entry.stamp)
  const slot = oldest && entry.forms[keyOf(oldest)]
  if (slot === undefined || slot.failure !== undefined) return entry
  return { ...entry, forms: { ...entry.forms, ...earlierSlotsOf(slot.value, entry.stamp, oldest!) } }
}
