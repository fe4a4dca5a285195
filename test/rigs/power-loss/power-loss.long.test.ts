import assert from 'node:assert/strict'
import type { Cuts } from '../../../sim/machine/power-loss.ts'
import { Generator } from '../../../src/prng.ts'
import { addCuts, cutRun } from './cut.ts'
import { cutDaemon } from './daemon.ts'
import { fillDisks } from './full-disk.ts'
import { DiskModel, type Loss } from './image.ts'
import { cannotRecord, cutStore } from './store.ts'
import type { Step } from './trace.ts'

describe('scripts/power-loss', () => {
  it('nothing is lost if the power fails before or after any step of an upgrade', function () {
    this.timeout(60_000)
    const cuts: Cuts = {}
    let points = 0
    for (const seed of [6, 24, 36, 67, 122]) {
      const run = cutRun(seed, 'a test')
      assert.equal(run.violation, undefined, `seed ${seed}`)
      points += addCuts(cuts, run)
    }
    assert.ok(points > 300, `${points} cuts`)
    const phases = ['waiting', 'warming', 'transforming', 'proving', 'activating', 'idle'].map(
      (one) => `object, ${one}`
    )
    // At startup, the peer's state and its permit are written in one step, which is named after the permit.
    const kept = [...phases, 'entry', 'statement', 'permit'].map((one) => `persist ${one}`)
    const host = ['warm', 'transform', 'prove', 'serve', 'start', 'clean'].map((one) => `host: ${one}`)
    for (const step of [...kept, ...host, 'store a piece', 'unpack a bundle']) assert.ok(cuts[step] !== undefined, step)
  })
  it('the store opens in every disk state that a power cut can leave, and contains all acknowledged writes', function () {
    this.timeout(60_000)
    if (cannotRecord() !== undefined) this.skip() // lacks: strace, or the right to trace
    const { disks, acknowledged, broken } = cutStore(5, 2)
    assert.deepEqual(broken, [])
    assert.equal(acknowledged, 2)
    assert.ok(disks > 500, `${disks} disks`)
  })

  it('a power cut during an upgrade loses nothing and leaves no stray files', async function () {
    this.timeout(900_000)
    if (cannotRecord() !== undefined) this.skip() // lacks: strace, or the right to trace
    const { broken, kinds, cutKinds } = await cutDaemon(1, 8, () => undefined)
    assert.deepEqual(broken, [])
    assert.ok(kinds > 50 && cutKinds === 6, `${cutKinds} of ${kinds} kinds of steps`)
  })

  it('a full disk at any step loses nothing, and does not count as a failure of the version', async function () {
    this.timeout(900_000)
    const found = await fillDisks()
    if (found === undefined) return this.skip() // lacks: the right to mount
    assert.deepEqual(found.broken, [])
    assert.equal(found.filled, 24)
    assert.ok(found.postponed >= 15, `${found.postponed} upgrades were postponed`)
  })

  it('a disk keeps synced contents and names, and may lose or tear the rest', () => {
    const left = (steps: Step[], loss: Loss) => {
      const model = new DiskModel('/d')
      for (const step of steps) model.apply(step)
      const found = [...model.after(loss, new Generator(1))].filter(([path]) => path !== '/d')
      return Object.fromEntries(found.map(([path, bytes]) => [path, bytes?.toString() ?? null]))
    }
    const file: Step[] = [
      { what: 'open', path: '/d/a', fresh: true, append: false },
      { what: 'write', path: '/d/a', at: undefined, bytes: Buffer.from('one') }
    ]
    assert.deepEqual(left(file, 'all'), {})
    assert.deepEqual(left(file, 'none'), { '/d/a': 'one' })
    assert.deepEqual(left(file, 'data'), { '/d/a': '' })
    const named: Step[] = [...file, { what: 'sync', path: '/d' }]
    assert.deepEqual(left(named, 'all'), { '/d/a': '' })
    const whole: Step[] = [...named, { what: 'sync', path: '/d/a' }]
    assert.deepEqual(left(whole, 'all'), { '/d/a': 'one' })
    const more: Step[] = [...whole, { what: 'write', path: '/d/a', at: 3, bytes: Buffer.from(' two') }]
    assert.deepEqual(left(more, 'all'), { '/d/a': 'one' })
    const renamed: Step[] = [...whole, { what: 'rename', from: '/d/a', path: '/d/b' }]
    assert.deepEqual(left(renamed, 'all'), { '/d/a': 'one' })
    assert.deepEqual(left([...renamed, { what: 'sync', path: '/d' }], 'all'), { '/d/b': 'one' })
    const replaced: Step[] = [
      ...['/d/a', '/d/a/x', '/d/b', '/d/b/x'].map((path): Step => ({ what: 'mkdir', path })),
      { what: 'rmdir', path: '/d/b/x' },
      { what: 'rename', from: '/d/a/x', path: '/d/b/x' },
      { what: 'sync', path: '/d/a' }
    ]
    assert.deepEqual(left(replaced, 'none'), { '/d/a': null, '/d/b': null, '/d/b/x': null })
    const nested: Step[] = [
      { what: 'mkdir', path: '/d/o' },
      { what: 'mkdir', path: '/d/o/1' },
      { what: 'sync', path: '/d/o' }
    ]
    assert.deepEqual(left(nested, 'all'), {}, 'a name is lost with the directory above it')
    assert.deepEqual(left([...nested, { what: 'sync', path: '/d' }], 'all'), { '/d/o': null, '/d/o/1': null })
  })
})
