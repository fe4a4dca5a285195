import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { Control } from '../../../../../node/peer/network/operator-protocol.ts'
import { appendHistory } from '../../../../harness/long-history.ts'
import { ReleaseFleet } from '../../../../harness/release-fleet.ts'

describe('deploy: a fleet whose status is abridged', function () {
  this.timeout(600_000)
  let fleet: ReleaseFleet

  const run = (args: string[], codes = [0]) =>
    fleet.upstart([...args, '--sign', fleet.path('me')], fleet.app.directory, codes)

  async function deploy(release: number): Promise<void> {
    fleet.commit(release)
    assert.equal((await run(['deploy'])).version, release)
    await fleet.untilServes(fleet.first, release)
  }

  before(async () => {
    fleet = await ReleaseFleet.start()
    await deploy(1)
    await deploy(2)
    await appendHistory(fleet, { releases: 98, aborts: 4 })
  })
  after(() => fleet.close())
  afterEach(() => mock.restoreAll())

  it('C75: the JSON of status lists every version, and wait finds one that is left out', async () => {
    const client = await fleet.live.client(fleet.first.addresses)
    const abridged = await client.status({ abridged: true })
    assert.ok(abridged.log.every(({ version }) => version !== 10))
    const { log, omittedVersions } = await fleet.status()
    assert.deepEqual([log.length, omittedVersions], [100, undefined])
    for (const name of ['10', log[9]!.hash.slice(0, 12)])
      assert.equal((await fleet.upstart(['wait', name])).outcome, 'done')
  })

  it('C75: deploy and wait do not fetch the whole history', async () => {
    const requests = [mock.method(Control.prototype, 'status'), mock.method(Control.prototype, 'logPage')]
    const countRequests = () => requests.map((one) => one.mock.callCount())
    await deploy(101)
    await fleet.upstart(['wait'])
    assert.deepEqual(countRequests(), [0, 0])
    await fleet.status()
    assert.deepEqual(countRequests(), [0, 1])
  })

  it('C75: a correction and its rollback are packed across the gaps', async () => {
    fleet.app.commit('A release that cannot start', { 'server.cjs': 'process.exit(1)' })
    assert.equal((await run(['deploy', '--dry-run'])).version, 102)
    assert.equal((await run(['deploy'], [1, 3, 4, 5])).outcome, 'rolled back')
    await deploy(103)
    const { log } = await fleet.status()
    assert.deepEqual(log[102]!.replaces, [log[101]!.hash])
    await run(['undo'])
    await fleet.untilServes(fleet.first, 101)
  })
})
