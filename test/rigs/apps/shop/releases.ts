/** The parts of the scenario in which all hosts are well, and the releases are sound or faulty. */
import { setTimeout as delay } from 'node:timers/promises'
import { listFailed, type Visit } from './customers.ts'
import { checkExit, type Observation, type Shop } from './shop.ts'

const RELEASES = 10
const SHORT_SOAK = '3s'
const BASELINE_MS = 30_000
/** The old version finishes its requests within this time. */
const SETTLE_MS = 3_000
const MAX_DELAY_MS = 500
const MAX_REPORT_MS = 15_000

const formatSeconds = (ms: number): string => `${(ms / 1000).toFixed(2)} s`
const findSlowest = (visits: readonly Visit[]): number => Math.max(...visits.map(({ ms }) => ms))

function describeFailed(visits: readonly Visit[]): string {
  const failed = listFailed(visits)
  return `${failed.length} of ${visits.length} requests failed${failed.length === 0 ? '' : ` (${failed[0]!.failure})`}`
}

export async function* releaseTenTimes(shop: Shop): AsyncGenerator<Observation> {
  const began = Date.now()
  const releases: string[] = []
  for (let number = 1; number <= RELEASES; number++) {
    const release = shop.change(number % 2 === 0 ? { migration: 'add a column' } : {}, SHORT_SOAK)
    checkExit(await shop.deploy(), 0)
    await shop.awaitRelease(release)
    releases.push(release)
  }
  await shop.fleet.run('undo')
  await shop.awaitRelease(releases.at(-2)!)
  const visits = shop.customers.since(began)
  const { lost, acknowledged } = await shop.countLost()
  const runs = await Promise.all(releases.map((one) => shop.countRuns(one)))
  yield {
    subject: 'ten releases, five migrations, a rollback',
    target: 'one command each; no failed request, no lost write; each migration runs once',
    observed: `one command each; ${describeFailed(visits)}; ${lost} of ${acknowledged} writes lost; runs per release: ${runs.join(' ')}`,
    isMet: listFailed(visits).length + lost === 0 && runs.every((count) => count === 1)
  }
}

export async function* releaseSlowStart(shop: Shop): AsyncGenerator<Observation> {
  const quietSince = Date.now()
  await delay(BASELINE_MS)
  const usualMs = findSlowest(shop.customers.since(quietSince))
  const release = shop.change({ startSeconds: 5 }, SHORT_SOAK)
  const began = Date.now()
  // The build would normally run on another machine than the hosts.
  checkExit(await shop.fleet.attemptUnder(['nice'], 'deploy', '--for', '10m'), 0)
  await shop.awaitRelease(release)
  const visits = shop.customers.since(began)
  const slowestMs = findSlowest(visits)
  yield {
    subject: 'a start that takes five seconds',
    target: 'the slowest request takes at most 0.5 s more than without a release',
    observed: `${formatSeconds(slowestMs)} with the release, ${formatSeconds(usualMs)} without; ${describeFailed(visits)}`,
    isMet: slowestMs - usualMs <= MAX_DELAY_MS && listFailed(visits).length === 0
  }
}

export async function* releaseBrokenPages(shop: Shop): AsyncGenerator<Observation> {
  const began = Date.now()
  const release = shop.change({ isBroken: true })
  const { code } = await shop.deploy('--undo-on-failure')
  const afterwards = await shop.listReleases()
  const isUndone = afterwards.every((one) => one === shop.release)
  await shop.awaitRelease(shop.release)
  const broken = shop.customers.since(began).filter((one) => one.release === release)
  const hosts = new Set(broken.map(({ host }) => host)).size
  const lastedMs = (broken.at(-1)?.at ?? 0) - (broken[0]?.at ?? 0)
  yield {
    subject: 'a release that fails on every page',
    target: 'only the canary serves it, and --undo-on-failure ends that',
    observed: `${hosts} of 3 hosts served it, for ${formatSeconds(lastedMs)}; deploy exited with ${code} ${isUndone ? 'after' : 'BEFORE'} the rollback`,
    isMet: hosts === 1 && isUndone && code !== 0
  }
}

export async function* renameColumn(shop: Shop): AsyncGenerator<Observation> {
  const began = Date.now()
  const release = shop.change({ migration: 'rename a column' })
  const { code, output } = await shop.deploy()
  const reportedAt = Date.now()
  const [first] = listFailed(shop.customers.since(began))
  if (first === undefined) throw new Error('no request to the old code has failed')
  const version = await shop.readNewestVersion()
  const outputs = [output, (await shop.fleet.attempt('status')).output]
  const isReported = outputs.every((one) => one.includes('old code fail') && one.includes(`upstart hasten ${version}`))
  if (!isReported) throw new Error(`the failures of the old code were not reported, and deploy exited with ${code}`)
  if ((await shop.fleet.attempt('undo')).code === 0)
    throw new Error('"undo" has returned to the failing code without --force')
  await shop.fleet.run('hasten', version)
  await shop.awaitRelease(release)
  await delay(SETTLE_MS)
  const settledAt = Date.now()
  await delay(SETTLE_MS)
  const later = shop.customers.since(settledAt)
  yield {
    subject: 'a migration that renames a column in use',
    target: 'the failures of the old code are reported within 15 s',
    observed: `deploy reported them ${formatSeconds(reportedAt - first.at)} after the first one; after "hasten", ${describeFailed(later)}`,
    isMet: reportedAt - first.at <= MAX_REPORT_MS && listFailed(later).length === 0
  }
}
