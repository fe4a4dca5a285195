/** Tests that `upstart call` reads its words as the method declares its parameters. */
import assert from 'node:assert/strict'
import { signaturesIn } from '../../../../node/base/types/method-types.ts'
import { readArguments } from '../../../../node/cli/monitoring/call-arguments.ts'

const SIGNATURES = signaturesIn(
  `export interface Shop {
  put(name: string, text: string): void
  set(count: number, size?: 'small' | '2'): void
  either(value: string | number | null): void
  order(line: { cents: bigint; due?: Date[]; scan?: Uint8Array }): void
  tag(id: bigint, ...tags: string[]): void
  keep(value: unknown): void
}`,
  'Shop'
)

const read = (method: string, words: string[], isObserver = false) =>
  readArguments(words, { ...SIGNATURES[method]!, title: `Shop.${method}`, isObserver })

describe('the arguments of upstart call', () => {
  it('a string parameter gets the word as it is, unless the word is a JSON string', () => {
    for (const word of ['1984', '1.10', '25921e05', 'true', 'null', '{"a":1}', '[draft', '"open', ''])
      assert.deepEqual(read('put', ['ann', word]), { args: ['ann', word], notes: [] })
    assert.deepEqual(read('put', ['ann', '"1984"']).args, ['ann', '1984'])
  })

  it('an observer gets a surplus argument too, with a note', () => {
    assert.deepEqual(read('keep', ['a', '1'], true), {
      args: ['a', 1],
      notes: ['Shop.keep declares 1 parameter, but is given 2']
    })
  })

  it('other parameters get their declared types', () => {
    assert.deepEqual(read('set', ['1.10', '2']), { args: [1.1, '2'], notes: [] })
    assert.deepEqual(read('set', ['12e3']).args, [12_000])
    assert.deepEqual(read('tag', ['5', '1', '2', '3']).args, [5n, '1', '2', '3'])
    assert.deepEqual(read('order', ['{"cents":5,"due":["2030-01-31"],"scan":{"base64":"AQI="}}']).args, [
      { cents: 5n, due: [new Date('2030-01-31')], scan: Uint8Array.of(1, 2) }
    ])
  })

  it('a word that fits several types is JSON, with a note if that changes its digits', () => {
    for (const method of ['either', 'keep']) {
      assert.deepEqual(
        ['null', '7', 'seven'].flatMap((word) => read(method, [word]).args),
        [null, 7, 'seven']
      )
      assert.match(read(method, ['1.10']).notes.join(), /sent as the number 1\.1/)
      assert.throws(() => read(method, ['25921e05']), { name: 'Usage' })
    }
  })

  it('a missing, extra or mistyped argument is refused', () => {
    for (const [method, words, message] of [
      ['put', ['ann'], /^Shop\.put\(name, text\) was not called, because the argument text is missing/],
      ['keep', [], /value is missing/],
      ['put', ['ann', 'buy', 'milk'], /given 3 arguments; put .* in quotes/],
      ['set', ['many'], /count is not of type number; pass a number instead of many/],
      ['set', ['1', 'huge'], /pass small or 2 instead of huge/],
      ['tag', ['1.5'], /pass an integer/],
      ['order', ['{}'], /line\.cents is missing/],
      ['order', ['{"cents":1,"scan":{"base64":"?"}}'], /line\.scan is declared as bytes.*write it like/],
      ['order', ['{"cents":1,"due":["2030-01-31T12:00:00.0001Z"]}'], /line\.due\.0 is more precise.*round it/],
      ['order', ['{cents:1}'], /not valid JSON/]
    ] as const)
      assert.throws(() => read(method, [...words]), { name: 'Usage', message })
  })

  it('an observer may be called without an untyped argument', () => {
    assert.deepEqual(read('keep', [], true).args, [])
  })
})
