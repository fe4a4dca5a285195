import assert from 'node:assert/strict'
import { readdirSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { LiveFleet } from '../../../harness/fleet.ts'
import { ToyOperator } from './toy-operator.ts'

describe('the rollback and the finish of servers (SPEC X; real peers)', function () {
  this.timeout(400_000)
  const fleet = LiveFleet.ofEachTest()
  const toy = new ToyOperator(fleet)
  const { cluster } = toy
  const dataOf = (name: string) => {
    const attempts = join(fleet.directory, name, 'objects/Toy')
    return join(
      attempts,
      String(Math.max(...readdirSync(attempts).map(Number).filter(Number.isInteger))),
      'files/object/data'
    )
  }
  const hold = (peer: string) => toy.upstart(`hold ${peer} ${toy.operator}`)
  const release = (peer: string) => toy.upstart(`unhold ${peer} ${toy.operator}`)
  const runs = (at: number, version: number) =>
    cluster.until(`p${at} runs ${version}`, () => {
      const record = fleet.peers[0]!.status().peers.find(({ peer }) => peer === cluster.ids[at])!.objects['Toy']!
      return record.version === version && record.serving
    })

  it('undo works in place, for a member that never upgraded too, and again after the corrected version', async () => {
    await cluster.start(2)
    const { ino } = statSync(dataOf('p1'))
    await hold(cluster.ids[1]!)
    await toy.ship(2, {}, "undo: 'while-mixed'")
    await runs(0, 2)
    await toy.undo()
    await release(cluster.ids[1]!)
    await cluster.allRun(3)
    assert.equal(readFileSync(dataOf('p0'), 'utf8'), '1\n2\n1\n')
    assert.equal(readFileSync(dataOf('p1'), 'utf8'), '1\n')
    await toy.ship(4, {}, '', 'again: 2,')
    await cluster.allRun(4)
    await toy.undo()
    await cluster.allRun(5)
    assert.equal(readFileSync(dataOf('p1'), 'utf8'), '1\n4\n1\n')
    assert.equal(statSync(dataOf('p1')).ino, ino)
  })

  it('a correcting version inherits the migration back', async () => {
    await cluster.start(1)
    const sed = (script: string) =>
      `{ command: ['sh', '-c', 'sed ${script} $UPSTART_OLD_STATE/data > $UPSTART_NEW_STATE/data'] }`
    await toy.ship(2, {}, `transform: ${sed('s/1/one/')}, undo: ${sed('s/one/1/')}`)
    await cluster.allRun(2)
    await toy.ship(3, {}, `ways: { 1: ${sed('s/1/one/')} }`, 'replaces: [2],')
    await cluster.allRun(3)
    await toy.undo()
    await cluster.allRun(4)
    assert.equal(readFileSync(dataOf('p0'), 'utf8'), '1\n2\n3\n1\n')
  })

  it('finish needs all members, waits for them, and ends the rollback', async () => {
    await cluster.start(2)
    const finish = `finish ${toy.operator}`
    assert.match(await toy.refused(finish), /Usage: version 1 .*"finish" hook/)
    await hold(cluster.ids[1]!)
    await toy.ship(2, { finish: 'test -e $C/go || exit 75; echo "finish $UPSTART_PEER" >> $C/journal' })
    await runs(0, 2)
    assert.match(await toy.refused(finish), /Usage: version 2 .*all members/)
    await release(cluster.ids[1]!)
    await cluster.allRun(2)
    assert.equal(fleet.peers[0]!.status().log.at(-1)!.rollback, true)
    const early = await toy.run(`${finish} --for 1s --interval 100ms --json`)
    assert.deepEqual([early.code, JSON.parse(early.out).injected, JSON.parse(early.out).done], [6, true, 0])
    cluster.set('go')
    const { outcome, already, done } = JSON.parse(await toy.upstart(`${finish} --wait --interval 100ms --json`))
    assert.deepEqual([outcome, already, done], ['done', true, 2])
    assert.deepEqual(cluster.journal('finish').toSorted(), cluster.ids.toSorted())
    assert.match(await toy.upstart('history'), /upgrade 2 .*finished/)
    assert.match(await toy.refused(`undo ${toy.release}`), /Usage: version 2 .*"upstart finish 2"/)
    assert.equal(fleet.peers[0]!.status().log.at(-1)!.rollback, false)
    await toy.ship(3, {}, 'ways: { 1: null }', 'replaces: [2],')
    await cluster.allRun(3)
    assert.match(await toy.refused(`undo ${toy.release}`), /version 3 .*"upstart finish 2"/)
    assert.match(await toy.refused(`finish 2 ${toy.operator}`), /version 2 .*version 3/)
  })

  it('undo refuses what the author has ruled out, and a rollback does not wait for finish', async () => {
    await cluster.start(1, { finish: 'true' })
    await toy.ship(2)
    await cluster.allRun(2)
    await toy.undo()
    await toy.ship(4, {}, "undo: 'while-mixed'")
    await cluster.allRun(4)
    assert.match(await toy.refused(`undo ${toy.release}`), /version 4 .*while-mixed/)
    await toy.ship(5, {}, "undo: 'never'")
    await cluster.allRun(5)
    assert.match(await toy.refused(`undo ${toy.release}`), /version 5 .*never/)
  })
})
