/** Returns to earlier releases on real peers, one of which runs the previous upstart-peer (SPEC U41, U42, B13). */

import assert from 'node:assert/strict'
import { until } from '../../../../harness/fleet.ts'
import { previousDaemon } from '../../../../harness/frozen-release.ts'
import { type Host, ReleaseFleet, SERVICE, serverText } from '../../../../harness/release-fleet.ts'
import { Repository } from '../../../../harness/repository.ts'

const BOUND_MS = 180_000

describe('undo --to', function () {
  this.timeout(1_200_000)
  let fleet: ReleaseFleet
  beforeEach(async () => {
    fleet = await ReleaseFleet.start({ UPSTART_TEST_SPEED: '5' })
  })
  afterEach(() => fleet.close())

  const run = (args: string[], codes = [0], directory = fleet.app.directory) =>
    fleet.upstart([...args, '--sign', fleet.path('me')], directory, codes)

  /** Each release adds its number to the data, so a response shows which migrations have run. */
  async function release(number: number, ...hosts: Host[]): Promise<void> {
    fleet.commit(number, true)
    // `deploy` refuses until a host that has just joined has reported its release.
    const haveReported = async () => (await fleet.status()).peers.every((one) => one.missed || one.release != null)
    await until('the hosts have reported their releases', haveReported, BOUND_MS)
    await run(['deploy', '--for', '1ms'], [0, 5, 6])
    for (const host of [fleet.first, ...hosts]) await fleet.untilServes(host, number)
  }

  async function untilAnswers(host: Host, response: string): Promise<void> {
    const ask = () => fleet.ask(host).catch((error: Error) => error.message)
    await until(`${host.name} responds ${response}`, async () => (await ask()) === response, BOUND_MS, ask)
  }

  it('U42: runs "migrate" only on older data, on hosts that are current, outdated, offline or new', async () => {
    const program = previousDaemon()
    let outdated = await fleet.startHost('outdated', { program })
    let late = await fleet.startHost('late')
    await release(1, outdated, late)
    await fleet.stop(late)
    await release(2, outdated)
    const commit = fleet.app.git('rev-parse', 'HEAD').trim()
    for (const number of [3, 4, 5]) await release(number, outdated)
    // The peer has long deleted what it does not keep.
    const { returnable } = await fleet.upstart(['history'])
    assert.deepEqual(
      returnable.map(({ version }: { version: number }) => version),
      [4, 3, 2, 1]
    )

    // C37: whoever gives the command gets the same entry, so two operators do not fork the upgrade log.
    const { hash, injected } = await fleet.upstart(['undo', '--to', '2', '-o', fleet.path('unsigned.upgrade')])
    assert.equal(injected, false)
    assert.partialDeepStrictEqual(await run(['undo', '--to', commit]), { version: 6, hash, target: 2, injected: true })
    for (const host of [fleet.first, outdated]) await untilAnswers(host, '2:1,2,3,4,5')
    assert.partialDeepStrictEqual(await run(['undo', '--to', '2']), { version: 6, unchanged: true })
    assert.equal((await run(['undo'], [2])).error.kind, 'NoRollback')
    assert.equal((await run(['undo', '--restore-data'], [1])).error.name, 'NotConfirmed')
    late = await fleet.startHost('late')
    await untilAnswers(late, '2:1,2')
    await untilAnswers(await fleet.startHost('new'), '2:2')

    await fleet.stop(outdated)
    outdated = await fleet.startHost('outdated', { program })
    await release(7, outdated, late)
    await untilAnswers(outdated, '7:1,2,3,4,5,7')
    assert.equal((await run(['undo'])).target, 2)
    await untilAnswers(late, '2:1,2,7')
  })

  it('U42: returns to a withdrawn release with --force, and migrates the data of a host that has never had it', async () => {
    await fleet.stop(fleet.first)
    fleet.first = await fleet.startHost('first', { keep: '1h' })
    const program = previousDaemon()
    const away = await fleet.startHost('away', { program })
    await release(1, away)
    await fleet.stop(away)
    await release(2)
    await run(['undo'])
    await untilAnswers(fleet.first, '1:1,2')
    assert.equal((await run(['undo', '--to', '2'], [2])).error.kind, 'NoRollback')
    await run(['undo', '--to', '2', '--force'])
    await untilAnswers(fleet.first, '2:1,2')
    await untilAnswers(await fleet.startHost('away', { program }), '2:1,2')
  })

  it('U41: --undo-on-failure passes an earlier release that has not passed its smoke test', async () => {
    const plain = fleet.settings
    await release(1)
    fleet.settings = `${plain}smokeTest: sleep 6; exit 1\n`
    await release(2)
    fleet.settings = `${plain}smokeTest: exit 1\n`
    fleet.commit(3, true)
    assert.equal((await run(['deploy', '--undo-on-failure'], [3])).outcome, 'undone')
    await untilAnswers(fleet.first, '1:1,2,3')
  })

  it('U41: --undo-on-failure passes a later version of another service, and no other host installs the failed release', async () => {
    const plain = fleet.settings
    const blog = new Repository(fleet.path('blog'))
    blog.commit('Blog', { 'upstart-service.yaml': plain.replace(SERVICE, 'Blog'), 'server.cjs': serverText(1) })
    const other = await fleet.startHost('other')
    await release(1, other)
    await fleet.stop(other)
    fleet.settings = `${plain}smokeTest: exit 1\n`
    await release(2)
    await run(['deploy', '--for', '1ms'], [0, 5, 6], blog.directory)
    // The same contents are deployed already, so this command only waits for the outcome of version 2.
    assert.equal((await run(['deploy', '--undo-on-failure'], [3])).outcome, 'undone')
    await untilAnswers(fleet.first, '1:1,2')
    const returned = await fleet.startHost('other')
    const hasArrived = async () => (await fleet.status()).peers.every(({ objects }) => objects[SERVICE]?.version === 4)
    await until('both hosts run the rollback', hasArrived, BOUND_MS)
    await untilAnswers(returned, '1:1')
  })
})
