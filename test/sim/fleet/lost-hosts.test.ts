/** An outage is reported as an outage, and neither as a bad version nor as a fault of the protocol. */
import assert from 'node:assert/strict'
import { Simulator } from '../../../sim/fleet/simulator.ts'
import { compile } from '../../../sim/scenario-file/compile.ts'
import { documentSchema } from '../../../sim/scenario-file/schema.ts'
import { defective } from '../standin.ts'

function prepare(fields: object, plant = {}) {
  const usual = { peers: 6, duration: '15m', calls: { perSecond: 0 }, writes: 0 }
  const document = documentSchema.parse({ ...usual, upgrades: [{ at: '10s', schedule: 'immediately' }], ...fields })
  return new Simulator(compile(document, { upgrades: {}, rehearsals: {} }, 1), { makePeer: defective(plant) })
}
const lose = (...nodes: number[]) => ({ faults: [{ what: 'depart', at: '1s', nodes }] })
const rulesOf = ({ violations }: { violations: { rule: string }[] }) => violations.map(({ rule }) => rule)

describe('sim/fleet: outages', () => {
  it('a copy that the peer abandons does not make the version bad', () => {
    const simulator = prepare({ peers: 3, host: { copy: '1m' }, operator: [{ at: '20s', do: 'abort', version: 2 }] })
    const { versions, alarms } = simulator.run()
    assert.deepEqual([versions[1]!.failed, versions[1]!.isBad, alarms['UpgradeFailed']], [0, false, undefined])
  })

  const canaries = { groups: { size: 0 }, upgrades: [{ at: '10s', schedule: { canary: { count: 5, soak: '5s' } } }] }
  for (const [what, fields, upgraded, blocked] of [
    ['its group', lose(4), 3, 2],
    ['a quorum @long', { ...lose(4), groups: { size: 3, unavailable: 2 } }, 3, 2],
    ['a cluster @long', { ...lose(4), servers: {} }, 3, 2],
    ['those who wait for canaries @long', { ...lose(0), ...canaries }, 4, 1]
  ] as const)
    it(`M18: a host that never returns halts ${what}`, () => {
      const result = prepare(fields).run()
      assert.deepEqual([rulesOf(result), result.upgraded.peers, result.halted?.peers], [[], upgraded, blocked])
      assert.match(result.halted!.why, /1 host never returned/)
    })

  it('M18: a bundle that is lost with its only source halts the others', () => {
    const upgrades = [{ at: '10s', bundle: '4MB', schedule: 'immediately' }]
    const fields = { peers: 3, groups: { size: 0 }, upgrades, bandwidth: { up: '1Mbit/s', down: '1Mbit/s' } }
    const pilot = prepare(fields)
    pilot.advance(11_000)
    const result = prepare({
      ...fields,
      faults: [{ what: 'depart', at: '12s', nodes: [pilot.operator.lastSource] }]
    }).run()
    assert.deepEqual([rulesOf(result), result.halted?.peers], [[], 2])
    assert.match(result.halted!.why, /fetches the bundle.*1 host never returned/)
  })

  it('M18: a version that is lost with its only source halts the others, unless the news is still on its way', () => {
    const fields = { peers: 3, groups: { size: 0 }, network: { delay: '1500ms' } }
    const pilot = prepare(fields)
    pilot.advance(11_000)
    const nodes = [pilot.operator.lastSource]
    const departure = { what: 'depart', at: '10.5s', nodes }
    const faults = [{ what: 'partition', at: '9s', for: '3s', nodes }, departure]
    for (const times of [['10s'], ['10s', '1m']]) {
      const lost = prepare({ ...fields, faults, upgrades: times.map((at) => ({ at, schedule: 'immediately' })) }).run()
      assert.deepEqual([rulesOf(lost), lost.halted?.peers, lost.upgraded.missing], [[], 2, 2])
      assert.equal(lost.halted!.why, 'has never heard of version 2 (1 host never returned)')
    }
    const sent = prepare({ ...fields, faults: [departure] }).run()
    assert.deepEqual([rulesOf(sent), sent.informed.missing], [[], 0])
  })

  const deafTo = (isDropped: (event: { type: string }) => boolean) => ({
    hears: <T extends { type: string }>(event: T) => (isDropped(event) ? undefined : event)
  })

  it('M18: a planted stall is found next to a lost host', () => {
    const result = prepare(
      { ...lose(4), duration: '2m' },
      deafTo(({ type }) => type === 'unpacked')
    ).run()
    assert.deepEqual([rulesOf(result), result.stuck.length], [['M18'], 5])
  })

  it('M18: a group that waits although it can spare its lost member is stuck', () => {
    const fields = { ...lose(4), peers: 5, groups: { size: 5, unavailable: 2 }, duration: '2m' }
    assert.equal(prepare(fields).run().upgraded.peers, 4)
    // The peers are told of a second loss that has not happened: they never hear from one of the members.
    const result = prepare(
      fields,
      deafTo((event) => 'from' in event && event.from === 'P0000003')
    ).run()
    assert.deepEqual(rulesOf(result), ['M18'])
    assert.ok(result.stuck.some(({ why }) => /permit|may be down/.test(why)))
  })
})
