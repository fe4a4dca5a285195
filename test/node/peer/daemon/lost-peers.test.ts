import assert from 'node:assert/strict'
import { LostPeers } from '../../../../node/peer/daemon/reports/lost-peers.ts'
import type { AnnexFields, LostPeer } from '../../../../src/overlay/protocol/annex.ts'

/** Three peers in a line: `near` is the only neighbour of `victim`, and `far` never dials it. Annexes arrive at once. */
describe('peers that their neighbours have lost', () => {
  const IDS = ['far', 'near', 'victim']
  let now: number
  let annexes: Record<string, AnnexFields>
  let incarnations: Record<string, number>
  let neighbours: Record<string, string[]>
  let connections: Record<string, string[]>
  let peers: Record<string, LostPeers>
  let heads: Record<string, number>
  let chain: object[]

  const start = (id: string, stored: readonly LostPeer[] = []): void => {
    const get = (peer: string) => ({ peer, incarnation: incarnations[peer], head: { version: heads[peer] } })
    const core = {
      id,
      log: { chain },
      neighbours: {
        all: () => neighbours[id],
        isConnected: (peer: string) => connections[id]!.includes(peer),
        isUnreachable: () => false
      },
      view: { get, all: () => IDS.map((peer) => ({ record: get(peer) })) },
      annexOf: (peer: string) => annexes[peer],
      isRemembered: () => false,
      isGone: () => false
    }
    peers[id] = new LostPeers({ core: core as never, stored, now: () => now })
    peers[id].onSettled()
  }
  /** Simulates one minute in which only the given peers run. */
  const run = (...running: string[]): void => {
    for (let poll = 0; poll < 6; poll++) {
      now += 10_000
      for (const id of running) annexes[id] = { ...annexes[id], ...peers[id]!.poll() }
    }
  }
  const loseVictim = (isStillConnected = false): void => {
    neighbours['near'] = ['far']
    if (!isStillConnected) connections['near'] = ['far']
    peers['near']!.onSettled()
  }
  const isMissed = (): boolean => peers['far']!.isUnreachable('victim')

  beforeEach(() => {
    now = 0
    annexes = Object.fromEntries(IDS.map((id) => [id, { reportsAll: true }]))
    incarnations = { far: 1, near: 1, victim: 1 }
    neighbours = { far: ['near'], near: ['far', 'victim'], victim: ['near'] }
    connections = { ...neighbours }
    peers = {}
    heads = { far: 1, near: 1, victim: 1 }
    chain = []
    for (const id of IDS) start(id)
  })

  it('a dead peer is unreachable at a peer that never dials it, until it starts again', () => {
    loseVictim()
    run('near', 'far')
    assert.equal(isMissed(), true)
    start('near', annexes['near']!.lost)
    run('near', 'far')
    assert.equal(isMissed(), true, 'the claim outlives a restart of the neighbour')
    incarnations['victim'] = 2
    run('near', 'far')
    assert.deepEqual([isMissed(), annexes['near']!.lost], [false, undefined])
  })

  it('S53: an independent host is unreachable without a claim, for as long as its record lacks a release', () => {
    const release = (version: number, constraints: object[]): void => {
      const upgrade = { to: 'Till', object: '', transform: 'Till.upstart-install.js' }
      const schedule = { when: { kind: 'immediately' }, constraints }
      chain.push({ version, manifest: { classes: [{ ...upgrade, schedule }] } })
      Object.assign(heads, { far: version, near: version })
    }
    release(2, [{ kind: 'rolling' }])
    run('far')
    assert.equal(isMissed(), false)
    release(3, [])
    peers['far']!.poll()
    assert.equal(isMissed(), false, 'the record may still be on its way')
    run('far')
    assert.equal(isMissed(), true)
    heads['victim'] = 3
    run('far')
    assert.equal(isMissed(), false)
  })

  it('C52: a claim says when the connection broke', () => {
    now = 5_000_000
    loseVictim()
    run('near')
    assert.equal(annexes['near']!.lost![0]!.at, 5_000)
  })

  it('a peer that only lost one connection refutes the claim', () => {
    loseVictim()
    run(...IDS)
    assert.deepEqual([isMissed(), annexes['near']!.lost, annexes['victim']!.alive], [false, undefined, 1])
  })

  it('nothing is claimed about a replaced neighbour, or about a peer whose annex has not arrived', () => {
    loseVictim(true)
    run('near')
    assert.equal(annexes['near']!.lost, undefined)
    neighbours['near'] = ['far', 'victim']
    peers['near']!.onSettled()
    annexes['victim'] = {}
    loseVictim()
    run('near')
    assert.equal(annexes['near']!.lost, undefined)
  })
})
