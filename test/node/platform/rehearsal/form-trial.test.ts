/** SPEC Q20: rehearsing forms on the entries of a real state. */
import assert from 'node:assert/strict'
import { runTransform } from '../../../../node/authoring/testing/index.ts'
import type { EntryForms } from '../../../../node/library/forms/form.ts'
import { nextForm } from '../../../../node/library/forms/index.ts'
import { firstForm, nextForm as nextReplicatedForm } from '../../../../node/library/replicated/form.ts'
import { type FormResult, REHEARSED, rehearsalOf } from '../../../../node/platform/rehearsal/form-trial.ts'
import type { Value } from '../../../../src/versions/author-api.ts'

class Older {}
const withForm = (form: unknown) => Object.assign(class {}, { form })
const replicated = { 'replicated/row/shop/a': { ballot: 1, entry: { stamp: 1, forms: { 1: { stamp: 1, value: 5 } } } } }
const fails = () => {
  throw new Error('a bug')
}

describe('rehearsal of a form', () => {
  for (const [what, form, state] of [
    ['an entry', nextForm(Older, { 'a/': { from: fails, to: (value) => value } }), { 'a/1': 5 }],
    ['a replicated value', nextReplicatedForm(firstForm, { from: fails, to: (value) => value }), replicated]
  ] as const)
    it(`reports ${what} that it cannot convert`, async () => {
      const Newer = withForm(form)
      await assert.rejects(runTransform(rehearsalOf(Newer, Older), { old: state }), /the entry (a\/1|a): a bug/)
    })

  const resultOf = async (rules: EntryForms, old: Record<string, Value>): Promise<FormResult> => {
    const made = await runTransform(rehearsalOf(withForm(nextForm(Older, rules)), Older), { old })
    return made.new[REHEARSED] as unknown as FormResult
  }

  it('counts the entries that break the law, and names the prefixes that are copied', async () => {
    const wrong = { from: (minutes: number) => minutes * 60, to: (seconds: number) => Math.floor(seconds / 3600) }
    const { findings, form } = await resultOf({ 'a/': wrong }, { 'a/1': 5, 'a/2': 0, 'b/1': 5 })
    assert.partialDeepStrictEqual(findings[0], { kind: 'law', subject: 'a/', count: 1, of: 2 })
    assert.match(findings[0]!.examples[0]!, /a\/1 .* 300, .* 0$/)
    assert.deepEqual(form.copied, ['b/'])
  })

  it('names the field that a round trip changes, and ignores floating-point rounding', async () => {
    const rule = {
      from: ({ name, price }: any) => ({ name: name.replaceAll(/[^a-z]/gi, ' '), cents: Math.round(price * 100) }),
      to: ({ name, cents }: any) => ({ name, price: cents / 100 })
    }
    const old = { 'a/1': { name: 'Zoë', price: 0.1 + 0.2 }, 'a/2': { name: 'Ann', price: 0.1 + 0.2 } }
    const { findings } = await resultOf({ 'a/': rule }, old)
    assert.deepEqual(
      findings.map(({ kind, fields, count }) => [kind, fields, count]),
      [['round trip', ['name'], 1]]
    )
  })

  it('converts nothing if the class keeps the form of the previous version', async () => {
    const Newer = withForm(nextForm(Older, { 'a/': { from: fails, to: fails } }))
    await runTransform(rehearsalOf(Newer, Newer), { old: { 'a/1': 5 } })
  })
})
