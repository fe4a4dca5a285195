/** Runs the commands of the pages for operators on real peers, and compares their output with the pages. */
import assert from 'node:assert/strict'
import { ContextFleet } from '../node/cli/context-fleet.ts'
import { readPage } from './pages.ts'
import { Reader } from './reader.ts'

const PAGE = 'docs/tasks/releasing.md'
/** These commands show a state that the fleet reaches after a while, so they are retried until their output matches. */
const AWAITED = /^upstart (status|explain|call \w+ get)\b/

describe('commands for operators', function () {
  this.timeout(400_000)
  let reader: Reader

  afterEach(() => reader.close())

  it('the pages on roll-outs and incidents show what their commands print', async () => {
    reader = await Reader.begin(PAGE, { awaited: AWAITED, ports: [] })
    for (const page of [PAGE, 'docs/tasks/incidents.md']) assert.notEqual((await reader.follow(page)).length, 0)
  })
})

describe('commands for an incident', function () {
  this.timeout(400_000)
  let fleet: ContextFleet
  before(async () => {
    fleet = await ContextFleet.create()
  })
  after(() => fleet.close())

  it('pause a fleet and roll it back', async () => {
    await fleet.start('shop-1')
    for (const line of [
      'roster --group shop',
      'init shop --class Cart',
      'pack shop/v1 --no-check -o v1.upgrade --sign .upstart/release',
      'inject v1.upgrade',
      'wait 1',
      'init shop --parent v1.upgrade',
      'pack shop/v2 --parent v1.upgrade --no-check -o v2.upgrade --sign .upstart/release',
      'inject v2.upgrade',
      'wait 2'
    ])
      await fleet.upstart(line)
    const [pause, , undo] = [
      ...readPage('docs/tasks/incidents.md').matchAll(/^\| .+ \| `upstart ((?:pause|abort|undo)\b[^`]*)` \| /gm)
    ]
    await fleet.upstart(pause![1]!)
    await fleet.upstart(undo![1]!)
    // The rollback waits until the pause is lifted.
    await fleet.upstart('wait 3 --for 1m --settle 1s', 5)
    await fleet.upstart('resume')
    await fleet.upstart('wait 3 --for 2m')
  })
})
