/** The parts that the long tests of the three examples of real servers have in common. The tests of a suite continue each other. */
import assert from 'node:assert/strict'
import type { ObjectRecord } from '../../../src/overlay/protocol/version-vector.ts'
import { adopt, assertNothingLost, findLeader, startWithoutPeers, untilWritten } from './operator.ts'
import { type Member, Site } from './site.ts'
import type { System } from './systems.ts'

/** Starts the system without peers, and a client that writes to all members until the suite is over. */
export function siteOfSuite(system: System): () => Site {
  let site: Site | undefined
  let hasFailed = false
  before(async function () {
    site = await Site.create(system)
    if (site === undefined) return this.skip() // lacks: root, namespaces, bubblewrap, or the programs of scripts/servers
    await startWithoutPeers(site)
    const addresses = site.members.map(({ address }) => address)
    await site.writer.call.start({
      protocol: system.example,
      addresses,
      intervalMs: system.example === 'postgres' ? 250 : 60,
      timeoutMs: 15_000
    })
    await untilWritten(site)
  })
  beforeEach(() => assert.ok(!hasFailed, 'the previous step has failed'))
  afterEach(function () {
    hasFailed = this.currentTest!.isFailed()
  })
  after(() => site?.close())
  return () => site!
}

export async function adoptUnderLoad(site: Site): Promise<void> {
  await adopt(site)
  await assertNothingLost(site)
}

/** Lets a server delete and replace its own files between two regular backups, each of which fails if it finds a loss. */
export async function tidyWithoutAlarm(site: Site, tidy: (member: Member) => Promise<unknown>): Promise<void> {
  const member = site.members[0]!
  const inspect = async (name: string): Promise<void> => {
    const run = (...args: string[]) => site.upstart([...args, '--data', member.data, '--json'], member)
    assert.match(await run('rescue', site.system.name), /"outcome": ?"intact"/)
    await run('backup', `${member.data}-${name}`, '--every', '1d', '--at-most', '20s')
  }
  await inspect('before')
  await tidy(member)
  await inspect('after')
  await assertNothingLost(site)
}

/**
 * Rolls out version 2 with a typo in its `ready` hook, and aborts it while the first member runs the new release.
 * @returns that member
 */
export async function abortWrongHook(site: Site, edit: (text: string) => string): Promise<Member> {
  await site.upstart(['inject', await site.pack('v2', 2, edit)])
  const isHalted = (record: ObjectRecord | undefined) => record?.version === 2 && record.reason.includes('"ready" hook')
  let at = -1
  await site.untilLasting('a member is not ready', async () => {
    at = (await site.records()).findIndex(isHalted)
    return at >= 0
  })
  const first = site.members[at]!
  // Only the primary of Redis accepts writes, and it is not the first member.
  await untilWritten(site, site.system.example === 'redis' ? undefined : first)
  await site.signed('abort', '2')
  await assertNothingLost(site)
  const expected = site.members.map((member) => (member === first ? [2, false] : [1, true]))
  assert.deepEqual(
    (await site.records()).map((record) => [record!.version, record!.serving]),
    expected
  )
  return first
}

/**
 * Rolls an upgrade out while the leader's peer is killed at each of these steps. In a cluster, the first follower that starts the new
 * version is also cut off from the others, until its peer has noticed that and the client has written on.
 */
export async function rollOutUnderFaults(site: Site, file: string, version: number, steps: Record<string, number>) {
  const leader = await findLeader(site)
  const followers = site.members.filter((member) => member !== leader)
  site.killAt(leader, steps)
  const from = Date.now()
  const isStopping = (member: Member) =>
    site.log(member).some(({ command, time }) => command === 'drain' && time >= from)
  const split = async () => {
    if (followers.length === 0) return
    await site.until('a follower stops', () => followers.some(isStopping))
    const cut = followers.find(isStopping)!
    site.split(cut, true)
    const isAlone = async () =>
      (await site.status(cut))?.peers.every(({ self, connected }) => self || !connected) === true
    await site.untilLasting('the peer notices the split', isAlone)
    await untilWritten(site)
    site.split(cut, false)
  }
  await Promise.all([site.upstart(['inject', file]), split()])
  await site.until(
    'the peer was killed at each step',
    () => site.killsLeft(leader).length === 0,
    () => ({ left: site.killsLeft(leader), commands: site.log(leader).flatMap(({ command }) => command ?? []) })
  )
  await site.allRun(version)
  await assertNothingLost(site)
}
