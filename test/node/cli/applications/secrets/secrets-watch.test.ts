/** Tests how `secrets` judges a host, in virtual time (SPEC C68). */
import assert from 'node:assert/strict'
import {
  addRequests,
  NO_REQUESTS,
  type Requests,
  readService
} from '../../../../../node/cli/applications/secrets/secrets-verdict.ts'
import { type Depth, HostWatch } from '../../../../../node/cli/applications/secrets/secrets-watch.ts'
import type { Status } from '../../../../../node/operator/status/status.ts'
import { defaultSchedule } from '../../../../../src/schedule/dsl.ts'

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
  isRestored?: boolean
}

const GOOD = { calls: 5 }
const BAD = { calls: 5, failed: 5 }
const CRASHING = {
  ...GOOD,
  peer: { workers: { Shop: [{ name: 'jobs', version: 1, state: 'crashing', fault: 'refused' }] } }
}
const recordWith = (fields: object) => ({
  objects: { Shop: { version: 1, phase: 'idle', serving: true, reason: '', ...fields } }
})
const gossiped = (failed: number) => ({ peer: { self: false, traffic: { Shop: { recent: { calls: 50, failed } } } } })
const from = (start: number, later: Second) => (second: number) => (second < start ? GOOD : later)

async function judge({
  past = GOOD,
  present = past,
  after,
  depth = 'soak',
  isOnTrial = false,
  isRestored = false
}: Story) {
  const recent = addRequests(NO_REQUESTS, past, 60)
  const traffic = { Shop: { version: 1, served: recent.calls, perSecond: past.calls ?? 0, recent } }
  let totals = recent
  let seconds = 0
  let current = (): Second => present
  const read = async () => {
    const peer = { peer: 'a', self: true, traffic, ...recordWith({}), ...current().peer }
    return readService({ peers: [peer], served: [{ object: 'Shop', ...totals }] } as unknown as Status, 'a', 'Shop')
  }
  const pause = async (): Promise<void> => {
    seconds += 1
    totals = addRequests(totals, current())
  }
  const watch = new HostWatch({ object: 'Shop', schedule: defaultSchedule(), read, pause, now: () => 1000 * seconds })
  const before = await watch.readBaseline({ isOnTrial, isRestored })
  seconds = 0
  current = () => (typeof after === 'function' ? after(seconds) : after)
  return { ...(await watch.judge(before, depth)), seconds }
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
  ['crashes between the readings', 'worse', { after: from(9, { peer: recordWith({ crashes: 2 }) }) }],
  ['is cured', 'passed', { past: BAD, after: GOOD }],
  ['fails as before', 'failing', { past: BAD, after: BAD }],
  ['fails since an interrupted command', 'worse', { past: BAD, after: BAD, isOnTrial: true }],
  ['gets a second faulty file at once', 'worse', { past: BAD, present: GOOD, after: BAD, isRestored: true }],
  ['fails with its restored file too', 'failing', { past: BAD, after: BAD, isRestored: true }],
  ['goes offline', 'unobserved', { after: from(9, { peer: { missed: true } }) }],
  ['takes a release', 'unobserved', { after: from(9, { peer: recordWith({ version: 2 }) }) }],
  ['is known only by gossip', 'untested', { past: gossiped(0), after: gossiped(0) }],
  ['gossips its failures', 'worse', { past: gossiped(0), after: gossiped(40) }]
]

describe('the watch of a host with new secrets', () => {
  for (const [what, verdict, story] of STORIES)
    it(`C68: a host that ${what} is "${verdict}"`, async () => assert.equal((await judge(story)).kind, verdict))

  it('C68: a service without clients or workers is not waited for', async () => {
    assert.partialDeepStrictEqual(await judge({ past: {}, after: {} }), { kind: 'untested', seconds: 0 })
  })
})
