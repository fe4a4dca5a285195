/** What `deploy` reads from a status to name the hosts of a release, and what the remedies offer (SPEC S69, L50). */
import assert from 'node:assert/strict'
import { needsOtherHosts, planNamedHosts } from '../../../../../node/authoring/application/named-hosts.ts'
import type { ReleaseHistory } from '../../../../../node/authoring/application/release-history.ts'
import { isSameButForFirstHosts } from '../../../../../node/cli/deploy/deploy-delivery.ts'
import {
  describeFirstHosts,
  type HostWishes,
  nameHosts,
  type PlannedRelease
} from '../../../../../node/peer/status/applications/first-hosts.ts'
import { findOtherCanary, listStranded } from '../../../../../node/peer/status/applications/host-risks.ts'
import {
  correctObstructing,
  offerOtherCanary,
  passStranded
} from '../../../../../node/peer/status/remedies/version-remedies.ts'
import type { LoggedUpgrade, PauseStatus, PeerStatus, Status } from '../../../../../node/peer/status/report/status.ts'
import type { ObjectRecord } from '../../../../../src/overlay/protocol/version-vector.ts'
import type { Remedy } from '../../../../../src/remedy.ts'
import { all, canary, guard, immediately, waves } from '../../../../../src/schedule/dsl.ts'
import type { Condition, Constraint, Schedule } from '../../../../../src/schedule/schedule.ts'
import type { ClassUpgrade, Manifest } from '../../../../../src/upgrade/manifest.ts'
import { FakeFleet } from '../../../cli/fake-fleet.ts'

type Host = Partial<ObjectRecord> & { peer?: Partial<PeerStatus> }

const OBJECT = 'IntSet'
const ONE = canary({ count: 1, soak: '1m' })
const LABELLED = canary({ where: { ring: 'early' }, soak: '1m' })
const GUARD = guard({ failedAbove: 0 })
const BROKEN = { version: 3 }
const STRANDED: Host = { version: 1, failed: [{ version: 2, reason: 'no such column' }] }

/** Version 2 is good and version 3 is faulty. The hosts are a, b and c, and run version 2 by default. */
function fleetOf(hosts: Host[], third: Partial<LoggedUpgrade> = {}, more: Partial<Status> = {}): Status {
  const { status } = new FakeFleet()
  const release = { ...status.log[0]!, application: 'release', fromServiceFile: true, standing: 'good' } as const
  const faulty = { standing: 'faulty', fault: { cause: 'halted', peers: ['a'] }, drawsCanaries: true } as const
  const log = [
    release,
    { ...release, version: 2, hash: 'h2' },
    { ...release, version: 3, hash: 'h3', ...faulty, ...third }
  ]
  const peers = hosts.map(({ peer, ...record }, at): PeerStatus => {
    const own = { ...status.peers[0]!.objects[OBJECT]!, version: 2, target: 0, phase: 'idle' as const, ...record }
    const name = 'abc'[at]!
    return { ...status.peers[0]!, peer: name, name, release: '0.10.0', objects: { [OBJECT]: own }, ...peer }
  })
  return { ...status, log, peers, pauses: [], ...more }
}

const plan = (status: Status, wishes: HostWishes = {}, when = ONE, constraints: Constraint[] = []): PlannedRelease => ({
  ...wishes,
  object: OBJECT,
  hosts: status.peers,
  schedule: { when, constraints }
})
const name = (...args: Parameters<typeof plan>) => nameHosts(args[0], plan(...args))
const firstIn = (...args: Parameters<typeof plan>): string =>
  name(...args)
    .find(({ kind }) => kind === 'firstHosts')
    ?.peers.join('') ?? ''
const pausing = (of: PauseStatus['of'], target: string | null = null): Partial<Status> => ({
  pauses: [{ ...new FakeFleet().status.pauses[0]!, of, target }]
})
const listCommands = (remedy: Remedy): string[] =>
  remedy.flatMap(({ steps }) => steps.map(({ command }) => command!.argv.slice(1).join(' ')))

describe('the hosts that a release names', () => {
  it('S69: are those on code that is not good, with the number of all hosts', () => {
    assert.deepEqual(name(fleetOf([{}, BROKEN, {}])), [{ kind: 'firstHosts', peers: ['b'], among: 3 }])
    assert.deepEqual(name(fleetOf([{}, {}, { version: 0 }])), [])
    const { tally } = new FakeFleet().status
    const objects = [{ ...tally.objects[0]!, peers: 5000 }]
    for (const [by, among] of [
      ['census', 5000],
      ['records', 2]
    ] as const)
      assert.partialDeepStrictEqual(name(fleetOf([BROKEN, {}], {}, { tally: { ...tally, by, objects } })), [{ among }])
  })

  it('S69: include a host that is switching to such code, but none that waits for it or is returning from it', () => {
    const phases = ['transforming', 'waiting', 'returning'] as const
    assert.deepEqual(
      phases.map((phase) => firstIn(fleetOf([{}, { phase, target: 3 }]))),
      ['b', '', '']
    )
  })

  it('S69: begin with the host that shows the fault, and include one on which good code fails', () => {
    assert.equal(firstIn(fleetOf([BROKEN, BROKEN, {}], { fault: { cause: 'smoke test', peers: ['b'] } })), 'ba')
    assert.equal(firstIn(fleetOf([{}, { crashes: 3 }, BROKEN])), 'cb')
    const restarting = { health: { [OBJECT]: { version: 2, restarts: 9, fault: 'exit' } } } as Partial<PeerStatus>
    assert.equal(firstIn(fleetOf([{}, { peer: restarting }])), '')
  })

  it('S69: leave out a host that is offline, or held at the next release', () => {
    assert.equal(firstIn(fleetOf([{ ...BROKEN, peer: { missed: true } }, BROKEN, {}])), 'b')
    const hosts = [{ ...BROKEN, peer: { labels: { region: 'eu' } } }, BROKEN, {}]
    for (const scope of [{ peer: 'a' }, { labels: { region: 'eu' } }, { peer: 'a', class: OBJECT }])
      assert.equal(firstIn(fleetOf(hosts, {}, pausing(scope))), 'b', JSON.stringify(scope))
    const others = [
      pausing(null),
      pausing({ class: OBJECT }),
      pausing({ peer: 'a', class: 'Db' }),
      pausing({ peer: 'a' }, 'h3')
    ]
    for (const more of others) assert.equal(firstIn(fleetOf(hosts, {}, more)), 'ab', JSON.stringify(more))
  })

  it('S69: are only those that the schedule could draw', () => {
    const status = fleetOf([BROKEN, { ...BROKEN, peer: { labels: { ring: 'early' } } }, {}])
    const conditions = [waves([0.5, 1], { every: '1m' }), all(LABELLED, ONE), LABELLED, immediately()]
    assert.deepEqual(
      conditions.map((when) => firstIn(status, {}, when)),
      ['ab', 'b', '', '']
    )
  })

  it('S69: leave room for the constraints that "pack" adds', () => {
    const status = fleetOf([BROKEN, STRANDED, {}])
    const guards = (count: number): Constraint[] => Array(count).fill(GUARD)
    assert.deepEqual([firstIn(status, {}, ONE, guards(4)), firstIn(status, {}, ONE, guards(5))], ['a', ''])
    assert.equal(name(status, { passed: ['b'] }, ONE, guards(3)).length, 2)
    assert.throws(() => name(status, { passed: ['b'] }, ONE, guards(4)), { name: 'Usage' })
  })

  it('S69: are named in a warning if the schedule has no room for them', async () => {
    const notesOf = async (hosts: Host[], guards: number): Promise<string> => {
      const status = fleetOf(hosts)
      const history = { fleet: { status }, newest: { version: 3 } } as ReleaseHistory
      return (await planNamedHosts(history, plan(status, {}, ONE, Array(guards).fill(GUARD)))).notes.join('\n')
    }
    assert.match(await notesOf([{}, BROKEN], 4), /^the roll-out begins on b /)
    assert.match(await notesOf([{}, BROKEN], 5), /at risk on b .* no room .* remove 1 constraint /)
    assert.match(await notesOf([{}, BROKEN], 6), /remove 2 constraints/)
    assert.equal(await notesOf([{}, {}], 5), '')
  })

  it('S69: begin with the canary that the operator wants, if that host can be one', () => {
    const status = fleetOf([BROKEN, {}, { peer: { missed: true } }])
    assert.equal(firstIn(status, { canary: 'b' }), 'ba')
    for (const canary of ['c', 'no host']) assert.throws(() => name(status, { canary }), /offline, held/)
    assert.throws(() => name(status, { canary: 'b' }, LABELLED), /draws no canaries/)
  })

  it('S69: are chosen after the build if the newest release was under way before it', async () => {
    const after = fleetOf([{}, BROKEN])
    for (const [standing, expected] of [
      ['on trial', 1],
      ['good', 0]
    ] as const) {
      const status = fleetOf([{}, {}], { standing })
      const history = { fleet: { status, readStatus: async () => after }, newest: { version: 3 } } as ReleaseHistory
      const { markers, notes } = await planNamedHosts(history, plan(status))
      assert.deepEqual([markers.length, notes.length], [expected, expected])
    }
  })
})

describe('a host that has failed to install the good release', () => {
  it('L50: is passed by the migration on request, and goes after all other hosts', () => {
    assert.deepEqual(name(fleetOf([{}, STRANDED, BROKEN]), { passed: ['b', 'b'] }), [
      { kind: 'migrateWithout', peers: ['b'] },
      { kind: 'firstHosts', peers: ['c', 'a'], among: 3 }
    ])
    assert.deepEqual(name(fleetOf([{}, STRANDED])), [])
  })

  it('L50: is the subject of a note if a label makes it the canary all the same', async () => {
    const status = fleetOf([{}, { ...STRANDED, peer: { labels: { ring: 'early' } } }])
    const history = { fleet: { status } } as ReleaseHistory
    const noteOn = async (when: Condition) =>
      (await planNamedHosts(history, plan(status, { passed: ['b'] }, when))).notes[1]!
    assert.match(await noteOn(LABELLED), /still makes a canary of b/)
    assert.match(await noteOn(ONE), /begins on a/)
  })

  it('L50: is the only kind of host that a migration may pass', () => {
    const failedLater = { failed: [{ version: 3, reason: '' }] }
    const others = [{ version: 1 }, { ...STRANDED, version: 0 }, { ...STRANDED, peer: { missed: true } }, failedLater]
    for (const host of others)
      assert.throws(() => name(fleetOf([STRANDED, host]), { passed: ['a', 'b'] }), { name: 'Usage' })
  })

  it('L50: counts behind a rollback too, unless it runs the code that the rollback restores', () => {
    const failed = [{ version: 3, reason: '' }]
    const status = fleetOf([STRANDED, { failed }, { version: 1, failed }], { standing: 'good', restores: 2 })
    assert.deepEqual(
      listStranded(status, OBJECT).map(({ peer }) => peer),
      ['a', 'c']
    )
  })

  it('L50: makes a remedy sign the release again that waits for it', () => {
    const advise = (peers: string[], preceding = 2): string[] => {
      const waiting = { standing: 'on trial', migrateOnce: {}, release: { lagging: { preceding, peers } } }
      const status = fleetOf([{}, STRANDED, { version: 1 }], waiting as Partial<LoggedUpgrade>)
      return listCommands(passStranded(status, status.log[2]!))
    }
    assert.deepEqual(advise(['b', 'c']), ['abort 3', 'deploy --migrate-without b'])
    assert.deepEqual([advise(['c']), advise(['b'], 3)], [[], []])
  })

  it('L50: is passed by the correction of a suspect release, unless it has failed to install only that one', () => {
    const advise = (host: Host): string[] => {
      const health = [{ object: OBJECT, versions: [{ version: 3, suspect: 'version' }] }]
      const suspect = { standing: 'good', fault: undefined, migrateOnce: {} } as Partial<LoggedUpgrade>
      const status = fleetOf([BROKEN, host], suspect, { health } as Partial<Status>)
      return listCommands(correctObstructing(status, status.log[2], null))
    }
    assert.deepEqual(advise(STRANDED), ['abort 3', 'deploy --migrate-without b'])
    assert.deepEqual(advise({ failed: [{ version: 3, reason: '' }] }), ['abort 3', 'deploy'])
  })
})

describe('another canary', () => {
  const TWICE = { corrects: 2, firstHosts: ['a'] }
  const suspecting = (suspect: string) => ({ health: [{ versions: [{ version: 3, suspect }] }] }) as Partial<Status>
  const find = (...args: Parameters<typeof fleetOf>): string | undefined => {
    const status = fleetOf(...args)
    return findOtherCanary(status, status.log[2]!)?.other
  }

  it('S69: is offered if the canary is the suspect, or has failed twice', () => {
    assert.equal(find([BROKEN, {}], {}, suspecting('host')), 'b')
    assert.equal(find([BROKEN, {}], {}, suspecting('version')), undefined)
    for (const third of [TWICE, { replaces: ['h2'], firstHosts: ['a'] }]) assert.equal(find([BROKEN, {}], third), 'b')
    for (const third of [{ corrects: 2 }, { firstHosts: ['a'] }, { ...TWICE, firstHosts: ['b', 'a'] }])
      assert.equal(find([BROKEN, {}], third), undefined, JSON.stringify(third))
  })

  it('S69: is not offered once a second host has tried such code, or if "deploy" would refuse it', () => {
    const thirds: Partial<LoggedUpgrade>[] = [
      { fault: { cause: 'installation', peers: ['a', 'c'] } },
      { fault: { cause: 'aborted', peers: [] } },
      { drawsCanaries: undefined },
      { release: { stage: 'cleared' } as LoggedUpgrade['release'] }
    ]
    for (const third of thirds) assert.equal(find([BROKEN, {}, {}], { ...TWICE, ...third }), undefined)
    assert.equal(find([BROKEN, {}, BROKEN], TWICE), undefined)
  })

  it('S69: is a host that serves well and is free to go', () => {
    for (const host of [{ crashes: 3 }, { version: 0 }, { peer: { missed: true } }, STRANDED])
      assert.equal(find([BROKEN, host, {}], TWICE), 'c')
    assert.equal(find([BROKEN, {}, {}], TWICE, pausing({ peer: 'b' })), 'c')
  })

  it('S69: gets the same contents without an abort', () => {
    const advise = (aborted: boolean) => listCommands(offerOtherCanary(fleetOf([BROKEN, {}], { ...TWICE, aborted }), 3))
    assert.deepEqual([advise(false), advise(true)], [['deploy --canary b'], ['deploy --canary b']])
  })
})

describe('a signed release', () => {
  const FIRST = { kind: 'firstHosts', peers: ['a', 'b'], among: 3 } as const
  const PASSED = { kind: 'migrateWithout', peers: ['a'] } as const
  const upgradeWith = (schedule: Schedule, transform = 'Shop.upstart-install.js') =>
    ({
      from: 'Shop',
      to: 'Shop',
      object: 'Shop.object.js',
      transform,
      past: null,
      future: null,
      schedule
    }) as ClassUpgrade
  const manifestWith = (when: Condition, ...constraints: Constraint[]) =>
    ({ classes: [upgradeWith({ when, constraints })] }) as Manifest

  it('S69: shows its first hosts in the status, and whether any host could be its canary', () => {
    assert.deepEqual(describeFirstHosts(manifestWith(ONE, FIRST)), { drawsCanaries: true, firstHosts: ['a', 'b'] })
    for (const when of [immediately(), all(LABELLED, ONE)]) assert.deepEqual(describeFirstHosts(manifestWith(when)), {})
    const ofClass = upgradeWith({ when: ONE, constraints: [] }, 'Shop.transform.js')
    assert.deepEqual(describeFirstHosts({ classes: [{ ...ofClass, interface: { methods: {} } }] } as Manifest), {})
  })

  it('S69: keeps the signatures that it has collected if only its first hosts would change', () => {
    assert.ok(isSameButForFirstHosts(manifestWith(ONE, GUARD, FIRST), manifestWith(ONE, GUARD)))
    assert.ok(!isSameButForFirstHosts(manifestWith(ONE, PASSED), manifestWith(ONE)))
  })

  it('S69: is signed again for other hosts if it is faulty, but not while it rolls out', () => {
    const check = (wishes: HostWishes, standing: LoggedUpgrade['standing'] = 'on trial') => {
      const newest = { version: 3, upgrade: upgradeWith({ when: ONE, constraints: [FIRST, PASSED] }) }
      return needsOtherHosts({ fleet: { status: fleetOf([], { standing }) }, newest } as ReleaseHistory, wishes)
    }
    for (const wishes of [{}, { canary: 'a', passed: ['a'] }]) assert.equal(check(wishes, 'faulty'), false)
    for (const wishes of [{ canary: 'b' }, { passed: ['a', 'b'] }]) {
      assert.throws(() => check(wishes), { name: 'Usage' })
      assert.deepEqual([check(wishes, 'good'), check(wishes, 'faulty')], [false, true])
    }
  })
})
