/** What `upstart status` says without `--verbose` about a fleet of three, and whether that fleet continues by itself. */

import assert from 'node:assert/strict'
import { statusText } from '../../../../node/cli/monitoring/status-text.ts'
import type { Status } from '../../../../node/peer/status/report/status.ts'
import { forecastFields } from '../../../../node/peer/status/rollout/forecast.ts'
import type { ObjectRecord } from '../../../../src/overlay/protocol/version-vector.ts'
import { loadPageText } from '../../peer/dashboard/page-text.ts'
import { assertRunnable } from '../command-parser.ts'
import { assessed, FakeFleet, MEMBERS } from '../fake-fleet.ts'

const IDS = [...MEMBERS, '12D3KooWJWoaqZhDaoEFshF7Rh1bpY9ohihFhzcW6d69Lr2NASuq']
const FINDING =
  'table orders: 3 of 40 rows went missing after the upgrade, and 12 rows have another value in the column price'
const IDLE = { phase: 'idle', target: 0, reason: '' } as const
const DONE = { ...IDLE, version: 2 }
const FAILED = { ...IDLE, reason: FINDING, failed: [{ version: 2, reason: FINDING }] }
const continuesByItself = (status: Status): boolean => forecastFields(status).continuesByItself
const waits = (kind: string, ...on: number[]) => ({
  why: { kind, peers: on.map((at) => IDS[at]!) },
  reason: 'it waits'
})

/** Returns a fleet that is upgrading from version 1 to version 2. */
function fleetOf(...records: Partial<ObjectRecord>[]): Status {
  const { status } = new FakeFleet()
  const [first] = status.peers
  const head = { version: 2, hash: '2'.repeat(64) }
  status.log.push({ ...status.log[0]!, ...head, rollback: true })
  const peers = records.map((record, at) => ({
    ...first!,
    peer: IDS[at] ?? `peer-number-${at}`,
    name: `shop-${at + 1}`,
    self: at === 0,
    head,
    objects: { IntSet: { ...first!.objects['IntSet']!, ...record } }
  }))
  const tally = Object.assign(status.tally.objects[0]!, { peers: peers.length })
  for (const one of tally.versions)
    one.run = peers.filter(({ objects }) => objects.IntSet.version === one.version).length
  return {
    ...status,
    head,
    peers,
    pauses: [],
    rosters: [{ group: 'g', number: 1, members: IDS, disputed: false, excluded: [] }]
  }
}

describe('the summary of the status', () => {
  it('a halted fleet of three shows its finding once, within 30 lines of 100 columns', () => {
    const waiting = { ...waits('guard', 0), reason: `halted: ${FINDING}` }
    const status = fleetOf(FAILED, waiting, waiting)
    status.peers[0]!.rehearsals = {
      IntSet: { version: 2, scope: 'all', level: 'data', findings: [FINDING], notes: [], skipped: [] }
    }
    const steps = (['halted', 'next', 'next'] as const).map((state) => ({
      state,
      text: 'a step',
      title: 'a step',
      constraints: [],
      peers: null,
      reason: FINDING,
      dueAt: null
    }))
    status.rollouts = [{ object: 'IntSet', className: 'IntSet', version: 2, steps }]
    const text = statusText(assessed(status), { columns: 100 })
    const lines = text.split('\n')
    assert.ok(lines.length <= 30 && lines.every((line) => line.length <= 100), text)
    assert.equal(text.split('3 of 40 rows').length, 2, text)
    assert.match(text, /^1 thing needs you.*\nBAD .*upstart findings shop-1\n.*steps to version 2\n.*\nPEER /s)
    assert.doesNotMatch(text, /rolled back/)
    assertRunnable(assessed(status).concerns![0]!.remedy!)
  })

  it('a roll-out that has not begun looks neither finished nor like an outage', async () => {
    const status = assessed(fleetOf(waits('at'), waits('at'), waits('at')))
    assert.match(
      statusText(status),
      /^nothing needs you: version 2 is not installed yet; 3 peers still run version 1\n/
    )
    const page = (await loadPageText())(status)
    assert.match(page, /^Version 2 is not installed yet.*version 2: 0still on version 1: 3/)
  })

  it('says that data is being migrated only if the version has a migration', () => {
    const status = fleetOf({ phase: 'transforming' })
    status.log[1]!.migrates = []
    assert.match(statusText(status), /switching to the new version$/)
    status.log[1]!.migrates = ['IntSet']
    assert.match(statusText(status), /migrating its data$/)
  })

  it('collapses the similar rows of a large fleet, but not the peer that has failed', () => {
    const status = fleetOf(FAILED, ...Array.from({ length: 40 }, () => DONE))
    assert.match(
      statusText(status),
      /STATE\nshop-1 .*failed to install version 2\nshop-2, shop-3 and 38 .*serving\n--all/
    )
    assert.equal(statusText(status, { all: true }).match(/serving$/gm)?.length, 40)
  })

  it('gives a dashboard on all interfaces an address that a browser can open', () => {
    const addresses = ['/ip4/127.0.0.1/tcp/1', '/ip6/3fff::7/tcp/1', '/ip4/203.0.113.7/tcp/1']
    const shown = (http: string) =>
      /dashboard (\S+)/.exec(statusText({ ...fleetOf(DONE), http, addresses }, { verbose: true }))![1]
    assert.equal(shown('http://0.0.0.0:7070/'), 'http://203.0.113.7:7070/')
    assert.equal(shown('http://[::]:7070/'), 'http://[3fff::7]:7070/')
    assert.equal(shown('http://127.0.0.1:7070/'), 'http://127.0.0.1:7070/')
  })
})

describe('whether the fleet continues by itself', () => {
  const CRASHING = { ...DONE, crashes: 3 }
  const rows: [string, boolean, Partial<ObjectRecord>[]][] = [
    ['all peers have upgraded', false, [DONE, DONE, DONE]],
    ['one peer migrates while another is paused', true, [{ phase: 'transforming' }, waits('pause')]],
    ['all peers are paused', false, [waits('pause'), waits('pause')]],
    ['the canary soaks', true, [DONE, waits('canary', 0)]],
    ['the canary is held', false, [waits('pause'), waits('canary', 0)]],
    ['the canary has failed', false, [FAILED, waits('canary', 0), waits('leader', 1)]],
    ['two members ask for the permit at once', true, [waits('permit', 1), waits('permit', 0)]],
    ['the holder of the permit keeps crashing', false, [CRASHING, waits('permit', 0)]],
    ['a member has never been seen', false, [DONE, waits('permit', 2)]]
  ]
  for (const [what, expected, records] of rows)
    it(`it ${expected ? 'does' : 'does not'} if ${what}`, () => {
      assert.equal(continuesByItself(assessed(fleetOf(...records))), expected)
    })

  it('the last record of an unreachable peer is no evidence of progress', () => {
    const status = fleetOf(waits('permit', 1), { phase: 'transforming' })
    status.peers[1]!.missed = true
    assert.equal(continuesByItself(assessed(status)), false)
  })
})

describe('a service that was restarted once', () => {
  it('is named with its hook if it has hung, and not if it has merely exited', () => {
    const status = fleetOf(DONE, DONE, DONE)
    const health = { version: 2, restarts: 1, reason: 'IntSet 2 hangs: its hook flush() has not returned within 60 s' }
    status.peers[1]!.health = { IntSet: health }
    assert.doesNotMatch(statusText(assessed(status)), /flush/)
    status.peers[1]!.health = { IntSet: { ...health, cause: 'hang' } }
    assert.match(statusText(assessed(status)), /IntSet was restarted on shop-2 .*its hook flush\(\)/)
  })
})
