/**
 * `scripts/hosts --on old-fleets`: this release refuses fleets that are too old, and both ways forward work. Each old release sets up
 * two fleets of two hosts with its own command, one for each way.
 */
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { RELEASE } from '../../../node/base/startup/package.ts'
import { OLDEST_SUPPORTED } from '../../../src/supported-releases.ts'
import { OLD_RELEASES } from './history-archives.ts'
import type { Order } from './site.ts'
import { eventually, failsWith, lacks, prints, runsRelease, SshHosts, withoutWaiting } from './ssh-hosts.ts'
import { Checks } from './verdict.ts'

const CURRENT = RELEASE.split('+')[0]!
const WAYS = ['step', 'stop'] as const
const LIMIT = `and this release works only with ${OLDEST_SUPPORTED.release} or newer`

interface OldFleet {
  release: string
  way: (typeof WAYS)[number]
  hosts: [string, string]
}

const FLEETS = Object.keys(OLD_RELEASES).flatMap((release) =>
  WAYS.map((way): OldFleet => {
    const name = `${way}${release.split('.')[1]}`
    return { release, way, hosts: [`${name}-a`, `${name}-b`] }
  })
)

/** The refusal must name the hosts, their release and both ways forward. */
const isRefused = (command: string, hosts: string): string[] => [
  failsWith(command, `${hosts}, ${LIMIT}`),
  `grep -qF 'commit ${OLDEST_SUPPORTED.commit}' <<<"$said"`,
  `grep -qF 'upstart host update --full-stop' <<<"$said"`
]

export class OldFleetRun {
  readonly #directory: string
  readonly #order: Order
  readonly #hosts: SshHosts
  readonly #say: (line: string) => void
  readonly #checks: Checks
  readonly #archive: string
  readonly #update: string

  constructor(directory: string, order: Order, say: (line: string) => void) {
    this.#directory = directory
    this.#order = order
    this.#say = say
    this.#checks = new Checks(say)
    const names = FLEETS.flatMap(({ hosts }) => hosts)
    this.#hosts = new SshHosts(directory, names, order.image, say)
    this.#archive = join(directory, 'fleet/upstart-peer.tar.gz')
    this.#update = `upstart host update --archive ${this.#archive}`
  }

  /** @returns whether every check passed */
  async run(): Promise<boolean> {
    await this.#hosts.boot()
    await Promise.all(FLEETS.map((fleet) => this.#runFleet(fleet)))
    return this.#checks.conclude(this.#order)
  }

  logs(): Promise<string> {
    return this.#hosts.logs()
  }

  /** The fleets run concurrently, so the output of each one is printed when it has finished. */
  async #runFleet(fleet: OldFleet): Promise<void> {
    const way = fleet.way === 'step' ? `through ${OLDEST_SUPPORTED.release}` : 'with a full stop'
    const title = `A fleet of ${fleet.release} is refused, and updated ${way}`
    const log = join(this.#directory, `${fleet.hosts[0]}.log`)
    const update = fleet.way === 'step' ? this.#step(fleet) : this.#stop(fleet)
    const script = [`exec >${log} 2>&1`, ...this.#setUp(fleet), ...update, ...this.#checkUpdated(fleet)]
    const failure = await this.#hosts.type(title, script).catch(String)
    this.#say(await readFile(log, 'utf8'))
    this.#checks.note(failure === undefined, title)
  }

  /** The class is not replicated, so each host gets a value of its own. */
  #setUp({ release, hosts }: OldFleet): string[] {
    const old = join(this.#directory, release, 'bin/upstart')
    const archive = join(this.#directory, release, 'upstart-peer.tar.gz')
    return [
      `mkdir ${hosts[0]}; cd ${hosts[0]}`,
      `${old} fleet new shop`,
      `${old} host add root@${hosts[0]} root@${hosts[1]} --group shop --set gateway=Cart@1=0.0.0.0:8080 --archive ${archive}`,
      `${old} init shop --class Cart`,
      `${old} deploy shop`,
      ...hosts.map((host) => `curl -fsS --data '["ann", "apples of ${host}"]' http://${host}:8080/call/Cart/put`),
      `${old} init shop --running`
    ]
  }

  #step({ release, hosts: [first, second] }: OldFleet): string[] {
    const earlier = join(this.#directory, OLDEST_SUPPORTED.release)
    const update = `${earlier}/bin/upstart host update --archive ${earlier}/upstart-peer.tar.gz`
    const both = `${first}, ${second} run upstart-peer ${release}`
    return [
      ...isRefused(this.#update, both),
      ...[first, second].map((host) => `ssh root@${host} test ! -e /opt/upstart-peer/previous`),
      ...isRefused('upstart deploy shop', both),
      `${update} ${first}`,
      ...isRefused(`${this.#update} ${first}`, `${second} runs upstart-peer ${release}`),
      ...isRefused('upstart deploy shop', `${second} runs upstart-peer ${release}`),
      'upstart pack shop/v2 --no-check --parent shop/v1.upgrade --sign .upstart/release -o next.upgrade',
      ...isRefused('upstart inject next.upgrade', `${second} runs upstart-peer ${release}`),
      '# The updated peer still has the record of the stopped one, which is no reason to refuse.',
      `ssh root@${second} systemctl stop upstart-peer`,
      prints('upstart status --json', `"release":"${release}`),
      'upstart inject next.upgrade --no-wait',
      `ssh root@${second} systemctl start upstart-peer`,
      update,
      this.#update,
      'upstart hasten 2',
      'upstart wait 2'
    ]
  }

  #stop({ release, hosts: [first, second] }: OldFleet): string[] {
    const old = join(this.#directory, release, 'bin/upstart')
    const onFirst = `ssh root@${first}`
    return [
      '# Until the update, the operator needs the command of the old release.',
      ...isRefused('upstart status', `runs upstart-peer ${release}`),
      lacks('upstart doctor 2>&1 || true', 'TypeError'),
      withoutWaiting(`${old} deploy shop`),
      ...['hasten 2', 'wait 2'].map((one) => `${old} ${one}`),
      '# An operator updates one host by hand.',
      `scp ${this.#archive} root@${first}:`,
      `${onFirst} 'sh /opt/upstart-peer/install upstart-peer.tar.gz && systemctl restart upstart-peer'`,
      ...eventually(`${onFirst} upstart status --json`, LIMIT),
      prints(`${onFirst} upstart status`, 'update --full-stop'),
      prints(`${onFirst} journalctl --unit upstart-peer --output cat --grep works.only`, LIMIT),
      lacks(`ssh root@${second} journalctl --unit upstart-peer --output cat`, 'another fleet'),
      ...isRefused(this.#update, `${second} runs upstart-peer ${release}`),
      `${this.#update} --full-stop`,
      prints(`${this.#update} --full-stop`, `${second} already runs`),
      prints(this.#update, `${second} already runs`)
    ]
  }

  #checkUpdated({ hosts }: OldFleet): string[] {
    return [
      ...hosts.map((host) => runsRelease(host, CURRENT)),
      lacks('upstart status --json', LIMIT),
      ...hosts.map((host) =>
        prints(`curl -fsS --data '["ann"]' http://${host}:8080/call/Cart/get`, `apples of ${host}`)
      )
    ]
  }
}
