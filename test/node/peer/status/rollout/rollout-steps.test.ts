import assert from 'node:assert/strict'
import { rolloutSteps } from '../../../../../node/peer/status/rollout/rollout-steps.ts'
import {
  after,
  all,
  any,
  byClass,
  byLabel,
  canary,
  deadline,
  defaultSchedule,
  domains,
  guard,
  immediately,
  lock,
  manual,
  rolling,
  sequence,
  waves,
  window
} from '../../../../../src/schedule/dsl.ts'
import type { Candidate, Filter, VersionState } from '../../../../../src/schedule/peer-sample.ts'
import type { Schedule } from '../../../../../src/schedule/schedule.ts'
import { formatStep, stepsOf } from '../../../../../src/schedule/schedule-steps.ts'

const textsOf = (when: Schedule['when'], constraints: Schedule['constraints'] = []): string[] =>
  stepsOf({ when, constraints }, ['Cart', 'Shop']).map(formatStep)

interface Seen {
  /** The states of the peers that match a cohort, in the order in which they are chosen. */
  states?: VersionState[]
  run?: number
  waits?: [kind: string, reason: string, until?: number][]
  aborted?: boolean
  hastened?: boolean
  halts?: object[]
  /** Whether the version is faulty, and every peer has given it up. */
  isGivenUp?: boolean
  /** The state of the run of `migrateOnce`. */
  migration?: string
  /** Selects the peers that match a cohort. By default, all of `states` match. */
  select?(judged: Candidate[], filter: Filter): Candidate[]
}

const SIX = 6

/** Returns the steps that the dashboard shows while six peers upgrade to version 2. */
function shown(schedule: Schedule, seen: Seen): string[] {
  const {
    states = [],
    run = 0,
    waits = [],
    aborted = false,
    hastened = false,
    halts = [],
    select = (all) => all
  } = seen
  const judged = states.map((state, at): Candidate => ({ peer: `p${at}`, place: (at + 1) / 100, state, reason: '' }))
  const version = { version: 2, entry: { hash: 'b' }, className: 'Cart', upgrade: { schedule } }
  const core = {
    log: { schema: { versions: () => [version] } },
    view: { judged: { members: (_: unknown, __: string, filter: Filter) => select(judged, filter) } }
  }
  const records = Array.from({ length: SIX }, (_, at) => {
    const [kind = 'permit', reason = '', until] = waits[at - run] ?? waits.at(-1) ?? []
    const target = seen.isGivenUp ? 0 : 2
    const waiting = { version: 1, target, phase: 'waiting', failed: [], reason, why: { kind, peers: [] } }
    const objects = { Cart: at < run ? { version: 2, target: 0, phase: 'idle' } : waiting }
    return { peer: `p${at}`, objects, waits: until === undefined ? {} : { Cart: { kind, until } } }
  })
  const tally = { objects: [{ object: 'Cart', className: 'Cart', peers: SIX, versions: [{ version: 2, run }] }] }
  const migrateOnce = seen.migration && { peer: 'p0', state: seen.migration }
  const standing = seen.isGivenUp ? 'faulty' : 'on trial'
  const [rollout] = rolloutSteps(
    core as never,
    {
      tally,
      halts,
      peers: records,
      log: [{ version: 2, standing, aborted, migrateOnce, ordered: hastened ? ['hasten'] : [] }]
    } as never
  )
  return (rollout?.steps ?? []).map(({ state, peers, text, reason, dueAt }) =>
    [state, ...(peers === null ? [] : [`${peers.run}/${peers.known}`]), text, dueAt ?? reason].join(' ').trim()
  )
}

describe('the steps of a schedule', () => {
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

  it('say to which peers each branch of byLabel applies', () => {
    assert.equal(
      textsOf(byLabel('ring', { first: immediately(), last: manual() }, after({ delay: '10m' })))[0],
      'on peers with ring=first: at once; on peers with ring=last: an operator approves it; on all peers except those with ring=first|last: 10m have passed'
    )
  })

  const canaries: Schedule = { when: canary({ count: 2, soak: '1h' }), constraints: [guard({ failedAbove: 0 })] }
  const first = 'canaries: 2 peers'
  const soak = 'soak for 60m'
  const rest = 'all other peers; the guard halts the roll-out if the version fails'

  it('show the current step: the canaries, their soak time, or the other peers', () => {
    assert.deepEqual(shown(canaries, { states: ['runs', 'waits', 'waits'], run: 1, waits: [['canary', 'one of 2']] }), [
      `now 1/2 ${first} one of 2`,
      `next ${soak}`,
      `next 0/4 ${rest}`
    ])
    const soaks: Seen = { states: ['runs', 'runs', 'waits'], run: 2, waits: [['canary', 'soaks another 9m']] }
    assert.deepEqual(shown(canaries, soaks), [`done 2/2 ${first}`, `now ${soak} soaks another 9m`, `next 0/4 ${rest}`])
    const limited = { ...canaries, when: deadline(canary({ count: 2, soak: '1h' }), { after: '1d' }) }
    const step = `${first}, or 24h have passed`
    assert.deepEqual(shown(limited, soaks), [`done 2/2 ${step}`, `now ${soak} soaks another 9m`, `next 0/4 ${rest}`])
    const others: Seen = { states: ['runs', 'runs', 'runs'], run: 3, waits: [['permit', 'one at a time']] }
    assert.deepEqual(shown(canaries, others), [`done 2/2 ${first}`, `done ${soak}`, `now 1/4 ${rest} one at a time`])
  })

  it('show a halt for a failed canary, a guard and an approval', () => {
    const failed: Seen = { states: ['failed', 'runs', 'waits'], run: 1, waits: [['canary', 'rolled back']] }
    assert.deepEqual(shown(canaries, failed), [`halted 1/2 ${first} rolled back`, `next ${soak}`, `next 0/4 ${rest}`])
    const guarded: Seen = { states: ['runs', 'runs', 'sick'], run: 3, waits: [['guard', 'halted: 1 of 3']] }
    assert.deepEqual(shown(canaries, guarded), [
      `done 2/2 ${first}`,
      `done ${soak}`,
      `halted 1/4 ${rest} halted: 1 of 3`
    ])
    const approval: Schedule = { when: manual(), constraints: [] }
    assert.deepEqual(shown(approval, { waits: Array(SIX).fill(['manual', 'waits for approval']) }), [
      'halted an operator approves it waits for approval',
      'next 0/6 all peers'
    ])
  })

  it('show a halt once every peer has given up a faulty version', () => {
    const schedule: Schedule = { when: immediately(), constraints: [] }
    assert.deepEqual(shown(schedule, { isGivenUp: true }), ['halted 0/6 all peers the version is faulty'])
  })

  it('show when the next step is due, unless a guard has halted the roll-out', () => {
    const until = (time: string): [string, string, number] => ['canary', 'soaks', Date.parse(time) / 1000]
    const waits = [until('2030-01-01T10:00:05Z'), until('2030-01-01T10:00:02Z')]
    const soaks: Seen = { states: ['runs', 'runs', 'waits'], run: 2, waits }
    assert.equal(shown(canaries, soaks)[1], `now ${soak} 2030-01-01T10:00:02Z`)
    const halts = [{ object: 'Cart', version: 2, text: 'all calls fail' }]
    assert.equal(shown(canaries, { ...soaks, halts })[1], `halted ${soak} all calls fail`)
  })

  it('a wave is done once the next one has begun', () => {
    const schedule: Schedule = { when: domains({ by: 'zone', order: ['a', 'b'], every: '1m' }), constraints: [] }
    const select: Seen['select'] = ([a, b], filter) => [JSON.stringify(filter).includes('"a"') ? a! : b!]
    const steps = shown(schedule, { states: ['runs', 'runs'], run: 2, waits: [['domains', 'soaks']], select })
    assert.deepEqual(
      steps.map((step) => step.split(' ')[0]),
      ['done', 'done', 'done', 'now', 'next']
    )
  })

  const canaryRuns: Seen = { states: ['runs', 'waits', 'waits'], run: 1 }
  const brief = (steps: string[]): string[] => steps.map((step) => step.split('; ')[0]!)

  it('leave out a free lock and a second set of the same canaries', () => {
    assert.deepEqual(brief(shown(defaultSchedule(), { ...canaryRuns, waits: [['canary', 'soaks']] })), [
      'done 1/1 canaries: 1 peer',
      'now soak for 1m soaks',
      'next 0/5 all other peers'
    ])
    assert.match(
      shown(defaultSchedule(), { states: ['waits'], waits: [['lock', 'backup']] })[0]!,
      /^now .* lock.* backup$/
    )
  })

  it('add up the soaks of the same canaries only if they follow each other', () => {
    const both = [canary({ count: 1, soak: '1m' }), canary({ fraction: 0.001, soak: '5m' })]
    const soakOf = (when: Schedule['when']) =>
      shown({ when, constraints: [] }, { ...canaryRuns, waits: [['canary', '']] })[1]
    assert.deepEqual([soakOf(all(...both)), soakOf(sequence(...both))], ['now soak for 5m', 'now soak for 6m'])
  })

  it('leave out empty waves, a soak that no peer waits for, and the conditions of a hastened upgrade', () => {
    const schedule: Schedule = { when: waves([0.001, 0.002, 0.003, 1], { every: '1m' }), constraints: [] }
    const select: Seen['select'] = (judged, filter) => (filter.by === 'place' && filter.from > 0 ? [] : judged)
    assert.equal(shown(schedule, { ...canaryRuns, select }).length, 3)
    const everyone: Schedule = { when: canary({ count: SIX, soak: '1m' }), constraints: [] }
    assert.deepEqual(shown(everyone, { states: Array(SIX).fill('waits') }), ['now 0/6 canaries: 6 peers'])
    assert.deepEqual(brief(shown(defaultSchedule(), { ...canaryRuns, hastened: true })), ['now 1/6 all peers'])
  })

  it('a soak is done only once a peer has been seen beyond it', () => {
    const soakWhile = (kind: string) => shown(defaultSchedule(), { ...canaryRuns, waits: [[kind, kind]] })[1]
    assert.deepEqual(['pause', 'bundle', 'minReady', 'permit'].map(soakWhile), [
      'halted soak for 1m pause',
      'now soak for 1m',
      'now soak for 1m',
      'done soak for 1m'
    ])
  })

  it('the deadline of a schedule is not taken for the time of the next step', () => {
    const reason = 'waits for canaries; from 2030-01-01T10:00:05Z (in 9m) on peers go one by one all the same'
    const [step] = shown(defaultSchedule(), { states: ['waits'], waits: [['canary', reason]] })
    assert.equal(step, `now 0/1 canaries: 1 peer ${reason}`)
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

describe('the run of migrateOnce among the steps', () => {
  const stepsWhile = (state: string, waits: Seen['waits']): string[] =>
    shown(
      { when: sequence(manual(), canary({ count: 1, soak: '1m' })), constraints: [] },
      { states: ['waits'], waits, migration: state }
    )

  it('C51: it follows the approval, and the canary waits for it', () => {
    const summarize = (steps: string[]): string[] => steps.slice(0, 3).map((one) => one.split(/\W/)[0]!)
    const running = stepsWhile('running', [['migrateOnce', 'waits']])
    assert.match(running[1]!, /migrateOnce/)
    assert.deepEqual(summarize(running), ['done', 'now', 'next'])
    assert.deepEqual(summarize(stepsWhile('pending', [['manual', 'waits']])).slice(1), ['next', 'next'])
    assert.deepEqual(summarize(stepsWhile('failed', [['migrateOnce', 'waits']])), ['done', 'halted', 'next'])
    assert.deepEqual(summarize(stepsWhile('succeeded', [['canary', 'waits']])), ['done', 'done', 'now'])
  })
})
