/**
 * Checks that a mutator which is not idempotent never runs twice for one call (SPEC N14). Callers use every entrance, and each call
 * has a token of its own. The class notes each run in a file, which no rollback takes back.
 */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { promisify } from 'node:util'
import { type Client, createClient } from '../../../node/client.ts'
import type { Generator } from '../../../src/prng.ts'
import type { Daemon, LiveFleet } from '../../harness/fleet.ts'
import { planOf, writeClients } from '../../node/authoring/types/generated-clients.ts'
import { runUpstart } from '../../node/cli/run-upstart.ts'

/** A call lasts so long that nearly every fault meets one of each entrance. */
const WORK_MS = 1_500
const PAUSE_MS = 50
/** A wrong retry shows only if the call outlasts the restart of its peer. */
const TIMEOUT_MS = 90_000
const PYTHON_CALLS = 4

export const TILL = `import { appendFileSync, readFileSync } from 'node:fs'
export default class Till {
  static methods = { pay: { kind: 'mutator', concurrent: true }, pass: { kind: 'mutator', concurrent: true }, runs: 'observer' }
  static calls = { Till: 1 }
  constructor(context) { this.context = context; this.file = context.directory + '/runs' }
  start() { appendFileSync(this.file, '') }
  async pay(token) {
    appendFileSync(this.file, '<' + token + '>')
    await new Promise((resolve) => setTimeout(resolve, ${WORK_MS}))
  }
  pass(token, peer) { return this.context.object('Till', { to: { peer }, id: token, timeoutMs: ${TIMEOUT_MS} }).pay(token) }
  runs() { return readFileSync(this.file, 'utf8').match(/<[^<>]*>/g) ?? [] }
}`

export interface OnceReport {
  /** The tokens of the calls that have run more than once. Each begins with its entrance. */
  twice: string[]
  /** The number of calls that have failed after they began to run, by entrance. An entrance without any has shown nothing. */
  cut: Record<string, number>
}

/** The peer that a caller contacts, and the one whose object it calls. */
interface Way {
  gateway: string
  via: string
  peer: string
}

/** Makes one or more calls. Resolves with the tokens of those that have failed. */
type Entrance = (token: string, way: Way) => Promise<string[]>

const ifFailed = (token: string, call: Promise<unknown>): Promise<string[]> =>
  call.then(
    () => [],
    () => [token]
  )

async function openEntrances(fleet: LiveFleet, client: Client): Promise<Record<string, Entrance>> {
  const { directory } = fleet
  const { connectTill } = await writeClients(directory, planOf('Till', ['pay(token: string): void']))
  const till = (peer: string, id: string) => client.object('Till', 1, { to: { peer }, id, timeoutMs: TIMEOUT_MS })
  return {
    library: (token, { peer }) => ifFailed(token, till(peer, token).pay(token)),
    object: (token, { via, peer }) => ifFailed(token, till(via, token).pass(token, peer)),
    typescript: (token, { gateway, peer }) =>
      ifFailed(token, connectTill(gateway, { to: { peer }, timeoutMs: TIMEOUT_MS }).pay(token)),
    gateway: (token, { gateway, peer }) => {
      const headers = { 'upstart-call-id': token, 'upstart-peer': peer, 'upstart-deadline': String(TIMEOUT_MS) }
      const response = fetch(`${gateway}/call/Till/pay`, { method: 'POST', headers, body: JSON.stringify([token]) })
      return ifFailed(
        token,
        response.then(async (one) => assert.ok(one.ok, await one.text()))
      )
    },
    python: async (token, { gateway, peer }) => {
      const program = `from till import CallError, Till
for token in [f'${token}.{number}' for number in range(${PYTHON_CALLS})]:
    try: Till('${gateway}', timeout=${TIMEOUT_MS / 1000}, to={'peer': '${peer}'}).pay(token)
    except CallError: print(token)`
      const { stdout } = await promisify(execFile)('python3', ['-c', program], { cwd: directory })
      return stdout.split('\n').slice(0, -1)
    },
    command: async (token, { via, peer }) => {
      const address = fleet.daemons.find((one) => one.peer === via)!.addresses[0]!
      const words = ['call', 'Till', 'pay', token, '--at', '1', '--id', token, '--host', peer]
      const options = ['--timeout', `${TIMEOUT_MS}ms`, '--root', join(directory, 'root.json'), '--peer', address]
      const { code } = await runUpstart([...words, ...options], (root, peers) => createClient({ root, peers }))
      return code === 0 ? [] : [token]
    }
  }
}

/**
 * Starts the callers.
 * @param gateways the URL of each peer's gateway, by the peer's name
 * @returns a function that stops the callers and judges the law
 */
export async function startPaying(
  fleet: LiveFleet,
  gateways: ReadonlyMap<string, string>,
  random: Generator
): Promise<() => Promise<OnceReport>> {
  const client = await fleet.client(fleet.daemons.flatMap(({ addresses }) => addresses))
  const failed = new Set<string>()
  let isOver = false
  const keepCalling = async ([name, enter]: [string, Entrance], callee: Daemon): Promise<void> => {
    for (let number = 0; !isOver; number++) {
      const via = random.pick(fleet.daemons)
      const way = { gateway: gateways.get(via.name)!, via: via.peer, peer: callee.peer }
      for (const token of await enter(`${name}-${callee.name}-${number}`, way)) failed.add(token)
      await delay(PAUSE_MS)
    }
  }
  const entrances = Object.entries(await openEntrances(fleet, client))
  const callers = Promise.allSettled(entrances.flatMap((one) => fleet.daemons.map((to) => keepCalling(one, to))))
  return async () => {
    isOver = true
    for (const ended of await callers) if (ended.status === 'rejected') throw ended.reason
    const read = ({ peer }: { peer: string }): Promise<string[]> =>
      client.object('Till', 1, { to: { peer }, timeoutMs: TIMEOUT_MS }).runs()
    const runs = (await Promise.all(fleet.daemons.map(read))).flat().map((run) => run.slice(1, -1))
    const twice = [...Map.groupBy(runs, String)].filter(([, all]) => all.length > 1).map(([token]) => token)
    const countCut = (name: string): number =>
      runs.filter((token) => token.startsWith(name) && failed.has(token)).length
    return { twice, cut: Object.fromEntries(entrances.map(([name]) => [name, countCut(name)])) }
  }
}
