import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { LiveFleet } from '../../../harness/fleet.ts'
import { ToyOperator } from './toy-operator.ts'

describe('the rehearsal of a server (SPEC X; real peers)', function () {
  this.timeout(400_000)
  const fleet = LiveFleet.ofEachTest()
  const toy = new ToyOperator(fleet)
  const { cluster } = toy

  it('runs the migration, the check and the migration back on a copy, and never the server', async () => {
    await cluster.start(1)
    const data = join(fleet.directory, 'p0/objects/Toy/1')
    const rehearse = async () => {
      const { out } = await toy.run(`rehearse 2.upgrade --state ${data} --parent 1.upgrade --sandbox none --json`)
      return JSON.parse(out).objects[0]
    }
    const script = (line: string) => JSON.stringify({ command: ['sh', '-c', `cd $UPSTART_OLD_STATE && ${line}`] })
    const there = script('sed s/1/one/ data > $UPSTART_NEW_STATE/data')
    const back = script('grep -q "start 2" server.sh && cp data $UPSTART_NEW_STATE')
    await toy.pack(2, { check: 'grep -q one data' }, `transform: ${there}, undo: ${back}`)
    const migrated = await rehearse()
    assert.deepEqual(migrated.server, { migrated: true, checked: true, untried: ['command', 'ready'] })
    assert.deepEqual([migrated.ok, migrated.rollback.failure, migrated.rollback.server.checked], [true, null, false])
    await toy.pack(2, { check: 'grep -q one data' })
    const { failure, server } = await rehearse()
    assert.deepEqual([failure.step, server.migrated, server.checked], ['check', false, false])
    assert.deepEqual([cluster.journal('start 1').length, cluster.journal('start 2')], [1, []])
    assert.equal(readFileSync(join(data, 'files/object/data'), 'utf8'), '1\n')
  })
})
