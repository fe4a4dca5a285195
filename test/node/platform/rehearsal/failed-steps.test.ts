/** What halts a peer's rehearsal, and what it reports as not compared. The host is a fake that fails as each test says. */
import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { Encoded } from '../../../../node/base/encoding/encoded-value.ts'
import type { ObjectPlan, Outward, TransformPlan } from '../../../../node/peer/process-protocol/host.ts'
import { Interrupted } from '../../../../node/peer/processes/hosted-process.ts'
import { findingId, summarize } from '../../../../node/platform/rehearsal/findings.ts'
import type { RehearsalPlan } from '../../../../node/platform/rehearsal/plan.ts'
import { rehearseObject } from '../../../../node/platform/rehearsal/rehearsal.ts'
import type { RehearsalReport } from '../../../../node/platform/rehearsal/report.ts'
import inspect from '../../../../node/platform/rehearsal/state/inspection.ts'
import { removeDirectory } from '../../../harness/removal.ts'

const nothing = async (): Promise<void> => undefined
const fail = () => Promise.reject(new Error('a bug'))
const callOutward = (outward: Outward) =>
  outward.call({ class: 'Prices', method: 'list' } as Parameters<Outward['call']>[0])

interface Faults {
  /** Runs when a version is imported, and when it starts. Version 3 is the rollback. */
  imports?: Record<number, () => Promise<unknown>>
  starts?: Record<number, (outward: Outward) => Promise<unknown>>
  migration?: () => Promise<unknown>
  /** How many of the two rows are left after the migration. */
  kept?: number
  isUnreadable?: boolean
  inspect?: typeof inspect
  /** Returns the result of a call to a version. */
  respond?(version: number): number
}

function writeState(directory: string, rows: number): void {
  mkdirSync(join(directory, 'files/object'), { recursive: true })
  using database = new DatabaseSync(join(directory, 'files/object/shop.db'))
  database.exec('PRAGMA synchronous = OFF; CREATE TABLE orders (id INTEGER PRIMARY KEY)')
  for (let id = 1; id <= rows; id++) database.exec(`INSERT INTO orders VALUES (${id})`)
}

async function rehearse(faults: Faults, more: Record<string, unknown> = {}): Promise<RehearsalReport> {
  const { imports = {}, starts = {}, migration = nothing, kept = 2, isUnreadable } = faults
  const work = mkdtempSync(join(tmpdir(), 'upstart-steps-'))
  const snapshot = join(work, 'snapshot')
  mkdirSync(join(work, 'code'))
  writeFileSync(join(work, 'code/shop.js'), 'orders get list')
  writeState(snapshot, 2)
  const version = (number: number) => ({
    links: [
      { version: number, className: 'Shop', role: 'current', module: join(work, 'code/shop.js') },
      { version: 1, className: 'Shop' }
    ].slice(0, number),
    migration: {}
  })
  const host = {
    warm: async ({ links }: ObjectPlan, outward: Outward) => {
      await imports[links[0]!.version]?.()
      return {
        start: () => (starts[links[0]!.version] ?? nothing)(outward),
        call: async () => Encoded.of(faults.respond?.(links[0]!.version) ?? null),
        ...{ health: nothing, serve: nothing, stop: nothing, kill: nothing, ended: new Promise(() => undefined) }
      }
    },
    warmTransform: async ({ newDirectory }: TransformPlan) => ({
      run: () => migration().then(() => writeState(newDirectory, kept)),
      kill: nothing
    }),
    warmInspection: async () => (isUnreadable ? fail() : { run: faults.inspect ?? inspect, kill: nothing })
  }
  const declared = { hasForm: false, changes: [], loses: [] }
  const versions = { old: version(1), next: version(2), rollback: version(3), declared }
  const plan = { host, object: 'Shop', snapshot, work, ...versions, reads: [], writes: [], scope: 'all', ...more }
  return await rehearseObject({ ...(plan as unknown as RehearsalPlan), isIsolated: true }).finally(() =>
    removeDirectory(work)
  )
}

const halts = ({ findings }: RehearsalReport): boolean[] => findings.map((one) => one.halts)
const halting = ({ findings }: RehearsalReport): string[] => findings.flatMap((one) => (one.halts ? [one.kind] : []))

describe("a failed step in a peer's rehearsal", () => {
  it('halts if the version throws', async () => {
    assert.deepEqual(halts(await rehearse({ starts: { 2: fail } })), [true])
  })

  it('is only reported if the version has called another object', async () => {
    const report = await rehearse({ starts: { 2: callOutward } })
    assert.deepEqual([halts(report), report.compared.rows], [[false], 2])
    assert.match(report.skipped[0]!, /^responses, because the upgrade failed/)
    assert.deepEqual([report.coverage.equal, report.obstacle], [[{ kind: 'table', name: 'orders' }], null])
  })

  it('does not hide lost data if the new version cannot start in isolation', async () => {
    assert.deepEqual(halting(await rehearse({ starts: { 2: callOutward }, kept: 1 })), ['lost'])
  })

  it('does not hide lost data if no version can even be imported in isolation', async () => {
    const imports = { 1: fail, 2: fail, 3: fail }
    const whole = await rehearse({ imports })
    assert.deepEqual([halts(whole), whole.compared.rollback], [[], true])
    assert.match(whole.skipped[0]!, /responses, because the old version failed/)
    assert.deepEqual(halting(await rehearse({ imports, kept: 1 })), ['lost'])
  })

  it('does not repeat a migration that has failed', async () => {
    let runs = 0
    const report = await rehearse({ migration: () => Promise.reject(new Error(`run ${++runs}`)) })
    assert.deepEqual([halts(report), runs], [[true], 1])
    assert.match(report.skipped[0]!, /^the stored data, responses, because/)
  })

  it('compares the values if the rollback cannot start in isolation', async () => {
    assert.equal((await rehearse({ starts: { 3: callOutward } })).compared.rollback, true)
  })

  it('L24: a failed start has the id that release 0.5.0 gives it, so its acceptance holds on every peer', async () => {
    const [finding] = (await rehearse({ starts: { 2: fail } })).findings
    const { idSubject: _, ...ofEarlier } = finding!
    assert.match(summarize(finding!), /start of version 2/)
    assert.equal(findingId('Shop', finding!), findingId('Shop', { ...ofEarlier, subject: 'start of versions 2, 1' }))
  })

  it('counts as skipped if the process was killed from outside', async () => {
    const report = await rehearse({ starts: { 2: () => Promise.reject(new Interrupted('it was killed')) } })
    assert.deepEqual(halts(report), [])
    assert.match(report.skipped[0]!, /^the stored data, .* in the step "start of version 2/)
    assert.equal(report.obstacle, 'space')
  })

  it('counts as skipped if the data cannot be compared', async () => {
    const report = await rehearse({ isUnreadable: true })
    assert.deepEqual(halts(report), [])
    assert.match(report.skipped[0]!, /stored data/)
    assert.equal(report.obstacle, 'error')
  })

  it('leaves a loss unconfirmed if the old version does not get through its second run', async () => {
    const explain = async (second: (stopped: AbortController) => Promise<unknown>) => {
      const stopped = new AbortController()
      let runs = 0
      const starts = { 1: () => (++runs === 2 ? second(stopped) : nothing()) }
      const { findings } = await rehearse({ starts, kept: 1 }, { signal: stopped.signal })
      return findings.map(({ halts, unconfirmed }) => [halts, unconfirmed])
    }
    assert.deepEqual(await explain(nothing), [[true, undefined]])
    assert.deepEqual(await explain(fail), [[true, 'failure']])
    assert.deepEqual(await explain(async (stopped) => stopped.abort()), [[true, 'time']])
  })

  it('does not drop a loss that was already counted, even from an interim report', async () => {
    const reports: RehearsalReport[] = []
    const faults: Faults = { kept: 1, inspect: (name, ...args) => (name === 'count' ? inspect(name, ...args) : fail()) }
    const last = await rehearse(faults, { interim: (one: RehearsalReport) => reports.push(one) })
    for (const report of [reports[0]!, last]) assert.deepEqual([halting(report), report.obstacle], [['lost'], 'error'])
  })
})

describe("what a peer's rehearsal leaves out", () => {
  const calls = [{ class: 'Shop', version: 1, method: 'get', args: new Uint8Array([0x80]) }]

  it('includes the kinds of request that the peer did not receive', async () => {
    const lacking = async (more: Record<string, unknown>) =>
      (await rehearse({}, more)).skipped.filter((line) => line.endsWith('to replay')).map((line) => line.split(',')[0])
    assert.deepEqual(await lacking({}), ['responses'])
    assert.deepEqual(await lacking({ reads: calls }), ['writes'])
    assert.deepEqual(await lacking({ writes: calls }), ['reads'])
    assert.deepEqual(await lacking({ reads: calls, writes: calls.map((one) => ({ ...one })) }), [])
  })

  it('begins with the steps that the time limit prevented', async () => {
    const stopped = new AbortController()
    const starts = { 1: fail }
    const report = await rehearse({ starts, migration: async () => stopped.abort() }, { signal: stopped.signal })
    assert.deepEqual(halts(report), [])
    assert.match(report.skipped[0]!, /^the stored data, responses, .* its time limit in the step "transform"$/)
    assert.equal(report.obstacle, 'time')
  })

  it('includes all requests, but not the data, for a version that replaces a faulty version', async () => {
    const report = await rehearse({ kept: 1 }, { scope: 'data', reads: calls })
    assert.deepEqual([halting(report), report.compared.reads, report.obstacle], [['lost'], 0, null])
    assert.deepEqual(report.skipped, ['responses, because this rehearsal tests only the stored data'])
  })
})

describe('a rehearsal on a slow host', () => {
  const LIMIT_MS = 300_000
  const callOf = (method: string) => ({ class: 'Shop', version: 1, method, args: Encoded.of([]).bytes })
  afterEach(() => Reflect.deleteProperty(performance, 'now'))

  /** Rehearses 256 reads in virtual time. Each call takes two seconds. */
  function rehearseSlowly(startMs: number, result: (version: number) => number, more = {}): Promise<RehearsalReport> {
    const stopped = new AbortController()
    let now = 0
    performance.now = () => now
    const spend = async (ms: number): Promise<void> => {
      now += ms
      if (now > LIMIT_MS) stopped.abort()
    }
    const start = () => spend(startMs)
    const respond = (version: number): number => {
      void spend(2_000)
      return result(version)
    }
    const reads = [...Array.from({ length: 254 }, () => callOf('get')), callOf('list'), callOf('zoe')]
    const plan = { reads, limitMs: LIMIT_MS, signal: stopped.signal, ...more }
    return rehearse({ starts: { 1: start, 2: start, 3: start }, respond }, plan)
  }
  const wrong = (version: number): number => (version === 2 ? 1999 : 19.99)

  it('replays the requests before it tries the rollback', async () => {
    const { compared, obstacle } = await rehearseSlowly(65_000, () => 1)
    assert.deepEqual([compared.reads > 0, compared.rollback, obstacle], [true, false, 'time'])
  })

  it('counts the data before it sends a request', async () => {
    const { compared, obstacle, coverage } = await rehearseSlowly(90_000, () => 1)
    assert.deepEqual([compared.rows, compared.rollback, compared.reads, obstacle], [2, false, 0, 'time'])
    const routes = coverage.notCompared.flatMap(({ kind, name, cause }) => (kind === 'route' ? `${name} ${cause}` : []))
    assert.deepEqual(routes, ['get time', 'list time', '* time'])
  })

  it('cuts the sample, but keeps each route', async () => {
    const { skipped, coverage } = await rehearseSlowly(5_000, () => 1)
    assert.equal(skipped[0], 'get, because the sample was cut to fit the time limit')
    assert.deepEqual(
      coverage.equal.map(({ name }) => name),
      ['orders', 'list', '*']
    )
  })

  it('has time to tell a wrong value from a clock', async () => {
    assert.ok(halting(await rehearseSlowly(30_000, wrong)).includes('response'))
    assert.deepEqual(halting(await rehearseSlowly(30_000, () => performance.now())), [])
  })

  it('says that a difference is unconfirmed if the time ran out, and only then', async () => {
    const describeFirst = async (startMs: number) => summarize((await rehearseSlowly(startMs, wrong)).findings[0]!)
    assert.match(
      await describeFirst(65_000),
      /^unconfirmed: get: .*; the time ran out before the old version ran again$/
    )
    assert.doesNotMatch(await describeFirst(30_000), /unconfirmed/)
  })

  it('halts for a difference that it could not confirm', async () => {
    assert.deepEqual(halts(await rehearseSlowly(65_000, wrong)), [true, true, true])
  })
})
