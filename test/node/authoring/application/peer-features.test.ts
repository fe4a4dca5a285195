import assert from 'node:assert/strict'
import {
  checkPeerFeatures,
  describeLackingProtections,
  listUnsharing,
  refuseSharedRollback
} from '../../../../node/authoring/application/peer-features.ts'
import { parseServiceFile } from '../../../../node/authoring/application/service-file.ts'
import type { PeerStatus } from '../../../../node/peer/status/report/status.ts'
import { withSharedCode } from '../../../../src/upgrade/application/shared-code.ts'

const service = (more = '') => parseServiceFile('file', Buffer.from(`name: Desk\ncommand: x\nhosts: each\n${more}`))
const peer = (name: string, release: string, more = {}) =>
  ({ peer: `id-${name}`, name, release, ...more }) as PeerStatus
const hosts = (...peers: PeerStatus[]) => ({ peers, labels: undefined })

function historyOf(peers: PeerStatus[], files: string[] = []) {
  const upgrade = withSharedCode({ schedule: { when: { kind: 'immediately' }, constraints: [] } } as never, { files })
  return { fleet: { status: { peers } }, newest: { upgrade } } as never
}

describe('the features of the hosts of a release', () => {
  const mixed = hosts(peer('old', '0.5.0+ed1b6303'), peer('new', '0.6.0+1a2b'))

  it('U35: a new key is refused while a host runs release 0.5.0', () => {
    checkPeerFeatures(service(), mixed)
    checkPeerFeatures(service('stopsWithin: 1m'), hosts(peer('new', '0.6.0'), peer('later', '1.0.0')))
    assert.throws(() => checkPeerFeatures(service('stopsWithin: 1m'), mixed), {
      name: 'PeerTooOld',
      message: /^file:4:\d+: .*"stopsWithin" needs upstart-peer 0.6.0 or newer on old \S+;.*upstart host update/
    })
  })

  it('a stop signal needs release 0.7.0, also if only a worker has one', () => {
    for (const line of ['stopSignal: SIGINT', 'workers: { jobs: { command: work, stopSignal: SIGINT } }']) {
      checkPeerFeatures(service(line), hosts(peer('new', '0.7.0')))
      const refusal = { name: 'PeerTooOld', message: /"stopSignal" needs/ }
      assert.throws(() => checkPeerFeatures(service(line), hosts(peer('old', '0.6.0'))), refusal)
    }
  })

  it('S53: an offline host whose release is not known holds no new key back, and is not said to run 0.5.0', () => {
    const withOffline = (release: string | null) =>
      hosts(peer('new', '0.10.0'), peer('off', '', { release, missed: true }))
    checkPeerFeatures(service('stopsWithin: 1m'), withOffline(null))
    assert.deepEqual(describeLackingProtections(withOffline(null)), [])
    assert.throws(() => checkPeerFeatures(service('stopsWithin: 1m'), withOffline('0.5.0')), { name: 'PeerTooOld' })
  })

  it('U36: a release refers to earlier bundles only if no known peer runs release 0.5.0', () => {
    const [old, present] = mixed.peers as [PeerStatus, PeerStatus]
    const fleets = [[present], [present, { ...old, left: true }], [present, old], [present, { ...old, missed: true }]]
    assert.deepEqual(
      fleets.map((peers) => listUnsharing(historyOf(peers)).length === 0),
      [true, true, false, false]
    )
    refuseSharedRollback(3, hosts(present))
    assert.throws(() => refuseSharedRollback(3, mixed), { name: 'PeerTooOld', message: /on old .*--no-undo/ })
  })

  it('U36: an offline peer whose release is not known may run 0.5.0, unless the releases refer to earlier bundles already', () => {
    const offline = peer('off', '', { release: null, missed: true })
    const { peers } = hosts(peer('new', '0.6.0'), offline)
    assert.deepEqual([listUnsharing(historyOf(peers)), listUnsharing(historyOf(peers, ['entry']))], [[offline], []])
  })

  it('U35: the notes name only the hosts that lack something', () => {
    assert.deepEqual(describeLackingProtections(hosts(peer('new', '0.10.0'), peer('newer', '0.11.0'))), [])
    assert.match(describeLackingProtections(hosts(peer('old', '0.9.0')))[0]!, /0.9.0 on old .*already broken/)
    const [earlier, forgetful, previous, unconfined] = describeLackingProtections(
      hosts(...mixed.peers, peer('open', '0.7.0', { isUnconfined: true }))
    )
    assert.match(earlier!, /^upstart-peer 0.5.0 on old \S+ lacks .*stale pid files/)
    assert.match(forgetful!, /^upstart-peer 0.6.0 on new \S+ lacks .*halts that outlast a restart/)
    assert.match(previous!, /^upstart-peer 0.7.0 on open \S+ lacks [^,]*removal of their reporter/)
    assert.match(unconfined!, /^without a sandbox on open \S+, the path/)
  })
})
