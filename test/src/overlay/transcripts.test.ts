/**
 * Golden transcripts of `Peer.step`. Each test runs three peers through one story, and compares what they decide with a file in
 * `transcripts/`. After an intended change, write the files again with `UPDATE_TRANSCRIPTS=1`, and read the difference.
 */
import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { canary } from '../../../src/schedule/dsl.ts'
import type { Schedule } from '../../../src/schedule/schedule.ts'
import { OBJECT } from './lone-peer.ts'
import { PeerNetwork } from './peer-network.ts'
import { Transcript } from './transcript.ts'

const PEERS = ['peer-a', 'peer-b', 'peer-c'] as const
const [A, B, C] = PEERS
const ONE_AT_A_TIME = { kind: 'rolling', by: 'group', unavailable: 1 } as const
const ROLLING: Schedule = { when: { kind: 'immediately' }, constraints: [ONE_AT_A_TIME] }
const MINUTE_MS = 60_000

describe('transcripts of Peer.step', () => {
  let network: PeerNetwork
  let transcript: Transcript
  const versions = () => network.peers.map((peer) => peer.queries.versionVector[OBJECT]!.version)

  beforeEach(() => {
    network = new PeerNetwork()
    network.now = Date.UTC(2027, 0, 1, 11, 59)
    for (const peer of PEERS) network.add(peer, { group: 'g' })
    network.join(A, B)
    network.join(A, C)
    network.join(B, C)
    network.driver(A).state({ what: 'roster', group: 'g', number: 1, members: [...PEERS] })
    network.driver(A).inject()
    network.run(MINUTE_MS)
    transcript = new Transcript(network)
    transcript.say('The peers peer-a, peer-b and peer-c form one group, and serve version 1.')
  })

  function compareWith(name: string): void {
    assert.deepEqual(network.blamed, [])
    const file = join(import.meta.dirname, 'transcripts', name)
    if (process.env['UPDATE_TRANSCRIPTS'] === '1') writeFileSync(file, transcript.text)
    assert.equal(transcript.text, readFileSync(file, 'utf8'))
  }

  it('a group of three upgrades one member at a time', () => {
    transcript.say(
      'An operator injects version 2 at peer-a. Its schedule lets one member of the group be down at a time.',
      'Each peer verifies the entry, fetches the bundle, and asks the other members for a permit.',
      'A member needs the grants of a majority. It releases its permit when it serves again.'
    )
    network.driver(A).inject(ROLLING)
    network.run(MINUTE_MS)
    assert.deepEqual(versions(), [2, 2, 2])
    compareWith('roll-out.txt')
  })

  it('a failed canary rolls back, and the other peers wait', () => {
    transcript.say(
      'Version 2 fails its health check on every host. Its schedule names one canary, which must run it for a minute.',
      'The canary is the peer with the lowest hash of upgrade and peer id, so all peers agree on it without a vote.',
      'The canary fails before the commit and returns to version 1. The other peers read that in its record, and never stop serving.'
    )
    for (const peer of PEERS) network.driver(peer).failing.add(2)
    network.driver(A).inject({ when: canary({ count: 1, soak: '1m' }), constraints: [ONE_AT_A_TIME] })
    network.run(10 * MINUTE_MS)
    transcript.say('Ten minutes have passed. Nothing changes until an operator retries, aborts or replaces version 2.')
    assert.deepEqual(versions(), [1, 1, 1])
    assert.equal(network.peers.filter((peer) => peer.queries.versionVector[OBJECT]!.failed.length > 0).length, 1)
    compareWith('failed-canary.txt')
  })

  it('a split network delays an upgrade, and anti-entropy delivers it afterwards', () => {
    transcript.say('The network splits, and peer-c is alone.')
    for (const peer of [A, B]) network.cut(peer, C)
    transcript.say(
      'An operator injects version 2 at peer-c, which cannot collect a majority of grants and keeps serving version 1.',
      'The other two peers do not learn of version 2.'
    )
    network.driver(C).inject(ROLLING)
    network.run(MINUTE_MS)
    assert.deepEqual(versions(), [1, 1, 1])
    transcript.say('The network heals. The broadcast was lost, so anti-entropy delivers the entry in a delta.')
    for (const peer of [A, B]) network.way(peer, C)
    network.run(2 * MINUTE_MS)
    assert.deepEqual(versions(), [2, 2, 2])
    compareWith('split-network.txt')
  })
})
