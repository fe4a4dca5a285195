import assert from 'node:assert/strict'
import { LiveFleet } from '../../../harness/fleet.ts'
import { ToyOperator } from './toy-operator.ts'

describe('the safeguards of a roll-out of servers (SPEC X; real peers)', function () {
  this.timeout(300_000)
  const fleet = LiveFleet.ofEachTest()
  const toy = new ToyOperator(fleet)
  const { cluster } = toy

  it('X4, X7: afterAbort reverses an aborted hook, a kill halts until a retry, and a member has to stay ready', async () => {
    // The toy server does not exit on this signal.
    const stubborn = { command: `trap '' USR1; exec ./server.sh`, stop: { signal: 'SIGUSR1', within: '1s' } }
    await cluster.start(2)

    await toy.ship(2, { beforeStop: 'touch $C/drained; sleep 600', afterAbort: 'rm -f $C/drained' })
    await cluster.until('a member is drained', () => cluster.has('drained'))
    await toy.upstart(`abort 2 ${toy.operator}`)
    await cluster.until('the hook is reversed', () => !cluster.has('drained'))

    await toy.ship(3, stubborn, 'ways: { 1: null }', 'replaces: [2],')
    await cluster.allRun(3)
    await toy.ship(4, { minReady: { first: '1s', others: '1d' } })
    await cluster.until('a server is killed', () => cluster.records.some(({ why }) => why?.kind === 'killed'))
    const { code, out } = await toy.run('wait 4 --settle 1s')
    assert.deepEqual([code, cluster.journal('start 4').length], [5, 1])
    assert.match(out, /halted.*killed.*upstart retry 4/s)
    for (const peer of fleet.peers) assert.match(peer.status().headline!.text, /Toy was killed on .* halted/)

    const isHaltedAgain = () => cluster.records.some(({ why }) => why?.kind === 'killed')
    await toy.upstart(`retry 4 ${toy.operator}`)
    await cluster.until('the other is killed', () => cluster.journal('start 4').length === 2 && isHaltedAgain())
    await toy.upstart(`retry 4 ${toy.operator}`)
    await cluster.until('the second member has the time of the others', () =>
      cluster.records.some(({ reason }) => reason.startsWith('has to stay ready for 24h'))
    )
    assert.equal((await toy.run('wait 4 --for 1s')).code, 6)
  })
})
