import assert from 'node:assert/strict'
import { statusText } from '../../../../../node/cli/monitoring/status-text.ts'
import { EARLIER_VERSIONS } from '../../../../../node/peer/status/report/abridged-log.ts'
import { describePage } from '../../../../../node/peer/status/report/status-report.ts'
import { PAGE_VERSIONS, withWholeLog } from '../../../../../node/peer/status/report/whole-log.ts'
import { forecast } from '../../../../../node/peer/status/rollout/forecast.ts'
import type { Entry } from '../../../../../src/upgrade/manifest.ts'
import { ServiceHosts } from '../../../../src/overlay/rollout/service-hosts.ts'

describe('status: the abridged upgrade log', () => {
  const MANUAL = { when: { kind: 'manual' } } as const
  let hosts: ServiceHosts

  beforeEach(() => {
    hosts = new ServiceHosts()
  })

  const shipMany = (count = EARLIER_VERSIONS + 4, version = {}): Entry[] =>
    Array.from({ length: count }, () => hosts.ship('Shop', version))

  /** Checks that the gaps change nothing else, and returns the versions that are listed. */
  function listVersions(): number[] {
    const whole = hosts.status()
    const { omittedVersions = 0, ...abridged } = hosts.status('peer-a', { abridged: true })
    assert.equal(whole.log.length, whole.head.version)
    assert.equal(abridged.log.length + omittedVersions, whole.log.length)
    assert.deepEqual({ ...abridged, log: whole.log }, whole)
    assert.equal(statusText(abridged, { verbose: true }), statusText(whole, { verbose: true }))
    for (const one of abridged.log) {
      assert.deepEqual(one, whole.log[one.version - 1])
      assert.deepEqual(forecast(abridged, one.hash), forecast(whole, one.hash))
    }
    return abridged.log.map(({ version }) => version)
  }

  it('C75: pages complete it, even if a release arrives between them', async () => {
    shipMany(PAGE_VERSIONS + 2)
    const whole = hosts.status()
    const starts: number[] = []
    const completed = await withWholeLog(hosts.status('peer-a', { abridged: true }), (head, from) => {
      if (starts.push(from) > 1) hosts.ship('Shop')
      return describePage({ peer: hosts.network.peer('peer-a').queries }, head, from)
    })
    assert.deepEqual(starts, [1, PAGE_VERSIONS + 1])
    assert.deepEqual(completed, whole)
  })

  it('C75: no page comes from another chain', async () => {
    shipMany()
    const readPage = (_: string, from: number) =>
      describePage({ peer: hosts.network.peer('peer-a').queries }, 'f'.repeat(64), from)
    assert.equal(await withWholeLog(hosts.status('peer-a', { abridged: true }), readPage), undefined)
  })

  it('C75: it does not grow with the releases, nor with corrected aborts', () => {
    shipMany(3)
    const aborted = hosts.ship('Shop', MANUAL)
    hosts.abort(aborted)
    hosts.ship('Shop', { replaces: [aborted] })
    shipMany(EARLIER_VERSIONS)
    assert.deepEqual(listVersions().slice(0, 3), [1, 4, 5], 'a correction comes with what it replaces')
    for (const _ of [1, 2]) {
      shipMany(1)
      assert.equal(listVersions().length, 2 + EARLIER_VERSIONS)
    }
    hosts.ship('Shop', { failsOn: ['peer-a'] })
    listVersions()
  })

  it('C75: it keeps old versions that commands affect, and other services', () => {
    const [, retired, , paused, , forgotten] = shipMany(7)
    hosts.state({ what: 'retire', target: retired!.hash, callers: false })
    hosts.state({ what: 'forget', target: forgotten!.hash })
    hosts.abort(hosts.ship('Shop', MANUAL))
    hosts.ship('Blog')
    shipMany()
    hosts.state({ what: 'pause', target: paused!.hash })
    assert.deepEqual(listVersions().slice(0, 7), [1, 2, 4, 6, 8, 9, 13])
  })

  it('C75: it has no gap after the version that a host runs', () => {
    shipMany(3)
    const newest = shipMany(undefined, MANUAL).at(-1)!
    assert.equal(listVersions().length, newest.version)
  })
})
