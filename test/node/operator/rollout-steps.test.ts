import assert from 'node:assert/strict'
import { rolloutSteps } from '../../../node/operator/rollout-steps.ts'
import {
  after,
  all,
  any,
  byClass,
  canary,
  deadline,
  domains,
  guard,
  immediately,
  lock,
  manual,
  rolling,
  sequence,
  waves,
  window
} from '../../../src/schedule/dsl.ts'
import type { Candidate, VersionState } from '../../../src/schedule/peer-sample.ts'
import type { Schedule } from '../../../src/schedule/schedule.ts'
import { stepsOf } from '../../../src/schedule/schedule-steps.ts'

const textsOf = (when: Schedule['when'], constraints: Schedule['constraints'] = []): string[] =>
  stepsOf({ when, constraints }, ['Cart', 'Shop']).map(({ text }) => text)

interface Seen {
  /** The states of the peers that match a cohort, in the order in which they are chosen. */
  states?: VersionState[]
  run?: number
  waits?: [kind: string, reason: string][]
  aborted?: boolean
  halts?: object[]
}

const SIX = 6

/** Returns the steps that the dashboard shows while six peers upgrade to version 2. */
function shown(schedule: Schedule, { states = [], run = 0, waits = [], aborted = false, halts = [] }: Seen): string[] {
  const judged = states.map((state, at): Candidate => ({ peer: `p${at}`, place: at / 100, state, reason: '' }))
  const version = { version: 2, entry: { hash: 'b' }, className: 'Cart', upgrade: { schedule } }
  const core = { log: { schema: { versions: () => [version] } }, view: { judged: { members: () => judged } } }
  const records = Array.from({ length: SIX }, (_, at) => {
    const [kind = 'permit', reason = ''] = waits[at - run] ?? []
    const waiting = { version: 1, target: 2, phase: 'waiting', reason, why: { kind, peers: [] } }
    return { peer: `p${at}`, objects: { Cart: at < run ? { version: 2, target: 0, phase: 'idle' } : waiting } }
  })
  const tally = { objects: [{ object: 'Cart', className: 'Cart', peers: SIX, versions: [{ version: 2, run }] }] }
  const [rollout] = rolloutSteps(
    core as never,
    { tally, halts, peers: records, log: [{ version: 2, aborted }] } as never
  )
  return (rollout?.steps ?? []).map(({ state, peers, text, reason, dueAt }) =>
    [state, ...(peers === null ? [] : [`${peers.run}/${peers.known}`]), text, dueAt ?? reason].join(' ').trim()
  )
}

describe('the steps of a schedule (SPEC W13)', () => {
  it('list the cohorts in order with their other conditions, and then all other peers', () => {
    assert.deepEqual(textsOf(immediately(), [rolling({ by: 'group', unavailable: 1 })]), [
      'all peers; 1 per group at a time'
    ])
    assert.deepEqual(textsOf(waves([0.01, 0.5, 1], { every: '1h' })), [
      'wave 1 of 3: up to 1% of the fleet',
      'wave 2 of 3: up to 50% of the fleet',
      'all other peers'
    ])
    assert.deepEqual(textsOf(sequence(manual(), domains({ by: 'zone', order: ['a', 'b'], every: '1m' }))), [
      'an operator approves it',
      'peers with zone=a',
      'peers with zone=b',
      'all other peers'
    ])
    const careful = all(lock({ timeout: '2h' }), deadline(canary({ fraction: 0.05, soak: '1m' }), { after: '10m' }))
    assert.deepEqual(textsOf(careful, [guard({ failedAbove: 0 })]), [
      'while no program on the host holds a lock, or after 2h',
      'canaries: 5% of the fleet, or 10m have passed',
      'all other peers; the guard halts the roll-out if the version fails'
    ])
    const night = window({ cron: '0 2 * * *', duration: '2h', timezone: 'UTC' })
    assert.deepEqual(textsOf(byClass({ Shop: any(night, after({ delay: '7d' })) })), [
      'in a window: 0 2 * * * UTC, for 2h, or 7d have passed',
      'all peers'
    ])
  })

  const canaries: Schedule = { when: canary({ count: 2, soak: '1h' }), constraints: [guard({ failedAbove: 0 })] }
  const first = 'canaries: 2 peers'
  const soak = 'soak for 60m'
  const rest = 'all other peers; the guard halts the roll-out if the version fails'

  it('show the current step: the canaries, their soak time, or the other peers', () => {
    assert.deepEqual(shown(canaries, { states: ['runs', 'waits', 'waits'], run: 1, waits: [['canary', 'one of 2']] }), [
      `now 1/2 ${first} one of 2`,
      `next ${soak}`,
      `next 1/6 ${rest}`
    ])
    const soaks: Seen = { states: ['runs', 'runs', 'waits'], run: 2, waits: [['canary', 'soaks another 9m']] }
    assert.deepEqual(shown(canaries, soaks), [`done 2/2 ${first}`, `now ${soak} soaks another 9m`, `next 2/6 ${rest}`])
    const limited = { ...canaries, when: deadline(canary({ count: 2, soak: '1h' }), { after: '1d' }) }
    const step = `${first}, or 24h have passed`
    assert.deepEqual(shown(limited, soaks), [`done 2/2 ${step}`, `now ${soak} soaks another 9m`, `next 2/6 ${rest}`])
    const others: Seen = { states: ['runs', 'runs', 'runs'], run: 3, waits: [['permit', 'one at a time']] }
    assert.deepEqual(shown(canaries, others), [`done 2/2 ${first}`, `done ${soak}`, `now 3/6 ${rest} one at a time`])
  })

  it('show a halt for a failed canary, a guard and an approval', () => {
    const failed: Seen = { states: ['failed', 'runs', 'waits'], run: 1, waits: [['canary', 'rolled back']] }
    assert.deepEqual(shown(canaries, failed), [`halted 1/2 ${first} rolled back`, `next ${soak}`, `next 1/6 ${rest}`])
    const guarded: Seen = { states: ['runs', 'runs', 'sick'], run: 3, waits: [['guard', 'halted: 1 of 3']] }
    assert.deepEqual(shown(canaries, guarded), [
      `done 2/2 ${first}`,
      `done ${soak}`,
      `halted 3/6 ${rest} halted: 1 of 3`
    ])
    const approval: Schedule = { when: manual(), constraints: [] }
    assert.deepEqual(shown(approval, { waits: Array(SIX).fill(['manual', 'waits for approval']) }), [
      'halted an operator approves it waits for approval',
      'next 0/6 all peers'
    ])
  })

  it('show when the next step is due, unless a guard has halted the roll-out', () => {
    const until = (time: string): [string, string] => ['canary', `soaks until ${time}, 1h in all`]
    const waits = [until('2030-01-01T10:00:05Z'), until('2030-01-01T10:00:02Z')]
    const soaks: Seen = { states: ['runs', 'runs', 'waits'], run: 2, waits }
    assert.equal(shown(canaries, soaks)[1], `now ${soak} 2030-01-01T10:00:02Z`)
    const halts = [{ object: 'Cart', version: 2, text: 'all calls fail' }]
    assert.equal(shown(canaries, { ...soaks, halts })[1], `halted ${soak} all calls fail`)
  })

  it('a wave is done once the next one has begun', () => {
    const schedule: Schedule = { when: domains({ by: 'zone', order: ['a', 'b'], every: '1m' }), constraints: [] }
    const steps = shown(schedule, { states: ['runs'], run: 2, waits: [['domains', 'soaks']] })
    assert.deepEqual(
      steps.map((step) => step.split(' ')[0]),
      ['done', 'done', 'done', 'now', 'next']
    )
  })

  it('a label that no peer has halts the upgrade', () => {
    const labelled: Schedule = { when: domains({ by: 'ring', order: ['erly'], every: '1m' }), constraints: [] }
    assert.deepEqual(shown(labelled, { waits: [['domains', 'no peer with this label']] })[0]?.split(' ')[0], 'halted')
  })

  it('are listed only for an upgrade in progress', () => {
    assert.deepEqual(shown(canaries, { run: SIX }), [])
    assert.deepEqual(shown(canaries, { run: 1, aborted: true }), [])
  })
})
