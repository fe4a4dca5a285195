/** Tests `undo`, `init` and `deploy` in a fleet whose services each have their own directory (SPEC C37). */

import assert from 'node:assert/strict'
import { removeDirectory } from '../../../harness/removal.ts'
import { findOption } from '../follow-remedy.ts'
import { CLASS, type Fault, SERVER, type Service, serverNamed } from './services.ts'
import { StuckFleet } from './stuck-fleet.ts'

const BALANCER = serverNamed('Balancer')

describe('a fleet with several services', function () {
  this.timeout(900_000)
  const fleet = new StuckFleet()

  /** Version 2 upgrades the service, and version 3 adds the balancer. */
  async function deployBoth(service: Service, ...faults: Fault[]): Promise<string[]> {
    await fleet.start('a')
    const files = [await fleet.install(service)]
    files.push(await fleet.pack(service.directory, service.second(2, 1, faults, 'text'), files))
    await fleet.upstart(`inject ${files[1]}`)
    files.push(await fleet.install(BALANCER, files))
    await fleet.until('version 2 has had its turn', () =>
      faults.length === 0 ? fleet.runs('a', service, 2) : findOption(fleet.status(), ['roll-back']) !== undefined
    )
    return files
  }

  async function followRefusedUndo({ name }: Service): Promise<void> {
    const { head } = fleet.status()
    const { error } = await fleet.run(['undo', name])
    assert.deepEqual([error.name, fleet.status().head], ['Usage', head])
    await fleet.follow(error.remedy[0])
  }

  it('C37: a bare undo warns of the service in trouble, whose previous code can follow as a new version', async () => {
    const files = await deployBoth(SERVER, 'service')
    await fleet.upstart(`inject ${await fleet.pack('balancer', BALANCER.second(4, 3, [], 'text'), files)}`)
    assert.match((await fleet.upstart('undo')).notes.join(), /only Balancer, but Db 2 .*upstart undo Db/)
    await followRefusedUndo(SERVER)
    for (const service of [SERVER, BALANCER]) await fleet.untilAllRun(service, 7)
    assert.equal((await fleet.run(['undo', 'Bd'])).error.name, 'UnknownClass')
  })

  it('C37: peers that cannot install the faulty version skip it, and keep the later version of the other service', async () => {
    await deployBoth(SERVER, 'start')
    assert.equal((await fleet.run(['undo', 'Db', '--append'])).error.name, 'Usage')
    await followRefusedUndo(SERVER)
    for (const service of [SERVER, BALANCER]) await fleet.untilAllRun(service, 5)
  })

  it('one replacement covers a class and a server', async () => {
    await deployBoth(CLASS, 'start')
    await fleet.follow(findOption(await fleet.upstart('status'), ['replace'])!)
    for (const service of [CLASS, BALANCER]) await fleet.untilAllRun(service, 4)
  })

  it('init writes only the classes of a directory, and does not guess between directories', async () => {
    await deployBoth(CLASS)
    await followRefusedUndo(CLASS)
    await fleet.untilAllRun(CLASS, 4)
    assert.equal((await fleet.run(['init', '--running'])).error.remedy.length, 2)
    assert.deepEqual((await fleet.upstart('init balancer --running')).classes, ['Balancer'])
    assert.equal((await fleet.upstart('init --running --service Cart')).directory, 'shop/v5')
    assert.equal((await fleet.run(['deploy'])).error.remedy.length, 2)
    // A repeated undo recognizes the appended rollback, and its remedy does not pick the balancer's draft.
    removeDirectory(fleet.path('shop/v5'))
    const [waiting, repeating] = (await fleet.run(['undo', 'Cart'])).error.remedy
    assert.equal(waiting.action, 'wait')
    await fleet.follow(repeating)
    await fleet.untilAllRun(CLASS, 5)
  })
})
