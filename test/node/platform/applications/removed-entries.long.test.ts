/** SPEC C68, Y32: a release removes an entry from `data`. Each test depends on those before it. */
import assert from 'node:assert/strict'
import { TillFleet } from '../../../harness/till-fleet.ts'

const COMMON = 'hosts: each\nrehearse: none\nschedule: { when: immediately, constraints: [] }'

describe('a release that removes an entry from "data"', function () {
  this.timeout(600_000)
  let fleet: TillFleet

  function deployWithout(settings: string): ReturnType<TillFleet['sign']> {
    fleet.commit(2)
    const file = `name: Till\ncommand: node server.cjs\ndatabase: none\nmigrateOnce: test -f server.cjs\n${COMMON}\n${settings}\n`
    fleet.commitFiles(2, { 'upstart-service.yaml': file })
    return fleet.sign('deploy')
  }

  before(async () => {
    fleet = new TillFleet()
    await fleet.start([[]], { UPSTART_TEST_SPEED: '5' })
    fleet.commit(1, COMMON)
    assert.equal((await fleet.sign('deploy')).code, 0)
    await fleet.sell(fleet.tills[0]!)
  })
  after(() => fleet.close())

  it('C68: is refused before "migrateOnce" runs, until "scratch" lists the entry', async () => {
    assert.match((await deployWithout('')).error, /removes sales\.txt from "data".*\/sales\.txt in "scratch"/s)
    assert.equal((await fleet.status()).head.version, 1)
    const { code, error } = await deployWithout('scratch: [/sales.txt]')
    assert.equal(code, 0, error)
  })

  it('Y32: "undo" warns that the old code lacks the data, which "--restore-data" brings back', async () => {
    const till = fleet.tills[0]!
    assert.match((await fleet.sign('undo')).error, /warning: the old code would start without its files in sales\.txt/)
    assert.equal((await fleet.upstart('wait')).code, 0)
    assert.deepEqual(await fleet.listLost(till), ['sale-1'])
    assert.equal((await fleet.sign('undo', '--restore-data', '--yes')).code, 0)
    assert.equal((await fleet.upstart('wait')).code, 0)
    assert.deepEqual(await fleet.listLost(till), [])
  })
})
