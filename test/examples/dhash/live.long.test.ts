/** Takes the hash table through both upgrades and a rollback on six real peers, under an audit. Each test depends on those before it. */
import assert from 'node:assert/strict'
import { cpSync, mkdtempSync, readFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { listSuccessors } from '../../../examples/dhash/ring.ts'
import { FleetContext, peerOfHost } from '../../../node/cli/context/context-file.ts'
import { LocalPeer } from '../../../node/cli/practice/local-peer.ts'
import { type Client, createClient, type ObjectStatus } from '../../../node/index.ts'
import { listOtherHolders } from '../../../node/peer/status/report/code-holders.ts'
import { Generator } from '../../../src/prng.ts'
import { until } from '../../harness/fleet.ts'
import { removeDirectory } from '../../harness/removal.ts'
import { inProcess } from '../../node/cli/in-process.ts'
import { type Api, Audit } from './audit.ts'
import { listOverlaps, readStops } from './stops.ts'

const BOUND_MS = 600_000
const CALL_MS = 60_000
const PAUSE_MS = 1_000

/** A running peer, with a client that is connected only to that peer and keeps calling it. */
interface Audited {
  peer: string
  client: Client
  stopping: AbortController
  load?: Promise<void>
}

describe('examples/dhash on six peers', function () {
  this.timeout(2 * BOUND_MS)
  this.bail(true)
  let directory: string
  /** The names of the peers, in the order of the ring. */
  let ring: [string, string, string, string, string, string]
  const versions: Api[] = [1]
  const running = new Map<string, Audited>()
  const generator = new Generator(1)
  const audit = new Audit((name, version, method, argument) => {
    const { client, peer } = running.get(name)!
    return client.call({ class: 'DHash', version, method, args: [argument], to: { peer }, timeoutMs: CALL_MS })
  })

  const pick = <Item>(items: readonly Item[]): Item => items[Math.floor(generator.fraction() * items.length)]!
  const readHosts = async () => (await FleetContext.read(join(directory, 'upstart-fleet.yaml'))).hosts
  const findHost = async (name: string) => (await readHosts()).find((one) => one.name === name)!
  const readObject = async (name: string): Promise<ObjectStatus> =>
    (await running.get(name)!.client.status()).objects['DHash']!

  async function upstart(line: string, expected = [0]): Promise<void> {
    const { code, out, error } = await inProcess(directory, line.split(' '), 'upstart')
    assert(expected.includes(code), `upstart ${line} exits with ${code}: ${error}${out}`)
  }

  async function keepCalling(name: string, signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      await audit.write(name, pick(versions))
      await audit.read(name, pick(versions), pick([...audit.blocks.keys()]))
      await delay(PAUSE_MS)
    }
  }

  async function startAudit(name: string): Promise<void> {
    const host = await findHost(name)
    const credentials = { ticket: join(directory, 'audit.ticket'), key: join(directory, 'audit') }
    const client = await createClient({
      root: join(directory, '.upstart/root.json'),
      peers: [host.address],
      credentials
    })
    const audited: Audited = { peer: peerOfHost(host), client, stopping: new AbortController() }
    running.set(name, audited)
    audited.load = keepCalling(name, audited.stopping.signal)
  }

  async function stopLoad({ stopping, load }: Audited): Promise<void> {
    stopping.abort()
    await load
  }

  async function stopAudit(name: string): Promise<void> {
    await stopLoad(running.get(name)!)
    await running.get(name)!.client.close()
    running.delete(name)
  }

  /** The other peers are still calling the peer when it dies. */
  async function kill(name: string): Promise<void> {
    await stopAudit(name)
    const data = join(directory, '.upstart', name)
    process.kill(JSON.parse(readFileSync(`${data}.process`, 'utf8')).pid, 'SIGKILL')
    await until(`${name} has exited`, async () => !(await new LocalPeer(data).isRunning()))
  }

  async function start(name: string): Promise<void> {
    await upstart(`fleet start ${name}`)
    await startAudit(name)
  }

  async function untilObject(name: string, what: string, holds: (object: ObjectStatus) => boolean): Promise<void> {
    const explain = () => Promise.all([...running.keys()].map(async (one) => [one, await readObject(one)]))
    await until(
      `${name} ${what}`,
      async () => holds(await readObject(name)) || delay(PAUSE_MS, false),
      BOUND_MS,
      explain
    )
  }

  /** Waits until the running peers serve a version, and then uses every API at each of them. */
  async function expectVersion(version: number): Promise<void> {
    for (const name of running.keys()) {
      await untilObject(name, `serves version ${version}`, (one) => one.version === version && one.serving)
      for (const api of versions) {
        await audit.write(name, api)
        await audit.read(name, api, pick([...audit.blocks.keys()]))
      }
    }
    assert.deepEqual(audit.findings, [])
  }

  /** Returns as soon as the fleet has the version, when `deploy` exits because the roll-out waits or its time is over. */
  async function deploy(version: Api, name: string): Promise<void> {
    await upstart(`deploy v${version} --effort short --for 1s --peer ${(await findHost(name)).address}`, [5, 6])
    versions.push(version)
  }

  before(async () => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-dhash-'))
    cpSync(join(import.meta.dirname, '../../../examples/dhash'), directory, { recursive: true })
    await upstart('fleet new ring --local 6')
    await upstart('deploy v1')
    await upstart('keygen audit')
    await upstart('admit audit.pub --operator -o audit.ticket')
    const members = (await readHosts()).map((host) => ({ name: host.name, peer: peerOfHost(host) }))
    ring = listSuccessors(members, '').map(({ name }) => name) as typeof ring
    for (const name of ring) await startAudit(name)
    await until(
      'the table has blocks',
      () => audit.blocks.size >= 60,
      BOUND_MS,
      () => audit.findings[0]
    )
  })
  after(async () => {
    await Promise.all([...running.keys()].map(stopAudit))
    await upstart('fleet stop')
    removeDirectory(directory)
  })

  it('upgrades while one peer is off, although the peer that got the upgrade is killed', async () => {
    await stopAudit(ring[0])
    await upstart(`fleet stop ${ring[0]}`)
    // The pause ensures that the whole roll-out takes place after the kill, however fast the machine is.
    await upstart('pause')
    await deploy(2, ring[3])
    const hasCopy = async (): Promise<boolean> => {
      const status = await running.get(ring[3])!.client.status()
      return listOtherHolders(status, status.log.at(-1)!).length > 0
    }
    await until('a second peer has the code', hasCopy, BOUND_MS)
    await kill(ring[3])
    await upstart('resume')
    await expectVersion(2)
    await start(ring[3])
    await expectVersion(2)
  })

  it('does not stop the last replica for the second upgrade, and goes on when another one returns', async () => {
    await kill(ring[1])
    const last = [ring[2], ring[5]]
    for (const name of last) {
      const countMissed = async () =>
        (await running.get(name)!.client.status()).peers.filter(({ missed }) => missed).length
      await until(`${name} misses both peers`, async () => (await countMissed()) === 2, BOUND_MS)
    }
    await deploy(3, ring[4])
    for (const name of last) {
      await untilObject(name, 'has decided', ({ reason, version }) => version === 3 || reason.includes('last replica'))
      assert.equal((await readObject(name)).version, 2)
    }
    await start(ring[1])
    await expectVersion(3)
  })

  it('serves every version at the peer that has missed both upgrades, while it catches up', async () => {
    await start(ring[0])
    await expectVersion(3)
  })

  it('rolls back, and keeps serving the clients of the version that was undone', async () => {
    await upstart('undo')
    await expectVersion(4)
  })

  it('still has three intact replicas of every acknowledged block', async () => {
    await Promise.all([...running.values()].map(stopLoad))
    await audit.countReplicas(ring)
    assert.deepEqual(audit.findings, [])
    console.log(`      ${audit.blocks.size} blocks, ${audit.calls} calls`)
  })

  it('has never stopped two partners together, nor any two peers for the rollback, and no drain has cut a call', () => {
    const logs = ring.map((name) => new LocalPeer(join(directory, '.upstart', name)).log)
    const stops = readStops(logs).filter(({ version }) => version > 1)
    assert.equal(new Set(stops.map(({ position, version }) => `${position} ${version}`)).size, 3 * ring.length)
    for (const [one, other] of listOverlaps(stops)) {
      const areOpposite = other.position - one.position === ring.length / 2
      assert(areOpposite && Math.min(one.version, other.version) < 4, JSON.stringify([one, other]))
    }
    for (const log of logs) assert.doesNotMatch(readFileSync(log, 'utf8'), /exceeded the drain timeout/)
  })
})
