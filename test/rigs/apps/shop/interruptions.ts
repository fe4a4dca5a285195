/** The parts of the scenario in which the migrating host is killed or cut off. */
import { setTimeout as delay } from 'node:timers/promises'
import { checkExit, HOSTS, type Observation, type Shop, waitFor } from './shop.ts'
import type { Victim } from './victim.ts'

interface Moment {
  name: string
  /** The step at which the command waits for the fault. Without one, the fault comes as soon as the release is in the fleet. */
  gate?: 'begin' | 'end'
  /** Whether the operator runs the migration on another host, instead of bringing the victim back first. */
  movesRun?: true
}

const BEFORE: Moment = { name: 'before the run' }
const DURING: Moment = { name: 'during the run', gate: 'begin' }
const COMMITTED: Moment = { name: 'after the commit', gate: 'end' }

const TARGET = 'no second run without the operator, and a remedy that works'
const OPERATOR_MS = 15_000
const HOSTS_ARE_ABSENT = 6

type Fault = 'kill -9' | 'partition'

/** Returns the state of the newest release's run, as the first host knows it. */
const readRunState = async ({ fleet }: Shop): Promise<string | undefined> =>
  (await fleet.readStatus()).log.at(-1)!.migrateOnce?.state

/** Deploys a release with a migration, and lets the fault happen. `deploy` keeps waiting for as long as the victim is out of reach. */
async function deployWithFault(shop: Shop, victim: Victim, fault: Fault, { gate }: Moment) {
  const { database } = shop
  const previous = await shop.readNewestVersion()
  const release = shop.change({ migration: 'add a column' }, '3s')
  // Even the earliest fault must not come after the run.
  await database.query(`INSERT INTO gates VALUES ('${gate ?? 'begin'}')`)
  const deployed = shop.deploy('--migrate-on', victim.name)
  const hasArrived = async (): Promise<boolean> =>
    gate === undefined
      ? (await shop.readNewestVersion()) !== previous
      : (await shop.listSteps(release, gate)).length > 0
  await waitFor('the moment of the fault', hasArrived)
  await (fault === 'partition' ? victim.cut() : victim.kill())
  const runsAtFault = await shop.countRuns(release)
  await database.query('DELETE FROM gates')
  const isNoticed = async () =>
    (await shop.fleet.readStatus()).fleetProblems!.some(({ kind }) => kind === 'migration-unknown')
  await waitFor('the fleet reports the unknown run', isNoticed, 2_000)
  // The other hosts must not take over, however long the operator needs.
  await delay(OPERATOR_MS)
  return { release, runsAtFault, deployed }
}

/** Takes one of the two remedies, and returns the command with which it has ordered a run, if any. */
async function applyRemedy(shop: Shop, victim: Victim, release: string, { movesRun }: Moment) {
  const version = await shop.readNewestVersion()
  if (!movesRun) {
    await victim.restore()
    const isSettled = async () => ['unknown', 'succeeded'].includes((await readRunState(shop)) ?? '')
    await waitFor('the outcome of the run is settled', isSettled, 2_000)
  }
  const runsUnordered = await shop.countRuns(release)
  if ((await readRunState(shop)) === 'succeeded') return { runsUnordered, order: undefined }
  const order = ['migrate-again', version]
  const { output } = await shop.fleet.attempt('status')
  if (!output.includes(`upstart ${order.join(' ')}`)) throw new Error('"status" does not offer the remedy')
  // The remedy asks the operator to check this first.
  await waitFor('no migration is running', async () => !(await shop.isMigrating()))
  await shop.fleet.run(...order)
  if (movesRun) {
    await waitFor('the other hosts go on', async () => (await shop.listReleases())[0] === release)
    await victim.restore()
  }
  return { runsUnordered, order: order.join(' ') }
}

async function interrupt(shop: Shop, victim: Victim, fault: Fault, moment: Moment): Promise<Observation> {
  const began = Date.now()
  const { release, runsAtFault, deployed } = await deployWithFault(shop, victim, fault, moment)
  const { runsUnordered, order } = await applyRemedy(shop, victim, release, moment)
  await shop.awaitRelease(release)
  checkExit(await shop.fleet.attempt('wait', await shop.readNewestVersion(), '--for', '5m'), 0)
  const runs = await shop.countRuns(release)
  // A host that is cut off completes its run, and may start the release before the operator has ordered another run.
  const succeededAt = (await shop.listSteps(release, 'end')).at(fault === 'partition' ? 0 : -1)!
  const early = shop.customers.since(began).filter((one) => one.release === release && one.at < succeededAt).length
  const { lost } = await shop.countLost()
  const { code, output } = await deployed
  const isOffered = output.includes('upstart migrate-again')
  const isCounted = runsUnordered <= 1 && runs === runsUnordered + Number(order !== undefined)
  const counts = `runs: ${runsAtFault} at the fault, ${runsUnordered} without an order, ${runs} in all`
  const remedy = order === undefined ? 'bringing the host back' : `"${order}"`
  return {
    subject: `${fault} ${moment.name}`,
    target: TARGET,
    observed: `deploy offered ${isOffered ? 'the' : 'NO'} remedy, and exited with ${code}; ${counts}; ${remedy} worked; ${early} responses before the success; ${lost} writes lost`,
    isMet: isOffered && isCounted && early + lost === 0
  }
}

/** The other hosts know of the success, so they need neither the victim nor the operator. */
async function killAfterSuccess(shop: Shop, victim: Victim): Promise<Observation> {
  // The slow start keeps the roll-out from ending before the fault.
  const release = shop.change({ migration: 'add a column', startSeconds: 5 }, '3s')
  const deployed = shop.deploy('--migrate-on', victim.name)
  await waitFor('the run ends', async () => (await shop.listSteps(release, 'end')).length > 0)
  await waitFor('the success is recorded', async () => (await readRunState(shop)) === 'succeeded')
  await victim.kill()
  const countUpgraded = async () => (await shop.listReleases()).filter((one) => one === release).length
  const upgradedAtFault = await countUpgraded()
  const { code } = await deployed
  const upgraded = await countUpgraded()
  await victim.restore()
  await shop.awaitRelease(release)
  const runs = await shop.countRuns(release)
  const { lost } = await shop.countLost()
  return {
    subject: 'kill -9 after the recorded success',
    target: TARGET,
    observed: `deploy exited with ${code}; other hosts with the release: ${upgradedAtFault} at the fault, ${upgraded} then; runs: ${runs} in all; bringing the host back worked; ${lost} writes lost`,
    isMet: code === HOSTS_ARE_ABSENT && upgraded === HOSTS.length - 1 && runs === 1 && lost === 0
  }
}

export async function* killMigratingHost(shop: Shop, victim: Victim): AsyncGenerator<Observation> {
  for (const moment of [BEFORE, { ...DURING, movesRun: true } as const, COMMITTED])
    yield await interrupt(shop, victim, 'kill -9', moment)
  yield await killAfterSuccess(shop, victim)
}

export async function* cutOffMigratingHost(shop: Shop, victim: Victim): AsyncGenerator<Observation> {
  await victim.prepareCut()
  for (const moment of [BEFORE, DURING, { ...COMMITTED, movesRun: true } as const])
    yield await interrupt(shop, victim, 'partition', moment)
}
