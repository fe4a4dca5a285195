/** Repeatedly upgrades real peers under load while injecting faults. */
import { join } from 'node:path'
import { Generator } from '../../../src/prng.ts'
import { type Fault, Faults, type Happened, KILLS, smallDisks } from '../../harness/faults.ts'
import { LiveFleet } from '../../harness/fleet.ts'
import { freePort } from '../../harness/free-port.ts'
import { EMBEDDING_PROGRAM } from './embedded.ts'
import { type OnceReport, startPaying, TILL } from './once-law.ts'
import { groupsOfThree, UpgradeLoop } from './upgrade-loop.ts'

export interface ChaosInit {
  rounds: number
  versions: number
  seed: number
  peers: number
}

export interface ChaosReport extends OnceReport {
  faults: readonly Happened[]
  acknowledged: number
  /** The number of writes whose outcome was never determined. */
  inDoubt: number
  /** The number of calls that were retried with the same id. */
  repeated: number
  reads: number
  retries: number
  lost: string[]
  failures: [text: string, count: number][]
  /** False if this machine cannot mount file systems, in which case no full disks were tested. */
  hasDisks: boolean
}

/** The number of peers that can have a fault at the same time. */
const AT_ONCE = 2

export async function chaos(init: ChaosInit, say: (line: string) => void): Promise<ChaosReport> {
  const fleet = await LiveFleet.create()
  const peers = groupsOfThree(init.peers)
  const unmount = await smallDisks(peers.map(({ name }) => join(fleet.directory, name)))
  try {
    return await fleet.processes.guard(run(fleet, init, unmount !== undefined, say))
  } catch (error) {
    for (const warning of fleet.processes.warnings().slice(-30)) say(warning)
    throw error
  } finally {
    await fleet.processes.end()
    unmount?.()
    await fleet.close()
  }
}

async function run(
  fleet: LiveFleet,
  { rounds, versions, seed, peers }: ChaosInit,
  hasDisks: boolean,
  say: (line: string) => void
): Promise<ChaosReport> {
  const random = new Generator(seed)
  const daemons = groupsOfThree(peers)
  // The second peer of each group is a service of a libp2p node.
  for (const daemon of daemons.filter((_, index) => index % 3 === 1)) daemon.program = EMBEDDING_PROGRAM
  const gateways = new Map<string, string>()
  for (const daemon of daemons) {
    const place = `127.0.0.1:${await freePort()}`
    daemon.flags = ['--gateway', `Till@1=${place}`]
    gateways.set(daemon.name, `http://${place}`)
  }
  const loop = await UpgradeLoop.start(fleet, daemons, random.fork(), {
    workersForEachPeer: 4,
    pauseMs: 25
  })
  const { load } = loop
  let version = 1
  const kinds: Fault[] = [...KILLS, ...KILLS, 'stop', 'clock', ...(hasDisks ? (['disk'] as const) : [])]
  const faults = new Faults({
    ...{ daemons: fleet.processes, directory: fleet.directory, random, faults: kinds, say },
    recovered: ({ peer }) => load.answers({ peer }, Math.max(1, version - 1))
  })
  await loop.release(version, { Till: TILL })
  const stopPaying = await startPaying(fleet, gateways, new Generator(seed + 1))
  let once: OnceReport
  try {
    for (; version <= versions; version++) {
      if (version > 1) await loop.release(version)
      const until = Math.round((rounds * version) / versions)
      await faults.run(Math.min(AT_ONCE, peers), () => faults.happened.length >= until)
      await loop.reach(version)
      say(await loop.audit(version))
    }
  } finally {
    once = await stopPaying()
  }
  const { acknowledged, inDoubt, wrong } = load.ledger
  const { repeated, reads, failures } = load
  const found = { acknowledged, inDoubt, repeated, reads, retries: loop.retries, hasDisks }
  return { faults: faults.happened, ...found, ...once, lost: [...wrong.values()], failures: [...failures] }
}
