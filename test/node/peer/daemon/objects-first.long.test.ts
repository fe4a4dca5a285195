/** A restarting peer starts its objects before it loads its network. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { globSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { pathToFileURL } from 'node:url'
import { freePort } from '../../../harness/daemons.ts'
import { allAt, type Daemon, FIXTURES, LiveFleet, until } from '../../../harness/fleet.ts'

const COUNTING = pathToFileURL(join(import.meta.dirname, '../../../fixtures/loaded.ts'))

describe('a peer that restarts with an object', function () {
  this.timeout(120_000)
  const fleet = LiveFleet.ofSuite()
  let daemon: Daemon
  const countStarts = (): number =>
    readFileSync(join(fleet.directory, 'p0/logs/IntSet.log'), 'utf8').split('IntSet@1 starts').length - 1

  before(async () => {
    const flags = ['--gateway', `IntSet@1=127.0.0.1:${await freePort()}`]
    await fleet.processes.spawnAll([{ name: 'p0', group: 'g0', flags }])
    daemon = fleet.daemons[0]!
    const client = await fleet.client()
    await client.injectUpgrade(await fleet.pack('', join(FIXTURES, 'v1')))
    await until('the object serves', async () => allAt(await client.status(), 'IntSet', 1, 1))
    await fleet.processes.stop(daemon, 'SIGTERM')
  })

  it('loads its listeners before libp2p, and still announces its addresses', async () => {
    const file = join(fleet.directory, 'loaded')
    await fleet.processes.restart(daemon, { LOADED: file, NODE_OPTIONS: `--import=${COUNTING}` })
    const client = await fleet.client(daemon.addresses)
    await until('the object serves', async () => allAt(await client.status(), 'IntSet', 1, 1))
    assert.deepEqual((await client.status()).peers[0]?.addresses, daemon.addresses)
    await fleet.processes.stop(daemon, 'SIGTERM')
    const loaded = JSON.parse(readFileSync(file, 'utf8')) as string[]
    const gateway = loaded.findIndex((url) => url.includes('.libraries/fastify-'))
    assert.ok(gateway > 0)
    assert.deepEqual(
      loaded.slice(0, gateway).filter((url) => /\.libraries\/libp2p-|multiaddr|noise|gossipsub/.test(url)),
      []
    )
  })

  it('reuses its compiled code, and replaces that code if it is damaged', async () => {
    const environment = { NODE_COMPILE_CACHE: join(fleet.directory, 'own-cache') }
    const compiledAfterStart = async (): Promise<[file: string, bytes: Buffer]> => {
      await fleet.processes.restart(daemon, environment)
      // The peer saves the code before it responds to its first client.
      await (await fleet.client(daemon.addresses)).status()
      await fleet.processes.stop(daemon, 'SIGTERM')
      const file = globSync(join(environment.NODE_COMPILE_CACHE, '*/daemon'))[0]!
      return [file, readFileSync(file)]
    }
    const [file, first] = await compiledAfterStart()
    const { mtimeMs } = statSync(file)
    await compiledAfterStart()
    assert.equal(statSync(file).mtimeMs, mtimeMs)
    const damaged = Buffer.from(first).fill(0xff, first.length >> 1)
    writeFileSync(file, damaged)
    assert.ok(!(await compiledAfterStart())[1].equals(damaged))
  })

  it('exits without starting the object if its port is taken', async () => {
    const before = countStarts()
    await using taken = createServer().listen(Number(daemon.addresses[0]!.split('/')[4]), '127.0.0.1')
    await once(taken, 'listening')
    const [command, ...args] = daemon.process.spawnargs
    const [code] = await once(spawn(command!, args, { stdio: 'ignore' }), 'exit')
    assert.notEqual(code, 0)
    assert.equal(countStarts(), before)
  })

  it('shuts down cleanly if it gets SIGTERM before its network is open', async () => {
    const [command, ...args] = daemon.process.spawnargs
    const child = spawn(command!, args, { stdio: ['ignore', 'ignore', 'pipe'] })
    createInterface({ input: child.stderr }).on('line', (line) => {
      if (line.includes('local programs can connect')) child.kill('SIGTERM')
    })
    assert.deepEqual(await once(child, 'exit'), [0, null])
  })
})
