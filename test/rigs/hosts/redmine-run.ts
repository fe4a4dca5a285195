/** `scripts/hosts --on redmine`: the life of `scripts/apps redmine` over ssh, where the volume is a mount and the peers have units. */
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { Repository } from '../../harness/repository.ts'
import { Http } from '../apps/http.ts'
import { Life, SERVICE, type Site, settingsFor } from '../apps/redmine/life.ts'
import { CREATE_DATABASE, createSource } from '../apps/redmine/source.ts'
import { type Machine, shell } from './machine.ts'
import type { Order } from './site.ts'
import { SshHosts } from './ssh-hosts.ts'
import { Checks } from './verdict.ts'

const PORT = 8080
const VOLUME = '/mnt/redmine-files'
/** Every host sees the shared file system here, which stands in for a file server. */
const EXPORT = '/srv/export'
const MOUNT = `mount --bind ${EXPORT} ${VOLUME}`
/** As with NFS, the peers' account needs the same number on all hosts. */
const UID = 900

export class RedmineRun implements Site {
  readonly volume: Site['volume']
  readonly listener = `0.0.0.0:${PORT}`
  readonly #archive: readonly string[]
  readonly #order: Order
  readonly #hosts: SshHosts
  readonly #checks: Checks
  /** The two hosts that have a peer. */
  readonly #serving: Machine[]

  constructor(directory: string, order: Order, say: (line: string) => void) {
    this.volume = { onHosts: VOLUME, here: join(directory, 'export') }
    this.#archive = ['--archive', join(directory, 'fleet/upstart-peer.tar.gz')]
    this.#order = order
    this.#checks = new Checks(say)
    const binds = [`${this.volume.here}:${EXPORT}`]
    this.#hosts = new SshHosts(directory, ['web-1', 'web-2', 'web-3', 'database'], order.image, say, binds)
    this.#serving = this.#hosts.machines.slice(0, 2)
  }

  get repository(): Repository {
    return new Repository(this.#hosts.home)
  }

  /** @returns whether every check passed @throws Error if a command fails */
  async run(): Promise<boolean> {
    await this.#prepareHosts()
    await this.upstart('fleet', 'new', 'web')
    await this.upstart('host', 'add', 'admin@web-1', 'admin@web-2', ...settingsFor(this), ...this.#archive)
    const life = new Life(this, this.#checks)
    await life.operate()
    await life.step('A late mount', this.listHosts().slice(1), () => this.#mountLate(this.#serving[0]!))
    await life.remove()
    return this.#checks.conclude(this.#order)
  }

  logs(): Promise<string> {
    return this.#hosts.logs()
  }

  listHosts(): Http[] {
    return this.#serving.map(({ address }) => new Http(PORT, address))
  }

  async upstart(...args: string[]): Promise<string> {
    const words = args.map((one) => (one.includes(' ') ? `'${one}'` : one))
    await this.#hosts.type(`upstart ${args[0]}`, [`upstart ${words.join(' ')} 2>&1 | tee ../said`])
    return await readFile(join(this.#hosts.home, '../said'), 'utf8')
  }

  async replaceFirstHost(): Promise<void> {
    await this.upstart('host', 'replace', 'web-1', 'admin@web-3', ...this.#archive)
    await this.#serving[0]!.powerOff()
    this.#serving[0] = this.#hosts.machines[2]!
  }

  async discard(): Promise<void> {
    for (const machine of this.#serving)
      await machine.run(`upstart discard ${SERVICE} --data /var/lib/upstart-peer/data`)
  }

  async #prepareHosts(): Promise<void> {
    await shell(`mount --mkdir --types tmpfs --options uid=${UID},mode=0700 files ${this.volume.here}`)
    await this.#hosts.boot()
    const database = this.#hosts.machines.at(-1)!
    await database.run(
      "printf '[mariadbd]\\nbind-address = 0.0.0.0\\nskip-name-resolve\\n' > /etc/mysql/mariadb.conf.d/90-redmine.cnf",
      'systemctl start mariadb',
      `mariadb --execute "${CREATE_DATABASE}"`
    )
    for (const machine of this.#hosts.machines.slice(0, -1))
      await machine.run(
        `useradd --system --uid ${UID} --home-dir /var/lib/upstart-peer --shell /usr/sbin/nologin upstart-peer`,
        // The mount point is writable, so only the peer can keep Redmine from storing files there.
        `install --directory --owner upstart-peer ${VOLUME}`,
        MOUNT
      )
    createSource(this.repository, database.disk, `${database.name}:3306`)
  }

  /** The host boots while its file server is down. The mount must later reach the peer inside of its unit's mount namespace. */
  async #mountLate(machine: Machine): Promise<void> {
    await machine.reboot()
    const isReported = `upstart status | grep ${VOLUME}`
    await this.#hosts.type('A missing mount', [
      `for _ in $(seq 60); do ${isReported} && break; sleep 2; done`,
      'upstart status',
      isReported
    ])
    const found = await machine.run(`ls --almost-all ${VOLUME}`, "pgrep --list-full 'ruby|puma' || test $? = 1")
    this.#checks.note(found === '', `Processes of Redmine and files on the empty mount point: ${found || 'none'}`)
    await machine.run(MOUNT)
    await this.#hosts.type('The mount is back', [
      `curl --silent --fail --retry 100 --retry-delay 2 --retry-all-errors ${machine.address}:${PORT}/release.txt`,
      'upstart wait --for 3m'
    ])
  }
}
