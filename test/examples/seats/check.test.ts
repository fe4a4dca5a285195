/** SPEC E10, Q: checks both versions of the example against their specification, on a single peer. */
import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import spec from '../../../examples/seats/v2/spec.ts'
import { upgradeAnywhere } from '../../../src/spec/histories/histories.ts'
import { callStep } from '../../../src/spec/histories/steps.ts'
import { load } from '../../rigs/mutation/verdict.ts'
import { judgeEach, ROOT, variantOf } from '../variant.ts'

const VERSIONS = { from: 1, to: 2 }
const PARTS = { old: 'v1/seats.ts', new: 'v2/seats.ts', future: 'v2/seats.ts', past: 'v2/past-seats.ts' }

const reserve = callStep({ side: 'new', method: 'reserve', args: ['1A', { name: 'ann', guests: 2 }] })
const next = callStep({ side: 'new', method: 'reserve', args: ['1A', { name: 'bob', guests: 1 }] })
const cancel = callStep({ side: 'old', method: 'cancel', args: ['1A', 'ann'] })
const leave = callStep({ side: 'old', method: 'cancel', args: ['1A', 'bob'] })
const book = callStep({ side: 'old', method: 'book', args: ['1A', 'ann'] })

describe('examples/seats under check', function () {
  this.timeout(60_000)
  let directory: string
  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'seats-check-'))
  })
  after(async () => await rm(directory, { recursive: true, force: true }))

  it('a guest who cancels at version 1 and books again is a new party at version 2, whenever the peer upgrades', async () => {
    const { bench } = await load(join(ROOT, 'examples/seats'), VERSIONS, PARTS, spec)
    for (const calls of [
      [reserve, book],
      [reserve, next, cancel, book],
      [book, reserve, cancel]
    ])
      assert.equal(await judgeEach(bench, calls, upgradeAnywhere), undefined)
  })

  it('finds a version that loses the data that the older version cannot represent', async () => {
    const copy = await variantOf('seats', directory, 'v2/seats.ts', ['last === undefined', 'last !== null'])
    const { bench } = await load(copy, VERSIONS, PARTS, spec)
    const found = await judgeEach(bench, [next, reserve, leave], upgradeAnywhere)
    assert.equal(found?.rule, 'sequence')
  })
})
