import assert from 'node:assert/strict'
import {
  CHECKS,
  findFailedCheck,
  REPEATED_CHECKS,
  type Situation
} from '../../../../../src/overlay/rollout/scheduling/checks.ts'
import type { Reason } from '../../../../../src/schedule/verdict.ts'

type Trouble = Partial<Omit<Situation, 'schedule'>> & { schedule?: Partial<Situation['schedule']> }

const reason = (sentence: string): Reason => ({ kind: 'turn', sentence })
const delay = (sentence: string, inMs?: number) => ({ reason: reason(sentence), inMs })
const done = () => undefined

function situationOf(...troubles: Trouble[]): Situation {
  const steps = { awaitRehearsal: done, awaitAssets: done, awaitSmokeTest: done, awaitPermit: done, awaitPace: done }
  const schedule = Object.assign({ progress: {} }, ...troubles.map((one) => one.schedule))
  return Object.assign(steps, ...troubles, { schedule })
}

/** Each check with what makes it fail and the sentence that it reports, in the expected order. */
const TABLE: [name: string, trouble: Trouble, sentence: string][] = [
  ['placement', { otherPlace: reason('elsewhere') }, 'elsewhere'],
  ['bundle', { missingBundle: 'fetches' }, 'fetches'],
  ['needs', { unmetNeed: reason('needs the network') }, 'needs the network'],
  ['duplicates', { duplicates: 'two processes' }, 'two processes'],
  ['unreadable', { unreadable: 'too old' }, 'too old'],
  ['pause', { schedule: { pause: delay('paused') } }, 'paused'],
  ['condition', { schedule: { condition: delay('window') } }, 'window'],
  ['upgrade log', { missingVersions: delay('later versions') }, 'later versions'],
  ['departure', { isLeaving: true }, 'this peer is leaving the fleet'],
  ['postponement', { postponement: delay('disk full') }, 'disk full'],
  ['forced work', { forcedWork: 'restart' }, 'waits for the forced restart'],
  ['deleted files', { deletedFiles: 'deleted' }, 'deleted'],
  ['local work', { localWork: 'busy' }, 'busy'],
  ['server', { server: reason('three versions') }, 'three versions'],
  ['restore command', { restoreOrder: reason('not covered') }, 'not covered'],
  ['constraints', { schedule: { constraints: delay('halted') } }, 'halted'],
  ['standing', { fault: reason('faulty') }, 'faulty'],
  ['reports', { missingReports: { reason: reason('just started'), inMs: 5 } }, 'just started'],
  ['callee', { callee: reason('callee first') }, 'callee first'],
  ['adoption', { adoption: reason('no data') }, 'no data'],
  ['rehearsal', { awaitRehearsal: () => delay('rehearses') }, 'rehearses'],
  ['assets', { awaitAssets: () => delay('no assets') }, 'no assets'],
  ['data in use', { dataUse: reason('a task') }, 'a task'],
  ['migrateOnce', { migrateOnce: reason('not migrated') }, 'not migrated'],
  ['outage', { outage: reason('a backup') }, 'a backup'],
  ['smoke test', { awaitSmokeTest: () => delay('not tested') }, 'not tested'],
  ['permit', { awaitPermit: () => reason('no quorum') }, 'no quorum'],
  ['pace', { awaitPace: () => delay('a neighbour') }, 'a neighbour']
]

const listPassed = (exemption: Trouble, checks?: typeof REPEATED_CHECKS) =>
  TABLE.filter(([, trouble]) => !findFailedCheck(situationOf(trouble, exemption), checks)).map(([name]) => name)

describe('the checks before an upgrade (SPEC S)', () => {
  it('lets an object go if nothing is in the way', () => {
    assert.equal(findFailedCheck(situationOf()), undefined)
  })

  it('has no check that the table lacks', () => {
    assert.equal(CHECKS.length, TABLE.length)
  })

  for (const [at, [name, trouble, sentence]] of TABLE.entries())
    it(`${name} makes the object wait, and takes precedence over each later check`, () => {
      const { reason: shown } = findFailedCheck(situationOf(trouble))!
      assert.equal(typeof shown === 'string' ? shown : shown.sentence, sentence)
      for (const [later, other] of TABLE.slice(at))
        assert.equal(findFailedCheck(situationOf(trouble, other))?.name, name, `against ${later}`)
    })

  it('begins no step while an earlier check fails', () => {
    for (const [at, [name, trouble]] of TABLE.entries()) {
      const steps = TABLE.slice(at + 1).flatMap(([, later]) => Object.keys(later).filter((key) => /^await/.test(key)))
      const traps = Object.fromEntries(steps.map((step) => [step, () => assert.fail(`${step} began despite ${name}`)]))
      assert.equal(findFailedCheck(situationOf(trouble, traps))?.name, name)
    }
  })

  for (const [exemption, passed] of Object.entries({
    keepsProcess: ['rehearsal', 'assets', 'outage', 'permit', 'pace'],
    isFirstInstallation: ['callee', 'pace'],
    isForced: ['forced work'],
    endsOwnOutage: ['departure']
  }))
    it(`${exemption} passes only ${passed.join(', ')}`, () => {
      assert.deepEqual(listPassed({ [exemption]: true }), passed)
    })

  it('repeats the schedule and the use of the data before the stop', () => {
    const once = ['bundle', 'needs', 'rehearsal', 'assets', 'migrateOnce', 'outage', 'smoke test', 'permit', 'pace']
    assert.deepEqual(listPassed({}, REPEATED_CHECKS), once)
  })

  it('S3: looks again when a timer is due, or when a window closes during the wait for a turn', () => {
    const inMs = (trouble: Trouble) => findFailedCheck(situationOf(trouble, { schedule: { dueMs: 5, forMs: 7 } }))?.inMs
    assert.equal(inMs({ schedule: { pause: delay('paused', 9) } }), 5)
    assert.equal(inMs({ postponement: delay('disk full', 3) }), 3)
    assert.equal(inMs({ schedule: { constraints: delay('not now', 9) } }), 9)
    assert.equal(inMs({ awaitPermit: () => reason('no quorum') }), 7)
  })
})
