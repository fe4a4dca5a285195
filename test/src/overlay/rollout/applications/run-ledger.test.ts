import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { RunLedger } from '../../../../../src/overlay/rollout/applications/run-ledger.ts'
import type { Schedule } from '../../../../../src/schedule/schedule.ts'
import { runIdOf } from '../../../../../src/upgrade/application/migrate-once.ts'
import { UpgradeLog } from '../../../../../src/upgrade/log.ts'
import { Signers } from '../../signers.ts'

const schedule: Schedule = {
  when: { kind: 'immediately' },
  constraints: [{ kind: 'migrateOnce', peer: 'a', startId: 'start' }]
}

const makeRelease = (world: Signers) =>
  world.makeEntry({ lineages: ['Shop'], schedule, pieces: 1, isRelease: true, future: false, past: false })

/** Counts how often the ledger consults the upgrade log for one more release. */
function countLookups(releases: number): number {
  const world = new Signers()
  const log = new UpgradeLog(world.fleet)
  const ledger = new RunLedger(log, undefined)
  const release = (): void => {
    const entry = makeRelease(world)
    log.add(entry)
    ledger.readOrders([])
    assert.deepEqual(ledger.open, ledger.runsOf(entry.hash))
    assert.deepEqual(ledger.listCustodians(ledger.objects[0]!), ['a'])
    ledger.learn({ run: runIdOf(entry), state: 'succeeded', at: 0 })
    assert.ok(ledger.hasSucceeded(world.entries[0]!))
  }
  for (let count = 0; count < releases; count++) release()
  const spies = [mock.method(log, 'at'), mock.method(log, 'get'), mock.method(log, 'schemaOf')]
  release()
  return spies.reduce((sum, spy) => sum + spy.mock.callCount(), 0)
}

describe('the ledger of runs', () => {
  afterEach(() => mock.restoreAll())

  it('L41: does not look at settled runs again', () => {
    assert.equal(countLookups(300), countLookups(3))
  })

  it('L49: a renounced run stays overtaken when a later one is renounced too', () => {
    const world = new Signers()
    const log = new UpgradeLog(world.fleet)
    const ledger = new RunLedger(log, undefined)
    const entries = [makeRelease(world), makeRelease(world)]
    for (const entry of entries) log.add(entry)
    ledger.readOrders([])
    const stages = entries.map((entry) => {
      ledger.learn({ run: runIdOf(entry), state: 'renounced', at: 0 })
      return ledger.stageOf(entries[0]!, false)
    })
    assert.deepEqual(stages, ['overtaken', 'overtaken'])
  })
})
