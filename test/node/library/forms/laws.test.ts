/** SPEC V15: mistakes in a form are found by testing it on sample values. */
import assert from 'node:assert/strict'
import { type EntryForm, nextForm } from '../../../../node/library/forms/form.ts'
import { tryForm } from '../../../../node/library/forms/laws.ts'
import { formSpec } from '../../../../node/library/forms/specification.ts'

const tried = (entry: EntryForm) => tryForm(nextForm(class {}, { 'price/': entry }))

describe('laws of forms', () => {
  it('a form that obeys the laws has no findings', () => {
    const report = tried({
      from: (euros, last) => ({ cents: Math.round(euros * 100), in: last?.in ?? 'EUR' }),
      to: ({ cents }) => cents / 100,
      examples: { older: [1, 2.5], newer: [{ cents: 5, in: 'CHF' }] }
    })
    assert.deepEqual(report, { tried: 3, broken: [], changed: [], untried: [] })
  })

  it('a value that changes in a round trip is reported', () => {
    const { broken, changed } = tried({
      from: (euros) => Math.round(euros * 100),
      to: (cents) => cents / 100,
      examples: { older: [0.1 + 0.2] }
    })
    assert.deepEqual(broken, [])
    assert.match(changed[0]!, /0\.30000000000000004 .* 30, .* 0\.3$/)
  })

  it('a model that still has the old format is named as a possible cause', () => {
    class Notes {
      static form = nextForm(class {}, { 'text/': { from: (text) => ({ text }), to: ({ text }) => text } })
      static methods = { get: 'observer' }
      get() {}
    }
    const stale = { initial: { 'text/a': 'milk' }, methods: {} }
    assert.throws(() => formSpec(Notes as never, stale, stale), { name: 'CheckFailed', fix: /update the new model/ })
  })

  const examples = { older: [1, 2], newer: [100] }
  let calls = 0
  for (const [what, entry, text] of [
    [
      'loses data of the newer version',
      { from: (n) => n, to: (n) => Math.floor(n / 60) },
      /from\(to\(n\), n\) must be n/
    ],
    [
      'prefers the last value to the new one',
      { from: (n, last) => last ?? n, to: (n) => n },
      /from\(v, from\(u\)\) must be/
    ],
    ['is not deterministic', { from: (n) => n + calls++ / 1e9, to: (n) => n }, /"from" returns different values/],
    ['throws', { from: (n) => n.price.value, to: (n) => n }, /"from" throws for 1/],
    ['is asynchronous, even without examples,', { from: (n) => n, to: async (n) => n, examples: {} }, /"to" .* promise/]
  ] as [string, EntryForm, RegExp][])
    it(`a form that ${what} is reported`, () => {
      assert.match(tried({ examples, ...entry }).broken.join('\n'), text)
    })

  it('a form without sample values is reported as untested', () => {
    assert.deepEqual(tried({ from: (n) => n, to: (n) => n }).untried, ['price/'])
  })
})
