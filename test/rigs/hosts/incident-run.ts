/**
 * `scripts/hosts --on incidents`: what an operator lives through with three hosts of a private fleet, while clients write. After each
 * incident all three serve again, without anybody who logs in to repair them.
 */
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { type Credentials, createClient } from '../../../node/client.ts'
import { Refusal } from '../../../src/errors.ts'
import { Audit, type Member, now, runs } from '../../harness/audit.ts'
import { Worker } from '../../harness/worker.ts'
import type { Operator } from '../demo/operator.ts'
import { sentence } from '../demo/sentence.ts'
import { Hosts } from './hosts.ts'
import type { Machine } from './machine.ts'
import { commandsUnder, GROUP, type Order } from './site.ts'
import { verdictOf } from './verdict.ts'

/** The clients write for a while between two incidents. */
const CALM_MS = 2_000
const BOUND_MS = 180_000
const LOOK_MS = 200
/** Each release has a directory of its own. */
const CURRENT = 'readlink /opt/upstart-peer/current'
const DATA = '/var/lib/upstart-peer/data'
const LOGS = '/var/log/upstart-peer'
/** Of the disk for logs. */
const LOG_KIB = 64

type Clients = Worker<typeof import('../demo/clients.ts')>

export class IncidentRun {
  readonly #directory: string
  readonly #order: Order
  readonly #operator: Operator
  readonly #say: (line: string) => void
  readonly #hosts: Hosts
  readonly #clients: Clients = new Worker(new URL('../demo/clients.ts', import.meta.url))
  #members: Member[] = []
  #credentials!: Credentials
  #audit!: Audit

  constructor(directory: string, order: Order, operator: Operator, say: (line: string) => void) {
    this.#directory = directory
    this.#order = order
    this.#operator = operator
    this.#say = say
    const admit = (peer: string) => operator.admit(peer)
    const { peers, image } = order
    this.#hosts = new Hosts({ peers, image, directory, root: operator.root, admit, say })
  }

  /** @returns whether every call succeeded, and no acknowledged write was lost */
  async run(): Promise<boolean> {
    // The programs of the shop have a ticket of their own.
    this.#credentials = await this.#operator.admitOperator('carol')
    this.#members = await this.#hosts.start()
    await this.#operator.rosters(this.#members)
    await this.#watch()
    await this.#operator.release(1, this.#address(0))
    await this.#serve(1)
    await this.#startClients()
    await this.#incident('a host gets its IP address late', () => this.#lateAddress(this.#hosts.machines[1]!))
    await this.#incident('the log disk is full', () => this.#fullLogDisk(this.#hosts.machines[2]!))
    await this.#incident("the operator's key is stolen", () => this.#stolenKey())
    await this.#incident('a disk is replaced, and root restores the data', () =>
      this.#restore(this.#hosts.machines[0]!)
    )
    await this.#incident('a host switches to another release and back during an upgrade', () => this.#otherRelease(), 2)
    return await this.#report()
  }

  logs(): Promise<string> {
    return this.#hosts.logs()
  }

  #address(at: number): string {
    return this.#members[at]!.addresses[0]!
  }

  async #watch(): Promise<void> {
    const { root } = this.#operator
    const failed = (error: Error): void => this.#say(`the status cannot be read: ${error.message}`)
    this.#audit = new Audit({
      ...{ members: this.#members, root, credentials: this.#credentials, object: 'KV', kills: true },
      onChange: (seen) => this.#say(sentence(seen))
    })
    await this.#audit.start(failed)
  }

  async #startClients(): Promise<void> {
    const { call } = this.#clients
    const { root } = this.#operator
    const peers = this.#members.flatMap(({ addresses }) => addresses)
    const { keys } = this.#order
    await call.open({ root, peers, groups: [GROUP], keys, patient: true, credentials: this.#credentials })
    await call.fill()
    await call.start([1])
  }

  async #incident(what: string, happen: () => Promise<void>, version = 1): Promise<void> {
    this.#say(`\n${what}`)
    const begun = performance.now()
    await happen()
    await this.#serve(version)
    const { calls, failed } = await this.#clients.call.progress()
    const tookS = ((performance.now() - begun) / 1000).toFixed(1)
    this.#say(`all hosts serve version ${version} after ${tookS} s; ${failed} of ${calls[1] + calls[2]} calls failed`)
    await delay(CALM_MS)
  }

  /** Resolves when every host has told since now that it serves this version. */
  async #serve(version: number): Promise<void> {
    const since = now()
    const isDone = (seen: Audit['seen'][number]): boolean => seen.askedMs > since && runs(version)(seen)
    await this.#until(`all hosts serve version ${version}`, async () => this.#audit.seen.every(isDone))
  }

  async #until(what: string, holds: () => Promise<boolean>): Promise<void> {
    for (const end = performance.now() + BOUND_MS; !(await holds()); await delay(LOOK_MS))
      if (performance.now() > end) throw new Error(`timed out after ${BOUND_MS / 1000} s waiting until ${what}`)
  }

  /** Its peer cannot listen, and tries again until it can. */
  async #lateAddress(host: Machine): Promise<void> {
    await host.withoutAddress(async () => {
      await host.reboot()
      await this.#until(
        `${host.name} has tried to start twice`,
        async () => Number(await property(host, 'NRestarts')) >= 2
      )
      this.#say(
        `${host.name}: ${await host.run('journalctl --boot --unit upstart-peer --output cat | grep -m 1 listen')}`
      )
    })
  }

  /** The unit writes its log to a small disk, which is full when the peer runs, ends, and starts again. */
  async #fullLogDisk(host: Machine): Promise<void> {
    const unit = '/etc/systemd/system/upstart-peer.service.d'
    await host.run(
      `mkdir -p ${LOGS} ${unit}`,
      `mount -t tmpfs -o size=${LOG_KIB}k tmpfs ${LOGS}`,
      `printf '[Service]\\nStandardOutput=append:${LOGS}/log\\nStandardError=append:${LOGS}/log\\n' > ${unit}/log.conf`,
      'systemctl daemon-reload',
      'systemctl restart upstart-peer',
      `cat /dev/zero > ${LOGS}/filler 2>/dev/null || true`
    )
    await this.#serve(1)
    await host.run('systemctl restart upstart-peer')
    await this.#serve(1)
    await host.run(`rm ${LOGS}/filler ${unit}/log.conf`, 'systemctl daemon-reload', 'systemctl restart upstart-peer')
  }

  /** The thief has the operator's ticket, too, which is good until it is revoked. */
  async #stolenKey(): Promise<void> {
    const stolen = this.#operator.credentials!
    if (!(await this.#admits(stolen)).every(Boolean))
      throw new Error('the stolen ticket was refused before it was revoked')
    await this.#operator.replaceKey(this.#address(0))
    await this.#until('all peers refuse the stolen ticket', async () => !(await this.#admits(stolen)).some(Boolean))
  }

  /** @returns of each host, whether it answers those who show this ticket */
  async #admits(credentials: Credentials): Promise<boolean[]> {
    const ask = async ({ addresses }: Member): Promise<boolean> => {
      const client = await createClient({ root: this.#operator.root, peers: addresses, credentials })
      try {
        await client.status()
        return true
      } catch (error) {
        if (error instanceof Refusal && error.code === 'NotAdmitted') return false
        throw error
      } finally {
        await client.close()
      }
    }
    return await Promise.all(this.#members.map(ask))
  }

  async #restore(host: Machine): Promise<void> {
    await host.run(
      'systemctl stop upstart-peer',
      `upstart backup monday --data ${DATA}`,
      `rm -r ${DATA}`,
      `upstart restore monday --data ${DATA}`,
      'systemctl start upstart-peer'
    )
  }

  /** One host gets an earlier release when all know the upgrade, and goes back when the first one has upgraded. */
  async #otherRelease(): Promise<void> {
    const host = this.#hosts.machines[1]!
    const peer = this.#address(0)
    // The example wants its future SOs started while all members are up.
    await this.#operator.state(peer, 'pause')
    await this.#operator.release(2, peer)
    await this.#clients.call.start([1, 2])
    await this.#audit.until(({ object }) => object?.highest === 2)
    await this.#hosts.release(host, join(this.#directory, 'earlier/fleet/upstart-peer.tar.gz'))
    this.#say(`${host.name} runs ${await host.run(CURRENT)}`)
    await this.#operator.state(peer, 'resume')
    await this.#until('one host has upgraded', async () => this.#audit.seen.some(runs(2)))
    await host.run(...commandsUnder('Downgrade to the previous release'))
    this.#say(`${host.name} runs ${await host.run(CURRENT)}`)
  }

  async #report(): Promise<boolean> {
    const { call } = this.#clients
    await call.stop()
    const { text, verdict } = verdictOf(await call.check())
    this.#say(text)
    if (this.#order.json) this.#say(JSON.stringify({ ...verdict, on: this.#order.on, peers: this.#order.peers }))
    await Promise.all([this.#audit.end(), this.#clients.end()])
    return verdict.held
  }
}

const property = (host: Machine, name: string): Promise<string> =>
  host.run(`systemctl show --value --property ${name} upstart-peer`)
