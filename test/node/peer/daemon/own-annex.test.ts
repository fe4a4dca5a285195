import assert from 'node:assert/strict'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pino } from 'pino'
import type { SettingProblem } from '../../../../node/peer/config/setting-problems.ts'
import { OwnAnnex, resolveNames, roundToStep } from '../../../../node/peer/daemon/reports/own-annex.ts'
import { OwnProblems } from '../../../../node/peer/daemon/reports/own-problems.ts'
import { clockSource, diskSource } from '../../../../node/peer/daemon/reports/own-sources.ts'
import { roomGrade } from '../../../../node/peer/status/health/disk-space.ts'
import { fromSetting } from '../../../../node/peer/status/problems/setting-problems.ts'
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import type { AnnexFields } from '../../../../src/overlay/protocol/annex.ts'

const HOUR_MS = 3_600_000

describe("a peer's own annex", () => {
  let now: number
  let stored: Map<string, unknown>
  let told: AnnexFields[]
  let version: number
  let clockProblem: string | undefined
  let problems: SettingProblem[]
  let directory: string
  let outage: object | undefined
  let own: OwnProblems
  let annex: OwnAnnex

  /** Disk faults are ignored below, because the disk that the tests run on may be nearly full. */
  const last = (): AnnexFields['health'] => told.at(-1)?.health
  const faults = () => (told.at(-1)?.faults ?? []).filter(({ kind }) => kind !== 'disk')
  const start = (): void => {
    const core = {
      id: 'peerOne',
      annexOf: () => ({ name: 'web-1' }),
      objects: new Map([
        [
          'Cart',
          {
            server: { isUnit: true },
            state: {
              current: {
                attempt: 7,
                get version() {
                  return version
                }
              }
            }
          }
        ]
      ]),
      view: { all: () => [], get: () => undefined },
      get outage() {
        return outage
      },
      get clockProblem() {
        return clockProblem
      }
    }
    own = new OwnProblems(
      () => now,
      () => problems.map(fromSetting)
    )
    own.add(diskSource(directory))
    own.add(clockSource(core))
    annex = new OwnAnnex({
      core: core as unknown as PeerQueries,
      store: { commit: ({ put }) => put.forEach(([key, value]) => void stored.set(key, structuredClone(value))) },
      snapshot: stored,
      log: pino({ level: 'silent' }),
      post: (event) => told.push((event as { fields: AnnexFields }).fields),
      faults: () => own.faults(),
      now: () => now
    })
  }
  const die = (times: number, more: object = {}): void => {
    for (let time = 0; time < times; time++)
      annex.onDied({ type: 'died', object: 'Cart', attempt: 7, reason: 'out of memory', ...more })
  }
  beforeEach(() => {
    now = 1000 * HOUR_MS
    stored = new Map()
    told = []
    version = 3
    clockProblem = outage = undefined
    problems = []
    directory = tmpdir()
    start()
  })

  it('an exit with a new cause is published at once, although the count has not reached its next step', () => {
    die(3, { cause: 'hang' })
    die(1, { cause: 'memory-limit' })
    assert.deepEqual([last()!['Cart']!.restarts, last()!['Cart']!.cause], [4, 'memory-limit'])
  })

  it('X35: a restart of a unit by maintenance is no crash, even if it is seen only after the work', () => {
    const commanded = { interrupted: true, cause: 'killed' }
    for (const stage of ['working', 'reversing', 'recovering']) {
      outage = { work: 'maintenance', stage }
      die(3, commanded)
    }
    assert.equal(last(), undefined)
    die(1)
    die(1, { ...commanded, cause: 'out-of-memory' })
    outage = undefined
    die(1, commanded)
    assert.equal(last()!['Cart']!.restarts, 3)
  })

  it('C65: exits that have been forgotten stay forgotten after a restart of the daemon', () => {
    die(5)
    annex.forgetRestarts(['Cart'])
    start()
    die(1)
    assert.equal(last()!['Cart']!.restarts, 1)
  })

  it('restarts within a day are counted in steps, and the count survives a restart of the daemon', () => {
    die(3)
    assert.deepEqual(last(), { Cart: { version: 3, restarts: 3, reason: 'out of memory' } })
    start()
    die(1)
    assert.equal(last()?.['Cart']?.restarts, 3)
    die(40)
    assert.equal(last()?.['Cart']?.restarts, 30)
    assert.ok(told.length <= 8, `${told.length} annexes for 44 deaths`)
  })

  it('restarts are forgotten after a day, or at once when the version changes', () => {
    die(5)
    now += 23 * HOUR_MS
    annex.publishChanges()
    assert.equal(last()?.['Cart']?.restarts, 5)
    now += HOUR_MS
    annex.publishChanges()
    assert.equal(last(), undefined)
    die(5)
    version = 4
    annex.publishChanges()
    assert.equal(last(), undefined)
  })

  it('an object has recovered once it has run for three times the longest interval between its restarts', () => {
    for (let time = 0; time < 3; time++) {
      now += HOUR_MS
      die(1)
    }
    const hasRecoveredAfter = (ms: number) => {
      now += ms
      annex.publishChanges()
      return last()?.['Cart']?.recovered === true
    }
    assert.deepEqual([hasRecoveredAfter(2 * HOUR_MS), hasRecoveredAfter(HOUR_MS)], [false, true])
    die(1)
    assert.equal(hasRecoveredAfter(3 * HOUR_MS), false)
  })

  it('C50: a problem is published at once with its fields, but a failing bootstrap address only after a minute', () => {
    const common = { value: 'x', grade: 'bad', cause: 'no', fix: 'yes', since: new Date(now).toISOString() } as const
    problems = [
      { ...common, source: '--proxy', fault: { kind: 'port', fields: { object: 'Cart' } } },
      { ...common, source: '--bootstrap', fault: { kind: 'bootstrap' } }
    ]
    annex.publishChanges()
    const fields = { object: 'Cart', id: '--proxy x', since: now / 1000 }
    assert.deepEqual(faults(), [{ kind: 'port', fields, grade: 'bad', text: '--proxy x: no' }])
    now += 60_000
    annex.publishChanges()
    assert.equal(faults().length, 2)
  })

  it('a peer with more faults than its annex holds sends the worst, and says that some are missing', () => {
    annex.publishChanges()
    assert.equal(told.at(-1)!.reportsAll, true)
    const setting = { kind: 'setting', severity: 'poor', facts: {} } as const
    own.add(() => Array.from({ length: 9 }, (_, at) => ({ ...setting, subject: { name: `${at}` } })))
    own.add(() => [{ ...setting, subject: {}, severity: 'bad', quote: 'worst' }])
    annex.publishChanges()
    assert.deepEqual([faults()[0]!.text, told.at(-1)!.faults!.length, told.at(-1)!.reportsAll], ['worst', 8, false])
  })

  it('a death from lack of space, or of another attempt, does not count as a restart of the version', () => {
    die(5, { again: true })
    die(5, { attempt: 6 })
    assert.deepEqual(stored.get('restarts'), undefined)
  })

  it('a fault keeps its original text until it is resolved', () => {
    for (const minutes of [61, 62, 63]) {
      clockProblem = `the clock is ${minutes}m ahead`
      annex.publishChanges()
    }
    const fields = { since: now / 1000 }
    assert.deepEqual(faults(), [{ kind: 'clock', grade: 'bad', text: 'the clock is 61m ahead', fields }])
    clockProblem = undefined
    annex.publishChanges()
    assert.deepEqual(faults(), [])
    assert.ok(told.length <= 2)
  })

  it('each failing address is reported with its own numbers', () => {
    const addresses = ['/ip4/10.0.0.1/tcp/4001', '/ip4/10.0.0.2/tcp/4001']
    problems = addresses.map((value) => ({
      ...{ source: '--bootstrap', value, grade: 'bad', cause: 'no answer', fix: 'correct it' },
      since: new Date(0).toISOString()
    }))
    for (let look = 0; look < 2; look++) {
      annex.publishChanges()
      assert.deepEqual(
        faults().map(({ text }) => addresses.findIndex((one) => text.includes(one))),
        [0, 1]
      )
    }
  })

  it('a small change in free space does not change the grade of a disk', () => {
    const mib = 2 ** 20
    const all = 2 ** 40
    assert.equal(roomGrade(300 * mib, all), 'poor')
    assert.equal(roomGrade(300 * mib, all, 'poor'), 'poor')
    assert.equal(roomGrade(300 * mib, all, 'bad'), 'bad')
    assert.equal(roomGrade(2100 * mib, all, 'poor'), 'poor')
    assert.equal(roomGrade(2100 * mib, all), 'good')
  })

  it('a missing data directory is reported and does not stop the peer', () => {
    directory = join(tmpdir(), 'upstart-never-made')
    start()
    annex.publishChanges()
    const { kind, grade, text } = told.at(-1)!.faults![0]!
    assert.deepEqual([kind, grade], ['disk', 'bad'])
    assert.ok(text.includes(directory), text)
  })

  it('the annex has the configured name, and also the previous one', () => {
    assert.deepEqual(resolveNames('web-2', new Map()), { name: 'web-2' })
    const before = new Map([['name', { name: 'web-1' }]])
    assert.deepEqual(resolveNames('web-2', before), { name: 'web-2', formerName: 'web-1' })
    const since = new Map([['name', { name: 'web-2', formerName: 'web-1' }]])
    assert.deepEqual(resolveNames('web-2', since), { name: 'web-2', formerName: 'web-1' })
  })

  it('rounding to steps', () => {
    assert.deepEqual([0, 1, 4, 7, 19, 29, 99, 100, 4711].map(roundToStep), [0, 1, 3, 5, 10, 20, 50, 100, 3000])
  })
})
