import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { check } from '../../../src/spec/check.ts'
import { blocksOf } from '../../docs/pages.ts'
import { accepted } from './designs/accepted.ts'
import { accounts } from './designs/accounts.ts'
import { corrected } from './designs/corrected.ts'
import { codeOf, stageOf } from './designs/design.ts'
import { lists } from './designs/lists.ts'
import { madeUp } from './designs/made-up.ts'
import { prices } from './designs/prices.ts'
import { clock, times } from './designs/times.ts'
import { values } from './designs/values.ts'

const EFFORT = { calls: 4_000, histories: 300, steps: 60, killed: 0, seed: 1, isTimed: true }
/** Checking a correct design uses the whole budget. These incorrect designs use almost as much. */
const SLOW_WRONG = [
  'a TF counts how often it ran',
  'new ids in any order, one of them twice',
  'ids get a prefix, which callers of version 1 see'
]
const QUICK_RIGHT = ['an editor learns to redo', 'members in any order', 'orders ask another class for prices']
const isLong = (what: string, isRight: boolean) => (isRight ? !QUICK_RIGHT.includes(what) : SLOW_WRONG.includes(what))

describe('designs of types other than sets', function () {
  this.timeout(60_000)
  for (const [what, design] of Object.entries({
    ...lists,
    ...values,
    ...accounts,
    ...accepted,
    ...madeUp,
    ...prices,
    ...times,
    ...corrected
  }))
    it(`${what}: ${design.wrong === null ? 'right' : 'wrong'}${isLong(what, design.wrong === null) ? ' @long' : ''}`, async () => {
      const code = codeOf(design)
      const report = await check(design.spec, code, { main: stageOf(code, design.spec, clock) }, EFFORT)
      const found = report.passes.flatMap(({ violation }) => (violation === null ? [] : [violation.text]))
      assert.deepEqual(report.breaches, [])
      if (design.wrong === null) assert.deepEqual(found, [])
      else assert.match(found.join('\n'), design.wrong)
      assert.equal(report.ok, design.wrong === null)
    })

  it('the shadows in docs/reference/check.md match a design line for line', () => {
    const textOf = (path: string) => readFileSync(join(import.meta.dirname, path), 'utf8')
    const shown = blocksOf(textOf('../../../docs/reference/check.md')).find(({ text }) =>
      text.startsWith('  shadows:')
    )!
    assert.ok(textOf('designs/accounts.ts').includes(shown.text))
  })
})
