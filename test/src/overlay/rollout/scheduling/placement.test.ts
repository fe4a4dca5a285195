import assert from 'node:assert/strict'
import { checkPlacements } from '../../../../../node/cli/deploy/deploy-placement.ts'
import { statusText } from '../../../../../node/cli/monitoring/status-text.ts'
import { checkHostRemoval } from '../../../../../node/cli/rollout/remove-from-host.ts'
import { FIGURES } from '../../../../../node/peer/dashboard/metrics.ts'
import { unreadiness } from '../../../../../node/peer/dashboard/readiness.ts'
import { verdictOf } from '../../../../../node/peer/status/health/headline.ts'
import { findServiceObstacle } from '../../../../../node/peer/status/health/patch-gate.ts'
import { remediesOf } from '../../../../../node/peer/status/remedies/remedies.ts'
import { forecast } from '../../../../../node/peer/status/rollout/forecast.ts'
import {
  after,
  all,
  any,
  byClass,
  canary,
  immediately,
  manual,
  never,
  not,
  rolling,
  where
} from '../../../../../src/schedule/dsl.ts'
import { placementFor, withPlacement } from '../../../../../src/schedule/placement.ts'
import { LonePeer } from '../../lone-peer.ts'
import { HOSTS, ServiceHosts } from '../service-hosts.ts'

const ON_A = where({ role: 'peer-a' })
const IN_TURNS = [rolling({ by: 'group', unavailable: 1 })]
const PLACES = {
  'one label': ON_A,
  'a negated label': not(where({ role: 'peer-b' })),
  'either of two labels': any(ON_A, where({ role: 'other' }))
}

describe('a service that only some hosts run (SPEC P8)', () => {
  for (const kind of ['install', 'class'] as const)
    for (const [title, when] of Object.entries(PLACES))
      it(`P8: both hosts get their turns next to ${kind === 'class' ? 'a class' : 'an application'} for ${title}`, () => {
        const hosts = new ServiceHosts()
        hosts.ship('Shelf', { kind, when })
        hosts.ship('Mail')
        hosts.ship('Mail', { constraints: IN_TURNS })
        hosts.ship('Shelf', { kind, when, constraints: IN_TURNS })
        assert.deepEqual([...hosts.versions('Shelf'), ...hosts.versions('Mail')], [4, 0, 3, 3])
        for (const host of HOSTS) assert.ok(hosts.maintain(host), host)
      })

  for (const kind of ['install', 'class'] as const)
    it(`S66: ${kind === 'class' ? 'a class' : 'an application'} has no target and no wait on a host that it leaves out`, () => {
      const hosts = new ServiceHosts()
      hosts.ship('Shelf', { kind, when: ON_A })
      hosts.ship('Shelf', { kind, when: ON_A })
      const { version, target, phase, why } = hosts.record('peer-b', 'Shelf')
      assert.deepEqual([version, target, phase, why?.kind], [0, 0, 'idle', 'where'])
      assert.equal(hosts.status('peer-a').peers.find(({ peer }) => peer === 'peer-b')!.waits?.['Shelf'], undefined)
    })

  it('P8: a pause or an approval does not make the other host count as down', () => {
    const hosts = new ServiceHosts()
    hosts.ship('Shelf', { kind: 'class', when: ON_A })
    hosts.ship('Shelf', { kind: 'class', when: all(manual(), ON_A) })
    hosts.state({ what: 'pause', target: null })
    assert.equal(hosts.record('peer-b', 'Shelf').why?.kind, 'where')
    assert.ok(hosts.maintain('peer-a'))
  })

  for (const kind of ['install', 'class'] as const)
    it(`P8: a first version of ${kind === 'class' ? 'a class' : 'an application'} that has failed everywhere holds up no turn`, () => {
      const hosts = new ServiceHosts()
      hosts.ship('Mail')
      hosts.ship('Shelf', { kind, failsOn: HOSTS })
      hosts.ship('Mail', { constraints: IN_TURNS })
      assert.deepEqual([...hosts.versions('Shelf'), ...hosts.versions('Mail')], [0, 0, 3, 3])
    })

  it('P8: a member that has failed to install a class still counts as down for a member that runs it, unlike with an application', () => {
    const turns = (['class', 'install'] as const).map((kind) => {
      const hosts = new ServiceHosts()
      hosts.ship('Shelf', { kind, failsOn: ['peer-b'] })
      return hosts.maintain('peer-a')
    })
    assert.deepEqual(turns, [false, true])
  })

  it('a host that does not run the service does not count towards its minimum', () => {
    const hosts = new ServiceHosts()
    hosts.ship('Shelf', { when: ON_A })
    hosts.ship('Shelf', { when: ON_A, constraints: [rolling({ by: 'group', unavailable: 1, minimumAlive: 1 })] })
    assert.deepEqual([hosts.versions('Shelf'), hosts.record('peer-a', 'Shelf').why?.kind], [[1, 0], 'rolling'])
  })

  it('P8: a new class that waits for its approval holds up no turn', () => {
    const hosts = new ServiceHosts()
    hosts.ship('Mail')
    hosts.ship('Shelf', { kind: 'class', when: manual() })
    hosts.ship('Mail', { constraints: IN_TURNS })
    assert.deepEqual([...hosts.versions('Shelf'), ...hosts.versions('Mail')], [0, 0, 3, 3])
  })

  it('C51: a roll-out that waits for a member which lacks another class is not moving', () => {
    const hosts = new ServiceHosts()
    hosts.ship('Mail')
    hosts.ship('Shelf', { kind: 'class', failsOn: ['peer-b'] })
    hosts.ship('Mail', { constraints: IN_TURNS })
    const { state, peers } = forecast(hosts.status(), '3')
    assert.deepEqual([hosts.versions('Mail'), state, peers], [[1, 3], 'needs-operator', ['peer-b']])
  })

  it('S10: a host without an application does not install an earlier release that was for all hosts', () => {
    const hosts = new ServiceHosts()
    hosts.state({ what: 'pause', target: null })
    hosts.ship('Shelf')
    hosts.ship('Shelf', { when: ON_A })
    hosts.state({ what: 'resume', lifts: hosts.network.world.statements.at(-1)!.hash })
    assert.deepEqual(hosts.versions('Shelf'), [2, 0])
  })

  it('U32: hasten starts no second instance of an application', () => {
    const hosts = new ServiceHosts()
    hosts.state({ what: 'hasten', target: hosts.ship('Shelf', { when: ON_A }).hash })
    assert.deepEqual(hosts.versions('Shelf'), [1, 0])
  })

  for (const [title, when] of Object.entries({ ...PLACES, 'a label after never()': all(never(), ON_A) }))
    it(`S66: hasten installs no copy of a class on a host that ${title} excludes`, () => {
      const hosts = new ServiceHosts()
      hosts.ship('Shelf', { kind: 'class', when: ON_A })
      hosts.state({ what: 'hasten', target: hosts.ship('Shelf', { kind: 'class', when: all(when, manual()) }).hash })
      assert.deepEqual([hosts.versions('Shelf'), hosts.record('peer-b', 'Shelf').why?.kind], [[2, 0], 'where'])
    })

  it('S66: hasten overrides a "where" on a host that runs the class, even if that host starts late', () => {
    const hosts = new ServiceHosts()
    hosts.state({ what: 'pause', target: null })
    const { hash } = hosts.network.world.statements.at(-1)!
    hosts.ship('Shelf', { kind: 'class' })
    hosts.state({ what: 'hasten', target: hosts.ship('Shelf', { kind: 'class', when: ON_A }).hash })
    hosts.state({ what: 'resume', lifts: hash })
    assert.deepEqual(hosts.versions('Shelf'), [2, 2])
  })

  it('S66: hasten still starts a class whose schedule is never()', () => {
    const hosts = new ServiceHosts()
    hosts.state({ what: 'hasten', target: hosts.ship('Shelf', { kind: 'class', when: never() }).hash })
    assert.deepEqual(hosts.versions('Shelf'), [1, 1])
  })

  it('S66: a host does not begin with an earlier version of a class that "hosts" has since placed elsewhere', () => {
    const hosts = new ServiceHosts()
    hosts.state({ what: 'pause', target: null })
    const { hash } = hosts.network.world.statements.at(-1)!
    hosts.ship('Shelf', { kind: 'class' })
    const placed = withPlacement({ when: immediately(), constraints: [] }, placementFor('role=peer-a'))
    hosts.ship('Shelf', { kind: 'class', ...placed })
    hosts.state({ what: 'resume', lifts: hash })
    assert.deepEqual(hosts.versions('Shelf'), [2, 0])
  })

  // The order of the peers depends only on the entry, so one of the two hosts comes first in the version that excludes it.
  for (const host of HOSTS) {
    const here = where({ role: host })
    for (const [title, place] of Object.entries({ where: here, byClass: byClass({ Shelf: here }, never()) }))
      it(`S66: the canary of a class that ${title} places on ${host} is that host`, () => {
        const hosts = new ServiceHosts()
        hosts.ship('Shelf', { kind: 'class', when: place })
        hosts.ship('Shelf', { kind: 'class', when: all(place, canary({ count: 1, soak: '1s' })) })
        assert.equal(hosts.record(host, 'Shelf').version, 2)
      })
  }

  it('S66: a class that goes after another one waits only for the hosts of that class', () => {
    const hosts = new ServiceHosts()
    hosts.ship('Shelf', { kind: 'class', when: ON_A })
    hosts.ship('Mail', { kind: 'class', when: after({ class: 'Shelf', version: 1 }) })
    assert.deepEqual(hosts.versions('Mail'), [2, 2])
  })

  it('the status counts only the hosts of the service, and shows no halt', () => {
    const hosts = new ServiceHosts()
    hosts.ship('Shelf', { when: ON_A })
    for (const host of HOSTS) {
      const status = hosts.status(host)
      const { tally, rollouts, headline, forecast } = status
      assert.deepEqual([tally.objects[0]!.peers, rollouts, forecast?.state], [1, [], 'done'])
      assert.deepEqual([headline?.text, verdictOf(status)], ['version 1 runs on its one host', 'nothing needs you'])
      assert.match(statusText(status, { verbose: true }), / Shelf +none +- /)
    }
  })

  it('the other host is ready, has no gauge that says otherwise, and is patched during a roll-out of the service', () => {
    const hosts = new ServiceHosts()
    hosts.ship('Shelf', { when: ON_A })
    hosts.ship('Shelf', { when: all(ON_A, manual()) })
    assert.equal(unreadiness({ core: hosts.network.peer('peer-b').queries, outside: () => undefined }), undefined)
    const serving = FIGURES.find(({ name }) => name === 'upstart_object_serving')!
    assert.deepEqual(
      HOSTS.map((host) => [serving.read(hosts.status(host)).length, findServiceObstacle(hosts.status(host))]),
      [
        [1, 'the roll-out of version 2 is unfinished'],
        [0, undefined]
      ]
    )
  })
})

describe('a host on which a class does not belong (SPEC S66, S67)', () => {
  const placedOn = (host: string) => ({
    kind: 'class' as const,
    ...withPlacement({ when: immediately(), constraints: [] }, placementFor(`role=${host}`))
  })
  const listMisplaced = (hosts: ServiceHosts) =>
    hosts.status().fleetProblems!.flatMap(({ kind, subject }) => (kind === 'misplaced' ? subject.peer : []))

  function withStray(): ServiceHosts {
    const hosts = new ServiceHosts()
    hosts.ship('Shelf', { kind: 'class' })
    hosts.ship('Shelf', placedOn('peer-a'))
    return hosts
  }

  it('keeps serving, is reported, and holds up no roll-out, until it gets the label', () => {
    const hosts = withStray()
    assert.deepEqual([hosts.versions('Shelf'), hosts.record('peer-b', 'Shelf').serving], [[2, 1], true])
    const { state, of } = forecast(hosts.status(), '2')
    assert.deepEqual([listMisplaced(hosts), state, of], [['peer-b'], 'done', 1])
    assert.match(hosts.status().fleetProblems![0]!.fix, /upstart remove Shelf --host /)
    hosts.network.step('peer-b', { type: 'labels', labels: { role: 'peer-a' } })
    hosts.settle()
    assert.deepEqual([hosts.versions('Shelf'), listMisplaced(hosts)], [[2, 2], []])
  })

  it('is reported if no "where" selects it, but not if a "where" only stages one version', () => {
    const hosts = new ServiceHosts()
    hosts.ship('Shelf', { kind: 'class', when: ON_A })
    hosts.ship('Mail', { kind: 'class' })
    hosts.ship('Mail', { kind: 'class', when: ON_A })
    assert.deepEqual(listMisplaced(hosts), [])
    hosts.network.step('peer-a', { type: 'labels', labels: { role: 'other' } })
    hosts.settle()
    assert.deepEqual(
      hosts.status().peers.flatMap(({ misplaced = [] }) => misplaced),
      ['Shelf']
    )
  })

  it('"remove --host" needs a host on which the class does not belong, and another copy', () => {
    const status = withStray().status()
    const check = (peer: string, isForced = false) => checkHostRemoval(status, 'Shelf', peer, isForced)
    check('peer-b')
    assert.throws(() => check('peer-a'), { code: 'StillNeeded', message: /belongs on/ })
    check('peer-a', true)
    status.peers = status.peers.filter(({ peer }) => peer === 'peer-b')
    assert.throws(() => check('peer-b'), { code: 'StillNeeded', message: /on no host on which it belongs/ })
  })

  it('is not to be removed if a wrong label has misplaced every host', () => {
    const hosts = new ServiceHosts()
    hosts.ship('Shelf', { kind: 'class' })
    hosts.ship('Shelf', placedOn('typo'))
    const status = hosts.status()
    assert.throws(() => checkHostRemoval(status, 'Shelf', 'peer-b', false), { code: 'StillNeeded' })
    assert.equal(listMisplaced(hosts).length, 2)
    for (const { fix } of status.fleetProblems!) assert.doesNotMatch(fix, /upstart remove/)
    assert.doesNotMatch(`${status.headline!.text} ${forecast(status, '2').text}`, /no known peer hosts/)
  })

  it('"deploy" refuses to move a running class to a label that no host has', () => {
    const status = withStray().status()
    const check = (from: string | null, label: string) =>
      checkPlacements([{ from, to: 'Shelf', hosts: { label } }], status)
    assert.throws(() => check('Shelf', 'role=typo'), { message: /role=typo, which no host has/ })
    check('Shelf', 'role=peer-b')
    check(null, 'role=typo')
  })

  it('catches up when a later version selects it again', () => {
    const hosts = new ServiceHosts()
    const timing = { when: canary({ count: 1, soak: '1s' }), constraints: IN_TURNS }
    hosts.ship('Shelf', { kind: 'class' })
    hosts.ship('Shelf', { kind: 'class', ...withPlacement(timing, placementFor('role=peer-a')) })
    assert.deepEqual(hosts.versions('Shelf'), [2, 1])
    hosts.ship('Shelf', { kind: 'class' })
    assert.deepEqual([hosts.versions('Shelf'), listMisplaced(hosts)], [[3, 3], []])
  })

  it('shows no halted step, and is not advised to hasten', () => {
    const hosts = new ServiceHosts()
    hosts.ship('Shelf', { kind: 'class' })
    const timing = { when: canary({ count: 1, soak: '1s' }), constraints: [] }
    hosts.state({ what: 'pause', target: null, of: { peer: 'peer-a' } })
    hosts.ship('Shelf', { kind: 'class', ...withPlacement(timing, placementFor('role=peer-a')) })
    const status = hosts.status()
    const host = status.peers.find(({ peer }) => peer === 'peer-b')!
    assert.equal(host.objects['Shelf']!.why?.kind, 'where')
    assert.doesNotMatch(JSON.stringify(status.rollouts), /this peer has/)
    assert.doesNotMatch(JSON.stringify(remediesOf(status, host, 'Shelf', host.objects['Shelf']!)), /hasten/)
  })

  function withWaitingVersion(release: string) {
    const hosts = new ServiceHosts({ 'peer-b': release })
    hosts.ship('Shelf', { kind: 'class', when: ON_A })
    const { hash } = hosts.ship('Shelf', { kind: 'class', when: all(ON_A, manual()) })
    return { status: hosts.status(), hash }
  }

  it('"explain" does not recommend hasten for it', () => {
    const { status } = withWaitingVersion('0.9.0')
    const host = status.peers.find(({ peer }) => peer === 'peer-b')!
    assert.deepEqual(remediesOf(status, host, 'Shelf', host.objects['Shelf']!), [])
  })
})

describe('a first installation that a restart interrupts (SPEC S66)', () => {
  /** Returns the version that the peer has in the end. */
  function install(steps: readonly ('warm' | 'transform')[], role: string): number {
    const lone = new LonePeer({ labels: { role: 'store' } })
    lone.inject(withPlacement({ when: immediately(), constraints: [] }, placementFor('role=store')))
    lone.answerAll(...steps)
    lone.restart({ labels: { role } })
    for (let answered = 0; answered < 20; answered++) lone.answerNext()
    return Object.values(lone.peer.queries.versionVector)[0]!.version
  }

  for (const steps of [[], ['warm'], ['warm', 'transform']] as const)
    it(`S66: continues after ${steps.length} steps only if the version still selects the labels of the host`, () =>
      assert.deepEqual([install(steps, 'store'), install(steps, 'web')], [1, 0]))
})
