/**
 * `scripts/hosts --on guide`: follows docs/guides/cluster.md on a Redis cluster, under a client that records acknowledged writes.
 * It runs the commands in the fenced blocks and compares their output. The indented commands install `upstart`, and are skipped.
 */
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { blocksUnder, commandsOf, isAsShown, readPage, type Shown } from '../../docs/pages.ts'
import { INDEX, OLDER, REPOSITORY } from './patch-image.ts'
import type { Order } from './site.ts'
import { SshHosts } from './ssh-hosts.ts'
import { ClusterWatch, REDIS } from './unit-clients.ts'
import { listVersions, startRedis, waitFor } from './unit-servers.ts'
import { Checks } from './verdict.ts'

/** The first host runs the primary. */
const HOSTS = ['db-1', 'db-2', 'db-3']

/** The sections of the guide that have commands, and the state in which each must leave the hosts. */
export const GUIDE_STEPS = [
  { title: 'Before you begin', restarts: false, updated: [] },
  { title: 'Create the fleet', restarts: false, updated: [] },
  { title: 'Take over the cluster', restarts: false, updated: [] },
  { title: 'Prepare the upgrade', restarts: false, updated: [] },
  { title: 'Upgrade Redis', restarts: true, updated: ['redis-server', 'redis-tools'] },
  { title: 'Roll back', restarts: true, updated: [] },
  { title: 'Patch the operating system', restarts: true, updated: ['libssl3'] }
]

export const guideCommands = (title: string): Shown[] =>
  blocksUnder(readPage('docs/guides/cluster.md'), title)
    .filter(({ language }) => language === 'sh')
    .flatMap(commandsOf)

export class GuideRun {
  readonly #directory: string
  readonly #order: Order
  readonly #hosts: SshHosts
  readonly #checks: Checks

  constructor(directory: string, order: Order, say: (line: string) => void) {
    this.#directory = directory
    this.#order = order
    this.#checks = new Checks(say)
    this.#hosts = new SshHosts(directory, HOSTS, order.image, say)
  }

  /** @returns whether every check passed @throws Error if a command fails */
  async run(): Promise<boolean> {
    const versions = await this.#setUp()
    const watch = new ClusterWatch(REDIS, HOSTS)
    for (const { title, restarts, updated } of GUIDE_STEPS) {
      for (const shown of guideCommands(title)) await this.#type(title, shown)
      const { stopped, mostDown } = watch.takeReport()
      const tookTurns = stopped.toSorted().join() === HOSTS.join() && stopped.at(-1) === HOSTS[0] && mostDown === 1
      this.#checks.note(
        restarts ? tookTurns : stopped.length === 0,
        `${title}: Redis stopped on ${stopped.join(', ') || 'no host'}`
      )
      const expected = [...versions].map(([name, [old, update]]) => `${name}\t${updated.includes(name) ? update : old}`)
      await this.#expectInstalled(title, [...versions.keys()], expected.join('\n'))
    }
    const { acknowledged, lost } = await watch.finish()
    this.#checks.note(acknowledged > 0 && lost === 0, `Redis has lost ${lost} of ${acknowledged} acknowledged writes`)
    return this.#checks.conclude(this.#order)
  }

  logs(): Promise<string> {
    return this.#hosts.logs()
  }

  /** @returns the installed and the newer version of each package that has an update, in the order of their names */
  async #setUp(): Promise<Map<string, [string, string]>> {
    const { machines } = this.#hosts
    await this.#hosts.boot()
    // The guide runs commands over ssh itself, so its reader has an ordinary login.
    await this.#hosts.simplifyLogins()
    await startRedis(machines)
    // A container has no kernel of its own. The repository offers the installed versions too, as Debian's main archive does.
    for (const machine of machines)
      await machine.run(
        `cd ${REPOSITORY}`,
        'rm linux-image-*',
        `cp ${OLDER}/redis* ${OLDER}/libssl3* .`,
        INDEX,
        'apt-get update'
      )
    for (const replica of machines.slice(1))
      await waitFor(`the replication to ${replica.name}`, async () =>
        (await replica.run('redis-cli info replication')).includes('master_link_status:up')
      )
    const versions = new Map<string, [string, string]>()
    for (const name of ['libssl3', 'redis-server', 'redis-tools'])
      versions.set(name, await listVersions(machines[0]!, name))
    return versions
  }

  async #type(title: string, { command, output }: Shown): Promise<void> {
    const file = join(this.#directory, 'output')
    // These hosts and their operator reach no registry. The scenario `production` tests that `host add` builds the archive.
    const archive = command.startsWith('upstart host add ')
      ? ` --archive ${this.#directory}/fleet/upstart-peer.tar.gz`
      : ''
    await this.#hosts.type(title, [`${command}${archive} 2>&1 | tee ${file}`])
    if (!isAsShown(output, await readFile(file, 'utf8')))
      this.#checks.note(false, `${title}: the output of "${command}" is not what the guide shows`)
  }

  async #expectInstalled(title: string, names: readonly string[], expected: string): Promise<void> {
    const query = `dpkg-query --show ${names.join(' ')} | sed 's/:[a-z0-9]*\\t/\\t/'`
    const found = new Set(await Promise.all(this.#hosts.machines.map((one) => one.run(query))))
    this.#checks.note(
      found.size === 1 && found.has(expected),
      `${title}: the hosts have ${[...found].join(' or ').replaceAll('\t', ' ').replaceAll('\n', ', ')}`
    )
  }
}
