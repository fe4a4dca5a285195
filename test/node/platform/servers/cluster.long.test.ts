import assert from 'node:assert/strict'
import { readdirSync, readFileSync, renameSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { readOutcome } from '../../../../node/peer/status/rollout/outcome.ts'
import { finishTarget } from '../../../../src/statements/statement.ts'
import { LiveFleet } from '../../../harness/fleet.ts'
import { ToyCluster } from './toy-cluster.ts'

const LEADER = 'test -e $C/leader-$UPSTART_PEER'

describe('a cluster of servers (SPEC X; real peers)', function () {
  this.timeout(400_000)
  const fleet = LiveFleet.ofEachTest()
  const cluster = new ToyCluster(fleet)
  const dataOf = (name: string) => join(fleet.directory, name, 'objects/Toy/1/files/object/data')

  it('X3, X6, X7: the leader goes last after "not yet", and the data stays in its file', async () => {
    await cluster.start(3)
    const [leader] = cluster.ids
    cluster.set(`leader-${leader}`)
    const { ino } = statSync(dataOf('p0'))
    const beforeStop = `${LEADER} || exit 0; test -e $C/go || { echo no successor; exit 75; }`
    await cluster.inject(2, {
      leader: LEADER,
      beforeStop,
      check: 'grep -q "start 2" server.sh && test "$(cat data)" = 1'
    })
    await cluster.until('the leader waits', () => cluster.records[0]!.why?.kind === 'beforeStop')
    assert.match(cluster.records[0]!.reason, /no successor/)
    assert.deepEqual(cluster.journal('stop 1').toSorted(), cluster.ids.slice(1).toSorted())
    cluster.set('go')
    await cluster.allRun(2)
    assert.equal(statSync(dataOf('p0')).ino, ino)
    assert.equal(readFileSync(dataOf('p0'), 'utf8'), '1\n2\n')
    assert.deepEqual(readdirSync(join(fleet.directory, 'p0/objects/Toy')), ['1'])
  })

  it('X4, X5: a member that is not ready halts the roll-out, and takes a replacing version although no quorum is ready', async () => {
    await cluster.start(3)
    cluster.set('unready-2')
    await cluster.inject(2, { start: { within: '1s' } })
    await cluster.until('the fault is reported', () => fleet.peers[0]!.status().headline?.state === 'bad')
    await cluster.until('wait gives up', () => readOutcome(fleet.peers[0]!.status(), '2').outcome === 'waits for you')
    const [first, ...others] = cluster.journal('stop 1')
    assert.deepEqual(others, [])
    for (const peer of cluster.ids) cluster.set(`unready-${peer}`)
    await cluster.until('no member is ready', () => cluster.records.every(({ serving }) => !serving))
    await cluster.inject(3, { beforeStop: 'exit 1', leader: 'true' }, 'ways: { 1: null }', 'replaces: [2],')
    for (let taken = 1; taken <= 3; taken++) {
      await cluster.until('the next member has taken it', () => cluster.journal('start 3').length >= taken)
      assert.equal(cluster.journal('start 3').length, taken)
      cluster.set(`unready-${cluster.journal('start 3').at(-1)}`, false)
    }
    assert.deepEqual(cluster.journal('start 2'), [first])
    await cluster.allRun(3)
  })

  it('X2: a failing check costs no downtime, and a server that exits after the commit shows its output and stays committed', async () => {
    await cluster.start(1)
    await cluster.inject(2, { check: 'echo wrong build; exit 3' })
    await cluster.until('it has failed', () => cluster.records[0]!.failed.length === 1)
    assert.match(cluster.records[0]!.failed[0]!.reason, /"check" .* 3: wrong build/)
    await cluster.inject(3, { ready: ['not-on-this-host'] }, 'ways: { 1: null }', 'replaces: [2],')
    await cluster.until('it has failed', () => cluster.records[0]!.failed.length === 2)
    assert.deepEqual(cluster.journal('stop 1'), [])
    await cluster.inject(
      4,
      { command: 'echo 4 >> data; echo bad flag; exit 1' },
      'ways: { 1: null, 2: null }',
      'replaces: [2, 3],'
    )
    await cluster.until('it crashes', () => cluster.records[0]!.crashes !== undefined)
    assert.equal(cluster.records[0]!.version, 4)
    assert.match(cluster.records[0]!.reason, /code 1: bad flag/)
    await cluster.inject(5, {}, 'ways: { 1: null, 2: null, 3: null }', 'replaces: [4],')
    await cluster.allRun(5)
    assert.match(readFileSync(dataOf('p0'), 'utf8'), /^1\n(4\n)+5\n$/)
  })

  it('X6: a held member, two leaders and a broken hook cause no deadlock', async () => {
    // Version 1 has the hook too, because a new hook would fail its trial.
    const leader = `${LEADER} || no-such-command`
    await cluster.start(3, { leader })
    cluster.set(`leader-${cluster.ids[1]}`)
    const [held] = cluster.ids
    await cluster.state({ what: 'pause', target: null, of: { peer: held! } })
    await cluster.inject(2, { leader })
    await cluster.until('the two others run it', () =>
      cluster.records.slice(1).every((one) => one.version === 2 && one.serving)
    )
    assert.equal(cluster.records[0]!.version, 1)
  })

  it('X9: finish runs only on request and when all members are ready, and the next version waits for it', async () => {
    await cluster.start(2)
    const hash = await cluster.inject(2, { finish: 'echo "finish $UPSTART_PEER" >> $C/journal' })
    await cluster.allRun(2)
    await cluster.inject(3)
    await cluster.until('both wait', () => cluster.records.every(({ why }) => why?.kind === 'unfinished'))
    cluster.set(`unready-${cluster.ids[1]}`)
    await cluster.until(
      'one is not ready',
      () => !fleet.peers[0]!.status().peers.every((one) => one.objects['Toy']!.serving)
    )
    await cluster.state({ what: 'approve', target: finishTarget(hash) })
    await cluster.until('the other waits for it', () => cluster.records[0]!.why?.kind === 'finish')
    assert.deepEqual(cluster.journal('finish'), [])
    cluster.set(`unready-${cluster.ids[1]}`, false)
    await cluster.allRun(3)
    assert.deepEqual(cluster.journal('finish').toSorted(), cluster.ids.toSorted())
  })

  it('X2: a migration makes the new data, and a failing one brings the old server back', async () => {
    await cluster.start(1)
    const migration = (line: string) => `transform: { command: ['sh', '-c', ${JSON.stringify(line)}] },`
    await cluster.inject(2, {}, migration('exit 1'))
    await cluster.until('it has failed', () => cluster.records[0]!.failed.length === 1)
    await cluster.allRun(1)
    const copy = 'sed s/1/one/ $UPSTART_OLD_STATE/data > $UPSTART_NEW_STATE/data'
    const ways = `ways: { 1: { command: ['sh', '-c', ${JSON.stringify(copy)}] } }`
    await cluster.inject(
      3,
      { check: 'grep -q one data', beforeStop: 'grep -q 1 data && touch $C/asked' },
      migration(copy) + ways,
      'replaces: [2],'
    )
    await cluster.allRun(3)
    assert.ok(cluster.has('asked'))
    const objects = join(fleet.directory, 'p0/objects/Toy')
    await cluster.until('the old data is removed', () => readdirSync(objects).length === 1)
    assert.equal(readFileSync(join(objects, readdirSync(objects)[0]!, 'files/object/data'), 'utf8'), 'one\none\n3\n')
  })

  it('X2: an upgrade does not stop a server unless a version can start afterwards', async () => {
    await cluster.start(1)
    // The hook removes the program after the first search for it, as if that happened while the member waited for its turn.
    const tool = join(fleet.directory, 'tool')
    writeFileSync(tool, '#!/bin/sh\n', { mode: 0o755 })
    await cluster.inject(2, { command: [tool], check: `rm ${tool}` })
    await cluster.until('it has failed', () => cluster.records[0]!.failed.length === 1)
    assert.match(cluster.records[0]!.failed[0]!.reason, /tool, which is missing/)
    const script = join(dataOf('p0'), '../server.sh')
    writeFileSync(`${script}.new`, '#!/no/such/interpreter\n', { mode: 0o755 })
    renameSync(`${script}.new`, script)
    const migration = `{ command: ['true'] }`
    await cluster.inject(3, {}, `transform: ${migration}, ways: { 1: ${migration} }`, 'replaces: [2],')
    await cluster.until('it is postponed', () => /could not start again/.test(cluster.records[0]!.reason))
    assert.deepEqual(cluster.journal('stop 1'), [])
  })

  it('a peer that stops gives its server the signal of its author', async () => {
    await cluster.start(1)
    await fleet.peers[0]!.close()
    assert.deepEqual(cluster.journal('stop 1'), cluster.ids)
  })
})
