/** What the status and the commands make of the runs of `migrateOnce` (SPEC L40, L44, L45). */

import assert from 'node:assert/strict'
import { orderRun, orderStop } from '../../../../../node/cli/applications/migration-orders.ts'
import { decideUndo } from '../../../../../node/cli/applications/undo/undo-target.ts'
import { listRunWaits } from '../../../../../node/cli/monitoring/wait-progress.ts'
import { nameRunHost } from '../../../../../node/peer/status/applications/run-hosts.ts'
import type { RunStatus } from '../../../../../node/peer/status/applications/run-status.ts'
import { assess } from '../../../../../node/peer/status/problems/assessment.ts'
import { Onsets } from '../../../../../node/peer/status/problems/problem.ts'
import { leaveVersion } from '../../../../../node/peer/status/remedies/version-remedies.ts'
import { standingOf } from '../../../../../node/peer/status/report/logged-standing.ts'
import type { Status } from '../../../../../node/peer/status/report/status.ts'
import { forecast } from '../../../../../node/peer/status/rollout/forecast.ts'
import { formatRemedy } from '../../../../../src/remedy.ts'
import { FakeFleet, MEMBERS } from '../../../cli/fake-fleet.ts'

const [ASKED, NAMED] = MEMBERS as [string, string]
const idOf = (version: number): string => String(version).repeat(16)

/** Two hosts run version 1, and wait for the newest of the releases from 2 on, whose runs name the second host. */
function statusWith(...runs: Partial<RunStatus>[]): Status {
  const { status } = new FakeFleet()
  const all = runs.map((run, at): RunStatus => {
    const version = at + 2
    return { id: idOf(version), object: 'IntSet', version, peer: NAMED, state: 'pending', since: status.at, ...run }
  })
  const releases = all.map((migrateOnce) => {
    const { version } = migrateOnce
    const kind = { fromServiceFile: true, application: 'release', hasIndependentHosts: true } as const
    return { ...status.log[0]!, ...kind, version, hash: String(version).repeat(64), migrateOnce }
  })
  const { version, hash } = releases.at(-1)!
  const head = { version, hash }
  const peers = status.peers.map((one, at) => {
    const record = { ...one.objects['IntSet']!, target: version, why: { kind: 'migrateOnce', peers: [] } }
    return { ...one, head, name: `web-${at + 1}`, startId: `start-${at + 1}`, objects: { IntSet: record } }
  })
  const open = all.filter(({ state }) => ['pending', 'running', 'unknown'].includes(state))
  const migrationRuns = { open, custodians: { IntSet: [all.at(-1)!.peer] }, broken: {} }
  return { ...status, head, peers, pauses: [], log: [...status.log, ...releases], migrationRuns }
}

function withoutNamed(status: Status): Status {
  Object.assign(status.peers[1]!, { missed: true, connected: false })
  return status
}

const predict = (status: Status) => forecast({ ...status, ...assess(status, []) }, String(status.head.version))

const ignore = (): void => undefined
const MAKING = { keys: [], now: 0, note: ignore, follows: ignore, describe: ignore }

const order = (status: Status, version: number, node?: string) =>
  orderRun(String(version), node, async () => status, MAKING)

describe('the runs of migrateOnce in the status', () => {
  it('L40: a run in progress needs no operator, and is no reason for a correction', () => {
    const status = statusWith({ state: 'running' })
    assert.deepEqual([predict(status).state, standingOf(status, 2)], ['moving', 'on trial'])
  })

  it('L50: a run that waits for a held host names that host, and the command that goes on without it', () => {
    const status = statusWith({ state: 'succeeded' }, {})
    status.log[2]!.release = { stage: 'under way', lagging: { preceding: 2, peers: [NAMED] } }
    const record = Object.assign(status.peers[1]!.objects['IntSet']!, { target: 2, why: { kind: 'pace', peers: [] } })
    assert.equal(predict(status).outcome, null)
    record.why.kind = 'window'
    const { text, remedy } = predict(status)
    assert.match(`${text} ${formatRemedy(remedy)}`, /until version 2 has reached web-2.*upstart hasten 3/)
    status.log[2]!.ordered = ['hasten']
    assert.equal(predict(status).outcome, null)
  })

  it('L50: a release without the key names the unreachable host of an earlier run', () => {
    const status = statusWith({ state: 'running' }, { state: 'skipped' })
    delete status.log[2]!.migrateOnce
    status.log[2]!.release = { stage: 'under way', earlierRun: idOf(2) }
    assert.equal(predict(status).outcome, null)
    const { text, remedy } = predict(withoutNamed(status))
    assert.match(`${text} ${formatRemedy(remedy)}`, /web-2 .*may still be running.*upstart hasten 3/)
  })

  it('L51: a host that is two releases behind the database is a problem while it is reachable', () => {
    const status = statusWith({ state: 'succeeded' }, { state: 'succeeded' })
    status.peers[1]!.outdatedBy = { IntSet: 3 }
    const isListed = () => assess(status, []).fleetProblems!.some(({ kind }) => kind === 'outdated-code')
    assert.ok(isListed())
    withoutNamed(status)
    assert.ok(!isListed())
  })

  it('L44: a failure waits for the operator, and the next release corrects that version', () => {
    const status = statusWith({ state: 'failed', reason: 'the table is locked' })
    const { outcome, cause, remedy } = predict(status)
    assert.deepEqual([outcome, cause, standingOf(status, 2)], ['waits for you', 'the table is locked', 'faulty'])
    assert.match(formatRemedy(remedy), /upstart deploy.*upstart migrate-again 2/)
  })

  it('L44: a release names the earlier run whose outcome is unknown', () => {
    const { text, remedy, mayRecover } = predict(statusWith({ state: 'unknown' }, { waitsFor: [idOf(2)] }))
    assert.match(text, /"migrateOnce" of IntSet 2 on web-2 .* is unknown, so no host starts version 3/)
    assert.match(formatRemedy(remedy), /upstart migrate-again 3/)
    assert.equal(mayRecover, false)
  })

  it('L44: the run of an unreachable host is unknown, although the other hosts are independent of it', () => {
    const { outcome, mayRecover } = predict(withoutNamed(statusWith({})))
    assert.deepEqual([outcome, mayRecover], ['waits for you', true])
  })

  it('L44: deploy says why it keeps waiting only while the host of the run is unreachable', () => {
    const tell = (status: Status): string => listRunWaits(status, predict(status)).join()
    assert.match(tell(withoutNamed(statusWith({}))), /^still waiting: .* on web-2 .* is unknown.*migrate-again 2$/)
    for (const state of ['running', 'failed', 'unknown'] as const) assert.equal(tell(statusWith({ state })), '')
  })

  it('L40: a missing hand-over needs the operator only while its host is unreachable', async () => {
    const status = statusWith({ peer: ASKED, awaitsHandOver: [NAMED] })
    assert.equal(predict(status).state, 'moving')
    const { outcome, text, remedy, mayRecover } = predict(withoutNamed(status))
    assert.deepEqual([outcome, mayRecover], ['waits for you', true])
    assert.match(`${text} ${formatRemedy(remedy)}`, /the previous one ran on web-2.*upstart migrate-again 2/)
    assert.partialDeepStrictEqual(await order(status, 2), { what: 'migrate-again', peer: ASKED, overrides: [] })
  })

  it('L45: failing old code waits for the operator only until the roll-out is hastened, and rules out a plain undo', () => {
    const status = statusWith({ state: 'succeeded' })
    status.peers[0]!.oldCodeFailures = { IntSet: { version: 1, calls: 10, failed: 9 } }
    status.peers[1]!.objects['IntSet']!.version = 2
    assert.match(formatRemedy(leaveVersion(status, 2, null)), /upstart undo/)
    assert.doesNotMatch(predict(status).text, /new schema/, 'the host may still find that the database is down')
    status.migrationRuns!.broken = { IntSet: 1 }
    assert.doesNotMatch(formatRemedy(leaveVersion(status, 2, null)), /upstart undo/)
    assert.throws(() => decideUndo(status, 'IntSet', {}), { code: 'OldCodeFails' })
    assert.match(formatRemedy(predict(status).remedy), /upstart hasten 2/)
    status.log[1]!.ordered = ['hasten']
    assert.equal(predict(status).outcome, null)
  })

  it('L45: old code that has begun to crash is reported in the same way', () => {
    const status = statusWith({ state: 'succeeded' })
    Object.assign(status.peers[0]!.objects['IntSet']!, { crashes: 3 })
    status.migrationRuns!.broken = { IntSet: 1 }
    const { text, remedy } = predict(status)
    assert.match(`${text} ${formatRemedy(remedy)}`, /the old code crashes on the new schema.*upstart hasten 2/)
  })

  it('L45: the rollback of a later release needs --force only if it corrects the one that broke the old code', () => {
    const status = statusWith({ state: 'succeeded' }, { state: 'succeeded' })
    status.migrationRuns!.broken = { IntSet: 1 }
    status.peers[0]!.objects['IntSet']!.version = 3
    assert.equal(decideUndo(status, 'IntSet', {})!.target.version, 2)
    status.log[2]!.corrects = 2
    assert.throws(() => decideUndo(status, 'IntSet', {}), { code: 'OldCodeFails' })
  })
})

describe('the host of a run', () => {
  const choose = (status: Status, wanted?: string) => nameRunHost(status, 'IntSet', status.peers, wanted)

  it('L40: is that of the previous run while it is reachable', () => {
    assert.deepEqual(choose(statusWith({ state: 'succeeded' })), { peer: NAMED, startId: 'start-2' })
    assert.deepEqual(choose(statusWith({ state: 'succeeded' }), ASKED), { peer: ASKED, startId: 'start-1' })
  })

  it('L40: takes over from an unreachable host only if the operator has chosen it, or has removed that host', () => {
    const status = withoutNamed(statusWith({ state: 'succeeded' }))
    const takeover = { peer: ASKED, startId: 'start-1', takesOver: true }
    assert.throws(() => choose(status), { code: 'NoMigratingHost', message: /web-2.*deploy --migrate-on web-1/ })
    assert.deepEqual(choose(status, ASKED), takeover)
    status.peers[1]!.gone = true
    assert.deepEqual(choose(status), takeover)
  })

  it('L40: is another host without a takeover if the release has to wait for an unknown run anyway', () => {
    assert.deepEqual(choose(withoutNamed(statusWith({ state: 'running' }))), { peer: ASKED, startId: 'start-1' })
  })

  it('L40: is never replaced silently if the operator has chosen it', () => {
    assert.throws(() => choose(withoutNamed(statusWith({})), NAMED), { code: 'NoMigratingHost' })
  })
})

describe('stop-migration', () => {
  function failingAt(status: Status, afterMs: number): Status {
    const report = { version: 1, served: 90, perSecond: 4, recent: { calls: 20, failed: 20 }, hadWorked: true } as const
    const peers = status.peers.map((one) => ({ ...one, traffic: { IntSet: report } }))
    return { ...status, peers, at: new Date(Date.parse(status.at) + afterMs).toISOString() }
  }
  const findAlarm = (status: Status, onsets?: Onsets) =>
    assess(status, [], onsets).fleetProblems.find(({ kind }) => kind === 'unhealthy')!

  it('S63: is the first remedy if the application begins to fail during the run', () => {
    const { text, remedy } = findAlarm(failingAt(statusWith({ state: 'running' }), 5_000))
    assert.match(text, /while "migrateOnce" of version 2 is running on web-2/)
    assert.deepEqual(remedy![0]!.steps[0]!.command?.argv.slice(1), ['stop-migration', '2'])
  })

  it('S63: is no remedy for failures that are older than the run, or that outlast it', () => {
    const onsets = new Onsets()
    findAlarm(failingAt(statusWith({}), -5_000), onsets)
    const older = findAlarm(failingAt(statusWith({ state: 'running' }), 5_000), onsets)
    const later = findAlarm(failingAt(statusWith({ state: 'stopped' }), 5_000))
    for (const { fix } of [older, later]) assert.match(fix, /^check what its hosts share/)
  })

  it('L44: says how to end the statement that the database may still run, and so does the status afterwards', async () => {
    const notes: string[] = []
    await orderStop('2', async () => statusWith({ state: 'running' }), {
      ...MAKING,
      note: (text) => void notes.push(text)
    })
    assert.match(notes.join(), /keep its locks.*pg_stat_activity.*pg_terminate_backend/)
    const fixFor = (state: 'stopped' | 'failed') =>
      assess(statusWith({ state }), []).fleetProblems.find(({ kind }) => kind === 'migration-failed')!.fix
    assert.match(fixFor('stopped'), /pg_terminate_backend/)
    assert.doesNotMatch(fixFor('failed'), /pg_terminate_backend/)
  })

  it('L44: its remedy names the waiting run that will begin', () => {
    const { fleetProblems } = assess(statusWith({ state: 'running' }, { waitsFor: [idOf(2)] }), [])
    const { fix } = fleetProblems!.find(({ kind }) => kind === 'migration-running')!
    assert.match(fix, /lets the run of version 3 begin.*upstart stop-migration 2/)
  })
})

describe('migrate-again', () => {
  it('L44: names only the unknown runs, and moves away from an unreachable host', async () => {
    const status = withoutNamed(statusWith({ state: 'running' }, { peer: ASKED, waitsFor: [idOf(2)] }))
    assert.partialDeepStrictEqual(await order(status, 3), { what: 'migrate-again', peer: ASKED, overrides: [idOf(2)] })
    assert.partialDeepStrictEqual(await order(withoutNamed(statusWith({})), 2), { peer: ASKED, overrides: [idOf(2)] })
  })

  it('L44: waits for the command of an overridden run, which stop-migration can still end', async () => {
    const status = statusWith({ state: 'failed', peer: ASKED })
    status.migrationRuns!.overridden = [{ ...status.log[1]!.migrateOnce!, id: idOf(9), peer: NAMED, state: 'running' }]
    assert.match(JSON.stringify(await order(status, 2)), /is still running on web-2/)
    assert.partialDeepStrictEqual(await orderStop('2', async () => status, MAKING), { run: idOf(9) })
  })

  it('L44: after a success, names a task for a restored database, or a release if hosts lack the code', async () => {
    const status = statusWith({ state: 'succeeded' })
    assert.match(JSON.stringify(await order(status, 2)), /restored the database.*upstart deploy/)
    for (const { objects } of status.peers) objects['IntSet']!.version = 2
    assert.match(JSON.stringify(await order(status, 2)), /restored the database.*upstart run IntSet -- COMMAND/)
  })

  it('L44: repeats the run of the release that a rollback restores', async () => {
    const status = statusWith({ state: 'failed' }, {})
    const { migrateOnce: _, ...rollback } = status.log[2]!
    status.log[2] = { ...rollback, awaitsRunOf: 2 }
    status.migrationRuns!.open = []
    assert.match(formatRemedy(predict(status).remedy), /upstart migrate-again 2/)
    assert.partialDeepStrictEqual(await order(status, 2), { what: 'migrate-again', overrides: [] })
  })

  for (const [runs, version, reason] of [
    [[{ state: 'running' }], 2, /is still running on web-2/],
    [[{ state: 'succeeded' }], 2, /has already succeeded/],
    [[{}], 2, /is already waiting to begin/],
    [[{ state: 'failed' }, {}], 2, /the hosts skip version 2/],
    [[{}], 1, /has no "migrateOnce"/]
  ] as const)
    it(`L44: signs nothing, and says why: ${reason.source}`, async () => {
      const result = await order(statusWith(...runs), version)
      assert.match('settled' in result ? result.settled.text : '', reason)
    })
})
