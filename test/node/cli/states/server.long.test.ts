/** Tests each state in which the roll-out of a server is stuck. */
import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { rollbackOf } from '../../library/forms/packed-versions.ts'
import { findOption } from '../follow-remedy.ts'
import { SERVER } from './services.ts'
import { StuckFleet } from './stuck-fleet.ts'
import { describeStates, SINGLES } from './table.ts'

describeStates(SERVER, SINGLES)

describe('a rollback that the members of a cluster refuse', function () {
  this.timeout(900_000)
  const fleet = new StuckFleet()

  it('is replaced by a version with the recipe that they run', async () => {
    await fleet.start('a')
    const first = await fleet.install(SERVER)
    const sources = SERVER.first(2)
    sources['upgrade.ts'] = sources['upgrade.ts']!.replace('new: true', "undo: 'while-mixed'")
    const second = await fleet.pack('db', { ...sources, 'service/newer': '' }, [first])
    await fleet.upstart(`inject ${second}`)
    await fleet.untilAllRun(SERVER, 2)
    // `undo` would refuse by now, but a file that was signed earlier can still be injected.
    const rollback = await rollbackOf(fleet.path(second))
    await fleet.run(['sign', rollback, '--key', '.upstart/release'])
    await fleet.run(['inject', rollback])
    await fleet.until('the member refuses', () => findOption(fleet.status(), ['replace']) !== undefined)
    await fleet.follow(findOption(await fleet.upstart('status'), ['replace'])!)
    await fleet.untilAllRun(SERVER, 4)
    assert.ok(existsSync(fleet.path('db/v4/service/newer')))
  })
})
