/** The forecast of a roll-out in small fleets whose peers publish the facts of their waits (SPEC C51). */

import assert from 'node:assert/strict'
import { summarizeForecast } from '../../../../../node/cli/deploy/deploy-summary.ts'
import { statusText } from '../../../../../node/cli/monitoring/status-text.ts'
import { forecastDeployment } from '../../../../../node/cli/rollout/obstacles.ts'
import { formatForecast } from '../../../../../node/peer/status/health/headline.ts'
import type { Status } from '../../../../../node/peer/status/report/status.ts'
import type { ReportedWait } from '../../../../../src/overlay/protocol/annex.ts'
import { LONGEST_TURN_MS, turnSchema } from '../../../../../src/overlay/protocol/turn.ts'
import type { ObjectRecord } from '../../../../../src/overlay/protocol/version-vector.ts'
import { advise, formatCommand, option, step, upstart, usualOptions } from '../../../../../src/remedy.ts'
import type { Schedule } from '../../../../../src/schedule/schedule.ts'
import type { Manifest } from '../../../../../src/upgrade/manifest.ts'
import { shortened } from '../../../../../src/waiting-times.ts'
import { assessed, FakeFleet, MEMBERS } from '../../../cli/fake-fleet.ts'
import { loadPageText } from '../../dashboard/page-text.ts'
import { assertOneVerdict, assertWordingIsIgnored } from '../one-verdict.ts'

type State = Partial<ObjectRecord> & { facts?: Omit<ReportedWait, 'kind'>; missed?: boolean }

const [CANARY] = MEMBERS as [string]
const HEAD = { version: 2, hash: '2'.repeat(64) }
const SOON = '2030-01-01T12:09:00.000Z'
const SOON_S = Date.parse(SOON) / 1000
const HOLD = { ...new FakeFleet().status.pauses[0]!, of: { peer: CANARY } }
const FREELY: Schedule = { when: { kind: 'immediately' }, constraints: [] }

const DONE: State = { version: 2, phase: 'idle', target: 0, reason: '' }
const PAUSED: State = { reason: 'paused', why: { kind: 'pause', peers: [], statement: HOLD.hash } }
const waits = (kind: string, facts: State['facts'] = {}, ...peers: string[]): State => ({
  reason: 'it waits',
  why: { kind, peers },
  facts
})

/** Returns the status of two peers that upgrade from version 1 to version 2. */
function fleetOf(states: State[], schedule = FREELY): Status {
  const { status } = new FakeFleet()
  status.log.push({ ...status.log[0]!, ...HEAD, schedules: { IntSet: schedule } })
  const peers = states.map(({ facts, missed = false, ...record }, at) => ({
    ...status.peers[at]!,
    ...{ name: `web-${at + 1}`, head: HEAD, missed },
    objects: { IntSet: { ...status.peers[at]!.objects['IntSet']!, ...record } },
    waits: { ...(facts && { IntSet: { kind: record.why!.kind, ...facts } }) }
  }))
  for (const one of status.tally.objects[0]!.versions)
    one.run = peers.filter(({ objects }) => objects.IntSet.version === one.version).length
  const rosters = [{ group: 'g', number: 1, members: [...MEMBERS], disputed: false, excluded: [] }]
  return assessed({ ...status, head: HEAD, peers, rosters, pauses: states.includes(PAUSED) ? [HOLD] : [] })
}

const BEHIND_PAUSED_CANARY = [PAUSED, waits('canary', { deadline: SOON_S }, CANARY)]

describe('C51: the forecast', () => {
  let page: (status: Status) => string
  before(async () => {
    page = await loadPageText()
  })

  it('Y39: a version that serves is not done before its activation has reported its workers', () => {
    const { forecast } = fleetOf([DONE, { ...DONE, phase: 'activating', target: 2, serving: true }])
    assert.deepEqual([forecast?.done, forecast?.outcome], [1, null])
  })

  const FAILED: State = { ...DONE, version: 1, reason: 'it threw', failed: [{ version: 2, reason: 'it threw' }] }
  const NEEDED = ['needs-operator', 'waits for you', null, false]
  /** Each row expects the state, the outcome, the time, and whether the fleet continues by itself. */
  const rows: [string, State[], unknown[], Schedule?][] = [
    ['all peers serve the version', [DONE, DONE], ['done', 'done', null, false]],
    ['a peer migrates', [DONE, { phase: 'transforming' }], ['moving', null, null, true]],
    ['the canary soaks', [DONE, waits('canary', { until: SOON_S })], ['waiting', null, SOON, true]],
    ['a peer with a deadline waits for a paused canary', BEHIND_PAUSED_CANARY, NEEDED.with(2, SOON)],
    [
      'one peer is held while another migrates',
      [PAUSED, { phase: 'transforming' }],
      ['needs-operator', null, null, true]
    ],
    ['an approval is missing', [DONE, waits('manual')], NEEDED],
    ['an approval is missing in a branch', [DONE, waits('any', { needsApproval: true })], NEEDED],
    ['an approval has a deadline', [DONE, waits('manual', { deadline: SOON_S })], ['waiting', null, SOON, true]],
    [
      'an approval will follow the soak',
      [DONE, waits('canary', { until: SOON_S })],
      ['needs-operator', null, null, true],
      { ...FREELY, when: { kind: 'sequence', of: [{ kind: 'after', delayMs: 1 }, { kind: 'manual' }] } }
    ],
    ['a wait of a later release needs an operator', [DONE, waits('tide', { endedBy: 'operator' })], NEEDED],
    ['the canary has failed', [FAILED, waits('canary', { deadline: SOON_S }, CANARY)], NEEDED.with(1, 'rolled back')],
    [
      'the canary has failed, and its old version keeps crashing',
      [{ ...FAILED, phase: 'returning', target: 2, serving: false, crashes: 3 }, waits('canary', {}, CANARY)],
      NEEDED.with(1, 'rolled back')
    ],
    ['a peer has no way to the version', [DONE, { ...DONE, version: 1, reason: 'no path' }], NEEDED],
    ['a member is unreachable', [waits('permit', {}, MEMBERS[1]!), { missed: true }], NEEDED]
  ]
  for (const [what, states, expected, schedule] of rows)
    it(`all views agree, whatever the wording, if ${what}`, async () => {
      const status = fleetOf(states, schedule)
      const { state, outcome, until, remedy } = status.forecast!
      assert.deepEqual([state, outcome, until, status.continuesByItself], expected)
      assert.equal(remedy.length > 0, state === 'needs-operator')
      await assertOneVerdict(status, page)
      assertWordingIsIgnored(status)
    })

  for (const purpose of ['restart', 'maintenance', 'reboot', undefined] as const)
    it(`a service that starts again after ${purpose ? `a planned ${purpose}` : 'its peer'} is not being upgraded`, async () => {
      const starting: State = { ...DONE, serving: false, ...waits('ready') }
      const told = fleetOf([starting, starting])
      const since = Date.parse(told.at) / 1000
      for (const peer of told.peers) {
        peer.objects['IntSet']!.since = since
        if (purpose !== undefined) peer.turn = { purpose, stage: 'recovering', since, basis: 'alone' }
      }
      told.tally.objects[0]!.leftMs = 240_000
      const status = assessed(told)
      assert.deepEqual([status.forecast!.state, status.forecast!.outcome], ['waiting', null])
      const [first] = statusText(status).split('\n')
      assert.doesNotMatch(first!, /upgrad|left/)
      if (purpose !== undefined) assert.match(first!, new RegExp(`^no member of IntSet is ready.* planned ${purpose}$`))
      await assertOneVerdict(status, page)
      assertWordingIsIgnored(status)
    })

  it('a host that is down for maintenance is awaited until its turn is overdue', async () => {
    const told = fleetOf([DONE, { ...DONE, missed: true }])
    const since = Math.floor(Date.parse(told.at) / 1000) - 60
    told.peers[1]!.objects['IntSet']!.serving = false
    told.peers[1]!.turn = { purpose: 'maintenance', stage: 'working', since, basis: 'alone' }
    const status = assessed(told)
    const { state, until } = status.forecast!
    assert.deepEqual([state, Date.parse(until!)], ['waiting', 1000 * since + shortened(LONGEST_TURN_MS)])
    assert.match(formatForecast(status.forecast!), /planned maintenance, and is awaited until 2030/)
    await assertOneVerdict(status, page)
  })

  it('X4: a server that is ready only in a planned stop does not make the status calm', () => {
    const told = fleetOf([DONE, { ...DONE, serving: false, ...waits('ready') }])
    const since = Math.floor(Date.parse(told.at) / 1000)
    told.peers[1]!.objects['IntSet']!.since = since
    Object.assign(told.log.at(-1)!, { servers: [{ object: 'IntSet' }] })
    assert.doesNotMatch(statusText(assessed(told)), /^no member/)
    told.peers[0]!.turn = { purpose: 'maintenance', stage: 'working', since, basis: 'permit' }
    assert.match(statusText(assessed(told)), /^no member of IntSet is ready outside of a planned stop/)
  })

  describe('S53: among independent hosts', () => {
    const independent = (...states: State[]): Status => {
      const status = fleetOf(states)
      status.log[1]!.hasIndependentHosts = true
      return assessed(status)
    }
    const OFF: State = { missed: true }
    const independentRows: [string, State[], unknown[]][] = [
      ['an offline host has yet to follow', [DONE, OFF], ['waiting', null, [MEMBERS[1]]]],
      ['an offline host has the version', [DONE, { ...DONE, ...OFF }], ['done', 'done', undefined]],
      ['a host still names an offline canary', [OFF, waits('any', {}, CANARY)], ['waiting', null, undefined]],
      ['a host waits for its turn', [OFF, waits('pace')], ['moving', null, undefined]],
      [
        'a whole domain is offline',
        [OFF, waits('domains', {}, CANARY)],
        ['needs-operator', 'waits for you', undefined]
      ],
      ['the only reachable host has failed', [FAILED, OFF], ['needs-operator', 'rolled back', undefined]],
      [
        'a host has failed and gone offline',
        [{ ...FAILED, ...OFF }, DONE],
        ['needs-operator', 'rolled back', undefined]
      ]
    ]
    for (const [what, states, expected] of independentRows)
      it(`all views agree if ${what}`, async () => {
        const status = independent(...states)
        const { state, outcome, following } = status.forecast!
        assert.deepEqual([state, outcome, following], expected)
        await assertOneVerdict(status, page)
      })

    it('a dry run does not take an offline host for an obstacle', () => {
      const status = independent(DONE, OFF)
      assert.match(summarizeForecast(status.forecast!, status, true), /^nothing that is known now/)
      assert.match(summarizeForecast(status.forecast!, status), /may hold the roll-out up$/)
    })

    it('the status names the hosts that will follow, also a member of which no record is left', () => {
      const follows = /runs on 1 of 2 peers; web-2 \S+ cannot be reached, and will follow when it returns/
      assert.match(statusText(independent(DONE, OFF)), follows)
      assert.deepEqual(independent(DONE).forecast!.following, [MEMBERS[1]])
      assert.match(independent(DONE).forecast!.text, /will follow when it returns, if it runs the service$/)
      assert.match(independent(DONE, OFF).forecast!.text, /will follow when it returns$/)
    })
  })

  it('names the pause of the canary, its remedy, and the time at which the others stop waiting', () => {
    const { text, remedy } = fleetOf(BEHIND_PAUSED_CANARY).forecast!
    assert.match(text, /a pause \(lunch\) keeps web-1 \S+ from installing version 2; .* at 2030-01-01T12:09:00Z$/)
    assert.match(formatCommand(remedy[0]!.steps[0]!.command!), /^upstart resume/)
    assert.match(statusText(fleetOf(BEHIND_PAUSED_CANARY)), /^1 thing needs you/)
  })

  it('names the time until which the hook of another member may delay its turn', () => {
    const status = fleetOf([DONE, waits('permit', {}, MEMBERS[0]!)])
    status.peers[0]!.turn = { purpose: 'restart', stage: 'handing over', since: SOON_S - 600, deadline: SOON_S }
    assert.partialDeepStrictEqual(assessed(status).forecast, { state: 'moving', until: SOON })
  })

  it('is not broken by a turn whose times are not dates', () => {
    const turn = { purpose: 'reboot', stage: 'working', since: Number.MAX_SAFE_INTEGER } as const
    assert.equal(turnSchema.safeParse({ ...turn, deadline: turn.since }).success, false)
    const status = fleetOf([DONE, { missed: true }])
    status.peers[1]!.turn = turn
    assert.equal(Date.parse(assessed(status).forecast!.until!) - Date.parse(status.at), LONGEST_TURN_MS)
  })

  it('needs the operator if an unready server waits for the canary that it holds up, but not if it may go first', () => {
    const stateFor = (kind: string, isListedFirst: boolean) => {
      const status = fleetOf([waits('permit', {}, MEMBERS[1]!), { serving: false, reason: 'it hangs', why: undefined }])
      const hidden = { kind, deadline: SOON_S, peers: [CANARY] }
      Object.assign(status.peers[1]!, { conditions: { IntSet: 'unready' }, waits: { IntSet: hidden } })
      if (isListedFirst) status.peers.reverse()
      return assessed(status).forecast!.state
    }
    for (const isListedFirst of [false, true]) {
      const states = ['canary', 'permit'].map((kind) => stateFor(kind, isListedFirst))
      assert.deepEqual(states, ['needs-operator', 'moving'])
    }
  })

  describe('behind the permit', () => {
    const ROLLING: Schedule = { ...FREELY, constraints: [{ kind: 'rolling', by: 'group', unavailable: 1 }] }
    const [FIRST, SECOND] = MEMBERS as [string, string]
    const awaiting = (peers: string[], limit = 1) => ({ until: SOON_S, awaits: { peers, limit } })
    const crashing = (facts: State['facts']): State => ({ ...waits('after', facts), crashes: 3 })
    const verdictOn = ({ forecast }: Status) => [forecast!.state, forecast!.outcome]

    it('members that keep crashing need the operator before they ask, if each has named the other', async () => {
      const status = fleetOf([crashing(awaiting([SECOND])), crashing(awaiting([FIRST]))], ROLLING)
      assert.deepEqual(verdictOn(status), ['needs-operator', null])
      assert.match(status.forecast!.cause!, /crashed 3 times/)
      await assertOneVerdict(status, page)
      assertWordingIsIgnored(status)
    })

    it('the same members go on if they name nobody, or fewer members than may be down', () => {
      const verdictFor = (first: State['facts'], second: State['facts']) =>
        verdictOn(fleetOf([crashing(first), crashing(second)], ROLLING))
      assert.deepEqual(verdictFor(awaiting([]), awaiting([FIRST])), ['waiting', null])
      assert.deepEqual(verdictFor(awaiting([SECOND], 2), awaiting([FIRST], 2)), ['waiting', null])
    })

    it('crashing members that do not say whom they await are assumed to wait for each other, if the schedule needs a permit', () => {
      const states = [crashing({ until: SOON_S }), crashing({ until: SOON_S })]
      assert.deepEqual(verdictOn(fleetOf(states, ROLLING)), ['needs-operator', null])
      assert.deepEqual(verdictOn(fleetOf(states, FREELY)), ['waiting', null])
    })

    it('two unready servers block each other, unless one of them needs no permit', () => {
      const verdictFor = (publish: (other: string) => ReportedWait | undefined) => {
        const hanging: State = { serving: false, reason: 'it hangs', why: undefined }
        const status = fleetOf([hanging, hanging], ROLLING)
        for (const peer of status.peers) {
          const wait = publish(peer.peer === FIRST ? SECOND : FIRST)
          Object.assign(peer, { conditions: { IntSet: 'unready' }, waits: wait ? { IntSet: wait } : {} })
        }
        return verdictOn(assessed(status))
      }
      const permit = (other: string) => ({ kind: 'permit', peers: [other] })
      const awaited = (peers: string[]) => (other: string) => ({ ...permit(other), awaits: { peers, limit: 1 } })
      const BLOCKED = ['needs-operator', 'waits for you']
      assert.deepEqual(
        verdictFor((other) => awaited([other])(other)),
        BLOCKED
      )
      assert.deepEqual(verdictFor(permit), BLOCKED, 'a full annex omits the members')
      assert.deepEqual(
        verdictFor(() => undefined),
        BLOCKED,
        'a full annex omits the wait'
      )
      assert.equal(verdictFor(awaited([]))[1], null)
    })
  })

  it('ignores the facts in an annex that is about an earlier wait', () => {
    const status = fleetOf([DONE, waits('manual')])
    status.peers[1]!.waits = { IntSet: { kind: 'canary', deadline: SOON_S } }
    assert.equal(assessed(status).forecast!.state, 'needs-operator')
  })

  const forecastNext = (status: Status) => {
    const content = { version: 3, classes: [{ from: 'IntSet', to: 'IntSet', schedule: FREELY }] } as Manifest
    const source = { status: async () => status, upgrade: () => assert.fail('the status has the schedules') }
    return forecastDeployment(source, status, { hash: '3'.repeat(64), content })
  }

  it('a dry run promises no end while the fleet has a fault, or if no peer hosts the service', async () => {
    const summarize = async (status: Status) => summarizeForecast(await forecastNext(status), status)
    assert.match(await summarize(fleetOf([DONE, DONE])), /^nothing that is known/)
    const down = { ...DONE, serving: false, reason: 'it exited', crashes: 3 }
    assert.match(await summarize(fleetOf([DONE, down])), /lists 1 problem that may hold/)
    const unhosted = fleetOf([DONE, DONE])
    for (const peer of unhosted.peers) peer.objects = {}
    assert.equal(await summarize(unhosted), 'no known peer hosts IntSet')
  })

  it('covers a version that has not been injected', async () => {
    const stateAfter = async (status: Status) => (await forecastNext(status)).state
    assert.equal(await stateAfter(fleetOf([DONE, DONE])), 'moving')
    assert.equal(await stateAfter({ ...fleetOf([DONE, DONE]), pauses: [HOLD] }), 'needs-operator')
    assert.equal(await stateAfter(fleetOf([FAILED, DONE])), 'needs-operator')
  })

  it('a person is shown three options, and no command twice', () => {
    const undo = step('roll back', upstart`undo`)
    const remedy = [
      ...advise('inspect', 'see examples', upstart`findings web-1`),
      option('roll-back', null, undo),
      option('replace', null, undo, step('deploy', upstart`deploy`)),
      ...advise('inspect', 'see its output', upstart`logs Cart`),
      ...advise('retry', 'retry', upstart`retry 2`),
      ...advise('accept', 'accept', upstart`accept 2`)
    ]
    assert.deepEqual(usualOptions(remedy), [remedy[0], remedy[1], remedy[4]])
  })

  it('a person is shown the retry that follows the repair of a host, however many options precede it', () => {
    const remedy = [
      ...advise('inspect', 'see its output', upstart`logs Cart`),
      ...advise('replace', 'correct it', upstart`deploy`),
      ...advise('replace', 'try it on another host', upstart`deploy --canary web-2`),
      ...advise('force', 'go on', upstart`hasten 2`),
      ...advise('retry', 'retry', upstart`retry 2`)
    ]
    assert.deepEqual(usualOptions(remedy), remedy.toSpliced(3, 1))
  })
})
