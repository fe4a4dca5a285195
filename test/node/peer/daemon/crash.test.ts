import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { Client } from '../../../../node/index.ts'
import { allAt, type Daemon, LiveFleet, until } from '../../../harness/fleet.ts'

const FIXTURES = fileURLToPath(new URL('../../../fixtures/fleet/', import.meta.url))
const PROGRAM = fileURLToPath(new URL('../../../../node/bin/upstart-peer.js', import.meta.url))

async function gone(daemon: Daemon, signal: NodeJS.Signals): Promise<number | null> {
  const exit = once(daemon.process, 'exit') as Promise<[number | null]>
  daemon.process.kill(signal)
  return (await exit)[0]
}

describe('a daemon that dies (real processes)', function () {
  this.timeout(90_000)
  const fleet = LiveFleet.ofSuite()
  let client: Client
  let daemon: Daemon

  const call = (version: number, method: string, ...args: (number | string)[]) =>
    client.call({ class: version === 1 ? 'IntSet' : 'ColorSet', version, method, args, to: { peer: daemon.peer } })
  const phase = async () => (await client.status()).objects['IntSet']?.phase

  async function restart(): Promise<void> {
    daemon = await fleet.spawn('p0', 'g0', [])
    client = await fleet.client(daemon.addresses)
  }

  /** Starts one peer that serves version 1 with twenty elements. */
  before(async () => {
    await restart()
    await client.injectUpgrade(await fleet.pack('', join(FIXTURES, 'v1')))
    await until('v1 serves', async () => allAt(await client.status(), 'IntSet', 1, 1))
    for (let x = 0; x < 20; x++) await call(1, 'insert', x)
  })

  it('D3: a second daemon on the same data directory is refused, and the first is unaffected', async () => {
    const args = [PROGRAM, '--data', join(fleet.directory, 'p0'), '--root', join(fleet.directory, 'root.json')]
    const second = spawnSync(process.execPath, args, { encoding: 'utf8', timeout: 20_000 })
    assert.equal(second.status, 1)
    assert.match(second.stderr, /^upstart-peer: Locked: .*\n$/)
    assert.equal(await call(1, 'contains', 7), true)
  })

  it('SIGTERM stops the daemon cleanly, and it serves the same data after a restart', async () => {
    assert.equal(await gone(daemon, 'SIGTERM'), 0)
    await restart()
    await until('it serves again', async () => allAt(await client.status(), 'IntSet', 1, 1))
    assert.deepEqual(
      await call(1, 'all'),
      Array.from({ length: 20 }, (_, x) => x)
    )
  })

  it('a shutdown that hangs is cut short and logged, and loses no data @long', async () => {
    const neverCloses = `import { Server } from 'node:net'
      process.on('SIGTERM', () => { Server.prototype.close = () => void setInterval(Date, 1000) })`
    const nodeFlags = ['--import', `data:text/javascript,${encodeURIComponent(neverCloses)}`]
    await gone(daemon, 'SIGTERM')
    const hanging = await fleet.spawn('p0', 'g0', [], { nodeFlags })
    assert.equal(await gone(hanging, 'SIGTERM'), 1)
    await until('it has logged why', () => hanging.stderr.some((line) => line.includes('shutdown has taken too long')))
    await restart()
    await until('it serves again', async () => allAt(await client.status(), 'IntSet', 1, 1))
    assert.equal(await call(1, 'contains', 19), true)
  })

  it('kill -9 between writes loses no acknowledged write', async () => {
    let acknowledged = 20
    const writing = (async () => {
      for (let x = 20; x < 5_000; x++) {
        await call(1, 'insert', x)
        acknowledged = x + 1
      }
    })()
    await until('some writes are acknowledged', () => acknowledged > 60)
    await gone(daemon, 'SIGKILL')
    await assert.rejects(writing)
    await restart()
    await until('it serves again', async () => allAt(await client.status(), 'IntSet', 1, 1))
    const found = new Set((await call(1, 'all')) as number[])
    for (let x = 0; x < acknowledged; x++) assert.ok(found.has(x), `${x} was acknowledged and is lost`)
  })

  it('L8: a running future SO is restarted with its state after kill -9 @long', async () => {
    await client.injectStatement(fleet.statement({ what: 'pause', target: null }))
    await client.injectUpgrade(await fleet.pack('', join(FIXTURES, 'v2')))
    await call(2, 'insertColor', 5, 'red')
    await gone(daemon, 'SIGKILL')
    await restart()
    await until('it serves again', async () => allAtWaiting(await client.status()))
    await call(1, 'delete', 6)
    await call(1, 'insert', 6)
    assert.equal(await call(2, 'getColor', 5), 'red')
    assert.equal(await call(2, 'getColor', 6), 'blue')
  })

  it('L3: after kill -9 during the TF, the upgrade restarts with a new attempt and keeps the writes made through the future SO @long', async () => {
    // The previous test left version 2 waiting, with element 5 coloured red.
    await call(2, 'insertColor', 3, 'red')
    const elements = (await call(1, 'all')) as number[]
    const [pause] = (await client.status()).pauses
    await client.injectStatement(fleet.statement({ what: 'resume', lifts: pause!.hash }))
    await until('the TF runs', async () => (await phase()) === 'transforming')
    await gone(daemon, 'SIGKILL')
    await restart()
    await until(
      'v2 serves',
      async () => allAt(await client.status(), 'IntSet', 2, 1),
      30_000,
      () => client.status()
    )
    assert.deepEqual(
      await call(2, 'all'),
      elements.map((x) => [x, x === 3 || x === 5 ? 'red' : 'blue'])
    )
    assert.equal(await call(1, 'contains', 3), true)
  })
})

const allAtWaiting = (status: Awaited<ReturnType<Client['status']>>): boolean => {
  const object = status.objects['IntSet']
  return object?.serving === true && object.phase === 'waiting' && object.highest === 2
}
