/** SPEC Y: programs in Python as objects of real peers. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { allAt, LiveFleet, until } from '../../harness/fleet.ts'

const PYTHON = '/usr/bin:/usr/local/bin:/bin'

function hasPython(): boolean {
  try {
    execFileSync('python3', ['-c', 'import sqlite3'], { env: { PATH: PYTHON }, stdio: 'ignore' })
    return true
  } catch {
    return false
  }
}

describe('examples/python on real peers @long', function () {
  this.timeout(120_000)
  const fleet = LiveFleet.ofEachTest()
  before(function () {
    if (hasPython()) return
    console.log('      skipped: python3 with sqlite3 is not installed here, and the example is written in it')
    this.skip() // lacks: python3
  })

  it('a program serves calls, keeps its state across restarts, and reports its errors', async () => {
    const daemon = await fleet.spawn('p0')
    const client = await fleet.client()
    const call = (method: string, ...args: any[]) => client.call({ class: 'Stock', version: 1, method, args })
    await client.injectUpgrade(await fleet.pack('python/v1'))
    await until(
      'it serves',
      async () => allAt(await client.status(), 'Stock', 1, 1),
      30_000,
      () => daemon.stderr
    )
    assert.equal(await call('add', 'nuts', 5), null)
    assert.equal(await call('take', 'nuts', 2), true)
    assert.equal(await call('take', 'nuts', 4), false)
    assert.equal(await call('count', 'nuts'), 3)
    await assert.rejects(call('add', 'nuts', 0), { name: 'ApplicationError', message: /add one or more, not 0/ })
    assert.ok(daemon.stderr.some((line) => line.includes('the stock is open')))

    daemon.process.kill('SIGKILL')
    await once(daemon.process, 'exit')
    const { addresses } = await fleet.spawn('p0', 'g0', [])
    const again = await fleet.client(addresses)
    assert.equal(
      await again.call({ class: 'Stock', version: 1, method: 'count', args: ['nuts'], timeoutMs: 60_000 }),
      3
    )
  })

  it('a program migrates the state while callers of both versions are active, and nothing is lost', async () => {
    const daemon = await fleet.spawn('p0')
    const client = await fleet.client()
    const stock = (method: string, ...args: any[]) => client.call({ class: 'Stock', version: 1, method, args })
    const depot = (method: string, ...args: any[]) => client.call({ class: 'Depot', version: 2, method, args })
    await fleet.rosters(client, 1)
    const runs = (version: number) => async () => allAt(await client.status(), 'Stock', version, 1)
    await client.injectUpgrade(await fleet.pack('python/v1'))
    await until('it serves version 1', runs(1), 30_000, () => daemon.stderr)
    await stock('add', 'nuts', 10)
    await client.injectStatement(fleet.statement({ what: 'pause', target: null }))
    await client.injectUpgrade(await fleet.pack('python/v2'))

    // The program of version 1 serves both versions.
    assert.deepEqual(await depot('where', 'nuts'), { floor: 10 })
    await depot('put', 'nuts', 5, 'shelf')
    assert.equal(await stock('count', 'nuts'), 15)
    assert.equal(await stock('take', 'nuts', 12), true)
    assert.deepEqual(await depot('where', 'nuts'), { shelf: 3 })
    assert.equal(await stock('count', 'nuts'), 3)

    // Callers continue while the peer upgrades. Each call that got a response must be counted exactly once.
    let isOver = false
    const added = { stock: 0, depot: 0 }
    const callers = [
      async () => {
        for (; !isOver; added.stock += 1) await stock('add', 'bolts', 1)
      },
      async () => {
        for (; !isOver; added.depot += 1) await depot('put', 'bolts', 1, 'drawer')
      }
    ].map((caller) => caller())
    const { hash } = (await client.status()).pauses[0]!
    await client.injectStatement(fleet.statement({ what: 'resume', lifts: hash }))
    await until('it serves version 2', runs(2), 60_000, () => daemon.stderr)
    const before = { ...added }
    await until('both were answered since', () => added.stock > before.stock && added.depot > before.depot)
    isOver = true
    await Promise.all(callers)

    assert.deepEqual(await depot('where', 'nuts'), { shelf: 3 })
    assert.deepEqual(await depot('where', 'bolts'), { drawer: added.depot, floor: added.stock })
    assert.equal(await stock('count', 'bolts'), added.depot + added.stock)
    assert.equal(await stock('take', 'nuts', 4), false)
    assert.deepEqual(await depot('draw', 'nuts', 2), { shelf: 2 })
    assert.equal(await stock('count', 'nuts'), 1)
  })
})
