/** What the commands make of the standing of a release, on simulated hosts with a shared database (SPEC U34, U40, U41). */

import assert from 'node:assert/strict'
import { findCorrection } from '../../../../../node/authoring/application/release-correction.ts'
import { ReleaseHistory } from '../../../../../node/authoring/application/release-history.ts'
import { listSuperseded } from '../../../../../node/authoring/application/superseded-releases.ts'
import { decideUndo, type UndoRequest } from '../../../../../node/cli/applications/undo/undo-target.ts'
import { replacementFor } from '../../../../../node/cli/authoring/init-history.ts'
import { statusText } from '../../../../../node/cli/monitoring/status-text.ts'
import { withStandings } from '../../../../../node/peer/status/report/service-summary.ts'
import type { Status } from '../../../../../node/peer/status/report/status.ts'
import { forecast } from '../../../../../node/peer/status/rollout/forecast.ts'
import type { Machine } from '../../../../../sim/machine/machine.ts'
import type { Action } from '../../../../../sim/scenario.ts'
import type { Peer } from '../../../../../src/overlay/peer.ts'
import { formatRemedy } from '../../../../../src/remedy.ts'
import { canary, guard, immediately } from '../../../../../src/schedule/dsl.ts'
import { encodeModule } from '../../../../../src/upgrade/module-names.ts'
import { MANUAL, MINUTE_MS, RELEASED, release, Shop } from '../../../../sim/shop.ts'
import { ServiceHosts, statusOfCore } from '../../../../src/overlay/rollout/service-hosts.ts'
import { loadPageText } from '../../dashboard/page-text.ts'

const OBJECT = 'Thingv1'
const GUARD = guard({ failedAbove: 0, unhealthyAbove: 0 })
const SECOND = release(RELEASED, {}, { schedule: { when: immediately(), constraints: [GUARD] } })

function statusOf({ hosts }: Shop): Status {
  const peer = hosts[0].peer as Peer
  const now = peer.queries.timeAt(peer.queries.now)
  // The status shows the expiry as a date.
  Object.assign(peer.queries.roots.trust.root, { expires: 2 * now })
  return statusOfCore(peer, now, '0.8.0')
}

/** Returns the status of a peer that has forgotten the facts of its versions. */
const withoutStandings = (status: Status): Status => ({
  ...status,
  log: status.log.map(({ standing, fault, ...rest }) => rest)
})

const HTTP_SERVICE = {
  to: OBJECT,
  transform: encodeModule(OBJECT, { role: 'install' }).slice(2),
  object: `${OBJECT}.object.js`,
  interface: { methods: { http: {} } }
}

/** Simulated bundles have no contents, and each simulated version has methods and a name of its own. */
class UnrecordedHistory extends ReleaseHistory {
  constructor({ simulator }: Shop, status: Status) {
    const chain = simulator.world.entries.map(({ hash, manifest }) => ({
      envelope: { hash, content: { ...manifest, classes: [{ ...manifest.classes[0], ...HTTP_SERVICE }] } }
    }))
    const firstFaulty = replacementFor(status, [OBJECT], true)?.version
    super({ status, chain: chain as never, rivals: [], firstFaulty }, OBJECT)
  }

  override async recordOf(): Promise<undefined> {
    return undefined
  }
}

async function planDeploy(shop: Shop, status = statusOf(shop)): Promise<{ corrects: number[]; restores: number }> {
  const history = new UnrecordedHistory(shop, status)
  const { good = history.newest!, faulty = [] } = (await findCorrection(history)) ?? {}
  const { restored } = listSuperseded(status, OBJECT, good.version, true)
  return { corrects: faulty.map(({ version }) => version), restores: restored }
}

async function assertStaysGood(shop: Shop, status = statusOf(shop)): Promise<void> {
  assert.deepEqual(await planDeploy(shop, status), { corrects: [], restores: 2 })
  const problems = status.fleetProblems!.filter(({ subject }) => subject.version === 2)
  const actions = problems.flatMap(({ remedy = [] }) => remedy.map(({ action }) => action))
  assert.match(actions.join(), /repair/)
  assert.doesNotMatch(actions.join(), /abort|roll-back|replace/)
}

const crash = (host: Machine) =>
  host.step({ type: 'workers', object: OBJECT, version: 2, crashing: { names: ['jobs'], crashes: 3, reason: 'exit' } })

function failOnLateHost(...later: Action[]): Shop {
  const shop = new Shop(SECOND, ...later).at(RELEASED - 1000)
  shop.hosts[2].crash()
  shop.at(3 * MINUTE_MS).simulator.world.broken.set(2, 1)
  shop.hosts[2].boot()
  assert.deepEqual(shop.at(4 * MINUTE_MS).versions, [2, 2, 1])
  return shop
}

describe('the standing in the commands', () => {
  it('L52: a first release is on trial until a host has served it', () => {
    const shop = new Shop().at(6000)
    assert.deepEqual([shop.versions, statusOf(shop).log[0]!.standing], [[0, 0, 0], 'on trial'])
    assert.deepEqual([shop.at(RELEASED).versions, statusOf(shop).log[0]!.standing], [[1, 1, 1], 'good'])
  })

  it('U34: a release stays good if one late host fails to install it, also by the records alone', async () => {
    const shop = failOnLateHost()
    await assertStaysGood(shop)
    await assertStaysGood(shop, withoutStandings(statusOf(shop)))
    assert.match(formatRemedy(statusOf(shop).forecast!.remedy), /upstart retry 2 --host/)
  })

  it('U34: a release that has been steady stays good through an outage on all hosts', async () => {
    const shop = new Shop(SECOND).at(3 * MINUTE_MS)
    for (const host of shop.hosts) crash(host)
    await assertStaysGood(shop.pass(5000))
  })

  it('U34: a release stays good if it crashes on one host, which then dies', async () => {
    const shop = new Shop(SECOND).at(RELEASED + 25_000)
    crash(shop.hosts[2])
    await assertStaysGood(shop.pass(5000))
    shop.hosts[2].crash()
    assert.deepEqual(await planDeploy(shop.pass(2 * MINUTE_MS)), { corrects: [], restores: 2 })
  })

  it('U34: a release that has stayed up nowhere is corrected, and the status, the dashboard and the history say why', async () => {
    const shop = new Shop(SECOND).at(RELEASED + 25_000)
    for (const host of shop.hosts) crash(host)
    const status = statusOf(shop.pass(5000))
    for (const one of [status, withoutStandings(status)])
      assert.deepEqual(await planDeploy(shop, one), { corrects: [2], restores: 1 })
    for (const text of [statusText(status), (await loadPageText())(status)])
      assert.match(text, /it is faulty, because it crashes/)
    const items = status.log.map(({ version, hash }) => ({
      kind: 'entry' as const,
      at: null,
      version,
      hash,
      description: '',
      keys: []
    }))
    assert.partialDeepStrictEqual(withStandings(items, status), [{ standing: 'good' }, { fault: { cause: 'crashes' } }])
  })

  it('U34: the status still shows the fault of a release after four later ones have been served', () => {
    const plain = (atMs: number, when = immediately()) =>
      release(atMs, {}, { migrateOnce: undefined, schedule: { when, constraints: [GUARD] } })
    const later = [5, 7, 9, 11].map((at) => plain(at * MINUTE_MS))
    const shop = new Shop(plain(RELEASED, canary({ count: 1, soak: '1h' })), ...later).at(3 * MINUTE_MS)
    crash(shop.hosts[shop.versions.indexOf(2)]!)
    assert.deepEqual(shop.at(13 * MINUTE_MS).versions, [6, 6, 6])
    assert.equal(statusOf(shop).log[1]!.standing, 'faulty')
  })

  it('U41: undo passes a release that has become faulty, which only --to and --force return to', () => {
    const shop = new Shop(SECOND, release(RELEASED + 22_000, {}, { schedule: MANUAL })).at(RELEASED + 25_000)
    const undo = (request: UndoRequest) => decideUndo(statusOf(shop), OBJECT, request)!.target.version
    assert.equal(undo({}), 2)
    for (const host of shop.hosts) crash(host)
    shop.pass(5000)
    assert.equal(undo({}), 1)
    assert.throws(() => undo({ named: 2 }), { code: 'Usage', fix: /upstart undo --to 1.*upstart undo --to 2 --force/ })
    assert.equal(undo({ named: 2, force: true }), 2)
  })

  it('L50: a migration that waits for a host which has failed to install a good release names the ways on', () => {
    const shop = failOnLateHost(release(5 * MINUTE_MS)).at(7 * MINUTE_MS)
    const { state, remedy } = forecast(statusOf(shop), '3')
    assert.deepEqual([state, shop.begun], ['needs-operator', 2])
    assert.match(formatRemedy(remedy), /upstart hasten 3/)
    assert.match(statusText(statusOf(shop)), /upstart retry 2.*waits until version 2 has reached/s)
  })

  for (const [fault, faulty] of Object.entries({
    migration: release(RELEASED, { ending: 'fails' }),
    installation: release(RELEASED, {}, { broken: 1 })
  }))
    it(`U34: a release that waits behind a failed ${fault} can be deployed again as its correction`, async () => {
      const shop = new Shop(faulty, release(RELEASED + 5000)).at(3 * MINUTE_MS)
      const status = statusOf(shop)
      const { outcome, remedy } = forecast(status, '3')
      assert.notEqual(outcome, null)
      assert.match(formatRemedy(remedy), /upstart deploy/)
      assert.match(statusText(status), /3 waits for the faulty version 2/)
      assert.equal(new UnrecordedHistory(shop, status).isBarred, true)
      assert.deepEqual(await planDeploy(shop), { corrects: [2, 3], restores: 1 })
    })

  it('U34: a release is faulty while the host of its run is out of reach', () => {
    const shop = new Shop(release(RELEASED, { node: 2 })).at(RELEASED + 5000)
    assert.equal(statusOf(shop).log[1]!.standing, 'on trial')
    shop.hosts[2].crash()
    assert.equal(statusOf(shop.pass(2 * MINUTE_MS)).log[1]!.fault?.cause, 'migration')
  })

  for (const [kind, known] of [
    ['install', 4],
    ['class', 1]
  ] as const)
    it(`U34: the status claims nothing about forgotten versions (${kind})`, () => {
      const hosts = new ServiceHosts()
      for (let count = 0; count < 6; count++) hosts.ship('Shop', { kind })
      hosts.ship('Shop', { kind, failsOn: ['peer-a', 'peer-b'] })
      const standings = hosts.status().log.map(({ standing }) => standing)
      assert.deepEqual(standings, [...Array(6 - known).fill(undefined), ...Array(known).fill('good'), 'faulty'])
    })
})
