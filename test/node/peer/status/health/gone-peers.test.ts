/** Tests that totals, version usage and estimates agree on which peers are gone permanently. Permits do not use this. */
import assert from 'node:assert/strict'
import { Usage } from '../../../../../node/peer/status/report/status-report.ts'
import { RolloutProgress } from '../../../../../node/peer/status/rollout/rollout-progress.ts'
import type { StatementBody } from '../../../../../src/statements/statement.ts'
import { PeerNetwork } from '../../../../src/overlay/peer-network.ts'

type Said = Pick<StatementBody, 'what'> & Record<string, unknown>

describe('a peer that is gone permanently', () => {
  let fleet: PeerNetwork
  beforeEach(() => {
    fleet = new PeerNetwork()
    for (const name of ['peerOne', 'peerTwo', 'peerThree']) fleet.add(name)
    fleet.join('peerOne', 'peerTwo')
    fleet.join('peerTwo', 'peerThree')
    fleet.join('peerThree', 'peerOne')
    fleet.run(60_000)
  })

  const say = (body: Said): void => {
    const common = { format: 1, fleet: fleet.world.fleet, sequence: fleet.now, note: '' }
    const { bytes } = fleet.world.makeStatement({ ...common, ...body } as StatementBody)
    fleet.step('peerOne', { type: 'published', from: 'peerTwo', topic: 'statement', bytes })
    fleet.run(1000)
  }
  const known = (): number => new RolloutProgress().of(fleet.peer('peerOne').queries).known
  /** Peers that keep an old version in use. */
  const behind = (): string[] => {
    const peer = fleet.peer('peerOne')
    const schedule = { when: { kind: 'immediately' as const }, constraints: [] }
    const entry = fleet.world.makeEntry({ lineages: ['A'], schedule, pieces: 1, future: false, past: true })
    peer.queries.log.add(entry)
    for (const { record } of peer.queries.view.all())
      Object.assign(record, { objects: { Av1: { version: 1, failed: [], phase: 'idle', target: 0, highest: 1 } } })
    return new Usage(peer.queries)
      .of([...peer.queries.log.schema.lineages.keys()], entry.version)
      .behind.map((one) => one.peer)
  }

  it('is not counted in totals or in version usage once an operator has removed it', () => {
    fleet.remove('peerThree')
    fleet.run(60_000)
    assert.equal(known(), 3, 'it may come back')
    say({ what: 'leave', peer: 'peerThree' })
    assert.equal(known(), 2)
    assert.deepEqual(behind().sort(), ['peerOne', 'peerTwo'])
  })

  it('an excluded member is gone until a newer roster lists it', () => {
    const roster = (number: number, members: string[]) => say({ what: 'roster', group: 'g', number, members })
    roster(1, ['peerTwo', 'peerThree'])
    fleet.remove('peerThree')
    say({ what: 'exclude', group: 'g', peer: 'peerThree', roster: 1 })
    assert.equal(known(), 2)
    roster(2, ['peerTwo', 'peerThree'])
    assert.equal(known(), 3)
  })

  it('an excluded member that is still connected is counted', () => {
    say({ what: 'roster', group: 'g', number: 1, members: ['peerTwo', 'peerThree'] })
    say({ what: 'exclude', group: 'g', peer: 'peerThree', roster: 1 })
    assert.equal(known(), 3)
  })
})
