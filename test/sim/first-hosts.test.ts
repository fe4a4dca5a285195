/** Which simulated hosts go first if a release names some, or if some are held (SPEC S69, S70). All times are virtual. */
import assert from 'node:assert/strict'
import type { Machine } from '../../sim/machine/machine.ts'
import { storedObject } from '../../sim/machine/observer.ts'
import { peerName } from '../../sim/names.ts'
import type { UpgradeAction } from '../../sim/scenario.ts'
import type { Peer } from '../../src/overlay/peer.ts'
import { canary, defaultSchedule, immediately, waves } from '../../src/schedule/dsl.ts'
import type { Condition, Constraint } from '../../src/schedule/schedule.ts'
import type { Statement, StatementBody } from '../../src/statements/statement.ts'
import { MINUTE_MS, releasedAt, Tills } from './tills.ts'

const OBJECT = 'Thingv1'
const RELEASED = releasedAt(2)
/** The canaries have begun by this time, and their soak is not over. */
const SOAKING = RELEASED + 50_000
const ONE = canary({ count: 1, soak: '1m' })
const CLASS = { isRelease: false, schedule: { ...defaultSchedule(), constraints: [] } }

const scheduled = (when: Condition, ...constraints: Constraint[]): Partial<UpgradeAction> => ({
  schedule: { when, constraints }
})
const naming = (among: number, ...hosts: number[]): Constraint => ({
  kind: 'firstHosts',
  peers: hosts.map(peerName),
  among
})
const triedBy = (tills: Tills, version = 2): number[] =>
  tills
    .listTries(version)
    .map(([{ index }]) => index)
    .sort()

let sequence = 0

function sign({ simulator: { world }, hosts: [asked] }: Tills, said: object, lastsMs = 1e9): Statement {
  const body = { format: 1, fleet: world.fleet, sequence: 1000 + ++sequence, note: '', ...said } as StatementBody
  const statement = world.makeStatement(body, asked!.clockMs + lastsMs)
  asked!.step({ type: 'inject', request: -1, topic: 'statement', bytes: statement.bytes })
  return statement
}
const hold = (tills: Tills, { id }: Machine, lastsMs?: number): Statement =>
  sign(tills, { what: 'pause', target: null, of: { peer: id } }, lastsMs)

describe('a release that names its first hosts', () => {
  const hosts = [0, 1, 2, 3]

  it('S69: begins on the named host, whichever host that is', () => {
    for (const host of hosts) {
      const tills = new Tills(4, [scheduled(ONE, naming(4, host))])
      tills.advance(SOAKING)
      assert.deepEqual(triedBy(tills), [host])
    }
  })

  it('S69: takes no other host into a first wave that the named hosts fill, and then reaches all hosts', () => {
    for (const named of [hosts.slice(0, 2), hosts.slice(2)]) {
      const tills = new Tills(4, [scheduled(waves([0.5, 1], { every: '1m' }), naming(4, ...named))])
      tills.advance(SOAKING)
      assert.deepEqual(triedBy(tills), named)
      tills.untilCurrent(2, RELEASED + 3 * MINUTE_MS)
    }
  })

  it('S69: keeps the earlier baseline on the named host, whose last version was worse', () => {
    const releases = [scheduled(immediately()), scheduled(immediately(), naming(2, hosts[0]!))]
    const tills = new Tills(2, releases, { writesPerSecond: 0 })
    for (const failed of [0, 100]) {
      for (const host of tills.hosts) {
        const { attempt } = storedObject(host, OBJECT)!.current!
        host.step({ type: 'measured', object: OBJECT, attempt, calls: 300, failed })
      }
      tills.advance(tills.now + 5 * MINUTE_MS)
    }
    const baselines = tills.hosts.map((host) => storedObject(host, OBJECT)!.baseline?.version)
    assert.deepEqual(
      [triedBy(tills, 3), baselines],
      [
        [0, 1],
        [1, 2]
      ]
    )
  })
})

describe('a host that is held', () => {
  it('S70: is passed over as the canary of a class, and displaces no failed canary when its hold ends', () => {
    const tills = new Tills(3, [{ ...CLASS, broken: 1 }])
    const [held, next] = tills.rank(2) as [Machine, Machine]
    const { hash } = hold(tills, held)
    tills.advance(SOAKING)
    assert.deepEqual(triedBy(tills), [next.index])
    sign(tills, { what: 'resume', lifts: hash })
    tills.advance(RELEASED + 3 * MINUTE_MS)
    assert.deepEqual(triedBy(tills), [next.index])
  })

  it('S70: is the canary again once its hold has expired, and a hold of another version does not count', () => {
    const tills = new Tills(3, [CLASS])
    const [first] = tills.rank(2) as [Machine]
    hold(tills, first, 30_000)
    sign(tills, { what: 'pause', target: tills.simulator.world.entries[0]!.hash, of: { peer: first.id } })
    sign(tills, { what: 'pause', target: null, of: { peer: first.id, class: 'Other' } })
    tills.advance(SOAKING)
    assert.deepEqual(triedBy(tills), [first.index])
  })

  describe('among the canaries with a label', () => {
    const makeTills = () =>
      new Tills(3, [scheduled(canary({ where: { region: 'early' }, soak: '1m' }))], {
        regions: ['early', 'early', 'late']
      })

    it('S70: holds up neither the other hosts nor the end of the trial', () => {
      const tills = makeTills()
      hold(tills, tills.hosts[0]!)
      tills.untilCurrent(2, RELEASED + 2 * MINUTE_MS, tills.hosts.slice(1))
      tills.advance(tills.now + 5000)
      const { standing } = (tills.hosts[1]!.peer as Peer).queries.standings.judge(OBJECT, { version: 2 })
      assert.deepEqual([triedBy(tills), standing], [[1, 2], 'good'])
    })

    it('S70: makes everybody wait if it is the last of them', () => {
      const tills = makeTills()
      sign(tills, { what: 'pause', target: null, of: { labels: { region: 'early' } } })
      tills.advance(RELEASED + 5 * MINUTE_MS)
      assert.deepEqual(triedBy(tills), [])
    })
  })
})
