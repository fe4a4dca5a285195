/** How a peer judges the record of its host's last patch, and what an operator is then told. */
import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { statusText } from '../../../../../node/cli/monitoring/status-text.ts'
import { headlineOf } from '../../../../../node/peer/status/health/headline.ts'
import { assess } from '../../../../../node/peer/status/problems/assessment.ts'
import { describePatches } from '../../../../../node/peer/status/report/service-summary.ts'
import {
  type PatchVerdict,
  PatchWatch,
  type Services
} from '../../../../../node/platform/hosts/daemon/patch-reports.ts'
import { ownProcess, PatchFiles, type PatchRecord } from '../../../../../node/platform/hosts/patching/patch-files.ts'
import { type PatchReport, patchReportSchema } from '../../../../../src/overlay/protocol/annex-reports.ts'
import { formatRemedy, usualOptions } from '../../../../../src/remedy.ts'
import { assertRunnable } from '../../../cli/command-parser.ts'
import { FakeFleet } from '../../../cli/fake-fleet.ts'
import { loadPageText } from '../../../peer/dashboard/page-text.ts'

const MINUTE_MS = 60_000
const WEEK_MS = 7 * 86_400_000
const SUNDAY = Date.parse('2030-01-06T03:00Z')
const TIMER = { every: 'Sun 03:00', withinMs: 120 * MINUTE_MS, isSecurity: true, mayReboot: true, since: SUNDAY - 1 }
/** The id belongs to a later process, as it may after a reboot. */
const DEAD = { pid: process.pid, started: 'earlier' }
const CALM: Services = { turn: 'none', down: [], faulty: [], units: { IntSet: 'db.service' }, versions: { IntSet: 1 } }
const CRASHING: Services = { ...CALM, turn: 'stalled', down: ['IntSet'], faulty: ['IntSet'] }

describe('the result of a patch', () => {
  let root: string
  let files: PatchFiles
  let watch: PatchWatch
  let stored: PatchVerdict | undefined
  let services: Services
  let rebootNeed: string | undefined
  let now: number
  let repaired: string[]

  function startPeer(): void {
    const store = (verdict: PatchVerdict): void => {
      stored = verdict
    }
    watch = new PatchWatch({
      files,
      stored,
      store,
      onRepaired: (objects) => repaired.push(...objects),
      observe: () => services,
      findRebootNeed: () => rebootNeed,
      now: () => now
    })
  }
  function record(change: Partial<PatchRecord>): void {
    const updates = [
      { name: 'libssl3', from: '1', to: '2' },
      { name: 'tzdata', from: '5', to: '6' }
    ]
    const lists = { updates, suspects: [], restarted: ['db.service'], running: ['db.service'] }
    files.write('record', {
      id: 'first',
      at: now,
      process: DEAD,
      isUnattended: false,
      stage: 'done',
      ...lists,
      ...change
    })
  }
  function stateWith(seen: Partial<Services> = {}): string | undefined {
    services = { ...CALM, ...seen }
    watch.poll()
    assert.deepEqual(patchReportSchema.parse(watch.report), watch.report)
    return watch.report.last?.state
  }
  const causes = () =>
    watch.problems.map(({ kind, facts, detail }) => ('cause' in facts ? facts.cause : `${kind}: ${detail}`))

  /** Returns the problems of a fleet in which the service may have crashed on this host. */
  function listProblems(isCrashing: boolean, ofOtherHost: PatchReport = {}) {
    const { status } = new FakeFleet()
    status.tally.objects[0]!.versions = [{ version: 1, run: 2, simulate: 0, failed: 0, phases: {} }]
    for (const { objects } of status.peers) Object.assign(objects['IntSet']!, { target: 0, phase: 'idle', reason: '' })
    status.peers[0]!.name = 'db-1'
    status.peers[0]!.patch = watch.report
    if (watch.untried !== undefined) status.peers[0]!.untriedPatches = watch.untried
    status.peers[1]!.patch = ofOtherHost
    if (isCrashing) status.peers[0]!.objects['IntSet']!.crashes = 3
    return assess(
      { ...status, pauses: [] },
      watch.problems.map((one) => ({ ...one, since: status.at }))
    ).fleetProblems
  }

  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), 'patch-watch-'))
    files = new PatchFiles(root)
    stored = rebootNeed = undefined
    now = SUNDAY
    repaired = []
    startPeer()
    assert.equal(stateWith(), undefined)
  })
  afterEach(() => rmSync(root, { recursive: true }))

  it('C65: a patch has succeeded only when its turn is over and the services serve', () => {
    record({ stage: 'installing', process: ownProcess() })
    assert.equal(stateWith({ turn: 'working' }), 'working')
    record({})
    assert.equal(stateWith({ turn: 'working', down: ['IntSet'], faulty: ['IntSet'] }), 'working')
    assert.equal(stateWith({ turn: 'recovering' }), 'working')
    assert.equal(stateWith({ down: ['IntSet'] }), 'working')
    assert.equal(watch.report.patchedAt, undefined)
    stateWith()
    const last = { at: SUNDAY / 1000, installed: 2, packages: ['libssl3', 'tzdata'], restarted: ['db.service'] }
    assert.deepEqual(watch.report, { last: { ...last, state: 'patched', rebooted: false }, patchedAt: SUNDAY / 1000 })
    startPeer()
    assert.deepEqual([stateWith(CRASHING), watch.problems], ['patched', []], 'a later crash is not blamed on the patch')
  })

  it('C65: a failed installation names its package, and the remedy reverts and skips it', () => {
    record({ stage: 'installing', failure: 'apt could not install tzdata', suspects: ['tzdata'] })
    assert.equal(stateWith(), 'failed')
    const [problem, ...others] = listProblems(false)
    assert.deepEqual(others, [])
    assert.match(problem!.text, /could not install tzdata$/)
    const shown = formatRemedy(usualOptions(problem!.remedy!))
    assert.match(shown, /upstart host patch db-1.*--allow-downgrades tzdata=5.*apt-mark hold tzdata/)
    assertRunnable(problem!.remedy!)
  })

  it('C65: a service that does not return is blamed on the patch, and not on its version', () => {
    assert.deepEqual(
      listProblems(true).map(({ kind }) => kind),
      ['unhealthy']
    )
    record({ suspects: ['libssl3'] })
    assert.equal(stateWith(CRASHING), 'failed')
    const [problem, ...others] = listProblems(true)
    assert.deepEqual(others, [])
    assert.match(problem!.text, /the patch of libssl3 has failed, because a service did not return/)
    assert.doesNotMatch(problem!.fix, /undo/)
  })

  it('C65: a brief fault passes, but only another patch clears one that lasts or is repaired by hand', () => {
    record({})
    assert.deepEqual([stateWith(CRASHING), stateWith()], ['failed', 'patched'])
    record({ id: 'lasting' })
    stateWith(CRASHING)
    now += MINUTE_MS
    stateWith(CRASHING)
    startPeer()
    files.noteCheck('current', now)
    assert.deepEqual([stateWith(), watch.report.patchedAt], ['failed', SUNDAY / 1000])
    record({ id: 'by hand' })
    stateWith(CRASHING)
    assert.deepEqual([stateWith(CRASHING), stateWith({ turn: 'working' }), stateWith()], ['failed', 'failed', 'failed'])
    record({ id: 'corrected' })
    assert.deepEqual([stateWith(), stateWith(), watch.problems], ['working', 'patched', []])
  })

  it('C65: the crashes under a failed patch are forgotten as soon as the work of its repair is over', () => {
    record({ stage: 'restarting', failure: 'db.service did not start again' })
    stateWith(CRASHING)
    startPeer()
    record({ id: 'corrected' })
    assert.deepEqual([stateWith({ ...CRASHING, turn: 'working' }), ...repaired], ['working'])
    assert.deepEqual(
      listProblems(true).map(({ kind }) => kind),
      ['patch-failed'],
      'the version is not blamed during the repair'
    )
    assert.deepEqual([stateWith(CRASHING), ...repaired], ['working', 'IntSet'])
    now += 2 * MINUTE_MS
    assert.deepEqual([stateWith({ turn: 'recovering', down: ['IntSet'] }), watch.problems], ['working', []])
    assert.deepEqual([stateWith(), ...repaired], ['patched', 'IntSet'])
    record({ id: 'next' })
    assert.deepEqual([stateWith(), ...repaired], ['patched', 'IntSet'])
  })

  it('C65: a fault after the work of a repair counts against it', () => {
    record({})
    stateWith(CRASHING)
    record({ id: 'still broken' })
    assert.deepEqual([stateWith(CRASHING), stateWith(CRASHING), ...repaired], ['working', 'failed', 'IntSet'])
  })

  it('C65: a service that was down before the patch is not expected to return, and counts as repaired if it was started', () => {
    stateWith({ ...CRASHING, turn: 'none' })
    record({ restarted: [] })
    assert.deepEqual([stateWith(CRASHING), ...repaired], ['patched'])
    record({ id: 'corrected' })
    assert.deepEqual([stateWith(CRASHING), stateWith(CRASHING), ...repaired], ['working', 'patched', 'IntSet'])
  })

  describe('that has not restarted a service', () => {
    const SUSPECTED = /its host was patched \S+ ago \(libssl3, tzdata\)/
    const describeCrash = (): string => JSON.stringify(listProblems(true))

    beforeEach(() => {
      record({ restarted: [] })
      assert.equal(stateWith(), 'patched')
    })

    it('C65: it remains the suspect through repairs, until the service serves after a restart', () => {
      stateWith(CRASHING)
      assert.match(describeCrash(), SUSPECTED)
      const unrelated = [{ name: 'less', from: '1', to: '2' }]
      const attempts = [{ updates: [], restarted: [] }, { updates: unrelated }, { stage: 'rebooting' as const }]
      for (const [index, attempt] of attempts.entries()) {
        now += MINUTE_MS
        record({ id: `repair ${index}`, ...attempt })
        stateWith(CRASHING)
        assert.equal(stateWith(CRASHING), 'patched')
        assert.equal(watch.untried!['IntSet']!.at, SUNDAY / 1000)
        assert.match(describeCrash(), SUSPECTED)
      }
      startPeer()
      stateWith(CRASHING)
      assert.match(describeCrash(), SUSPECTED)
      stateWith()
      stateWith(CRASHING)
      assert.doesNotMatch(describeCrash(), /patch/)
    })

    it('C65: it is cleared if the service recovers by itself after a repair', () => {
      stateWith(CRASHING)
      record({ id: 'repair', restarted: [] })
      stateWith(CRASHING)
      assert.match(describeCrash(), SUSPECTED)
      stateWith()
      assert.equal(watch.untried, undefined)
    })

    it('C65: it is published for a week', () => {
      now += 7 * 24 * 60 * MINUTE_MS
      stateWith()
      assert.equal(watch.untried!['IntSet']!.installed, 2)
      now += MINUTE_MS
      stateWith()
      assert.equal(watch.untried, undefined)
    })

    it('C65: it is not blamed for a version that was installed after it', () => {
      stateWith({ ...CRASHING, versions: { IntSet: 2 } })
      assert.equal(watch.untried, undefined)
    })

    it('C65: only a patch that installs something takes its place, and one that restarts the service clears it', () => {
      record({ id: 'empty', updates: [], restarted: [] })
      stateWith()
      assert.equal(watch.untried!['IntSet']!.installed, 2)
      record({ id: 'later', updates: [{ name: 'less', from: '1', to: '2' }], restarted: ['upstart-peer.service'] })
      stateWith()
      assert.deepEqual(watch.untried!['IntSet']!.packages, ['less'])
      record({ id: 'restarting' })
      stateWith()
      assert.equal(watch.untried, undefined)
    })
  })

  it('C65: a repair has the settings of the failed patch, and other advice those of the timers', () => {
    const failure: Partial<PatchRecord> = { stage: 'installing', failure: 'apt has failed', suspects: ['tzdata'] }
    const adviceOf = (ofOtherHost?: PatchReport): string => {
      stateWith()
      const [problem] = listProblems(false, ofOtherHost)
      assertRunnable(problem!.remedy!)
      return /upstart host patch[^;,]*/.exec(problem!.fix)![0]
    }
    files.write('timer', TIMER)
    files.noteCheck(new Error('no repository'), now)
    assert.equal(adviceOf(), 'upstart host patch db-1 --security')
    record(failure)
    assert.equal(adviceOf(), 'upstart host patch db-1 --security', 'a record of release 0.5.0 has no settings')
    record({ ...failure, settings: { isSecurity: false, mayReboot: false } })
    assert.equal(adviceOf(), 'upstart host patch db-1 --no-reboot')
    rmSync(join(files.directory, 'timer.json'))
    record(failure)
    assert.equal(adviceOf({ timer: TIMER }), 'upstart host patch db-1 --security')
  })

  it('C65: a service that its hand-over has made unready is still expected to return', () => {
    stateWith({ ...CRASHING, turn: 'handing over' })
    record({})
    assert.equal(stateWith(CRASHING), 'failed')
  })

  it("C65: the peer's user can read the record, whatever root's umask is", () => {
    const umask = process.umask(0o077)
    try {
      record({})
    } finally {
      process.umask(umask)
    }
    const modes = ['', 'record.json'].map((name) => statSync(join(files.directory, name)).mode & 0o777)
    assert.deepEqual(modes, [0o755, 0o644])
  })

  it('C66: the remedy for missed runs does not bring an update that has failed to a second host', () => {
    files.write('timer', TIMER)
    now = SUNDAY + 2 * WEEK_MS
    stateWith()
    assert.match(listProblems(false)[0]!.fix, /upstart host patch db-1/)
    const last = { at: 0, state: 'failed' as const, installed: 1, packages: [], restarted: [], rebooted: false }
    const [problem] = listProblems(false, { last })
    assert.match(problem!.fix, /repair the host whose patch has failed.*upstart host patch --security/)
    assertRunnable(problem!.remedy!)
  })

  it('C65: a crash at any stage, a reboot without effect, and a damaged record are failures', () => {
    for (const stage of ['installing', 'restarting'] as const) {
      record({ id: stage, stage })
      startPeer()
      assert.deepEqual([stateWith(), ...causes()], ['failed', 'interrupted'])
    }
    record({ stage: 'rebooting' })
    rebootNeed = 'of the kernel'
    assert.equal(stateWith({ turn: 'working' }), 'working')
    startPeer()
    assert.deepEqual([stateWith({ turn: 'recovering' }), ...causes()], ['failed', 'reboot'])
    rebootNeed = undefined
    assert.deepEqual([stateWith(), watch.report.last!.rebooted], ['patched', true])
    writeFileSync(join(files.directory, 'record.json'), '')
    assert.deepEqual([stateWith(), ...causes()], ['failed', 'unreadable'])
  })

  it('C66: a failed download is a problem, but no failed patch', () => {
    files.write('timer', TIMER)
    files.noteCheck(new Error('no repository'), now)
    assert.deepEqual([stateWith(), ...causes()], [undefined, 'patch-skipped: no repository'])
    files.noteCheck('current', now)
    assert.deepEqual([stateWith(), watch.problems, watch.report.patchedAt], [undefined, [], SUNDAY / 1000])
  })

  it('C66: the second missed window is a problem, also if the timer has not run at all', () => {
    files.write('timer', TIMER)
    now = SUNDAY + WEEK_MS + TIMER.withinMs - 1
    assert.deepEqual([stateWith(), ...causes()], [undefined])
    now += 1
    assert.deepEqual([stateWith(), ...causes()], [undefined, 'patch-missed: its timer did not run in the last window'])
    files.write('run', { window: (SUNDAY + WEEK_MS) / 1000, state: 'asking', process: DEAD })
    assert.deepEqual([stateWith(), ...causes()], [undefined, 'patch-missed: its timer was interrupted'])
    record({ stage: 'rebooting' })
    assert.deepEqual([stateWith(), watch.report.run!.state, ...causes()], ['patched', 'done'])
  })

  it('the status and the dashboard say when each host was last patched, and what the timers do', async () => {
    const { status } = new FakeFleet()
    assert.deepEqual(describePatches(status), [])
    const patchedAt = Date.parse(status.at) / 1000 - 7200
    Object.assign(status.peers[0]!, { name: 'a', patch: { patchedAt, timer: TIMER } })
    Object.assign(status.peers[1]!, { name: 'b' })
    assert.deepEqual(describePatches(status), [
      'last patched: b not known, a 2h ago',
      'patch timer of a: every Sun 03:00 UTC within 2h, with security updates only',
      'patch timer of b: none'
    ])
    assert.match(statusText(status), /^last patched: b not known, a 2h ago$/m)
    const assessed = { ...status, ...assess(status, []) }
    const page = (await loadPageText())({ ...assessed, headline: headlineOf(assessed) })
    assert.match(page, /Last patched: b not known, a 2h ago/)
  })
})
