/** What halts a peer's rehearsal, and what it reports as not compared. The host is a fake that fails as each test says. */
import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { Interrupted } from '../../../node/host/hosted-process.ts'
import type { ObjectPlan, Outward, TransformPlan } from '../../../node/host-protocol/host.ts'
import inspect from '../../../node/rehearsal/inspection.ts'
import type { RehearsalPlan } from '../../../node/rehearsal/plan.ts'
import { rehearseObject } from '../../../node/rehearsal/rehearsal.ts'
import type { RehearsalReport } from '../../../node/rehearsal/report.ts'
import { removeDirectory } from '../../harness/removal.ts'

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
}

function writeState(directory: string, rows: number): void {
  mkdirSync(join(directory, 'files/object'), { recursive: true })
  using database = new DatabaseSync(join(directory, 'files/object/shop.db'))
  database.exec('CREATE TABLE orders (id INTEGER PRIMARY KEY)')
  for (let id = 1; id <= rows; id++) database.exec(`INSERT INTO orders VALUES (${id})`)
}

async function rehearse(faults: Faults, more: Record<string, unknown> = {}): Promise<RehearsalReport> {
  const { imports = {}, starts = {}, migration = nothing, kept = 2, isUnreadable } = faults
  const work = mkdtempSync(join(tmpdir(), 'upstart-steps-'))
  const snapshot = join(work, 'snapshot')
  writeState(snapshot, 2)
  const version = (number: number) => ({
    links: [{ version: number, className: 'Shop', role: 'current', module: join(work, 'shop.js') }],
    migration: {}
  })
  const host = {
    warm: async ({ links }: ObjectPlan, outward: Outward) => {
      await imports[links[0]!.version]?.()
      return {
        start: () => (starts[links[0]!.version] ?? nothing)(outward),
        call: async () => ({ bytes: new Uint8Array([0xf6]) }),
        ...{ health: nothing, serve: nothing, stop: nothing, kill: nothing, ended: new Promise(() => undefined) }
      }
    },
    warmTransform: async ({ newDirectory }: TransformPlan) => ({
      run: () => migration().then(() => writeState(newDirectory, kept)),
      kill: nothing
    }),
    warmInspection: async () => (isUnreadable ? fail() : { run: inspect, kill: nothing })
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
    assert.match(report.skipped[0]!, /^the responses and the stored values, because the upgrade failed/)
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
    assert.match(report.skipped[0]!, /^the responses and the stored data/)
  })

  it('says that no values were compared if the rollback cannot start in isolation', async () => {
    const report = await rehearse({ starts: { 3: callOutward } })
    assert.deepEqual(halts(report), [false])
    assert.match(report.skipped[0]!, /^the stored values, because the rollback failed/)
  })

  it('counts as skipped if the process was killed from outside', async () => {
    const report = await rehearse({ starts: { 2: () => Promise.reject(new Interrupted('it was killed')) } })
    assert.deepEqual(halts(report), [])
    assert.match(report.skipped[0]!, /^the upgrade from the step "start of versions 2" on/)
  })

  it('counts as skipped if the data cannot be compared', async () => {
    const report = await rehearse({ isUnreadable: true })
    assert.deepEqual(halts(report), [])
    assert.match(report.skipped[0]!, /stored data/)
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
    assert.match(report.skipped[0]!, /^everything from the step "transform" on, .* reached its time limit$/)
    assert.match(report.skipped[1]!, /the old version failed/)
  })

  it('includes all requests, but not the data, for a version that replaces a faulty version', async () => {
    const report = await rehearse({ kept: 1 }, { scope: 'data', reads: calls })
    assert.deepEqual([halting(report), report.compared.reads, report.skipped], [['lost'], 0, []])
  })
})
