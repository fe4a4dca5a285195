import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { UpgradeLog } from '../../../src/upgrade/log.ts'
import type { ClassUpgrade, Entry, Manifest } from '../../../src/upgrade/manifest.ts'
import { testManifest } from './fleet.ts'

const FLEET = '0'.repeat(64)
let serial = 0

/** Builds an entry without signatures. By default it has a single class, `IntSet`. */
function entry(parent: Entry | null, change: Partial<Manifest> = {}, of: Partial<ClassUpgrade> = {}): Entry {
  serial += 1
  const version = (parent?.version ?? 0) + 1
  const base = { ...testManifest(FLEET).classes[0]!, from: version === 1 ? null : 'IntSet', ...of }
  const manifest = testManifest(FLEET, { version, parent: parent?.hash ?? FLEET, classes: [base], ...change })
  const hash = serial.toString(16).padStart(64, '0')
  return { version, hash, parent: manifest.parent, manifest, bytes: new Uint8Array() }
}

const ways = (...from: Entry[]): Partial<ClassUpgrade> => ({
  ways: from.map((one) => ({ entry: one.hash, transform: `from-${one.version}.js` }))
})
const replacing = (parent: Entry, replaced: Entry[], from: Entry[]) =>
  entry(parent, { replaces: replaced.map((one) => one.hash) }, ways(...from))

function logOf(...entries: Entry[]): UpgradeLog {
  const log = new UpgradeLog(FLEET)
  for (const one of entries) log.add(one)
  return log
}

const at = (one: Entry) => ({ version: one.version, entry: one.hash })

describe('upgrades that replace others (SPEC R)', () => {
  const first = entry(null)
  const second = entry(first)

  it('R4: older nodes skip the replaced version, and nodes that run it continue, each by its own upgrade path', () => {
    const third = replacing(second, [second], [first])
    const { schema } = logOf(first, second, third)
    const step = schema.stepFrom('IntSet', at(first))
    assert.equal(step?.target.version, 3)
    assert.deepEqual(step?.way, { entry: first.hash, transform: 'from-1.js' })
    assert.deepEqual(schema.stepFrom('IntSet', at(second))?.way, { transform: null })
    assert.deepEqual(schema.between('IntSet', 1, 3), [2])
  })

  it('R2: a missing upgrade path is rejected, and the error names the version', () => {
    const log = logOf(first, second)
    const text = new RegExp(`from version 1 .IntSet, entry ${first.hash.slice(0, 12)}`)
    assert.throws(() => log.add(replacing(second, [second], [])), { name: 'Malformed', message: text })
    assert.equal(log.head.version, 2)
  })

  it('R2: every class of the replaced upgrade must be upgraded too', () => {
    const other = { from: null, to: 'Other', schedule: first.manifest.classes[0]!.schedule }
    const base = first.manifest.classes[0]!
    const log = logOf(
      first,
      entry(first, {
        classes: [
          { ...base, from: 'IntSet' },
          { ...base, ...other }
        ]
      })
    )
    const head = log.at(2)!
    assert.throws(() => log.add(replacing(head, [head], [first])), {
      name: 'Malformed',
      message: /class Other\b/
    })
  })

  it('R1: the descendants of a replaced entry must be replaced too', () => {
    const third = entry(second)
    const log = logOf(first, second, third)
    assert.throws(() => log.add(replacing(third, [second], [first, second])), {
      name: 'Malformed',
      message: new RegExp(`version 3 .${third.hash.slice(0, 12)}`)
    })
    assert.equal(log.add(replacing(third, [second, third], [first, second])), 'added')
    assert.equal(log.schema.stepFrom('IntSet', at(first))?.target.version, 4)
  })

  it('R2: replacing a replacement requires upgrade paths from all versions that nodes may run', () => {
    const third = replacing(second, [second], [first])
    const log = logOf(first, second, third)
    assert.throws(() => log.add(replacing(third, [third], [first])), {
      name: 'Malformed',
      message: /from version 2 .*"ways"/
    })
    log.add(replacing(third, [third], [first, second]))
    for (const one of [first, second, third]) assert.equal(log.schema.stepFrom('IntSet', at(one))?.target.version, 4)
  })

  it('R2: "ways" is rejected if nothing is replaced', () => {
    assert.throws(() => logOf(first).add(entry(first, {}, ways(first))), {
      name: 'Malformed',
      fix: /"ways".*"replaces"/
    })
  })

  it('an entry that replaces an unknown entry is an orphan until that entry arrives', () => {
    const third = replacing(second, [second, entry(first)], [first])
    assert.equal(logOf(first, second).add(third), 'orphan')
  })
})

describe('resolving a fork (SPEC R3)', () => {
  const first = entry(null)
  const left = entry(first)
  const right = entry(first)
  const end = replacing(left, [left, right], [first, right])

  it('R3: an entry that replaces both branches resolves the fork, and nodes on either branch have an upgrade path', () => {
    const log = logOf(first, left, right)
    assert.deepEqual([log.head.version, log.fork.length], [1, 2])
    assert.equal(log.wouldBecomeHead(end), true)
    log.add(end)
    assert.deepEqual([log.head.hash, log.fork.length], [end.hash, 0])
    for (const one of [first, left, right]) assert.equal(log.schema.stepFrom('IntSet', at(one))?.target.entry, end)
    assert.equal(log.schema.stepFrom('IntSet', at(right))?.way?.transform, 'from-2.js')
    assert.equal(log.add(entry(end)), 'added')
    assert.equal(log.head.version, 4)
  })

  it('R3: the entry may replace versions later than its own, and the upgrade log then continues', () => {
    const deep = entry(left)
    const deeper = entry(deep)
    const last = replacing(right, [left, right, deep, deeper], [first, left, deep, deeper])
    const log = logOf(first, left, right, deep, deeper, last)
    assert.equal(log.head.hash, last.hash)
    assert.equal(log.wouldBecomeHead(entry(last)), true)
    const missing = log.missingFrom([])
    assert.deepEqual([missing.length, logOf(...missing).head.hash], [6, last.hash])
  })

  it('R3: an entry does not resolve the fork if it replaces only its own branch, or descends from neither branch', () => {
    const log = logOf(first, left, right, replacing(left, [left], [first]))
    assert.equal(log.head.version, 1)
  })

  it('R3: two resolutions form another fork, until a third entry replaces both', () => {
    const other = replacing(right, [left, right], [first, left])
    const log = logOf(first, left, right, end, other)
    assert.equal(log.head.version, 1)
    const all = [left, right, end, other]
    log.add(replacing(end, all, [first, left, right, other]))
    assert.equal(log.head.version, 4)
  })

  it('R2: an upgrade path from the other branch is required', () => {
    const log = logOf(first, left, right)
    assert.throws(() => log.add(replacing(left, [left, right], [first])), {
      name: 'Malformed',
      message: /from version 2 .*"ways"/
    })
  })

  it('any order of arrival gives the same chain', async () => {
    const entries = [first, left, right, end, entry(end)]
    await fc.assert(
      fc.property(fc.shuffledSubarray(entries, { minLength: 5 }), (order) => {
        const log = new UpgradeLog(FLEET)
        let waiting = order
        while (waiting.length > 0) waiting = waiting.filter((one) => log.add(one) === 'orphan')
        assert.equal(log.head.version, 4)
        assert.deepEqual(
          log.chain.map((one) => one.hash),
          [first, left, end, entries[4]!].map((one) => one.hash)
        )
      })
    )
  })
})
