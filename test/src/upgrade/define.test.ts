import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { after, all, defineUpgrade, immediately, rolling, sequence } from '../../../src/index.ts'
import { pathSchema } from '../../../src/names.ts'
import { defaultSchedule, durationMs } from '../../../src/schedule/dsl.ts'
import { scheduleSchema } from '../../../src/schedule/schedule.ts'

const malformed = { name: 'Malformed' }

describe('defineUpgrade', () => {
  it('fills in the defaults', () => {
    const { classes } = defineUpgrade({
      version: 2,
      description: 'colours',
      classes: {
        IntSet: { becomes: 'ColorSet', object: './color-set.ts', past: 'subtype' },
        Audit: { new: true, object: './audit.ts' }
      }
    })
    assert.deepEqual(classes[0], {
      from: 'IntSet',
      to: 'ColorSet',
      object: './color-set.ts',
      transform: null,
      ways: [],
      future: null,
      past: 'subtype',
      schedule: defaultSchedule(),
      simulate: null,
      needs: null,
      access: null,
      spec: null
    })
    assert.equal(classes[1]!.from, null)
    assert.deepEqual(classes[1]!.schedule, { when: { kind: 'immediately' }, constraints: [] })
  })

  it('peers of every release can read the default schedule, and a repair has no canaries', () => {
    const scheduleOf = (replaces: number[]) =>
      defineUpgrade({ version: 3, description: '', replaces, classes: { A: { object: './a.ts' } } }).classes[0]!
        .schedule
    // Compare the exact data, because peers of earlier releases understand only these kinds in these formats.
    const constraints = [
      { kind: 'rolling', by: 'group', unavailable: 1 },
      {
        kind: 'guard',
        failedPerMillion: 0,
        unhealthyPerMillion: 0,
        worse: { factorPercent: 200, differencePerMillion: 10_000, calls: 100 }
      }
    ]
    const lock = { kind: 'lock', timeoutMs: 86_400_000 }
    const one = { kind: 'canary', share: { count: 1 }, soakMs: 60_000 }
    const few = { kind: 'canary', share: { perMillion: 1000 }, soakMs: 60_000, success: 500_000 }
    const onceLate = [
      { kind: 'after', delayMs: 600_000 },
      { kind: 'gradual', overMs: 1_800_000, shape: 'growing' }
    ]
    const first = {
      kind: 'any',
      of: [
        { kind: 'all', of: [one, few] },
        { kind: 'sequence', of: onceLate }
      ]
    }
    assert.deepEqual(scheduleOf([]), { when: { kind: 'all', of: [lock, first] }, constraints })
    assert.deepEqual(scheduleOf([2]), { when: lock, constraints })
  })

  it('every class of version 1 is new', () => {
    const upgrade = defineUpgrade({ version: 1, description: '', classes: { IntSet: { object: './int-set.ts' } } })
    assert.equal(upgrade.classes[0]!.from, null)
  })

  it('rejects invalid definitions', () => {
    const define = (upgrade: any) => () => defineUpgrade({ description: '', ...upgrade })
    const object = './a.ts'
    assert.throws(define({ version: 1, classes: { A: { object, transform: './t.ts' } } }), malformed)
    assert.throws(define({ version: 2, classes: { A: { object, new: true, past: 'subtype' } } }), malformed)
    assert.throws(
      define({ version: 2, classes: { A: { object, becomes: 'C' }, B: { object, becomes: 'C' } } }),
      malformed
    )
    // There is no future simulation object to start.
    assert.throws(define({ version: 2, classes: { A: { object, simulate: immediately() } } }), malformed)
    assert.throws(define({ version: 2, classes: { A: { object, new: true, simulate: immediately() } } }), malformed)
    assert.throws(
      define({ version: 2, classes: { A: { object, future: object, simulate: { kind: 'sometimes' } } } }),
      malformed
    )
    assert.throws(define({ version: 2, classes: {} }), malformed)
    assert.throws(define({ version: 0, classes: { A: { object } } }), malformed)
    assert.throws(define({ version: 2, classes: { A: { object, futrue: object } } }), malformed)
    assert.throws(define({ version: 2, classes: { 'no name': { object } } }), malformed)
    assert.throws(define({ version: 2, classes: { A: { object: '/etc/passwd' } } }), malformed)
  })
})

describe('combinators', () => {
  it('S: return data that a peer accepts', () => {
    const schedule = {
      when: sequence(immediately(), all(after({ delay: '10m' }), after({ delay: 5 }))),
      constraints: [rolling({ by: 'group', unavailable: 2 })]
    }
    assert.deepEqual(scheduleSchema.parse(schedule), schedule)
    assert.deepEqual(after({ delay: '10m' }), { kind: 'after', delayMs: 600_000 })
  })

  it('S: durations are parsed strictly', () => {
    for (const [text, ms] of [
      ['0ms', 0],
      ['90s', 90_000],
      ['10m', 600_000],
      ['1h', 3_600_000],
      ['2d', 172_800_000],
      ['1w', 604_800_000],
      ['90min', 5_400_000],
      ['1h30m', 5_400_000]
    ] as const) {
      assert.equal(durationMs(text), ms)
    }
    for (const bad of [
      '',
      '10',
      'm',
      '-1s',
      '1.5h',
      '30m1h',
      '1m1m',
      '367d',
      '10M',
      '1e3s',
      -1,
      0.5,
      Number.NaN,
      1e300
    ]) {
      assert.throws(() => durationMs(bad as any), malformed, String(bad))
    }
  })
})

describe('paths', () => {
  it('U2: no path can escape the directory', async () => {
    const segment = fc.constantFrom('a', '..', '.', '', 'b.js', '...', '..a', '\\', 'C:', '\0', 'é', '@x', '%2e%2e')
    await fc.assert(
      fc.property(fc.array(segment, { maxLength: 6 }), (segments) => {
        const path = segments.join('/')
        if (!pathSchema.safeParse(path).success) return
        const resolved = new URL(`file:///bundle/${path}`).pathname
        assert.equal(resolved, `/bundle/${path}`)
        assert(!path.includes('\\') && !path.includes('%') && !path.includes('\0'))
      })
    )
    for (const bad of ['', '/', '/a', '../a', 'a/../b', './a', 'a/', 'a//b', '.', '..', 'a\n', 'a/..']) {
      assert.equal(pathSchema.safeParse(bad).success, false, JSON.stringify(bad))
    }
    for (const fine of ['a', 'a/b.js', '...', '..a/b', '@scope/pkg-1+2'])
      assert.equal(pathSchema.safeParse(fine).success, true, fine)
  })
})
