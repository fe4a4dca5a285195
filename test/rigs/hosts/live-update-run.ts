/**
 * `scripts/hosts --on live-update`: this release updates a fleet of the previous one in the middle of a roll-out. One host then
 * returns to the previous release, and the mixed fleet takes another version. A client that never retries writes to every host all
 * the time.
 */
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { RELEASE } from '../../../node/base/startup/package.ts'
import { OLDEST_SUPPORTED } from '../../../src/supported-releases.ts'
import { LedgerWriter } from './ledger-writer.ts'
import { commandsUnder, type Order } from './site.ts'
import { eventually, lacks, prints, runsRelease, SshHosts, withoutWaiting } from './ssh-hosts.ts'
import { Checks } from './verdict.ts'

const HOSTS = ['shop-1', 'shop-2', 'shop-3']
const ARCHIVE = 'fleet/upstart-peer.tar.gz'
const CURRENT = RELEASE.split('+')[0]!
const WRITES_MS = 60_000
/** The roll-out stays at its canary for as long as the update takes, and its guard would notice a host that suffers. */
const SCHEDULE =
  "{ when: canary({ count: 1, soak: '1d' }), constraints: [rolling({ by: 'group', unavailable: 1 }), guard({ failedAbove: 0, unhealthyAbove: 0 })] }"
const VERSIONS = `upstart status --json | python3 -c 'import json, sys; print(sorted(one["objects"]["Cart"]["version"] for one in json.load(sys.stdin)["peers"]))'`

export class LiveUpdateRun {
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
    const earlier = join(this.#directory, OLDEST_SUPPORTED.release, 'bin/upstart')
    const earlierArchive = join(this.#directory, OLDEST_SUPPORTED.release, 'upstart-peer.tar.gz')
    const update = `upstart host update --archive ${join(this.#directory, ARCHIVE)}`
    await this.#hosts.boot()
    await this.#hosts.type(`Set up a fleet with upstart-peer ${OLDEST_SUPPORTED.release}`, [
      `${earlier} fleet new shop`,
      `${earlier} host add ${HOSTS.map((host) => `root@${host}`).join(' ')} --group shop --archive ${earlierArchive}`,
      `${earlier} init shop --service Cart`,
      `${earlier} deploy shop`,
      `${earlier} host set gateway+=Cart@1=0.0.0.0:8080`
    ])
    const writer = await LedgerWriter.start(join(this.#hosts.home, 'upstart-fleet.yaml'))
    await this.#underLoad(writer, 'Begin a roll-out', [
      `${earlier} init shop --running`,
      `sed -i -e "1i import { canary, guard, rolling } from 'upstart-peer'" -e "s/Cart: {/& schedule: ${SCHEDULE},/" shop/v2/upgrade.ts`,
      withoutWaiting(`${earlier} deploy shop`),
      ...eventually(VERSIONS, '[1, 1, 2]')
    ])
    await this.#underLoad(writer, 'Update the hosts', [
      update,
      ...HOSTS.map((host) => runsRelease(host, CURRENT)),
      prints(VERSIONS, '[1, 1, 2]'),
      lacks('upstart status', 'BAD')
    ])
    await this.#underLoad(writer, 'Finish the roll-out', ['upstart hasten 2', 'upstart wait 2'])
    const back = commandsUnder('Downgrade to the previous release').join(' && ')
    await this.#underLoad(writer, 'Return one host to the previous release', [
      `ssh root@shop-2 'cd /opt/upstart-peer && ${back}'`,
      runsRelease('shop-2', OLDEST_SUPPORTED.release)
    ])
    await this.#underLoad(writer, 'Roll back in the mixed fleet', [
      'upstart undo',
      'upstart wait 3',
      prints(VERSIONS, '[3, 3, 3]')
    ])
    await this.#underLoad(writer, 'Update that host again', [update, runsRelease('shop-2', CURRENT)])
    const { acknowledged, lost } = await writer.finish()
    this.#checks.note(lost.length === 0, `${lost.length} of ${acknowledged} acknowledged writes were lost`)
    return this.#checks.conclude(this.#order)
  }

  logs(): Promise<string> {
    return this.#hosts.logs()
  }

  async #underLoad(writer: LedgerWriter, title: string, commands: readonly string[]): Promise<void> {
    const acknowledged = writer.acknowledged
    const failed = writer.failures.length
    await this.#hosts.type(title, commands)
    const afterwards = writer.acknowledged
    for (const end = performance.now() + WRITES_MS; writer.leastSince(afterwards) === 0; await delay(100))
      if (performance.now() > end) throw new Error(`a peer has stopped acknowledging writes: ${writer.failures.at(-1)}`)
    const failures = writer.failures.slice(failed)
    const total = writer.acknowledged - acknowledged + failures.length
    const summary = `${failures.length} of ${total} calls failed during "${title}"`
    this.#checks.note(failures.length === 0, [summary, ...failures.slice(0, 10)].join('\n  '))
  }
}
