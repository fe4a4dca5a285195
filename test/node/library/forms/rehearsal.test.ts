/** SPEC Q20: rehearsing forms on the entries of a real state. */
import assert from 'node:assert/strict'
import { nextForm } from '../../../../node/library/forms/index.ts'
import { rehearsalOf } from '../../../../node/library/forms/rehearsal.ts'
import { firstForm, nextForm as nextReplicatedForm } from '../../../../node/library/replicated/form.ts'
import { runTransform } from '../../../../node/testing/index.ts'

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

  it('reports an entry that changes in a round trip', async () => {
    const wrong = { from: (minutes: number) => minutes * 60, to: (seconds: number) => Math.floor(seconds / 3600) }
    const Newer = withForm(nextForm(Older, { 'a/': wrong }))
    await assert.rejects(runTransform(rehearsalOf(Newer, Older), { old: { 'a/1': 5 } }), /a\/1: .* 300, .* 0;/)
  })

  it('converts nothing if the class keeps the form of the previous version', async () => {
    const Newer = withForm(nextForm(Older, { 'a/': { from: fails, to: fails } }))
    await runTransform(rehearsalOf(Newer, Newer), { old: { 'a/1': 5 } })
  })
})
