/** Converts all entries of a real state there and back (SPEC Q20), to find those for which a form is wrong. */

import { isDeepStrictEqual } from 'node:util'
import { errorMessage } from '../../../src/error-codes.ts'
import type { KeyValueStore, TransformFunction, Value } from '../../../src/versions/author-api.ts'
import { checkedConversion } from '../conversions/author-functions.ts'
import { textOf } from '../conversions/plain-value.ts'
import type { Form as ReplicatedForm } from '../replicated/form.ts'
import { type FormedEntry, valueIn } from '../replicated/formed-entry.ts'
import { filesIn } from './adapter-state.ts'
import { Conversion, formNumberOf, isStateForm, type StateForm } from './form.ts'
import { type AnyClass, authored } from './linked-class.ts'
import { ownEntries } from './side-rows.ts'

/** The key under which the results are stored. */
export const REHEARSED = 'rehearsed'

interface Tried {
  /** Entries that were converted or renamed. */
  entries: number
  /** Entries that come back changed, although `to` is given what they were as `last`. */
  changed: number
  /** One of these entries. */
  example?: string
}

export interface RehearsedRule extends Tried {
  /** Of the keys in the old state. The one rule of a replicated class has the empty prefix. */
  prefix: string
}

export interface RehearsedForm extends Tried {
  rules: RehearsedRule[]
  /** Entries that no rule matches, and that stay as they are. */
  unmatched: number
  /** Names in the object's directory, which the classes of other versions cannot reach. */
  files: number
}

/** One kind of forms on one state. */
interface Trial {
  prefixes: readonly string[]
  /** As the older version sees them. */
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

/** @returns undefined if the class has no form of its own */
function trialOf(Newer: AnyClass, Older: AnyClass, state: KeyValueStore): Trial | undefined {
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
    super(`it becomes ${next}, and there and back again ${again}; correct "from" or "to" for such values`)
  }
}

/** @returns what comes back of an entry @throws Error that names it */
function thereAndBack({ from, to }: Trial, key: string, value: Value): Value {
  try {
    const next = from(key, value)
    const again = from(key, to(key, next), next)
    if (!isDeepStrictEqual(again, next)) throw new BrokenLaw(textOf(next), textOf(again))
    return to(key, next, value)
  } catch (cause) {
    const message = `the entry ${key}: ${errorMessage(cause)}`
    // The stack of the author's code tells where it threw.
    throw Object.assign(new Error(message, cause instanceof BrokenLaw ? {} : { cause }), { entry: key })
  }
}

/** A transform function that stores only its results, and throws for the first entry with which the form of the new class does not work. */
export function rehearsalOf(Newer: AnyClass, Older: AnyClass): TransformFunction {
  return ({ old, new: next }) => {
    const trial = trialOf(Newer, Older, old.state)
    if (trial === undefined) return
    const rules = trial.prefixes.map((prefix): RehearsedRule => ({ prefix, entries: 0, changed: 0 }))
    const files = isStateForm(authored(Newer).form) ? filesIn(old).length : 0
    const found: RehearsedForm = { entries: 0, changed: 0, rules, unmatched: 0, files }
    for (const [key, value] of trial.entries) {
      // An entry that no rule matches fails as well if it is in the place of renamed ones.
      const back = thereAndBack(trial, key, value)
      const rule = rules.find(({ prefix }) => key.startsWith(prefix))
      if (rule === undefined) found.unmatched += 1
      for (const tried of rule === undefined ? [] : [rule, found]) {
        tried.entries += 1
        if (isDeepStrictEqual(back, value)) continue
        tried.changed += 1
        tried.example ??= `${key}: ${textOf(value)} comes back as ${textOf(back)}`
      }
    }
    next.state.put(REHEARSED, found as unknown as Value)
  }
}
