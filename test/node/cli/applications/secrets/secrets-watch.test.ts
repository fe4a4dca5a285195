/** Tests how `secrets` judges a host, in virtual time (SPEC C68). */

import assert from 'node:assert/strict'
import {
  addRequests,
  NO_REQUESTS,
  type Requests,
  readService
} from '../../../../../node/cli/applications/secrets/secrets-verdict.ts'
import { type Depth, HostWatch } from '../../../../../node/cli/applications/secrets/secrets-watch.ts'
import type { Status } from '../../../../../node/peer/status/report/status.ts'
import { defaultSchedule } from '../../../../../src/schedule/dsl.ts'
import { describePeer } from '../../fake-fleet.ts'

/** The requests of one second, and the fields in which the host differs from a healthy one. */
type Second = Partial<Requests> & { peer?: object }

interface Story {
  /** What the host's figures show of the time before the command. @default GOOD */
  past?: Second
  /** @default the past goes on until the restart */
  present?: Second
  after: Second | ((second: number) => Second)
  depth?: Depth
  isOnTrial?: boolean
  isOrdered?: boolean
  isRestored?: boolean
}

const GOOD = { calls: 5 }
const BAD = { calls: 5, failed: 5 }
const CRASHING = {
  ...GOOD,
  peer: { workers: { Shop: [{ name: 'jobs', version: 1, state: 'crashing', fault: 'refused' }] } }
}
const EXITING = {
  ...GOOD,
  peer: { workers: { Shop: [{ name: 'jobs', version: 1, state: 'running', exitsAtOnce: true }] } }
}
const recordWith = (fields: object) => ({
  objects: { Shop: { version: 1, phase: 'idle', serving: true, reason: '', ...fields } }
})
const gossiped = (failed: number) => ({ peer: { self: false, traffic: { Shop: { recent: { calls: 50, failed } } } } })
const pageWith = (flags: object) => ({
  peer: { frontPages: { Shop: { version: 1, failure: { text: '500', ...flags } } } }
})
const from = (start: number, later: Second) => (second: number) => (second < start ? GOOD : later)

async function judge({
  past = GOOD,
  present = past,
  after,
  depth = 'soak',
  isOnTrial = false,
  isOrdered = false,
  isRestored = false
}: Story) {
  const recent = addRequests(NO_REQUESTS, past, 60)
  const traffic = { Shop: { version: 1, served: recent.calls, perSecond: past.calls ?? 0, recent } }
  let totals = recent
  let seconds = 0
  let current = (): Second => present
  const read = async () => {
    const peer = { ...describePeer('a'), self: true, traffic, ...recordWith({}), ...current().peer }
    return readService({ peers: [peer], served: [{ object: 'Shop', ...totals }] } as unknown as Status, 'a', 'Shop')
  }
  const pause = async (): Promise<void> => {
    seconds += 1
    totals = addRequests(totals, current())
  }
  const watch = new HostWatch({ object: 'Shop', schedule: defaultSchedule(), read, pause, now: () => 1000 * seconds })
  const before = await watch.readBaseline({ isOnTrial, isRestored })
  const isProven = await watch.provesPresentFile(before!, { isOnTrial, isOrdered })
  seconds = 0
  current = () => (typeof after === 'function' ? after(seconds) : after)
  return { ...(await watch.judge(before, depth)), seconds, isProven }
}

const STORIES: [what: string, verdict: string, story: Story][] = [
  ['serves as before', 'passed', { after: GOOD }],
  ['fails every request', 'worse', { after: BAD }],
  ['fails one request in five', 'worse', { after: { calls: 5, failed: 1 }, depth: 'requests' }],
  ['begins to fail late in the soak', 'worse', { after: from(50, BAD) }],
  ['fails its few requests', 'worse', { after: (second) => (second % 30 === 1 ? { calls: 1, failed: 1 } : {}) }],
  ['fails a single request among many', 'passed', { after: (second) => ({ calls: 5, failed: Number(second === 1) }) }],
  ['turns its clients away', 'worse', { after: { calls: 5, rejected: 5 } }],
  ['gets only health checks', 'untested', { after: { calls: 5, probes: 5 } }],
  ['has a worker that crashes at a later job', 'worse', { after: from(40, CRASHING) }],
  ['has a worker that crashed before', 'untested', { past: CRASHING, after: CRASHING }],
  ['has a worker that now exits with 0 at once', 'worse', { after: from(20, EXITING) }],
  ['has a worker that has always exited at once', 'passed', { past: EXITING, after: EXITING }],
  ['has a worker with a backlog', 'passed', { after: (second) => (second < 30 ? EXITING : GOOD) }],
  ['crashes between the readings', 'worse', { after: from(9, { peer: recordWith({ crashes: 2 }) }) }],
  [
    'fails a third of its first requests',
    'worse',
    { past: { calls: 0.05 }, after: (second) => (second < 5 ? { calls: 3, failed: 1 } : {}) }
  ],
  [
    'fails one health check',
    'untested',
    { after: (second) => ({ calls: 1, probes: 1, ...(second === 1 && { failed: 1, failedProbes: 1 }) }) }
  ],
  ['misses the last reading', 'passed', { after: (second) => (second === 60 ? { peer: { missed: true } } : GOOD) }],
  ['has no clients, but fails its front page', 'worse', { past: {}, after: pageWith({}) }],
  ['has a front page that never worked', 'passed', { after: { ...GOOD, ...pageWith({ isInherited: true }) } }],
  ['is cured', 'passed', { past: BAD, after: GOOD }],
  ['fails as before', 'failing', { past: BAD, after: BAD }],
  ['fails since an interrupted command', 'worse', { past: BAD, after: BAD, isOnTrial: true }],
  ['gets a second faulty file at once', 'worse', { past: BAD, present: GOOD, after: BAD, isRestored: true }],
  ['fails with its restored file too', 'failing', { past: BAD, after: BAD, isRestored: true }],
  ['goes offline', 'unobserved', { after: from(9, { peer: { missed: true } }) }],
  ['takes a release', 'unobserved', { after: from(9, { peer: recordWith({ version: 2 }) }) }],
  [
    'takes the release that has waited for the file',
    'untested',
    {
      past: { ...GOOD, peer: recordWith({ target: 2, phase: 'fetching', why: { kind: 'provision' } }) },
      after: from(9, { peer: recordWith({ version: 2 }) })
    }
  ],
  ['is known only by gossip', 'untested', { past: gossiped(0), after: gossiped(0) }],
  ['gossips its failures', 'worse', { past: gossiped(0), after: gossiped(40) }]
]

describe('the watch of a host with new secrets', () => {
  for (const [what, verdict, story] of STORIES)
    it(`C68: a host that ${what} is "${verdict}"`, async () => assert.equal((await judge(story)).kind, verdict))

  it('C68: the file of an interrupted command counts as good only if the service has restarted with it, and works', async () => {
    const proves = async (past: Second, isOrdered: boolean) =>
      (await judge({ past, after: GOOD, isOnTrial: true, isOrdered })).isProven
    assert.deepEqual(
      [await proves(GOOD, true), await proves(BAD, true), await proves(GOOD, false)],
      [true, false, false]
    )
  })

  it('C68: a file has cured nothing if the same worker crashes, unless the requests had failed too', async () => {
    const verdicts = await Promise.all(
      [CRASHING, { ...CRASHING, ...BAD }].map((past) => judge({ past, after: CRASHING }))
    )
    assert.deepEqual(
      verdicts.map((one) => one.hasCuredNothing),
      [true, false]
    )
  })

  it('C68: an interrupted command does not excuse a worker that exits at once', async () => {
    const { kind, isProven } = await judge({ past: EXITING, after: EXITING, isOnTrial: true, isOrdered: true })
    assert.deepEqual([kind, isProven], ['worse', false])
  })

  it('C68: a failed restart is judged although a response is lost, but not if the peer stays silent', async () => {
    const peer = { ...describePeer('a'), ...recordWith({}), restarts: [{ run: 1, outcome: 'failed' }] }
    const reading = readService({ peers: [peer], served: [] } as unknown as Status, 'a', 'Shop')!
    const judgeAfter = (silentSeconds: number) => {
      let seconds = 0
      const read = async () => (seconds < silentSeconds ? undefined : reading)
      const clock = { pause: async () => void seconds++, now: () => 1000 * seconds }
      const watch = new HostWatch({ object: 'Shop', schedule: defaultSchedule(), read, ...clock })
      return watch.judgeFailedRestart(reading, { outcome: 'failed', run: 1, reason: 'it exited' })
    }
    assert.deepEqual([await judgeAfter(3), await judgeAfter(600)], [{ kind: 'worse', reason: 'it exited' }, undefined])
  })

  it('C68: a service without clients or workers is not waited for', async () => {
    assert.partialDeepStrictEqual(await judge({ past: {}, after: {} }), { kind: 'untested', seconds: 0 })
  })
})
