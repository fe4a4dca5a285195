import assert from 'node:assert/strict'
import { trySandbox } from '../../../../node/peer/processes/sandbox.ts'
import { until } from '../../../harness/fleet.ts'
import { ReleaseFleet, SERVICE } from '../../../harness/release-fleet.ts'

const SETTINGS = `name: ${SERVICE}\ncommand: node server.cjs\ndata: [migrations.txt]\nhosts: each\nschedule: immediately\n`

describe('a release that is overtaken during its rehearsal', function () {
  this.timeout(600_000)
  let fleet: ReleaseFleet

  before(async () => {
    fleet = await ReleaseFleet.start()
  })
  after(() => fleet.close())

  const run = (args: string[], codes = [0]) =>
    fleet.upstart([...args, '--sign', fleet.path('me')], fleet.app.directory, codes)

  function commit(release: number, keys = ''): void {
    fleet.settings = SETTINGS + keys
    fleet.commit(release)
  }

  it('U40: is superseded, and undo returns to the release before it', async function () {
    if ((await trySandbox()).bwrap === null) return this.skip() // lacks: bubblewrap
    await fleet.stop(fleet.first)
    fleet.first = await fleet.startHost('first', { keep: '1h', flags: ['--sandbox', 'auto'] })
    commit(1)
    await run(['deploy'])
    commit(2, 'migrate: sleep 500\n')
    await run(['deploy', '--for', '1s'], [6])
    const isRehearsing = async () => (await fleet.status()).peers[0]!.rehearsalSteps?.[SERVICE] !== undefined
    await until('version 2 is being rehearsed', isRehearsing, 120_000)
    commit(3)
    await run(['deploy'])
    assert.equal((await fleet.status()).log[2]!.supersedes, 2)
    await run(['undo'])
    await fleet.untilServes(fleet.first, 1)
  })
})
