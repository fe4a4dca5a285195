/** `scripts/hosts --on volumes`: replaces the directory of a volume under the peer's unit, and follows the advice of `status`. */
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Status } from '../../../node/peer/status/report/status.ts'
import type { Machine } from './machine.ts'
import type { Order } from './site.ts'
import { prints, SshHosts } from './ssh-hosts.ts'
import { waitFor } from './unit-servers.ts'
import { Checks } from './verdict.ts'

const DISK = '/mnt/disk'
const VOLUME = `${DISK}/files`
const ALLOW = `allow+=write:${VOLUME}`
const MOUNT = `mount --mkdir --types tmpfs --options mode=0755 disk ${DISK}`
const CREATE = `install --directory --owner upstart-peer ${VOLUME}`

const upload = (name: string): string => `curl --silent --fail --request POST 127.0.0.1:8080/${name}`

const FILES = {
  'upstart-service.yaml': `name: Shop
command: node server.cjs
workers: { jobs: sleep 9000 }
hosts: each
volumes: { files: ${VOLUME} }
secrets: { file: /etc/upstart-peer/shop.env, names: [KEY] }
`,
  'server.cjs': `require('node:http').createServer(({ method, url }, response) => {
  if (method === 'POST') require('node:fs').writeFileSync('files' + url, '')
  response.end()
}).listen(process.env.PORT)
`
}

export class VolumeRun {
  readonly #archive: string
  readonly #order: Order
  readonly #hosts: SshHosts
  readonly #checks: Checks
  /** The host whose volume changes. The other one reports its problems. */
  readonly #machine: Machine
  #uploads = 0

  constructor(directory: string, order: Order, say: (line: string) => void) {
    this.#archive = join(directory, 'fleet/upstart-peer.tar.gz')
    this.#order = order
    this.#checks = new Checks(say)
    this.#hosts = new SshHosts(directory, ['web-1', 'web-2'], order.image, say)
    this.#machine = this.#hosts.machines[1]!
  }

  /** @returns whether every check passed @throws Error if a command fails */
  async run(): Promise<boolean> {
    await this.#setUp()
    // The second mount keeps the files of a tmpfs, as a real disk would.
    await this.#machine.run(`mount --mkdir --bind ${DISK} /mnt/old`, `umount ${DISK}`)
    await this.#awaitFix('unmounted')
    await this.#replace('Another disk', 'pinned', [MOUNT, CREATE, upload('late')])
    const copied = await this.#machine.run(`cp -au /mnt/old/files/. ${VOLUME}`, `echo $(ls ${VOLUME})`)
    this.#checks.note(copied === 'late upload-1 upload-2', `After the last copy, the new disk has [${copied}]`)
    await this.#replace('A renamed directory', 'pinned', [`mv ${VOLUME} ${VOLUME}.old`, CREATE])
    await this.#replace('A disk on top of the old one', 'replaced', [MOUNT, CREATE])
    await this.#mountLate()
    return this.#checks.conclude(this.#order)
  }

  logs(): Promise<string> {
    return this.#hosts.logs()
  }

  async #setUp(): Promise<void> {
    await this.#hosts.boot()
    for (const [name, text] of Object.entries(FILES)) await writeFile(join(this.#hosts.home, name), text)
    const account = 'useradd --system --home-dir /var/lib/upstart-peer --shell /usr/sbin/nologin upstart-peer'
    // The directory also exists under the mount, so only the peer can keep the service from storing files there.
    for (const machine of this.#hosts.machines) await machine.run(account, CREATE, MOUNT, CREATE)
    const add = (host: string): string =>
      `upstart host add admin@${host} --set proxy=Shop=0.0.0.0:8080 --set ${ALLOW} --archive ${this.#archive}`
    await this.#hosts.type('A first release and a new host', [
      'upstart fleet new shop',
      add('web-1'),
      'echo KEY=first | upstart secrets -',
      'upstart deploy',
      prints(`${add('web-2')} 2>&1`, 'upstart secrets FILE --host web-2'),
      'upstart status',
      'echo KEY=first | upstart secrets - --host web-2',
      'upstart wait --for 3m',
      prints(`upstart host set ${ALLOW}`, 'no peer was restarted')
    ])
    await this.#checkUpload('The first disk')
  }

  async #listProblems(): Promise<NonNullable<Status['fleetProblems']>> {
    const text = await this.#hosts.machines[0]!.run('upstart status --json || true')
    return (JSON.parse(text) as Status).fleetProblems!
  }

  async #awaitFix(reason: string): Promise<string> {
    let fix: string | undefined
    await waitFor(`a volume that is ${reason}`, async () => {
      fix = (await this.#listProblems()).find(({ facts }) => facts['reason'] === reason)?.fix
      return fix !== undefined
    })
    return fix!
  }

  async #replace(title: string, reason: string, commands: readonly string[]): Promise<void> {
    await this.#machine.run(...commands)
    const [advised] = /upstart [^;,"]+/.exec(await this.#awaitFix(reason))!
    await this.#hosts.type(title, ['upstart status', advised])
    await this.#checkUpload(title)
  }

  async #checkUpload(title: string): Promise<void> {
    const began = performance.now()
    await waitFor('the end of all problems', async () => (await this.#listProblems()).length === 0)
    const seconds = Math.round((performance.now() - began) / 1000)
    this.#uploads += 1
    const name = `upload-${this.#uploads}`
    const found = await this.#machine.run(upload(name), `ls ${VOLUME}`)
    this.#checks.note(found === name, `${title}: no problem was left after ${seconds} s, and the volume has [${found}]`)
  }

  /** While the other host is off, this one cannot learn of a better peer, as in the first seconds of every boot. */
  async #mountLate(): Promise<void> {
    const other = this.#hosts.machines[0]!
    await other.run('systemctl stop upstart-peer')
    await this.#machine.reboot()
    const code = await this.#machine.run(
      "curl --silent --output /dev/null --write-out '%{http_code}' 127.0.0.1:7070/readyz/Shop"
    )
    this.#checks.note(code === '503', `A boot without the disk: the load balancer gets ${code}`)
    await other.run('systemctl start upstart-peer')
    await this.#awaitFix('unmounted')
    const found = await this.#machine.run(`ls ${VOLUME}`, "pgrep --list-full --full 'server[.]cjs' || test $? = 1")
    this.#checks.note(found === '', `Processes of the service and files on the empty mount point: ${found || 'none'}`)
    await this.#machine.run(MOUNT, CREATE)
    await this.#checkUpload('A late mount')
  }
}
