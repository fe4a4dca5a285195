/**
 * Creates the fixtures of two hosts with the fault of an adapter, kept releases, and a correction that names its first host. Each
 * directory in `programs/ferry/SERVICE` has the changes of one commit. Everything is stored in the directory `ferry`:
 *
 * - `a` and `b` are the data directories.
 * - Gate has counted one passenger on `b` in version 1. Version 2 runs on the canary `a`, and its future adapter has failed on `b`.
 * - Timetable has had four good releases, which are versions 3 to 6. The hosts keep the code of all of them.
 * - Booking has failed its smoke test on one host in version 8. The correction, version 9, names that host and awaits an approval.
 * - `answers.json` maps the names of commands to their `--json` output.
 */
import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { ApplicationHosts } from './application-hosts.ts'
import { createOpenFleet, FAR, type Place, removeCaches } from './programs.ts'

const SERVICES = ['Timetable', 'Booking'] as const
const SIGN = ['--sign', 'me', ...FAR]
/** The fault of an adapter needs ten failed calls (S68). */
const FAILED_CALLS = 12

export const FERRY_HOSTS = ['a', 'b'] as const
export const FERRY_VERSIONS = { failedAdapter: 2, oldestKept: 3, running: 6, faulty: 8, correction: 9 } as const

export type FerryHost = (typeof FERRY_HOSTS)[number]

export class Ferry extends ApplicationHosts<FerryHost, (typeof SERVICES)[number]> {
  constructor(place: Place, programs: string) {
    super(place, programs, SERVICES)
  }

  /** Starts or restarts a host, which joins the running ones. Its label `pier` is its name. */
  async start(name: FerryHost): Promise<void> {
    await this.launch(name, { release: this.place.release, environment: {} }, ['--label', `pier=${name}`])
  }

  /** Waits until every host reports this standing of a version. */
  async untilStanding(version: number, standing: string): Promise<void> {
    const holds = ({ log }: any): boolean => log[version - 1]?.standing === standing
    for (const name of FERRY_HOSTS) await this.untilStatus(name, `version ${version} is ${standing} on ${name}`, holds)
  }
}

async function failAdapter(ferry: Ferry, programs: string): Promise<void> {
  await ferry.run('pack', join(programs, 'v1'), '--no-check', ...SIGN)
  await ferry.run('inject', 'v1.upgrade')
  for (const name of FERRY_HOSTS) await ferry.untilStatus(name, 'Gate serves', ({ objects }) => objects.Gate?.serving)
  await ferry.runAt('b', 'call', 'Gate', 'arrive', '--at', '1', '--host', 'b')
  await ferry.run('pack', join(programs, 'v2'), '--parent', 'v1.upgrade', '--no-check', ...SIGN)
  await ferry.run('inject', 'v2.upgrade')
  await ferry.untilStatus('a', 'the canary has upgraded', ({ objects }) => objects.Gate.version === 2)
  for (let sent = 0; sent < FAILED_CALLS; sent++)
    await assert.rejects(ferry.runAt('b', 'call', 'Gate', 'board', '--at', '2', '--host', 'b'), /the adapter has a bug/)
  await ferry.untilStanding(FERRY_VERSIONS.failedAdapter, 'faulty')
}

async function keepReleases(ferry: Ferry): Promise<void> {
  for (const edition of ['first', 'second', 'third', 'fourth']) await ferry.ship('Timetable', edition, [...FERRY_HOSTS])
  await ferry.untilStanding(FERRY_VERSIONS.running, 'good')
}

async function signCorrection(ferry: Ferry): Promise<void> {
  await ferry.ship('Booking', 'first', [...FERRY_HOSTS])
  await ferry.untilStanding(FERRY_VERSIONS.faulty - 1, 'good')
  // The exit code depends on whether the smoke test fails before the time is over.
  // Any other failure is reported by the wait that follows.
  await ferry.run('deploy', ferry.commit('Booking', 'faulty'), '--sign', 'me', '--for', '1ms').catch(() => undefined)
  await ferry.untilStanding(FERRY_VERSIONS.faulty, 'faulty')
  await ferry.ship('Booking', 'corrected', [])
  const isWaiting = ({ objects }: any): boolean => objects.Booking.target === FERRY_VERSIONS.correction
  for (const name of FERRY_HOSTS) await ferry.untilStatus(name, `${name} awaits the approval`, isWaiting)
}

export async function storeFerry(parent: Place, programs: string): Promise<void> {
  const place = await createOpenFleet(parent, 'ferry')
  const ferry = new Ferry(place, programs)
  try {
    for (const name of FERRY_HOSTS) await ferry.start(name)
    await ferry.untilStatus('a', 'all know each other', ({ peers }) => peers.length === FERRY_HOSTS.length)
    await failAdapter(ferry, programs)
    await keepReleases(ferry)
    await signCorrection(ferry)
    const status = await ferry.run('status')
    const history = await ferry.run('history')
    writeFileSync(join(place.directory, 'answers.json'), JSON.stringify({ status, history }))
    assert.equal(status.log[FERRY_VERSIONS.correction - 1].firstHosts.length, 1)
    assert.ok(history.returnable.some(({ version }: any) => version === FERRY_VERSIONS.oldestKept))
  } finally {
    await ferry.close()
  }
  for (const name of FERRY_HOSTS) removeCaches(join(place.directory, name))
}
