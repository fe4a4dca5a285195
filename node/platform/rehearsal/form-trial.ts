/**
 * Converts every entry of a real state to the new version and back, to find entries that the form handles incorrectly (SPEC Q20).
 * It calls the author's functions, so it runs in a hosted process, in the place of a transform function.
 */
import { isDeepStrictEqual } from 'node:util'
import { errorMessage } from '../../../src/error-codes.ts'
import type { KeyValueStore, TransformFunction, Value } from '../../../src/versions/author-api.ts'
import { checkedConversion } from '../../library/conversions/author-functions.ts'
import { formatValue } from '../../library/conversions/plain-value.ts'
import { filesIn } from '../../library/forms/adapter-state.ts'
import { Conversion, formNumberOf, isStateForm, type StateForm } from '../../library/forms/form.ts'
import { type AnyClass, authored } from '../../library/forms/linked-class.ts'
import { ownEntries } from '../../library/forms/side-rows.ts'
import type { Form as ReplicatedForm } from '../../library/replicated/form.ts'
import { type FormedEntry, valueIn } from '../../library/replicated/formed-entry.ts'
import { type Finding, MAX_EXAMPLES } from './findings.ts'
import type { RehearsedForm, RehearsedRule } from './report.ts'
import { changedPaths, joinPaths, namedPaths, prefixOf } from './responses/fields.ts'

/** The key under which the results are stored. */
export const REHEARSED = 'rehearsed'

export interface FormResult {
  form: RehearsedForm
  findings: Finding[]
}

const MAX_COPIED_PREFIXES = 50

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
  // If the peer skips a version with a form, its entries are not the ones that this form converts.
  return form.number === formNumberOf(authored(Older)) + 1 ? stateTrial(form, state) : undefined
}

/** @throws Error with the entry's key if a conversion throws */
function roundTrip({ from, to }: Trial, key: string, value: Value): Record<'next' | 'again' | 'back', Value> {
  try {
    const next = from(key, value)
    return { next, again: from(key, to(key, next), next), back: to(key, next, value) }
  } catch (cause) {
    // Keep the cause, because its stack trace shows where the author's code threw.
    throw Object.assign(new Error(`the entry ${key}: ${errorMessage(cause)}`, { cause }), { entry: key })
  }
}

function tryEntries(trial: Trial, files: number): FormResult {
  const rules = trial.prefixes.map((prefix): RehearsedRule => ({ prefix, entries: 0, changed: 0 }))
  const form: RehearsedForm = { entries: 0, changed: 0, rules, unmatched: 0, copied: [], files }
  const findings: Finding[] = []
  /** Records a finding if the values differ, and returns whether they do. */
  const differs = (kind: Finding['kind'], subject: string, was: Value, now: Value, example: () => string): boolean => {
    const paths = isDeepStrictEqual(was, now) ? [] : changedPaths(was, now, false)
    if (paths.length === 0) return false
    let finding = findings.find((one) => one.kind === kind && one.subject === subject)
    if (finding === undefined) {
      finding = {
        kind,
        after: 'upgrade',
        subject,
        fields: [],
        count: 0,
        of: 0,
        unit: 'entry',
        halts: true,
        examples: []
      }
      findings.push(finding)
    }
    finding.fields = namedPaths(finding.count === 0 ? paths : joinPaths([finding.fields, paths]))
    finding.count += 1
    if (finding.examples.length < MAX_EXAMPLES) finding.examples.push(example())
    return true
  }
  for (const [key, value] of trial.entries) {
    // Entries that match no rule are converted too, because their keys may collide with a renamed prefix.
    const { next, again, back } = roundTrip(trial, key, value)
    const rule = rules.find(({ prefix }) => key.startsWith(prefix))
    if (rule === undefined) {
      form.unmatched += 1
      if (form.copied.length < MAX_COPIED_PREFIXES && !form.copied.includes(prefixOf(key)))
        form.copied.push(prefixOf(key))
      continue
    }
    const unlawful = () =>
      `${key} is converted to ${formatValue(next)}, but a round trip changes that to ${formatValue(again)}`
    const lossy = () => `${key}: ${formatValue(value)} comes back as ${formatValue(back)}`
    differs('law', rule.prefix, next, again, unlawful)
    const isChanged = differs('round trip', rule.prefix, value, back, lossy)
    for (const tried of [rule, form]) {
      tried.entries += 1
      if (!isChanged) continue
      tried.changed += 1
      tried.example ??= lossy()
    }
  }
  for (const finding of findings) finding.of = rules.find(({ prefix }) => prefix === finding.subject)!.entries
  return { form, findings }
}

/**
 * Returns a transform function that rehearses the new class's form. It stores only its result, and it throws at the first entry
 * on which a conversion throws.
 */
export function rehearsalOf(Newer: AnyClass, Older: AnyClass): TransformFunction {
  return ({ old, new: next }) => {
    const trial = prepareTrial(Newer, Older, old.state)
    if (trial === undefined) return
    const files = isStateForm(authored(Newer).form) ? filesIn(old).length : 0
    next.state.put(REHEARSED, tryEntries(trial, files) as unknown as Value)
  }
}
