/** The title of the dashboard says what the clients experience. */

import assert from 'node:assert/strict'
import type { PeerStatus, Status } from '../../../../node/peer/status/report/status.ts'
import type { ObjectRecord } from '../../../../src/overlay/protocol/version-vector.ts'
import { assessed, FakeFleet } from '../../cli/fake-fleet.ts'
import { loadPageText, loadVersionsText } from './page-text.ts'

type Host = Partial<ObjectRecord> & { peer?: Partial<PeerStatus> }

const FAILED: Host = { failed: [{ version: 2, reason: 'no such column' }] }
const DOWN: Host = { serving: false, crashes: 3, reason: 'the database is gone' }
const OFFLINE: Host = { peer: { missed: true, connected: false } }
const FAILING: Host = { peer: { health: { IntSet: { version: 1, failing: 90 } } } }
const HALT = { object: 'IntSet', version: 2, cause: 'unhealthy', text: 'a canary is unhealthy', peers: ['peer-0'] }

/** Version 2 is being rolled out, and each host serves version 1 by default. */
function fleetOf(hosts: Host[], more: object = {}): Status {
  const { status } = new FakeFleet()
  const [model] = status.peers
  status.log.push({ ...status.log[0]!, version: 2, hash: 'b'.repeat(64) })
  const peers = hosts.map(({ peer, ...changes }, at) => {
    const record = { ...model!.objects['IntSet']!, phase: 'idle' as const, target: 0, reason: '', ...changes }
    return { ...model!, peer: `peer-${at}`, self: at === 0, group: null, objects: { IntSet: record }, ...peer }
  })
  return assessed({ ...status, peer: 'peer-0', pauses: [], rosters: [], peers, ...more })
}

describe("the dashboard's headline", () => {
  let textOf: (status: Status) => string
  before(async () => {
    textOf = await loadPageText()
  })

  it('says that no client is served while a whole cluster is down, and keeps the cause', () => {
    const text = textOf(fleetOf([{ ...DOWN, version: 2 }, DOWN, DOWN]))
    assert.match(
      text,
      /^IntSet is not serving its clients\d things need you.* ColorSet 2 has a fault.*database is gone/
    )
  })

  it('claims nothing about the members that cannot be reached', () => {
    const expected = /^IntSet is not serving its clients on any reachable peer/
    assert.match(textOf(fleetOf([DOWN, OFFLINE, OFFLINE])), expected)
    assert.match(textOf(fleetOf([{ version: 0, serving: false }, OFFLINE])), expected)
  })

  it('does not take a failing hook for proof that a running server has stopped serving', () => {
    const lapsed: Host = { serving: false, reason: 'not ready', peer: { unreadiness: { IntSet: 'lapsed' } } }
    assert.match(textOf(fleetOf([DOWN, lapsed, lapsed])), /^No member of IntSet is ready/)
  })

  it('says so if requests fail on every host, whatever its version', () => {
    assert.match(textOf(fleetOf([{ ...DOWN, version: 2 }, FAILING])), /^Requests to IntSet are failing on every peer/)
  })

  it('reports no outage while one host serves', () => {
    assert.doesNotMatch(textOf(fleetOf([DOWN, OFFLINE, {}])), /not serving its clients|are failing on every/)
  })

  it('says that clients are still served during a halt', () => {
    const expected = /^1 peer failed to install ColorSet 2; clients are still served by version 1(?! on)/
    assert.match(textOf(fleetOf([FAILED, {}, {}])), expected)
  })

  it('counts only the hosts that serve well during a halt', () => {
    const status = fleetOf([{ ...DOWN, version: 2 }, {}, {}, OFFLINE], { halts: [HALT] })
    assert.match(textOf(status), /is halted; clients are still served by version 1 on 2 of 4 peers/)
  })

  it('counts no rollback for a version that was never installed', async () => {
    const text = (await loadVersionsText())(fleetOf([FAILED, {}]))
    assert.match(text, /Failed to install01/)
    assert.doesNotMatch(text, /rolled back/i)
  })
})
