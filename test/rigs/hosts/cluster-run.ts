/**
 * `scripts/hosts --on galera`, `zookeeper` and `locked`: a running cluster is upgraded with six commands and its unedited recipe, and
 * is rolled back. In `locked`, Galera works but its `ready` hook fails on all members, and no command may cost it its quorum.
 * A client writes to every member throughout.
 */
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { CLUSTERS, type Cluster } from './cluster-servers.ts'
import type { Order } from './site.ts'
import { prints, SshHosts } from './ssh-hosts.ts'
import { ClusterWatch } from './unit-clients.ts'
import { listVersions, waitFor } from './unit-servers.ts'
import { Checks } from './verdict.ts'

const HOSTS = ['db-1', 'db-2', 'db-3']
/** How long the other members are given to stop, which they must not do. */
const PATIENCE = '30s'

/** The command has to give up, because it waits for the operator or because its time is over. */
const stalls = (command: string): string => `code=0; ${command} || code=$?; [[ $code = [56] ]]`

export class ClusterRun {
  readonly #hosts: SshHosts
  readonly #order: Order
  readonly #cluster: Cluster
  readonly #archive: string
  readonly #checks: Checks
  #watch!: ClusterWatch

  constructor(directory: string, order: Order, say: (line: string) => void) {
    this.#hosts = new SshHosts(directory, HOSTS, order.image, say)
    this.#order = order
    this.#cluster = order.on === 'zookeeper' ? CLUSTERS.zookeeper : CLUSTERS.galera
    this.#archive = join(directory, 'fleet/upstart-peer.tar.gz')
    this.#checks = new Checks(say)
  }

  /** @returns whether every check passed @throws Error if a command fails */
  async run(): Promise<boolean> {
    const hosts = this.#hosts
    await hosts.boot()
    await this.#cluster.start(hosts.machines)
    const [old, update] = await listVersions(hosts.machines[0]!, this.#cluster.updated[0]!)
    this.#watch = new ClusterWatch(this.#cluster.client, HOSTS, HOSTS)
    await this.#takeOver()
    await this.#rollOut('The upgrade', ['upstart init db --running --latest', 'upstart deploy db'], update)
    if (this.#order.on === 'locked') {
      await this.#maintainLocked()
      await this.#restartLocked()
      await this.#repairLocked(old)
    } else await this.#rollOut('The rollback', ['upstart undo', 'upstart wait 3'], old)
    await hosts.type('The fleet is healthy', [prints('upstart status', 'nothing needs you')])
    const { acknowledged, lost } = await this.#watch.finish()
    this.#checks.note(lost === 0, `${lost} of ${acknowledged} acknowledged writes are missing on any member`)
    return this.#checks.conclude(this.#order)
  }

  logs(): Promise<string> {
    return this.#hosts.logs()
  }

  async #takeOver(): Promise<void> {
    const { unit, options, updated, unchanged } = this.#cluster
    const destinations = HOSTS.map((host) => `root@${host}`).join(' ')
    await this.#hosts.type('Put the cluster under a fleet', [
      'upstart fleet new shop',
      `upstart host add ${destinations} --group db --manage ${unit} ${options} --archive ${this.#archive} --for 10m`,
      prints(`upstart init db --manage ${unit}`, 'the tested recipe'),
      'upstart deploy db'
    ])
    const recipe = await readFile(join(this.#hosts.home, 'db/v1/upgrade.ts'), 'utf8')
    const named = [...recipe.matchAll(/([\w-]+)'?: '\d/g)].map(([, name]) => name).join(', ')
    this.#checks.note(named === [...updated, ...unchanged].sort().join(', '), `The recipe names ${named}`)
    this.#expectStops('Version 1', 0)
  }

  async #rollOut(title: string, commands: readonly string[], version: string): Promise<void> {
    const leads = await Promise.all(this.#hosts.machines.map((one) => this.#cluster.isLeader?.(one)))
    await this.#hosts.type(title, commands)
    const stopped = this.#expectStops(title, HOSTS.length)
    const leader = HOSTS[leads.indexOf(true)]
    if (this.#cluster.isLeader) this.#checks.note(stopped.at(-1) === leader, `${title}: the leader was ${leader}`)
    await this.#expectInstalled(title, version, HOSTS.length)
  }

  /** Galera replicates the statement, so the hook fails on all members at once. */
  async #lock(): Promise<void> {
    const { machines } = this.#hosts
    await machines[0]!.run(`mariadb -e 'alter user mysql@localhost account lock'`)
    for (const machine of machines)
      await waitFor(`the failure of the hook on ${machine.name}`, async () =>
        (await machine.run('upstart ready --for 1s 2>&1 || true')).includes('account is locked')
      )
  }

  async #maintainLocked(): Promise<void> {
    await this.#lock()
    const maintain = `upstart maintain --for ${PATIENCE} -- systemctl restart mariadb`
    await Promise.all(
      HOSTS.map((host) => this.#hosts.type(`Maintain ${host}`, [stalls(`ssh root@${host} ${maintain}`)]))
    )
    this.#expectStops('Locked account, "maintain" on all hosts at once', 0)
  }

  /** The first member keeps the permit, because it never counts as ready. */
  async #restartLocked(): Promise<void> {
    const hosts = this.#hosts
    const restart = stalls(`upstart restart Mariadb --for ${PATIENCE}`)
    await hosts.type('Restart, and insist', [restart, restart])
    await this.#awaitReturn()
    this.#expectStops('Locked account, "restart" twice', 1)
    await hosts.machines[0]!.run(`mariadb -e 'alter user mysql@localhost account unlock'`)
    for (const machine of hosts.machines) await machine.run('upstart maintain --wait --for 10m')
  }

  /** The rollback has the same hook, so it stalls at its first member. The corrected version logs in under another name. */
  async #repairLocked(old: string): Promise<void> {
    const hosts = this.#hosts
    await this.#lock()
    await hosts.type('Roll back', ['upstart undo'])
    await this.#awaitReturn()
    await hosts.type('The rollback stalls', [stalls(`upstart wait 3 --for ${PATIENCE}`), 'upstart status'])
    this.#expectStops('Locked account, "undo"', 1)
    await this.#expectInstalled('Locked account, "undo"', old, 1)
    await hosts.type('Write a corrected version', ['upstart abort 3', 'upstart init db --running'])
    const path = join(hosts.home, 'db/v4/upgrade.ts')
    await writeFile(path, (await readFile(path, 'utf8')).replace("ready: 'mariadb ", '$&--user shop '))
    await hosts.type('Deploy the corrected version', ['upstart deploy db'])
    // The member that has rolled back already runs these packages.
    this.#expectStops('Locked account, a corrected version', HOSTS.length - 1)
    await this.#expectInstalled('Locked account, a corrected version', old, HOSTS.length)
  }

  #awaitReturn(): Promise<void> {
    return waitFor('the restart of a member', () => this.#watch.hasRecovered())
  }

  /** Checks that exactly this many members have stopped, one at a time. @returns their hosts, in the order of their stops */
  #expectStops(title: string, count: number): string[] {
    const { acknowledged, failed, stopped, outagesMs, mostDown, mostRefusing } = this.#watch.takeReport()
    const outages = stopped.map((host, at) => `${host} for ${outagesMs[at]} ms`).join(', ')
    const keptServing = count === 0 ? failed === 0 : mostRefusing <= 1 || this.#cluster.isLeader !== undefined
    // Galera's recovery step opens the port for a moment, so one restart can show as two outages.
    this.#checks.note(
      new Set(stopped).size === count && mostDown <= 1 && keptServing && acknowledged > 0,
      `${title}: ${outages === '' ? 'no member was down' : `${outages} down, at most ${mostDown} at a time`}; ${failed} of ${acknowledged + failed} writes failed, on at most ${mostRefusing} of the members at a time`
    )
    return stopped
  }

  async #expectInstalled(title: string, version: string, count: number): Promise<void> {
    const query = `dpkg-query --show ${this.#cluster.updated.join(' ')} | cut -f 2 | sort -u`
    const installed = await Promise.all(this.#hosts.machines.map((one) => one.run(query)))
    const found = installed.filter((one) => one === version).length
    this.#checks.note(found === count, `${title}: ${version} is installed on ${found} of ${HOSTS.length} hosts`)
  }
}
