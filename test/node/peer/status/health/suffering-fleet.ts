/** Plays the rows of `suffering-rows.ts` on three real peers. The rows share one fleet, but any row can run alone. */
import assert from 'node:assert/strict'
import { setTimeout as delay } from 'node:timers/promises'
import { trySandbox } from '../../../../../node/peer/processes/sandbox.ts'
import { isDerived, rowOf } from '../../../../../node/peer/status/problems/kinds.ts'
import type { Status } from '../../../../../node/peer/status/report/status.ts'
import { PATIENCE_MS, ShopHosts } from '../shop-hosts.ts'
import { assertAdvice, assertCommandsAreCalm, assertCommandsObject } from './suffering-checks.ts'
import { type Moment, observationsIn, withConclusions } from './suffering-recording.ts'
import { BOUND_MS, type Row, stopNuisances } from './suffering-rows.ts'

/** Calls are compared with at least 100 earlier ones. This is the next number that peers publish. */
const BASELINE_CALLS = 128

/**
 * Waits until the assertions about a changing fleet hold, and returns their result. The peers learn of a problem one after another, and
 * some problems, such as a crash loop, have several symptoms that take turns.
 */
export async function eventually<Result>(check: () => Result | Promise<Result>): Promise<Result> {
  for (const end = performance.now() + BOUND_MS; ; await delay(400))
    try {
      return await check()
    } catch (error) {
      if (!(error instanceof assert.AssertionError) || performance.now() > end) throw error
    }
}

/** Returns a healthy fleet that the tests of a suite share. The suite is skipped if this machine cannot run the fleet. */
export function shopOfSuite(): () => ShopHosts {
  let shop: ShopHosts | undefined
  before(async function () {
    if ((await trySandbox()).bwrap === null) this.skip() // lacks: bubblewrap
    shop = new ShopHosts()
    if (!(await shop.start())) this.skip() // lacks: the right to mount a small disk
    await awaitHealth(shop)
  })
  after(async () => {
    stopNuisances()
    await shop?.close()
  })
  return () => shop!
}

/** Waits until the clients and the commands agree that all is well. */
export async function awaitHealth(shop: ShopHosts): Promise<void> {
  await eventually(async () => {
    const { concerns, unobserved, headline, peers } = await shop.status()
    const served = peers.map(({ traffic }) => traffic?.['Shop']?.served ?? 0)
    const suffering = shop.hosts.map((one) => shop.suffering(one))
    const seen = JSON.stringify({ concerns, unobserved, headline, served, suffering })
    assert.ok(suffering.every((share) => share === 0) && served.every((calls) => calls >= BASELINE_CALLS), seen)
    assert.equal(headline?.state, 'done', seen)
    await assertCommandsAreCalm(shop)
  })
}

/** Starts the problem of a row, and waits until the commands object. Returns the printed advice. */
export async function beginRow(shop: ShopHosts, row: Row): Promise<string> {
  const host = shop.hosts[row.host]!
  if (row.needsCalm) await awaitHealth(shop)
  if (row.isImpatient) host.patienceMs = 2_000
  await row.begin(shop, host)
  await eventually(() => assert.ok(shop.suffering(host) > 0.5, `most clients do not suffer: ${host.outcomes}`))
  return await eventually(async () => {
    const concern = assertAdvice(await shop.status(), row)
    await assertCommandsObject(shop, row, concern)
    return concern.fix
  })
}

/** Follows the printed advice, and waits until the clients are well. Peers withdraw their alarms up to half a minute later. */
export async function endRow(shop: ShopHosts, row: Row, fix: string): Promise<void> {
  const host = shop.hosts[row.host]!
  host.patienceMs = PATIENCE_MS
  await row.follow(shop, host, row.advice.exec(fix)!.slice(1))
  await eventually(() => assert.equal(shop.suffering(host), 0, `clients still suffer: ${host.outcomes}`))
}

/**
 * Returns the conclusions that a replay must share with the peer. A replay cannot know when the peer first saw a problem. It reads
 * the problems of the peer's own host from the annex, which is rounded and may be one report interval behind.
 */
function comparable({ peer, health, unobserved, fleetProblems = [] }: Status): unknown {
  const shared = fleetProblems.filter(({ kind, subject }) => subject.peer !== peer || isDerived(rowOf(kind)))
  return JSON.parse(JSON.stringify({ health, unobserved, problems: shared.map(({ since, ...problem }) => problem) }))
}

/** Returns the observations of all peers. Asserts that a replay draws the same conclusions from them as the peers did. */
export async function observe(shop: ShopHosts): Promise<Moment> {
  const statuses = await Promise.all(shop.hosts.map((host) => shop.statusAt(host)))
  return statuses.map((status) => {
    if (status === null) return null
    const observed = observationsIn(status)
    assert.deepEqual(comparable(withConclusions(observed)), comparable(status))
    return observed
  })
}
