/** What an operator does with a real server, step by step, and what the client must find afterwards. Tests and benchmarks combine these steps. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { wordsOf } from '../../../node/authoring/pack/programs/started-program.ts'
import { settingsOf } from '../../node/platform/export/systemd.ts'
import type { Member, Site } from './site.ts'
import type { Write } from './writer.ts'

/** Whether a check passes. Its error is reported by `until`, which fails if the check never passes. */
const passes = (check: Promise<unknown>): Promise<boolean> =>
  check.then(
    () => true,
    () => false
  )

export async function untilAnswering(site: Site): Promise<void> {
  for (const member of site.members)
    await site.until(`${member.name} responds`, () => passes(site.system.read(member, site)))
}

export async function startWithoutPeers(site: Site): Promise<void> {
  for (const member of site.members) {
    await site.system.prepare?.(member, site)
    site.startByHand(member, site.system.byHand(site))
  }
  await untilAnswering(site)
}

/** Starts peers next to the running servers, and hands the servers over one by one. */
export async function adopt(site: Site): Promise<void> {
  const { name, stopSignal } = site.system
  await site.startPeers(['--adopt', name])
  await site.upstart(['inject', await site.pack('v1', 1)])
  for (const [at, member] of site.members.entries()) {
    const stop = `pid=$(cat ${member.home}/pid); kill -s ${stopSignal.slice(3)} $pid; while kill -0 $pid 2>/dev/null; do sleep 0.05; done`
    const data = ['--data', member.data, '--from', `${member.home}/data=data`]
    const service = ['--stop', stop, '--start', 'false', '--disable', 'true', '--enable', 'true']
    await site.upstart(['adopt', name, ...data, ...service], member)
    await site.untilLasting(`${member.name} is ready`, async () => (await site.records())[at]?.serving === true)
  }
  await site.allRun(1)
}

export async function findLeader(site: Site): Promise<Member> {
  let leader: Member | undefined
  await site.until('there is a leader', async () => {
    for (const member of site.members) if (await site.system.leads(member, site)) leader = member
    return leader !== undefined
  })
  return leader!
}

/** Waits until the cluster, or this member, has acknowledged writes that began after this call. */
export async function untilWritten(site: Site, member?: Member): Promise<void> {
  const from = Date.now()
  const counts = ({ failure, address }: Write) => failure === null && address === (member?.address ?? address)
  await site.until(
    'writes are acknowledged',
    async () => (await site.writer.call.since(from)).filter(counts).length >= 5
  )
}

/** Asserts that every member has every write that has been acknowledged. */
export async function assertNothingLost(site: Site): Promise<void> {
  await untilWritten(site)
  const acknowledged = (await site.writer.call.since(0)).filter(({ failure }) => failure === null)
  for (const member of site.members) {
    let lost: Write[] = []
    // A replica of Redis receives writes after their acknowledgement.
    const hasAll = async () => {
      const stored = new Set((await site.system.read(member, site)).match(/\d+/g)?.map(Number))
      lost = acknowledged.filter(({ number }) => !stored.has(number))
      assert.equal(lost.length, 0)
    }
    await site.until(
      `${member.name} has all writes`,
      () => passes(hasAll()),
      () => ({ lost: lost.length, first: lost[0] })
    )
    const alarms = member.daemon?.stderr.filter((line) => /files of the state were|an older copy of/.test(line)) ?? []
    assert.deepEqual(alarms, [], `${member.name} has raised a false alarm`)
  }
}

export async function assertRelease(site: Site, release: RegExp): Promise<void> {
  for (const member of site.members) assert.match(await site.system.release(member, site), release)
}

/** The command of a systemd unit, quoted for the shell. */
function commandOf(unit: string): string {
  const words = wordsOf(settingsOf(unit).get('ExecStart')![0]!.replaceAll('\\n', '\n'))
  return words.map((word) => `'${word.replaceAll('$$', '$').replaceAll("'", `'\\''`)}'`).join(' ')
}

/** Takes each member out of the fleet, and starts its server from the exported directory. */
export async function exportAll(site: Site): Promise<void> {
  for (const member of site.members.toReversed()) {
    const target = join(member.home, 'export')
    site.dismiss(member)
    const own = ['--peer', member.daemon.addresses[0]!, '--data', member.data]
    await site.upstart(['leave', ...own, '--export', target, '--sign', 'me'], member)
    await site.until('the peer has exited', () => member.daemon.process.exitCode !== null)
    const unit = join(target, `${site.system.example}-exported.service`)
    site.startByHand(member, `env --chdir=${target}/${site.system.name} ${site.system.exported ?? commandOf(unit)}`)
    await untilAnswering(site)
  }
}
