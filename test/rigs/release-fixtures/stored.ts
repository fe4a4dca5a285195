/**
 * Creates the data that a release leaves on disk. It runs a private fleet of four peers of that release, and stops in the
 * middle of the second upgrade. One peer is killed while it holds the permit, and another peer has left the fleet.
 *
 * Keys, tickets, roots, upgrade files, statements and a backup are stored next to the data directories. `answers.json` records
 * the output of the `upstart --json` commands.
 */

import { appendFileSync, cpSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Client } from '../../../node/client.ts'
import { hasCode } from '../../../src/error-codes.ts'
import type { Daemon } from '../../../test/harness/daemons.ts'
import { LiveFleet } from '../../../test/harness/fleet.ts'
import { ROLLBACK } from '../../../test/node/cli/authoring/sets-rollback.ts'
import { storeBakery } from './bakery.ts'
import { storeClinic } from './clinic.ts'
import { storeCluster } from './cluster.ts'
import { storeDesk } from './desk.ts'
import { storeFerry } from './ferry.ts'
import { storeJournal } from './journal.ts'
import { storeKiosk } from './kiosk.ts'
import { storeLedger } from './ledger.ts'
import { storeLoss } from './loss.ts'
import { storeMarket } from './market.ts'
import { storePatch } from './patch.ts'
import { FAR, type Place, peerId, removeCaches, startPeer, until, upstart } from './programs.ts'
import { storeShop } from './shop.ts'
import { storeStudio } from './studio.ts'
import { storeUnit } from './unit.ts'
import { storeVerdicts } from './verdicts.ts'

const OPERATOR = ['--sign', 'operator', ...FAR]

/** Each command and its output, in order. */
type Answers = [args: string[], answer: unknown][]

/** Runs the commands of a release against its fleet, and keeps their responses. */
class Recording {
  readonly place: Place
  readonly live: LiveFleet
  readonly answers: Answers = []

  constructor(place: Place) {
    this.place = place
    this.live = LiveFleet.in(place.directory)
  }

  get peers(): readonly Daemon[] {
    return this.live.daemons
  }

  async run(...args: string[]): Promise<any> {
    const answer = await upstart(this.place, ...args)
    this.answers.push([args, answer])
    return answer
  }

  async connect({ addresses }: Daemon): Promise<Client> {
    const file = (name: string): string => join(this.place.directory, name)
    const credentials = { ticket: file('me.ticket'), key: file('me') }
    return await this.live.client(addresses, credentials)
  }

  async start(name: string): Promise<void> {
    await this.run('admit', await peerId(this.place, name), '--sign', 'admission', '-o', `${name}.ticket`, ...FAR)
    const first = this.peers[0] === undefined ? [] : ['--bootstrap', this.peers[0].addresses[0]!]
    const flags = ['--root', 'root.json', '--group', 'shop', '--ticket', `${name}.ticket`, '--label', `zone=${name}`]
    await startPeer(this.live.processes, this.place, name, ...flags, ...first)
  }

  /** Waits until `count` peers serve a version of KV, according to the first peer. */
  async serving(version: number, count: number): Promise<void> {
    await until(`${count} peers serve version ${version}`, async () => {
      const { peers } = await upstart(this.place, 'status')
      const found = peers.map((one: any) => one.objects.KV).filter((one: any) => one?.version === version)
      return found.filter((one: any) => one.serving).length === count
    })
  }
}

async function makeKeys(fleet: Recording): Promise<void> {
  for (const name of ['root', 'alice', 'carol', 'operator', 'control', 'admission', 'me'])
    await fleet.run('keygen', name)
  await fleet.run('keygen', 'bob', '--encrypt')
  const roles = ['--operator', 'operator.pub', '--control', 'control.pub', '--admission', 'admission.pub']
  const release = ['--release', '2:alice.pub,bob.pub']
  await fleet.run('root', 'new', '--root', 'root.pub', ...release, ...roles, '--sign', 'root', ...FAR)
  await fleet.run('admit', 'me.pub', '--operator', '--sign', 'admission', '-o', 'me.ticket', ...FAR)
}

/** Installs version 1, rotates the release keys, and permanently removes one member. */
async function begin(fleet: Recording, leaver: Daemon): Promise<void> {
  await until('all know each other', async () => (await upstart(fleet.place, 'status')).peers.length === 4)
  await fleet.run('roster', '--group', 'shop', ...OPERATOR)
  await fleet.run('sign', 'v1.upgrade', '--key', 'bob', '--root', 'root.json')
  await fleet.run('inject', 'v1.upgrade')
  await fleet.serving(1, 4)
  for (const [key, value] of [
    ['greeting', 'hello'],
    ['user/1', 'ann — ünïcode']
  ])
    await fleet.run('call', 'KV', 'put', key!, value!, '--at', '1')
  await fleet.run('root', 'rotate', '--release', '2:bob.pub,carol.pub', '--sign', 'root', ...FAR)
  await fleet.run('root', 'verify', '2.root.json')
  await fleet.run('inject', '2.root.json')
  await fleet.run('leave', leaver.peer, ...OPERATOR)
  await until('it has left', async () => leaver.process.exitCode !== null)
  await fleet.run('exclude', leaver.peer, '--group', 'shop', '--roster', '1', ...OPERATOR)
  await fleet.run('revoke', leaver.peer, '--sign', 'admission', ...FAR)
}

/** Installs version 2 on all peers except `held`. It also issues the remaining kinds of statements, for an upgrade that no peer has. */
async function upgrade(fleet: Recording, held: Daemon): Promise<void> {
  await fleet.run('hold', held.peer, '--note', 'its disk is copied', ...OPERATOR)
  const control = ['--sign', 'control', ...FAR]
  await fleet.run('pause', '--label', 'zone=nowhere', '--service', 'KV', '--force', '--note', 'a sale', ...control)
  const { hash } = await fleet.run('pause', '--label', 'zone=elsewhere', '--force', '-o', 'sale.statement', ...control)
  await fleet.run('inject', 'sale.statement')
  await fleet.run('resume', hash, ...control)
  await fleet.run('pause', '--label', 'zone=later', '--force', '-o', 'pause.statement', ...control)
  await fleet.run('inject', 'v2.upgrade')
  await fleet.serving(2, 2)
  const unknown = 'ab'.repeat(32)
  // The command line refuses to send a statement that has no effect, so a client sends these statements.
  const client = await fleet.connect(fleet.peers[0]!)
  for (const what of ['approve', 'hasten', 'abort', 'retry', 'retire', 'forget']) {
    const force = what === 'retire' || what === 'forget' ? ['--force'] : []
    await fleet.run(what, unknown, ...force, '-o', `${what}.statement`, ...OPERATOR)
    await client.injectStatement(readFileSync(join(fleet.place.directory, `${what}.statement`)))
  }
  await client.close()
  await fleet.run('call', 'KV2', 'compareAndSet', 'shop', 'open', 'null', 'yes', '--at', '2')
  await fleet.run('lock', 'backup', '--data', fleet.peers[0]!.name, '--reason', 'a copy of the disk', '--for', '7d')
}

/** Kills a process if it still exists. Some children die with their peer, even while they are suspended. */
function kill(pid: number): void {
  try {
    process.kill(pid, 'SIGKILL')
  } catch (error) {
    if (!hasCode(error, 'ESRCH')) throw error
  }
}

/** Kills a peer in the middle of an upgrade. The old object is suspended, so the peer cannot finish draining it. */
async function killWhileUpgrading(fleet: Recording, killed: Daemon): Promise<void> {
  const { peer, process: daemon } = killed
  const children = readFileSync(`/proc/${daemon.pid}/task/${daemon.pid}/children`, 'utf8').trim().split(' ').map(Number)
  // Poll with a client, because starting a process for each poll would be too slow to catch the draining phase.
  const client = await fleet.connect(killed)
  for (const child of children) process.kill(child, 'SIGSTOP')
  try {
    await fleet.run('unhold', peer, ...OPERATOR)
    await until('it drains', async () => (await client.status()).objects['KV']!.phase === 'draining')
    await fleet.live.processes.stop(killed)
  } finally {
    await client.close()
    for (const child of children) kill(child)
  }
}

/** Above the size up to which a peer keeps a bundle's pieces in addition to the unpacked bundle. */
const BALLAST_BYTES = 17 * 1024 * 1024

/** Adds a large file to version 2, so that the peers keep only the unpacked bundle. */
function enlarge(upgrade: string): void {
  writeFileSync(join(upgrade, 'ballast.bin'), new Uint8Array(BALLAST_BYTES))
  appendFileSync(join(upgrade, 'kv2.ts'), "\nexport const ballast = new URL('./ballast.bin', import.meta.url)\n")
}

/**
 * Creates fixtures from examples/sets, for a fleet that has no peers: an upgrade with its rollback, and a flawed upgrade whose
 * failed check has saved its history.
 */
async function packSets(fleet: Recording, sources: string): Promise<void> {
  const { directory } = fleet.place
  const file = ['-o', 'sets.root.json', ...FAR]
  await fleet.run('root', 'new', '--open', '--root', 'root.pub', '--release', 'alice.pub', '--sign', 'root', ...file)
  for (const name of ['models.ts', 'package.json', 'v1', 'v2'])
    cpSync(join(sources, 'examples/sets', name), join(directory, 'sets', name), { recursive: true })
  mkdirSync(join(directory, 'sets/v2/undo'))
  for (const [name, text] of Object.entries(ROLLBACK)) writeFileSync(join(directory, 'sets/v2/undo', name), text)
  const options = ['--root', 'sets.root.json', '--no-check', '--sign', 'alice', ...FAR]
  await fleet.run('pack', 'sets/v1', '-o', 'sets1.upgrade', ...options)
  await fleet.run('pack', 'sets/v2', '-o', 'sets2.upgrade', '--parent', 'sets1.upgrade', ...options)

  cpSync(join(directory, 'sets/v2'), join(directory, 'sets/flawed'), { recursive: true })
  rmSync(join(directory, 'sets/flawed/undo'), { recursive: true })
  const future = join(directory, 'sets/flawed/future-color-set.ts')
  const text = readFileSync(future, 'utf8')
  const flawed = text.replace(/static intercepts = .*/, 'static intercepts = [] as const')
  if (flawed === text) throw new Error(`${future}: nothing to break`)
  writeFileSync(future, flawed)
  const check = upstart(fleet.place, 'check', 'sets/flawed', '--parent', 'sets1.upgrade')
  const { code } = await check.then(
    () => ({ code: 0 }),
    (error: { code: number }) => error
  )
  if (code !== 1) throw new Error(`the check of a flawed upgrade ended with ${code}`)
}

/** @param sources a checkout of the release, whose `programs` directory contains programs written against its API */
export async function store(place: Place, sources: string): Promise<void> {
  const fleet = new Recording(place)
  try {
    await makeKeys(fleet)
    for (const name of ['p1', 'p2', 'p3', 'p4']) await fleet.start(name)
    const [first, , killed, leaver] = fleet.peers
    place.environment['UPSTART_PEER'] = first!.addresses[0]!
    const pack = ['pack', '--no-check', ...FAR]
    const signers = ['--sign', 'bob', '--sign', 'carol']
    await fleet.run(...pack, join(sources, 'examples/kv/v1'), '--sign', 'alice')
    await begin(fleet, leaver!)
    enlarge(join(sources, 'examples/kv/v2'))
    await fleet.run(...pack, join(sources, 'examples/kv/v2'), ...signers, '--parent', 'v1.upgrade')
    // These upgrades are not injected here. Tests inject them later.
    await fleet.run(...pack, join(sources, 'programs/v3'), ...signers, '--parent', 'v2.upgrade')
    await fleet.run(...pack, join(sources, 'programs/v4'), ...signers, '--parent', 'v3.upgrade')
    await upgrade(fleet, killed!)
    for (const what of ['status', 'history', 'explain']) await fleet.run(what)
    await fleet.run('root', 'show')
    await fleet.run('sim', join(sources, 'programs/scenario.yaml'))
    await fleet.run('fetch', '2', '-o', 'fetched.upgrade')
    for (const key of ['greeting', 'user/1']) await fleet.run('call', 'KV', 'get', key, '--at', '1')
    await fleet.run('backup', 'backup', '--data', first!.name)
    await packSets(fleet, sources)
    await killWhileUpgrading(fleet, killed!)
  } finally {
    await fleet.live.processes.end('SIGTERM')
  }
  writeFileSync(join(place.directory, 'answers.json'), JSON.stringify(fleet.answers))
  for (const { name } of fleet.peers) removeCaches(join(place.directory, name))
  rmSync(join(place.directory, 'fetched.upgrade'))
  await storeShop(place, join(sources, 'programs/shop'))
  await storeLedger(place, join(sources, 'programs/ledger'))
  await storeJournal(place, join(sources, 'programs/journal'))
  await storeLoss(place, join(sources, 'programs/journal'))
  await storeCluster(place, join(sources, 'programs/cluster'))
  await storeUnit(place, join(sources, 'programs/unit'))
  await storeDesk(place, join(sources, 'programs'))
  await storePatch(place)
  await storeStudio(place, join(sources, 'programs/studio'))
  await storeKiosk(place, join(sources, 'programs/kiosk'))
  await storeMarket(place, join(sources, 'programs/market'))
  await storeBakery(place, join(sources, 'programs/bakery'))
  await storeFerry(place, join(sources, 'programs/ferry'))
  await storeClinic(place, join(sources, 'programs/clinic'))
  await storeVerdicts(place)
}
