import assert from 'node:assert/strict'
import { checkPeerFeatures, describeUnconfinedHosts } from '../../../../node/authoring/application/peer-features.ts'
import { parseServiceFile } from '../../../../node/authoring/application/service-file.ts'
import type { PeerStatus } from '../../../../node/peer/status/report/status.ts'

const service = (more = '') => parseServiceFile('file', Buffer.from(`name: Desk\ncommand: x\nhosts: each\n${more}`))
const peer = (name: string, release: string, more = {}) =>
  ({ peer: `id-${name}`, name, release, ...more }) as PeerStatus
const hosts = (...peers: PeerStatus[]) => ({ peers, labels: undefined })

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

  it('S53: an offline host whose release is not known holds no new key back', () => {
    const withOffline = (release: string | null) =>
      hosts(peer('new', '0.10.0'), peer('off', '', { release, missed: true }))
    checkPeerFeatures(service('stopsWithin: 1m'), withOffline(null))
    assert.throws(() => checkPeerFeatures(service('stopsWithin: 1m'), withOffline('0.5.0')), { name: 'PeerTooOld' })
  })

  it('U35: a reachable host whose annex has not arrived has the features of the oldest supported release', () => {
    checkPeerFeatures(service('stopSignal: SIGINT'), hosts(peer('quiet', '', { release: null })))
  })

  it('U35: the note names only the hosts without a sandbox', () => {
    assert.deepEqual(describeUnconfinedHosts(mixed), [])
    const [note] = describeUnconfinedHosts(hosts(...mixed.peers, peer('open', '0.12.0', { isUnconfined: true })))
    assert.match(note!, /^without a sandbox on open \S+, the path/)
  })
})
