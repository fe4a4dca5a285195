/** Simulated calls take the way that the production router chooses from what their caller knows. */
import assert from 'node:assert/strict'
import { type Outcome, perform } from '../../../sim/runs/outcome.ts'
import { loadScenario } from '../../../sim/scenario-file/files.ts'
import { Route } from '../../../src/overlay/routing/route.ts'

async function play(fields: Record<string, unknown>): Promise<Outcome> {
  const usual = { peers: 6, start: 'formed', writes: 0, 'upgrades.0.at': '2s', 'upgrades.0.schedule': 'immediately' }
  const overrides = Object.entries({ ...usual, ...fields }).map(([path, value]) => ({ option: path, path, value }))
  const { document, enclosed } = await loadScenario(undefined, overrides)
  return perform({ variant: {}, seed: 1, commit: '', scenario: 'x', document, enclosed }).outcome
}

const QUIET = { upgrades: [], faults: [{ at: '20s', what: 'stop' }] }
const LOSSY = { ...QUIET, 'network.loss': 0.05, 'network.detection': ['10ms', '20ms'] }
const BETWEEN_PEERS = { 'groups.size': 0, 'calls.from': 'fleet' }

describe('sim/fleet: calls', () => {
  it('a call takes a round trip, and the time that the service and its adapter need', async () => {
    const network = { delay: '100ms', jitter: '0ms' }
    const bare = (await play({ ...QUIET, network })).availability
    const working = (await play({ ...QUIET, network, requests: { latency: '1s', perSecond: 1 } })).availability
    assert.ok(bare.latency!.p50Ms >= 100 && bare.latency!.p50Ms <= 300, JSON.stringify(bare))
    assert.ok(working.latency!.p50Ms >= 1100 && working.latency!.p50Ms <= 1300, JSON.stringify(working))
    assert.deepEqual([bare.failed, bare.retried, bare.waited], [0, 0, 0])
  })

  it('a call waits behind the pieces that fill a slow link', async () => {
    const slow = { ...BETWEEN_PEERS, bandwidth: { up: '1Mbit/s', down: '1Mbit/s' } }
    const idle = (await play({ ...slow, ...QUIET })).availability
    const busy = (await play({ ...slow, 'upgrades.0.bundle': '5MB' })).availability
    // Too few calls wait at their callee to move the median.
    assert.ok(busy.waited < busy.calls / 4, JSON.stringify(busy))
    assert.ok(idle.latency!.p50Ms < 30 && busy.latency!.p50Ms > 60, JSON.stringify([idle, busy]))
  })

  it('a callee waits for a share of the timeout that was sent, so a distant caller has no time left for a retry', async () => {
    const migrating = { 'groups.size': 0, 'calls.failover': false, 'calls.version': 1, 'upgrades.0.transform': '20s' }
    const near = (await play(migrating)).availability
    const far = (await play({ ...migrating, 'network.delay': '600ms' })).availability
    assert.ok(far.failed > 0 && far.retried / far.failed < near.retried / near.failed / 2, JSON.stringify([near, far]))
  })

  it('a client with a stale status calls a member that is migrating, and then retries at another', async () => {
    const { availability, violations } = await play({ 'upgrades.0.transform': '8s', 'calls.version': 1 })
    assert.deepEqual([violations, availability.failed], [[], 0])
    assert.ok(availability.retried > 0 && availability.elsewhere > 0, JSON.stringify(availability))
    // The status is at most five seconds old, so most calls during the 24 seconds avoid that member.
    assert.ok(availability.retried < availability.calls / 2, JSON.stringify(availability))
  })

  it('a peer keeps calling a host that is gone, because its view still has the record', async () => {
    const faults = [{ at: '1s', what: 'depart', count: 1 }, ...QUIET.faults]
    const { availability } = await play({ ...BETWEEN_PEERS, upgrades: [], faults })
    assert.ok(availability.failed > availability.calls / 12, JSON.stringify(availability))
    assert.ok(availability.retries > availability.failed)
  })

  it('a calling peer runs a stateless adapter itself if the callee lacks the bundle', async () => {
    const slow = { ...BETWEEN_PEERS, bandwidth: { up: '1Mbit/s', down: '1Mbit/s' } }
    const stateful = (await play(slow)).availability
    const stateless = (await play({ ...slow, 'upgrades.0.simulation.stateless': true })).availability
    assert.deepEqual([stateful.onCaller, stateless.failed], [0, 0])
    assert.ok(stateless.onCaller > 0 && stateless.onCaller <= stateless.future, JSON.stringify(stateless))
    assert.ok(stateless.longestMs < stateful.longestMs)
  })

  it('the calls that a version fails count as failed', async () => {
    const { availability } = await play({ 'upgrades.0.errors': '20%', faults: [{ at: '1m', what: 'stop' }] })
    assert.ok(Math.abs(availability.failed / availability.calls - 0.19) < 0.04, JSON.stringify(availability))
  })

  it('N14: after a broken connection, only an idempotent call is retried', async () => {
    const once = await play(LOSSY)
    const again = await play({ ...LOSSY, 'calls.idempotent': true })
    assert.deepEqual([once.violations, again.violations], [[], []])
    assert.ok(once.availability.unknown > 10 && once.availability.retried === 0, JSON.stringify(once.availability))
    assert.ok(again.availability.retried > 10 && again.availability.failed === 0, JSON.stringify(again.availability))
  })

  it('M45: a router that retries every method is found', async () => {
    const { onDeclaration } = Route.prototype
    Route.prototype.onDeclaration = function () {
      onDeclaration.call(this, { kind: 'observer' })
    }
    try {
      const { violations } = await play(LOSSY)
      assert.equal(violations[0]?.rule, 'M45')
    } finally {
      Route.prototype.onDeclaration = onDeclaration
    }
  })
})
