/**
 * `scripts/hosts --on patroni`: PostgreSQL under Patroni, with etcd on the same hosts, is taken over, patched and upgraded with
 * unedited recipes. The two leaders are on different hosts. Each leadership may move once, and no acknowledged write may be lost.
 */
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { findRecipe } from '../../../node/authoring/scaffold/unit-recipes.ts'
import { commandWords } from '../../../node/platform/servers/sandbox/hook.ts'
import { quoteWords } from '../../../src/shell-words.ts'
import type { HookName } from '../../../src/upgrade/server-recipe.ts'
import type { Machine } from './machine.ts'
import { findEtcdLeader, findPatroniLeader, PATRONI_CONFIG, startEtcd, startPatroni } from './patroni-servers.ts'
import type { Order } from './site.ts'
import { prints, SshHosts } from './ssh-hosts.ts'
import { ClusterWatch, ETCD, POSTGRES, withFailover } from './unit-clients.ts'
import { POSTGRES_PACKAGES } from './unit-image.ts'
import { listVersions, waitFor } from './unit-servers.ts'
import { Checks } from './verdict.ts'

const HOSTS = ['db-1', 'db-2', 'db-3']

/** `home` is where the leader is put before each part. With these two, a hand-over to the first other member would be wrong. */
const SERVERS = [
  {
    name: 'Patroni',
    unit: 'patroni',
    account: 'postgres',
    home: 'db-1',
    client: POSTGRES,
    findLeader: findPatroniLeader
  },
  { name: 'etcd', unit: 'etcd', account: 'etcd', home: 'db-2', client: ETCD, findLeader: findEtcdLeader }
] as const
type Server = (typeof SERVERS)[number]
const [PATRONI] = SERVERS

const CONTROL = `patronictl -c ${PATRONI_CONFIG}`
const SETTINGS = '/etc/postgresql/15/shop/postgresql.conf'
const edit = (file: string, script: string): [string, string] => [
  `cp ${file} saved; sed '${script}' saved >${file}`,
  `cat saved >${file}`
]

/** A fault on the leader's host, its reversal, and what the refusal has to say. */
const FAULTS: readonly [cause: string, reverse: string, said: string][] = [
  [`${CONTROL} pause`, `${CONTROL} resume --wait`, 'Patroni is paused'],
  [...edit(PATRONI_CONFIG, 's|data_dir: .*|data_dir: /srv|'), 'without its data'],
  [...edit(SETTINGS, '$a max_conections = 5'), 'max_conections'],
  [...edit(SETTINGS, '$a shared_preload_libraries = pg_none'), 'pg_none, which is not installed']
]

export class PatroniRun {
  readonly #hosts: SshHosts
  readonly #order: Order
  readonly #archive: string
  readonly #checks: Checks
  #watches: ClusterWatch[] = []

  constructor(directory: string, order: Order, say: (line: string) => void) {
    this.#hosts = new SshHosts(directory, HOSTS, order.image, say)
    this.#order = order
    this.#archive = join(directory, 'fleet/upstart-peer.tar.gz')
    this.#checks = new Checks(say)
  }

  /** @returns whether every check passed @throws Error if a command fails */
  async run(): Promise<boolean> {
    const hosts = this.#hosts
    await hosts.boot()
    await startEtcd(hosts.machines)
    await startPatroni(hosts.machines)
    this.#watches = SERVERS.map(({ client }) => new ClusterWatch(withFailover(client, HOSTS), HOSTS))
    await this.#tryHooks()
    await this.#takeOver()
    await this.#measure('host patch', [1, 1], 'libssl3', ['upstart host patch'])
    await this.#measure('The upgrade of PostgreSQL', [1, 0], 'postgresql-15', [
      'upstart init db --running --latest',
      'upstart deploy db'
    ])
    await this.#measure('The upgrade of etcd', [0, 1], 'etcd-server', [
      'upstart init store --running --latest',
      'upstart deploy store'
    ])
    await hosts.type('The fleet is healthy', [prints('upstart status', 'nothing needs you')])
    for (const [at, { name }] of SERVERS.entries()) {
      const { acknowledged, lost } = await this.#watches[at]!.finish()
      this.#checks.note(
        acknowledged > 0 && lost === 0,
        `${name} has lost ${lost} of ${acknowledged} acknowledged writes`
      )
    }
    await this.#dropHooks()
    return this.#checks.conclude(this.#order)
  }

  logs(): Promise<string> {
    return this.#hosts.logs()
  }

  /** Runs Patroni's hook without a peer. It then gets no list of the members that are done, as under a peer of release 0.4.0. */
  async #tryHooks(): Promise<void> {
    const { machines } = this.#hosts
    await this.#awaitReady(PATRONI)
    const leader = machines[0]!
    for (const [cause, reverse, expected] of FAULTS) {
      await leader.run(cause)
      const { code, said } = await runHook(PATRONI, 'beforeStop', leader)
      await leader.run(reverse)
      this.#checks.note(code === 1 && said.includes(expected), `"beforeStop" exits with ${code}: ${said}`)
    }
    const { code } = await runHook(PATRONI, 'beforeStop', leader)
    const { host } = await findPatroniLeader(machines)
    this.#checks.note(code === 0 && host !== leader.name, `Without a fault, it exits with ${code}, and ${host} leads`)
  }

  async #awaitReady(server: Server): Promise<void> {
    for (const machine of this.#hosts.machines)
      await waitFor(`the readiness of ${server.name}`, async () => (await runHook(server, 'ready', machine)).code === 0)
  }

  async #placeLeaders(): Promise<void> {
    const { machines } = this.#hosts
    for (const server of SERVERS) {
      await this.#awaitReady(server)
      const { host } = await server.findLeader(machines)
      if (host === server.home) continue
      const { code, said } = await runHook(server, 'beforeStop', machines[HOSTS.indexOf(host)]!, server.home)
      if (code !== 0) throw new Error(`${server.name} did not hand over to ${server.home}: ${said}`)
      await this.#awaitReady(server)
    }
  }

  async #takeOver(): Promise<void> {
    const destinations = HOSTS.map((host) => `root@${host}`).join(' ')
    await this.#measure('The take-over', [0, 0], undefined, [
      'upstart fleet new shop',
      `upstart host add ${destinations} --group db --manage patroni --manage etcd --archive ${this.#archive} --for 10m`,
      prints('upstart init db --manage patroni.service', 'the tested recipe for Patroni'),
      'upstart deploy db',
      prints('upstart init store --manage etcd.service', 'the tested recipe for etcd'),
      'upstart deploy store'
    ])
    const recipe = await readFile(join(this.#hosts.home, 'db/v1/upgrade.ts'), 'utf8')
    const named = [...recipe.matchAll(/^ +'?([\w-]+)'?: '\d/gm)].map(([, name]) => name).join(', ')
    this.#checks.note(named === [...POSTGRES_PACKAGES, 'patroni'].sort().join(', '), `Patroni's recipe names ${named}`)
  }

  /**
   * @param moves how often the leadership of each server has to move
   * @param updated the package that has to reach its newer version on all hosts
   */
  async #measure(title: string, moves: number[], updated: string | undefined, commands: string[]): Promise<void> {
    const { machines } = this.#hosts
    const findLeaders = () => Promise.all(SERVERS.map((one) => one.findLeader(machines)))
    await this.#placeLeaders()
    const before = await findLeaders()
    for (const watch of this.#watches) watch.takeReport()
    const begun = performance.now()
    await this.#hosts.type(title, commands)
    const seconds = Math.round((performance.now() - begun) / 1000)
    const after = await findLeaders()
    for (const [at, { name, home }] of SERVERS.entries()) {
      const from = before[at]!
      const to = after[at]!
      const { acknowledged, failed, longestPauseMs, mostDown } = this.#watches[at]!.takeReport()
      this.#checks.note(
        from.host === home && to.term - from.term === moves[at] && mostDown <= moves[at]! && acknowledged > 0,
        `${title} (${seconds} s), ${name}: ${to.term - from.term} changes of the leader, from ${from.host} to ${to.host}; at most ${mostDown} down at a time; ${failed} of ${acknowledged + failed} writes failed, and the longest pause between two writes was ${longestPauseMs} ms`
      )
    }
    if (updated === undefined) return
    const [, update] = await listVersions(machines[0]!, updated)
    const installed = await Promise.all(machines.map((one) => one.run(`dpkg-query --show ${updated} | cut -f 2`)))
    this.#checks.note(
      installed.every((one) => one === update),
      `${title}: the hosts have ${updated} ${[...new Set(installed)].join(' and ')}`
    )
  }

  /** Leaves the fleet with a recipe as the user of an earlier release would have written it. */
  async #dropHooks(): Promise<void> {
    const hosts = this.#hosts
    await hosts.type('Write a version with fewer hooks', ['upstart init store --running'])
    const path = join(hosts.home, 'store/v5/upgrade.ts')
    await writeFile(path, (await readFile(path, 'utf8')).replace(/beforeStop:[\s\S]*afterAbort: 'true',/, ''))
    const lack = 'Etcd lacks these hooks of the tested recipe for etcd: beforeStop, afterAbort'
    await hosts.type('init names the lacking hooks', [
      'upstart deploy store',
      prints('! upstart init store --manage etcd.service 2>&1', lack),
      prints('upstart init store --running 2>&1', lack)
    ])
  }
}

/** @param done the member that the hook is told to be done */
async function runHook({ unit, account }: Server, name: HookName, machine: Machine, done?: string) {
  const hook = commandWords(findRecipe(`${unit}.service`)!.hooks[name]!)
  const words = [
    'runuser',
    '-u',
    account,
    '--',
    'env',
    ...(done === undefined ? [] : [`UPSTART_DONE=${done}`]),
    ...hook
  ]
  const lines = (await machine.run(`cd /; set +e; ${quoteWords(words)} 2>&1; printf '\\n%s' $?`)).split('\n')
  return { code: Number(lines.pop()), said: lines.join(' ').trim() }
}
