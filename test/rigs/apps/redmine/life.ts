/** The life of Redmine on two hosts that share a volume. `scripts/apps` plays it on a practice fleet, and `scripts/hosts` over ssh. */
import { execFileSync } from 'node:child_process'
import type { Repository } from '../../../harness/repository.ts'
import type { Checks } from '../../hosts/verdict.ts'
import type { Http } from '../http.ts'
import { FILE_OF_MIGRATION, FILE_OF_TASK, MIGRATION, SECRETS, serviceFile } from './source.ts'
import { Users } from './users.ts'

export const SERVICE = 'Redmine'
/** The name of a removed service stays taken. */
const SUCCESSOR = 'Tracker'
const PATIENCE = ['--for', '15m']

/** A running fleet of two hosts, with the settings of `settingsFor`. */
export interface Site {
  readonly repository: Repository
  /** The path of the shared directory on the hosts, and its path for this process. */
  readonly volume: { onHosts: string; here: string }
  /** The address in the setting `proxy`. */
  readonly listener: string
  listHosts(): Http[]
  /** Runs `upstart` in the repository. @returns what it has printed @throws unless it exits with 0 */
  upstart(...args: string[]): Promise<string>
  /** Moves the first peer to an empty disk. */
  replaceFirstHost(): Promise<void>
  /** Deletes what each host has kept of the removed service. */
  discard(): Promise<void>
}

export function settingsFor({ volume, listener }: Site): string[] {
  const settings = ['sandbox=bwrap', 'allow+=network', `allow+=write:${volume.onHosts}`, `proxy=${SERVICE}=${listener}`]
  return settings.flatMap((one) => ['--set', one])
}

/** The time of an inode's last change also shows a new owner, new permissions and a hard link. */
const listInodes = (directory: string): string[] =>
  execFileSync('find', [directory, '-type', 'f', '-printf', '%P %i %s %C@\n'], { encoding: 'utf8' }).match(/.+/g) ?? []

export class Life {
  readonly #site: Site
  readonly #checks: Checks
  readonly #users = new Users()
  /** The release that the hosts must serve after the current step. */
  #release = ''

  constructor(site: Site, checks: Checks) {
    this.#site = site
    this.#checks = checks
  }

  /** Goes from the first release to one on a replaced host. */
  async operate(): Promise<void> {
    const site = this.#site
    await this.step('The first release', [], () => this.#releaseFirst())
    await this.step('A release', site.listHosts(), () => this.#deploy('second'))
    await this.step('A migration', site.listHosts(), async () => {
      await this.#deploy('third', MIGRATION)
      this.#users.attachments.set(FILE_OF_MIGRATION, FILE_OF_MIGRATION)
    })
    await this.step('Its rollback', site.listHosts(), async () => {
      await site.upstart('undo')
      await site.upstart('wait', ...PATIENCE)
      this.#release = 'second'
    })
    await this.step('A replaced host', site.listHosts().slice(1), () => site.replaceFirstHost())
    await this.step('A release on that host', site.listHosts(), () => this.#deploy('fourth'))
  }

  /** Another service on the same database and volume shows that the attachments have outlived the removed one. */
  async remove(): Promise<void> {
    const site = this.#site
    await this.step('The removal, and a new service', [], async () => {
      await site.upstart('remove', SERVICE, '--force')
      await site.discard()
      await this.#deploy('fifth', serviceFile(SUCCESSOR, site.volume.onHosts))
      await site.upstart('host', 'set', `proxy=${SUCCESSOR}=${site.listener}`)
    })
  }

  /** Does some work, and then reads every attachment on both hosts. @param serving the hosts that must fail no request meanwhile */
  async step(title: string, serving: readonly Http[], work: () => Promise<unknown>): Promise<void> {
    const users = this.#users
    const before = listInodes(this.#site.volume.here)
    const failed = await users.uploadDuring(serving, work)
    const hosts = this.#site.listHosts()
    const readReleases = async (): Promise<void> => {
      for (const host of hosts) {
        const served = await host.get('/release.txt')
        if (served !== this.#release) throw new Error(`${title}: a host serves "${served}", and not "${this.#release}"`)
      }
    }
    failed.push(...(await users.uploadDuring(hosts, readReleases)))
    const unreadable = await Promise.all(hosts.map((host) => users.listUnreadable(host)))
    const after = new Set(listInodes(this.#site.volume.here))
    const changed = before.filter((inode) => !after.has(inode))
    const { size } = users.attachments
    const faults = [failed, ...unreadable, changed].flatMap((some) => some.slice(0, 1))
    const findings = [
      `the hosts serve ${unreadable.map(({ length }) => size - length).join(' and ')} of ${size} attachments`,
      `${failed.length} requests have failed`,
      `${changed.length} of the volume's ${after.size} files have changed`
    ]
    this.#checks.note(faults.length === 0 && after.size === size, `${title}: ${[...findings, ...faults].join('; ')}`)
  }

  async #releaseFirst(): Promise<void> {
    const site = this.#site
    site.repository.commit('Import Redmine', serviceFile(SERVICE, site.volume.onHosts))
    await site.upstart('secrets', SECRETS)
    const output = await this.#deploy('first')
    this.#checks.note(output.includes(site.volume.onHosts), 'deploy names the volume')
    const printed = await site.upstart('run', '--', 'sh', '-c', 'bin/rails db:seed && pwd')
    this.#checks.note(printed.includes('/application/files/object'), 'A task attaches a file in the sandbox')
    this.#users.attachments.set(FILE_OF_TASK, FILE_OF_TASK)
  }

  #deploy(release: string, files: Readonly<Record<string, string>> = {}): Promise<string> {
    this.#site.repository.commit(`The ${release} release`, { ...files, 'public/release.txt': release })
    this.#release = release
    return this.#site.upstart('deploy', ...PATIENCE)
  }
}
