/** The peers and commands of the previous release work with modules that only call the peer's runtime (SPEC Y34, J3). */
import assert from 'node:assert/strict'
import { symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { until } from '../../../harness/fleet.ts'
import { unpackPrevious } from '../../../harness/frozen-release.ts'
import { type Host, ReleaseFleet } from '../../../harness/release-fleet.ts'
import { upstart } from '../../../rigs/release-fixtures/programs.ts'

const BOUND_MS = 180_000

describe('an application in a fleet with the previous release (real peers)', function () {
  this.timeout(900_000)
  this.bail(true)
  let fleet: ReleaseFleet
  let previous: Host

  before(async () => {
    fleet = await ReleaseFleet.start({ UPSTART_TEST_SPEED: '5' })
    unpackPrevious(fleet.directory)
    // The package does not contain the bundler that packing needs.
    symlinkSync(join(import.meta.dirname, '../../../../node_modules'), fleet.path('package/node_modules'))
    previous = await fleet.startHost('previous', { program: fleet.path('package/node/bin/upstart-peer.js') })
    const haveReported = async () => (await fleet.status()).peers.filter(({ release }) => release != null).length === 2
    await until('the hosts have reported their releases', haveReported, BOUND_MS)
  })
  after(() => fleet.close())

  const sign = (): string[] => ['--sign', fleet.path('me')]
  const runPresent = (...args: string[]) => fleet.upstart([...args, ...sign()], fleet.app.directory)
  function runPrevious(...args: string[]) {
    const environment = { UPSTART_SETTLE: '100ms' }
    const place = { release: fleet.path('package'), directory: fleet.app.directory, environment }
    return upstart(place, ...args, ...sign(), ...fleet.access)
  }

  /** A response names the release, and those whose migration has run on the data. */
  async function untilBothRespond(response: string): Promise<void> {
    for (const host of [fleet.first, previous]) {
      const ask = () => fleet.ask(host).catch((error: Error) => error.message)
      await until(`${host.name} responds ${response}`, async () => (await ask()) === response, BOUND_MS, ask)
    }
  }

  it('Y34: both peers install a release, and run its "migrate" and "revert"', async () => {
    const plain = fleet.settings
    fleet.commit(1, true)
    await runPresent('deploy')
    fleet.settings = `${plain}revert: sed -i /2/d migrations.txt\n`
    fleet.commit(2, true)
    fleet.settings = plain
    await runPresent('deploy')
    await untilBothRespond('2:1,2')
    await runPresent('undo')
    await untilBothRespond('1:1')
  })

  it('Y34: the previous command builds a rollback to such a release', async () => {
    fleet.commit(4, true)
    await runPrevious('deploy')
    await untilBothRespond('4:1,4')
    await runPrevious('undo')
    await untilBothRespond('1:1,4')
  })

  it('U42: either command returns to an older release', async () => {
    for (const release of [6, 7, 8]) {
      fleet.commit(release)
      await runPresent('deploy')
    }
    assert.equal((await runPrevious('undo', '--to', '6')).target, 6)
    await untilBothRespond('6:1,4')
    assert.equal((await runPresent('undo', '--to', '1')).target, 1)
    await untilBothRespond('1:1,4')
  })
})
