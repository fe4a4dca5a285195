/**
 * Checks that a mutator which is not idempotent never runs twice for one call (SPEC N14). Callers use every entrance, and each call
 * has a token of its own. The class notes each run in a file, which no rollback takes back.
 */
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
const TIMEOUT_MS = 10_000
const AUDIT_MS = 90_000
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
  pass(token, peer) { return this.context.object('Till', { to: { peer }, id: token }).pay(token) }
  runs() { return readFileSync(this.file, 'utf8').match(/<[^<>]*>/g) ?? [] }
}`

export interface OnceReport {
  /** The tokens of the calls that have run more than once. Each begins with its entrance. */
  twice: string[]
  /** The number of calls with an unknown outcome, by entrance. An entrance without any has shown nothing. */
  unknown: Record<string, number>
}

/** The peer that a caller contacts, and the one whose object it calls. */
interface Way {
  gateway: string
  via: string
  peer: string
}

/** Makes one or more calls. Resolves with the name of each error. */
type Entrance = (token: string, way: Way) => Promise<string[]>

const errorsOf = (call: Promise<unknown>): Promise<string[]> =>
  call.then(
    () => [],
    ({ name }: Error) => [name]
  )

async function openEntrances(fleet: LiveFleet, client: Client): Promise<Record<string, Entrance>> {
  const { directory } = fleet
  const { connectTill } = await writeClients(directory, planOf('Till', ['pay(token: string): void']))
  const till = (peer: string, id: string) => client.object('Till', 1, { to: { peer }, id, timeoutMs: TIMEOUT_MS })
  return {
    library: (token, { peer }) => errorsOf(till(peer, token).pay(token)),
    object: (token, { via, peer }) => errorsOf(till(via, token).pass(token, peer)),
    typescript: (token, { gateway, peer }) => errorsOf(connectTill(gateway, { to: { peer } }).pay(token)),
    gateway: async (token, { gateway, peer }) => {
      const headers = { 'upstart-call-id': token, 'upstart-peer': peer }
      const request = { method: 'POST', headers, body: JSON.stringify([token]) }
      const read = async (response: Response): Promise<string[]> => {
        const body = (await response.json()) as { title: string }
        return response.ok ? [] : [body.title]
      }
      return await fetch(`${gateway}/call/Till/pay`, request)
        .then(read)
        .catch(() => ['NoResponse'])
    },
    python: async (token, { gateway, peer }) => {
      const program = `from till import CallError, Till
for number in range(${PYTHON_CALLS}):
    try: Till('${gateway}', to={'peer': '${peer}'}).pay(f'${token}.{number}')
    except CallError as error: print(error.name)`
      const { stdout } = await promisify(execFile)('python3', ['-c', program], { cwd: directory })
      return stdout.split('\n')
    },
    command: async (token, { via, peer }) => {
      const address = fleet.daemons.find((one) => one.peer === via)!.addresses[0]!
      const words = ['call', 'Till', 'pay', token, '--at', '1', '--id', token, '--host', peer, '--json']
      const fleetWords = ['--root', join(directory, 'root.json'), '--peer', address]
      const { code, out } = await runUpstart([...words, ...fleetWords], (root, peers) => createClient({ root, peers }))
      return code === 0 ? [] : [JSON.parse(out).error.name]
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
  const unknown: Record<string, number> = {}
  let isOver = false
  const keepCalling = async ([name, enter]: [string, Entrance], callee: Daemon): Promise<void> => {
    unknown[name] = 0
    for (let number = 0; !isOver; number++) {
      const via = random.pick(fleet.daemons)
      const way = { gateway: gateways.get(via.name)!, via: via.peer, peer: callee.peer }
      const errors = await enter(`${name}-${callee.name}-${number}`, way)
      unknown[name] += errors.filter((error) => error === 'OutcomeUnknown').length
      await delay(PAUSE_MS)
    }
  }
  const entrances = Object.entries(await openEntrances(fleet, client))
  const callers = Promise.allSettled(entrances.flatMap((one) => fleet.daemons.map((to) => keepCalling(one, to))))
  return async () => {
    isOver = true
    for (const ended of await callers) if (ended.status === 'rejected') throw ended.reason
    const read = ({ peer }: { peer: string }): Promise<string[]> =>
      client.object('Till', 1, { to: { peer }, timeoutMs: AUDIT_MS }).runs()
    const runs = (await Promise.all(fleet.daemons.map(read))).flat()
    const twice = [...Map.groupBy(runs, String)].filter(([, all]) => all.length > 1)
    return { twice: twice.map(([token]) => token.slice(1, -1)), unknown }
  }
}
