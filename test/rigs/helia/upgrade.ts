/**
 * Takes `examples/mail` through its incompatible upgrade on two Helia nodes and a daemon. Only Helia's bootstrap list names the daemon,
 * and the nodes learn of each other from the fleet. In a private fleet they listen only for WebSockets.
 */
import assert from 'node:assert/strict'
import { cpSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { Daemons } from '../../harness/daemons.ts'
import { until } from '../../harness/fleet.ts'
import { Worker } from '../../harness/worker.ts'
import type { HeliaNode } from './project/node-api.ts'
import { PROJECT, packExample, run, upstart } from './project.ts'
import { type Remote, Traffic } from './traffic.ts'

const DAEMON = join(PROJECT, 'node_modules/upstart-peer/node/bin/upstart-peer.js')
/** The default canary would take minutes. */
const SHORT_CANARY = "schedule: { when: canary({ count: 1, soak: '10s' }), constraints: [] }"
/** The daemon closes a connection that it considers unused after 45 s, so a node that did the same would be noticed. */
const TRANSFER_SECONDS = 75
const BOUND_MS = 240_000

async function createFleet(isPrivate: boolean): Promise<string> {
  const directory = mkdtempSync(join(PROJECT, 'fleet-'))
  cpSync(join(PROJECT, 'mail'), join(directory, 'mail'), { recursive: true })
  const file = join(directory, 'mail/v2/upgrade.ts')
  const source = readFileSync(file, 'utf8').replace('{ defineUpgrade }', '{ canary, defineUpgrade }')
  writeFileSync(file, source.replaceAll(".ts' }", `.ts', ${SHORT_CANARY} }`))
  await packExample(directory, 'mail', isPrivate)
  return directory
}

async function admit(directory: string, name: string, peer: string, role: string): Promise<string> {
  await upstart(directory, `admit ${peer} --label role=${role} --root root.json --sign me -o ${name}.ticket`)
  return join(directory, `${name}.ticket`)
}

async function startPeers(directory: string, isPrivate: boolean, stack: AsyncDisposableStack) {
  const root = join(directory, 'root.json')
  const daemons = stack.adopt(new Daemons(directory, root), async (all) => {
    await all.end('SIGTERM')
    await all.saveLogs()
  })
  const flags = ['--name', 'daemon', '--label', 'role=store']
  if (isPrivate) {
    const peer = await run(process.execPath, [DAEMON, '--data', 'daemon', '--root', root, '--peer-id'], directory)
    flags.push('--ticket', await admit(directory, 'daemon', peer.trim(), 'store'))
  }
  const daemon = await daemons.spawn({ name: 'daemon', group: 'g0', program: DAEMON, flags })
  const startNode = async (role: string): Promise<Worker<HeliaNode>> => {
    const worker = new Worker<HeliaNode>(pathToFileURL(join(PROJECT, 'helia-node.ts')))
    const { call } = stack.adopt(worker, (one) => one.end())
    const ticket = isPrivate ? await admit(directory, role, await call.readId(), role) : null
    await call.start({
      listen: `/ip4/127.0.0.1/tcp/0${isPrivate ? '/ws' : ''}`,
      daemon: daemon.addresses[0]!,
      settings: { data: join(directory, role), root, name: role, labels: { role }, ticket }
    })
    return worker
  }
  const [{ call: relay }, { call: store }] = await Promise.all([startNode('relay'), startNode('store')])
  return { relay, store }
}

/** Whether a node knows that the relay and both stores serve a version. */
async function allRun(node: Remote, version: number): Promise<boolean> {
  const services = Object.values(await node.versionVectors()).flatMap((vector) => Object.values(vector))
  return services.filter((one) => one.serving && one.version === version).length === 3
}

export async function upgradeMail(isPrivate: boolean): Promise<string> {
  await using stack = new AsyncDisposableStack()
  const directory = await createFleet(isPrivate)
  const { relay, store } = await startPeers(directory, isPrivate, stack)
  const explain = () => relay.versionVectors()
  await relay.inject(join(directory, 'v1.upgrade'))
  await until('all run version 1', async () => (await allRun(relay, 1)) && allRun(store, 1), BOUND_MS, explain)
  const storeId = await store.readId()
  await until('the nodes are connected', async () => (await relay.listConnections(storeId)).length > 0, BOUND_MS)
  const connections = await relay.listConnections(storeId)
  for (const { address } of connections) assert.equal(/\/ws(\/|$)/.test(address), isPrivate, address)

  const traffic = stack.adopt(new Traffic([relay, store], ['daemon', 'store']), (one) => one.stop())
  const untilUnderLoad = (what: string, condition: () => boolean | Promise<boolean>): Promise<void> => {
    const check = async (): Promise<boolean> => {
      assert.deepEqual([...traffic.failures, ...(await relay.listFailures()), ...(await store.listFailures())], [])
      return await condition()
    }
    return until(what, check, BOUND_MS, explain)
  }
  await untilUnderLoad('version 1 has been under load', () => traffic.seconds > 10)
  const injectedAt = traffic.seconds
  await store.inject(join(directory, 'v2.upgrade'))
  traffic.versions = [1, 2]
  await untilUnderLoad('all run version 2', () => allRun(relay, 2))
  const upgradedAt = traffic.seconds
  const endsAt = Math.max(TRANSFER_SECONDS, upgradedAt + 10)
  await untilUnderLoad('the transfer has lasted', () => traffic.seconds > endsAt)
  await traffic.stop()
  assert.deepEqual(traffic.failures, [])
  const remaining = (await relay.listConnections(storeId)).map(({ id }) => id)
  for (const { id, address } of connections) assert.ok(remaining.includes(id), `${address} was closed`)

  const { calls, longestCallMs, transferredBytes, longestBlockMs, seconds } = traffic
  return (
    `the upgrade took ${(upgradedAt - injectedAt).toFixed(0)} s. None of ${calls} calls failed, and the longest took ` +
    `${longestCallMs.toFixed(0)} ms. Bitswap transferred ${(transferredBytes / 2 ** 20).toFixed(0)} MiB over ` +
    `${isPrivate ? 'WebSockets' : 'TCP'} in ${seconds.toFixed(0)} s, and the slowest block took ${longestBlockMs.toFixed(0)} ms.`
  )
}
