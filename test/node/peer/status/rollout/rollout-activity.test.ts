/** Tests the words that `wait` and the dashboard show for each peer, and the reasons of peers that a halt holds back. */
import assert from 'node:assert/strict'
import type { PeerStatus, Status } from '../../../../../node/peer/status/report/status.ts'
import { withReadableReasons } from '../../../../../node/peer/status/report/status-report.ts'
import { Activities, figureOf, plainNamer } from '../../../../../node/peer/status/rollout/rollout-activity.ts'
import type { WorkerReport } from '../../../../../src/overlay/protocol/annex-reports.ts'
import type { ObjectRecord } from '../../../../../src/overlay/protocol/version-vector.ts'
import { FakeFleet, MEMBERS } from '../../../cli/fake-fleet.ts'

const [FIRST] = MEMBERS as [string]
const UPGRADED = { version: 2, target: 0, phase: 'idle', reason: '' } as const
const DEADLINE = '; from 2030-01-01T12:09:00Z (in 9m) on peers go one by one all the same'
const SOAKS = `canaries: 1 of 1 run version 2; soaks until 2030-01-01T12:00:42Z (in 42s), 60s in all${DEADLINE}`

const waits = (kind: string, reason: string, ...peers: string[]) => ({ reason, why: { kind, peers } })

/** Returns the times of a wait that the peer would publish next to this reason. */
function publishWait({ why, reason }: ObjectRecord): PeerStatus['waits'] {
  const read = (pattern: RegExp): number | undefined => Date.parse(pattern.exec(reason)?.[1] ?? '') / 1000 || undefined
  const times = { until: read(/(?:until|starts at) (\S+Z)/), deadline: read(/; from (\S+Z)/) }
  return why === undefined ? {} : { IntSet: { kind: why.kind, ...times } }
}

/** Returns the status of the peers `web-1` and `web-2` during the upgrade to version 2. */
function statusOf(first: Partial<ObjectRecord>, second: Partial<ObjectRecord>, more: Partial<Status> = {}): Status {
  const { status } = new FakeFleet()
  status.log.push({ ...status.log[0]!, version: 2, hash: 'b'.repeat(64) })
  for (const [at, peer] of status.peers.entries()) {
    Object.assign(peer, { name: `web-${at + 1}`, head: { version: 2, hash: 'b'.repeat(64) } })
    Object.assign(peer.objects['IntSet']!, at === 0 ? first : second)
    peer.waits = publishWait(peer.objects['IntSet']!)
  }
  return { ...status, ...more }
}

function shown(status: Status): string[] {
  return status.peers.map((peer) => {
    const activity = new Activities(status).of(peer, 'IntSet', 2)
    return [activity.state, activity.text, figureOf(activity, Date.parse(status.at))].filter(Boolean).join(' | ')
  })
}

const HALT = { object: 'IntSet', version: 2, blamesVersion: true, text: 'calls fail', peers: [FIRST], waiting: 1 }
const HALTED: Partial<Status> = { halts: [{ ...HALT, cause: 'errors' }] }

describe('what a peer is doing during a roll-out', () => {
  it('does not claim that an application migrates, and shows no share while calls finish', () => {
    const status = statusOf({ phase: 'draining', target: 2 }, { phase: 'transforming', target: 2 })
    status.log[1]!.application = 'release'
    status.peers[0]!.self = true
    status.objects['IntSet'] = { ...status.objects['IntSet']!, progress: 0.72 }
    assert.deepEqual(shown(status), [
      'active | finishing its calls in flight',
      'active | switching versions, and migrating if necessary'
    ])
  })

  it('L54: names the step of the host of a run, although its upgrade waits for a canary that waits for the run', () => {
    const status = statusOf(waits('canary', SOAKS, MEMBERS[1]!), waits('migrateOnce', 'waits for "migrateOnce"'))
    const [host] = status.peers as [PeerStatus]
    host.rehearsalSteps = { IntSet: 'copying the database' }
    assert.equal(shown(status)[0], 'active | rehearsing: copying the database')
    delete host.rehearsalSteps
    status.log[1]!.migrateOnce = { id: 'run', object: 'IntSet', version: 2, peer: host.peer, state: 'running' }
    assert.equal(shown(status)[0], 'active | running "migrateOnce"')
  })

  it('U36: names the code for which a rollback waits', () => {
    const fetching = (version: number) =>
      ({ phase: 'fetching', target: 2, reason: `fetches the bundle of version ${version}: 0 of 9 pieces` }) as const
    const status = statusOf(fetching(1), fetching(2))
    status.log[1]!.application = 'rollback'
    assert.deepEqual(shown(status), [
      'active | downloading the code of version 1 for the rollback',
      'active | downloading the new version'
    ])
  })

  it('tells a canary from the peers that wait for it, and for its soak', () => {
    const step = {
      text: '',
      title: '',
      constraints: [],
      state: 'now' as const,
      peers: { known: 1, run: 0 },
      reason: '',
      dueAt: null
    }
    const rollouts = [{ object: 'IntSet', className: 'IntSet', version: 2, steps: [step] }]
    const chosen = waits('canary', `is chosen as a canary; the upgrade starts at 2030-01-01T12:00:09Z${DEADLINE}`)
    assert.deepEqual(shown(statusOf(chosen, waits('canary', `waits for canaries${DEADLINE}`, FIRST), { rollouts })), [
      'waiting | chosen to upgrade first | 9s left',
      'waiting | waiting for web-1 to upgrade'
    ])
    assert.deepEqual(shown(statusOf(UPGRADED, waits('canary', SOAKS))), [
      'done | serving',
      'waiting | waiting for the soak to end | 42s left'
    ])
  })

  it('Y39: a release is not done until its workers have started, and a worker is not mistaken for the web process', () => {
    const describe = (record: Partial<ObjectRecord>, worker: Partial<WorkerReport>, more: Partial<PeerStatus> = {}) => {
      const status = statusOf({ ...UPGRADED, ...record }, UPGRADED)
      const workers = { IntSet: [{ name: 'jobs', version: 2, state: 'running', ...worker }] }
      Object.assign(status.peers[0]!, { workers }, more)
      return shown(status)[0]
    }
    const crashing = { state: 'crashing', fault: 'no queue' } as const
    assert.equal(describe({}, { state: 'starting' }), 'active | serving, while its workers start')
    const waiting = describe({ why: { kind: 'workers', peers: [] } }, { state: 'starting', awaitsEarlier: true })
    assert.equal(waiting, 'active | serving, while its old workers finish their jobs')
    assert.equal(describe({ crashes: 2 }, crashing), 'failed | a worker keeps crashing')
    assert.equal(describe({}, { ...crashing, version: 1 }), 'done | serving')
    const health = { IntSet: { version: 2, restarts: 2 } }
    assert.equal(describe({ crashes: 2 }, crashing, { health }), 'failed | keeps crashing')
  })

  it('Y40: a long wait for a task is no problem of the host', () => {
    const status = statusOf(waits('task', 'waits for task 4'), UPGRADED)
    const peer = Object.assign(status.peers[0]!, { faults: [{ kind: 'task' }] })
    assert.equal(new Activities(status).inFleet(peer, 'IntSet').text, 'waits for task 4')
  })

  it('a server is not done until it has stayed ready', () => {
    const staying = { ...UPGRADED, ...waits('minReady', 'has to stay ready for 1m, until 2030-01-01T12:00:30Z') }
    assert.deepEqual(shown(statusOf(staying, waits('permit', 'has 1 of the 2 grants', FIRST))), [
      'active | serving, but has to stay ready | 30s left',
      'waiting | waiting for its turn, after web-1'
    ])
  })

  it('a wait of an unknown kind shows its reason, or else its countdown', () => {
    const reason = 'waits for the tide, until 2030-01-01T12:00:30Z (in 30s); it is high'
    assert.equal(shown(statusOf(UPGRADED, waits('tide', reason)))[1], 'waiting | waiting | 30s left')
    assert.equal(shown(statusOf(UPGRADED, waits('tide', 'waits for the tide')))[1], 'waiting | waits for the tide')
  })

  it('names a fault without its cause', () => {
    const crashing = { ...UPGRADED, crashes: 3, reason: 'out of memory' }
    const failed = { ...UPGRADED, version: 1, failed: [{ version: 2, reason: 'no health' }] }
    assert.deepEqual(shown(statusOf(crashing, failed)), [
      'failed | keeps crashing',
      'failed | failed to install version 2'
    ])
  })

  it('a host that reboots as planned is not a fault, until that becomes a problem', () => {
    const status = statusOf(UPGRADED, UPGRADED)
    Object.assign(status.peers[0]!, { missed: true, turn: { purpose: 'reboot', stage: 'working' } })
    assert.equal(shown(status)[0], 'active | taking its turn for a planned reboot')
    const concerns = [{ grade: 'bad', peers: [FIRST] }] as never
    assert.equal(shown({ ...status, concerns })[0], 'failed | cannot be reached')
  })

  it('peers with the same name keep their ids', () => {
    const status = statusOf({}, {})
    status.peers[1]!.name = 'web-1'
    assert.deepEqual(MEMBERS.map(plainNamer(status)), ['web-1 …EZ73FwWK', 'web-1 …kSCVe2Xo'])
  })
})

describe('a halted roll-out', () => {
  const reasonIn = (status: Status) => withReadableReasons(status).peers[1]!.objects['IntSet']!.reason

  it('no waiting peer names a time at which it will upgrade', () => {
    const soaking = statusOf(UPGRADED, waits('canary', SOAKS), HALTED)
    assert.equal(shown(soaking)[1], 'waiting | waiting, because the roll-out is halted')
    assert.equal(reasonIn(soaking), 'waits while the roll-out of version 2 is halted')
    const awaiting = waits('canary', `waits for canaries${DEADLINE}`, FIRST)
    assert.equal(reasonIn(statusOf(UPGRADED, awaiting, HALTED)), 'waits while the roll-out of version 2 is halted')
    assert.equal(reasonIn(statusOf(UPGRADED, waits('canary', SOAKS))), SOAKS)
  })

  it('a killed server halts the others too', () => {
    const killed = { ...UPGRADED, ...waits('killed', 'halts'), failed: [{ version: 2, reason: 'it was killed' }] }
    assert.equal(reasonIn(statusOf(killed, waits('canary', SOAKS))), 'waits while the roll-out of version 2 is halted')
  })
})
