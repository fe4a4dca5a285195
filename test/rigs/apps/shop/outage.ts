/** The part of the scenario in which the database is down for two minutes, once during a roll-out and once after it. */
import { setTimeout as delay } from 'node:timers/promises'
import type { Status } from '../../../../node/peer/status/report/status.ts'
import { checkExit, HOSTS, type Observation, type Shop, waitFor } from './shop.ts'

const OUTAGE_MS = 120_000
const MAX_RECOVERY_MS = 60_000
const GOOD_REQUESTS = 20
/** Each host then gets about one request in a second. Heavy traffic would end an alarm by its numbers alone. */
const QUIET_PAUSE_MS = 1_500
const POLL_MS = 5_000
const TARGET =
  'no web process restarts, nothing is rolled back or rolled on; status names the database, and is calm again by itself'

const listAlarms = ({ fleetProblems = [] }: Status) => fleetProblems.filter(({ severity }) => severity === 'bad')
const hasFailingRequests = ({ peers }: Status): boolean => peers.some(({ traffic }) => traffic?.['Shop']?.fault)

function awaitGoodRequests(shop: Shop, release: string, hosts = 1): Promise<void> {
  const began = Date.now()
  const count = (): number =>
    shop.customers.since(began).filter((one) => one.release === release && !one.failure).length
  return waitFor(`${release} has served well`, () => count() >= hosts * GOOD_REQUESTS)
}

async function observeOutage(shop: Shop, subject: string): Promise<Observation> {
  const { database, fleet } = shop
  const releases = await shop.listReleases()
  const began = Date.now()
  await database.stop()
  await delay(OUTAGE_MS)
  const said = (await fleet.attempt('status')).output.replaceAll(/\s+/g, ' ')
  const isHeld = (await shop.listReleases()).join() === releases.join()
  const processes = new Set(shop.customers.since(began).flatMap(({ process }) => process ?? [])).size
  await database.resume()
  const resumed = Date.now()
  await waitFor('no host reports failing requests', async () => !hasFailingRequests(await fleet.readStatus()), POLL_MS)
  const requestsMs = Date.now() - resumed
  // The worker exits without its database, and has to run for a minute before it counts as sound.
  await waitFor('the status is calm', async () => listAlarms(await fleet.readStatus()).length === 0, POLL_MS)
  const calmMs = Date.now() - resumed
  const namesCause = said.includes('OperationalError') && said.includes('such as a database')
  const isExplained = namesCause && !/has a fault|new schema/.test(said)
  return {
    subject,
    target: TARGET,
    observed: [
      `${processes} web processes on ${HOSTS.length} hosts, which ${isHeld ? 'kept' : 'CHANGED'} their releases`,
      `status ${isExplained ? 'named' : 'DID NOT NAME'} the cause`,
      `the alarm about requests ended after ${Math.round(requestsMs / 1000)} s, and that about workers after ${Math.round(calmMs / 1000)} s`
    ].join('; '),
    isMet: [processes === HOSTS.length, isHeld, isExplained, requestsMs <= MAX_RECOVERY_MS].every(Boolean)
  }
}

export async function* loseDatabase(shop: Shop): AsyncGenerator<Observation> {
  const { pauseMs } = shop.customers
  shop.customers.pauseMs = QUIET_PAUSE_MS
  const release = shop.change({ migration: 'add a column' })
  const broken = (await shop.fleet.readStatus()).migrationRuns?.broken['Shop']
  const deployed = shop.deploy('--undo-on-failure')
  await awaitGoodRequests(shop, release)
  yield await observeOutage(shop, 'no database during a roll-out')
  const exit = await deployed
  checkExit(exit, 5)
  if (exit.output.includes('fail on the new schema')) throw new Error('deploy has blamed the migration for the outage')
  await shop.awaitRelease(release)
  if ((await shop.fleet.readStatus()).migrationRuns?.broken['Shop'] !== broken)
    throw new Error('the outage was taken for a failure of the old code on the new schema')
  await awaitGoodRequests(shop, release, HOSTS.length)
  yield await observeOutage(shop, 'no database after a roll-out')
  shop.customers.pauseMs = pauseMs
  const { lost } = await shop.countLost()
  if (lost > 0) throw new Error(`${lost} acknowledged orders were lost`)
}
