/** Converts every entry of a real state to the new version and back, to find entries that the form handles incorrectly (SPEC Q20). */

import { isDeepStrictEqual } from 'node:util'
import { errorMessage } from '../../../src/error-codes.ts'
import type { KeyValueStore, TransformFunction, Value } from '../../../src/versions/author-api.ts'
import { checkedConversion } from '../conversions/author-functions.ts'
import { formatValue } from '../conversions/plain-value.ts'
import type { Form as ReplicatedForm } from '../replicated/form.ts'
import { type FormedEntry, valueIn } from '../replicated/formed-entry.ts'
import { filesIn } from './adapter-state.ts'
import { Conversion, formNumberOf, isStateForm, type StateForm } from './form.ts'
import { type AnyClass, authored } from './linked-class.ts'
import { ownEntries } from './side-rows.ts'

/** The key under which the results are stored. */
export const REHEARSED = 'rehearsed'

interface Tried {
  /** The number of entries that were converted or renamed. */
  entries: number
  /** The number of entries that differ after the round trip, even though `to` receives the original value as `last`. */
  changed: number
  /** A description of one entry that differs after the round trip. */
  example?: string
}

export interface RehearsedRule extends Tried {
  /** The key prefix in the old state. A replicated class has a single rule, whose prefix is empty. */
  prefix: string
}

export interface RehearsedForm extends Tried {
  rules: RehearsedRule[]
  /** The number of entries that match no rule and therefore stay unchanged. */
  unmatched: number
  /** The number of files and folders at the top of the object's directory. The classes of other versions cannot access them. */
  files: number
}

/** The entries and conversions to rehearse. This interface covers both ordinary and replicated forms. */
interface Trial {
  prefixes: readonly string[]
  /** The entries as the older version sees them. */
  entries: Iterable<[string, Value]>
  from(key: string, value: Value, last?: Value): Value
  to(key: string, value: Value, last?: Value): Value
}

function stateTrial(form: StateForm, state: KeyValueStore): Trial {
  const conversion = new Conversion(form, 'newer')
  return {
    prefixes: conversion.rules.map(({ source }) => source),
    entries: ownEntries(state),
    from: (key, value, last) => conversion.convert(conversion.targetKey(key), value, last),
    to: (key, value, last) => conversion.revert(conversion.targetKey(key), value, last)
  }
}

const ROWS = 'replicated/row/'

const isReplicatedForm = (form: unknown): form is ReplicatedForm =>
  typeof form === 'object' && form !== null && 'number' in form && (form as ReplicatedForm).older !== undefined

function* replicatedEntries({ older }: ReplicatedForm, state: KeyValueStore): Iterable<[string, Value]> {
  for (const [key, row] of state.entries({ prefix: ROWS })) {
    const { entry } = row as unknown as { entry: FormedEntry }
    const value = valueIn(entry, older!.form) as Value
    if (value !== undefined) yield [key.slice(key.indexOf('/', ROWS.length) + 1), value]
  }
}

const replicatedTrial = (form: ReplicatedForm, state: KeyValueStore): Trial => ({
  prefixes: [''],
  entries: replicatedEntries(form, state),
  from: (_, value, last) => checkedConversion(form.older!.from, 'from')(value, last),
  to: (_, value) => checkedConversion(form.older!.to, 'to')(value)
})

/** Prepares the rehearsal. Returns undefined if the newer class does not introduce a new form. */
function prepareTrial(Newer: AnyClass, Older: AnyClass, state: KeyValueStore): Trial | undefined {
  const { form } = authored(Newer)
  if (!isStateForm(form)) {
    const before = authored(Older).form as ReplicatedForm | undefined
    const isNew = isReplicatedForm(form) && (form.number !== before?.number || form.key !== before.key)
    return isNew ? replicatedTrial(form, state) : undefined
  }
  return form.number > formNumberOf(authored(Older)) ? stateTrial(form, state) : undefined
}

class BrokenLaw extends Error {
  constructor(next: string, again: string) {
    super(
      `it is converted to ${next}, but a round trip changes that to ${again}; correct "from" or "to" for such values`
    )
  }
}

/**
 * Converts an entry to the new version and back, and returns the result.
 * @throws Error with the entry's key if a conversion throws or breaks a law
 */
function roundTrip({ from, to }: Trial, key: string, value: Value): Value {
  try {
    const next = from(key, value)
    const again = from(key, to(key, next), next)
    if (!isDeepStrictEqual(again, next)) throw new BrokenLaw(formatValue(next), formatValue(again))
    return to(key, next, value)
  } catch (cause) {
    const message = `the entry ${key}: ${errorMessage(cause)}`
    // Keep the cause, because its stack trace shows where the author's code threw.
    throw Object.assign(new Error(message, cause instanceof BrokenLaw ? {} : { cause }), { entry: key })
  }
}

/**
 * Returns a transform function that rehearses the new class's form. It stores only a report, and it throws at the first entry
 * on which the form fails.
 */
export function rehearsalOf(Newer: AnyClass, Older: AnyClass): TransformFunction {
  return ({ old, new: next }) => {
    const trial = prepareTrial(Newer, Older, old.state)
    if (trial === undefined) return
    const rules = trial.prefixes.map((prefix): RehearsedRule => ({ prefix, entries: 0, changed: 0 }))
    const files = isStateForm(authored(Newer).form) ? filesIn(old).length : 0
    const found: RehearsedForm = { entries: 0, changed: 0, rules, unmatched: 0, files }
    for (const [key, value] of trial.entries) {
      // Entries that match no rule are tested too, because their keys may collide with a renamed prefix.
      const back = roundTrip(trial, key, value)
      const rule = rules.find(({ prefix }) => key.startsWith(prefix))
      if (rule === undefined) found.unmatched += 1
      for (const tried of rule === undefined ? [] : [rule, found]) {
        tried.entries += 1
        if (isDeepStrictEqual(back, value)) continue
        tried.changed += 1
        tried.example ??= `${key}: ${formatValue(value)} comes back as ${formatValue(back)}`
      }
    }
    next.state.put(REHEARSED, found as unknown as Value)
  }
}
