/**
 * `scripts/hosts --on packages`: two services from Debian's packages are adopted by the commands that `upstart init` prints. Each is upgraded
 * to the binary of the next Debian and rolled back. Then both are exported and returned, and the host reboots in between. Clients on another
 * host write all the time, and after each step every acknowledged write has to be there.
 */
import { createHash } from 'node:crypto'
import { copyFile, cp, readFile, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { INSTALLED } from './hosts.ts'
import { Machine } from './machine.ts'
import { PACKAGED, type PackagedService } from './packaged-services.ts'
import { BRIDGE, idIn, type Order, PORT } from './site.ts'

const CONFIG = '/etc/upstart-peer/peer.yaml'
const DATA = '/var/lib/upstart-peer/data'
const BOUND_MS = 120_000
const WRITE_MS = 100
/** So many further writes have to be acknowledged after each step. */
const WRITES_PER_STEP = 5

/** Where the program of a service runs: the prefix of its path. */
const PLACES = { package: '/usr/bin/', peer: `${DATA}/objects/`, export: '/srv/out/' }

export class PackageRun {
  readonly #directory: string
  readonly #order: Order
  readonly #say: (line: string) => void
  readonly #host: Machine
  /** For each service: value → receipt. */
  readonly #written = new Map(PACKAGED.map((service) => [service, new Map<string, string>()]))
  /** For each service: the number of writes that failed, as they do while it is down. */
  readonly #failed = new Map<PackagedService, number>()
  /** The services that are expected to run the binary of the next Debian. */
  readonly #upgraded = new Set<PackagedService>()
  #version = 0
  #variables = ''
  #isWriting = true

  constructor(directory: string, order: Order, say: (line: string) => void) {
    this.#directory = directory
    this.#order = order
    this.#say = say
    const own = { name: 'host1', address: '203.0.113.1/24', directory: join(directory, 'host1') }
    this.#host = new Machine({ ...own, layers: order.image.bare, network: BRIDGE, group: basename(directory) })
  }

  /** @throws Error at the first step that fails or loses a write */
  async run(): Promise<boolean> {
    await this.#host.boot()
    await this.#installPackages()
    const writers = PACKAGED.map((service) => this.#keepWriting(service))
    await this.#check('after installation from Debian', 'package')
    await this.#startFleet()
    for (const service of PACKAGED) await this.#adopt(service)
    await this.#check('adopted', 'peer')
    await this.#reboot('peer')
    for (const service of PACKAGED) await this.#upgradeAndUndo(service)
    await this.#export()
    await this.#reboot('export')
    await this.#return()
    await this.#reboot('peer')
    this.#isWriting = false
    await Promise.all(writers)
    for (const service of PACKAGED) await this.#checkWrites(service)
    const services = PACKAGED.map((one) => ({
      class: one.name,
      acknowledged: this.#written.get(one)!.size,
      lost: 0,
      failed: this.#failed.get(one) ?? 0
    }))
    for (const one of services)
      this.#say(`${one.class}: none of ${one.acknowledged} acknowledged writes was lost; ${one.failed} writes failed`)
    if (this.#order.json) this.#say(JSON.stringify({ held: true, on: this.#order.on, services }))
    return true
  }

  async logs(): Promise<string> {
    return await this.#host.run('journalctl --no-pager --lines 60').catch(String)
  }

  async #type(command: string): Promise<string> {
    this.#say(`host1$ ${command}`)
    const said = await this.#host.run(this.#variables, command)
    if (said !== '' && !command.endsWith('--json')) this.#say(said.replaceAll(/^/gm, '  '))
    return said
  }

  async #installPackages(): Promise<void> {
    const { disk } = this.#host
    await cp(join(this.#directory, 'packages/old'), join(disk, 'root/packages'), { recursive: true })
    await this.#host.run('dpkg --install packages/*.deb')
    for (const service of PACKAGED) {
      await writeFile(join(disk, 'etc/default', service.package), `${service.settings}\n`)
      await this.#host.run(
        `systemctl enable ${service.package}.service`,
        `systemctl restart ${service.package}.service`
      )
    }
  }

  /** A private fleet of this host, whose operator works there. */
  async #startFleet(): Promise<void> {
    for (const name of INSTALLED)
      await copyFile(join(this.#directory, 'fleet', name), join(this.#host.disk, 'root', name))
    const said = await this.#host.run(
      'sh install upstart-peer.tar.gz',
      'upstart keygen me',
      'upstart root new --root me.pub --admission me.pub --sign me -o /etc/upstart-peer/root.json',
      'chmod 644 /etc/upstart-peer/root.json',
      'cd /',
      `runuser -u upstart-peer -- upstart-peer --config ${CONFIG} --peer-id`
    )
    const id = idIn(said.split('\n').at(-1)!)
    this.#variables = `export UPSTART_ROOT=/etc/upstart-peer/root.json UPSTART_PEER=/ip4/127.0.0.1/tcp/${PORT}/p2p/${id}`
    await this.#host.run(
      this.#variables,
      'upstart admit me.pub --operator --sign me -o me.ticket',
      `upstart admit ${id} --sign me -o /etc/upstart-peer/peer.ticket`,
      'chmod 644 /etc/upstart-peer/peer.ticket',
      `upstart-peer --config ${CONFIG} --ticket /etc/upstart-peer/peer.ticket --write-config ${CONFIG}`,
      'systemctl enable --now upstart-peer'
    )
    this.#variables += ' UPSTART_TICKET=$HOME/me.ticket UPSTART_IDENTITY=$HOME/me'
  }

  /** Runs `upstart init`, and then the commands that it prints. @param edit changes the sources */
  async #init(options: string, edit?: (directory: string) => Promise<void>): Promise<void> {
    const { directory, version, notes, next } = JSON.parse(await this.#type(`upstart init up ${options} --json`)) as {
      directory: string
      version: number
      notes: string[]
      next: string[]
    }
    for (const note of notes) this.#say(`  note: ${note}`)
    if (version !== ++this.#version) throw new Error(`init wrote version ${version} instead of ${this.#version}`)
    await edit?.(join(this.#host.disk, 'root', directory))
    // The peer gets no listener from the operator, so `adopt` has to configure it. `check` cannot look into a program.
    for (const command of next.filter((one) => !one.startsWith('upstart check')))
      await this.#type(command.replace('KEYFILE', 'me').replace(/ --proxy \S+/, ''))
  }

  async #adopt(service: PackagedService): Promise<void> {
    await this.#init(`--unit ${service.package} --service ${service.name} ${service.options}`)
  }

  async #upgradeAndUndo(service: PackagedService): Promise<void> {
    await this.#init(`--running --service ${service.name}`, (directory) =>
      copyFile(this.#binaryOf(service, true), join(directory, 'service/bin', service.package))
    )
    await this.#type(`upstart inject v${this.#version}.upgrade`)
    await this.#type(`upstart wait ${this.#version} --for 5m`)
    this.#upgraded.add(service)
    await this.#check(`${service.name} upgraded`, 'peer')
    await this.#type('upstart undo --sign me')
    await this.#type(`upstart wait ${++this.#version} --for 5m`)
    this.#upgraded.delete(service)
    await this.#check(`${service.name} rolled back`, 'peer')
  }

  async #export(): Promise<void> {
    await this.#type(`upstart leave --data ${DATA} --export /srv/out --sign me`)
    await this.#type('systemctl enable --now /srv/out/*-exported.service')
    await this.#check('exported', 'export')
  }

  /** The units are only stopped and stay enabled, so they would start again at the next boot if `return` did not block them. */
  async #return(): Promise<void> {
    await this.#type("systemctl stop '*-exported.service'")
    await this.#type(`upstart return --data ${DATA} --from /srv/out`)
    await this.#type('systemctl start upstart-peer')
    await this.#check('returned', 'peer')
    await this.#type('systemctl enable --now /srv/out/*-exported.service')
    await this.#check('after starting the exported units by mistake', 'peer')
  }

  async #reboot(place: keyof typeof PLACES): Promise<void> {
    this.#say('rebooting the host')
    await this.#host.reboot()
    await this.#check('after the reboot', place)
  }

  async #keepWriting(service: PackagedService): Promise<void> {
    for (let number = 0; this.#isWriting; number++) {
      // A write that fails was not acknowledged, and the service may or may not have it.
      const receipt = await service.write(this.#host.address, `w${number}`).catch((error: Error) => error)
      if (typeof receipt === 'string') this.#written.get(service)!.set(`w${number}`, receipt)
      else this.#failed.set(service, (this.#failed.get(service) ?? 0) + 1)
      await delay(WRITE_MS)
    }
  }

  #binaryOf(service: PackagedService, isNew: boolean): string {
    return join(isNew ? join(this.#directory, 'packages/new') : this.#host.disk, 'usr/bin', service.package)
  }

  /** Each service acknowledges new writes, has all earlier ones, and runs the right binary, once and from the right place. */
  async #check(step: string, place: keyof typeof PLACES): Promise<void> {
    for (const service of PACKAGED) {
      const written = this.#written.get(service)!
      const wanted = written.size + WRITES_PER_STEP
      const end = performance.now() + BOUND_MS
      for (; written.size < wanted; await delay(WRITE_MS))
        if (performance.now() > end) throw new Error(`${step}: ${service.name} does not acknowledge any writes`)
      await this.#checkWrites(service)
      const binary = await readFile(this.#binaryOf(service, this.#upgraded.has(service)))
      const sum = createHash('sha256').update(binary).digest('hex')
      // The kernel keeps 15 characters of a name.
      const each = `for pid in $(pgrep -x ${service.package.slice(0, 15)})`
      const found = await this.#host.run(
        `${each}; do echo $(sha256sum < /proc/$pid/exe) $(readlink /proc/$pid/exe); done`
      )
      if (found.includes('\n') || !found.startsWith(`${sum} - ${PLACES[place]}`))
        throw new Error(`${step}: ${service.name} should run ${sum} in ${PLACES[place]}, but runs ${found}`)
      const release = await service.release(this.#host.address)
      this.#say(`${step}: ${service.name} ${release} (binary ${sum.slice(0, 8)}) has all ${written.size} writes`)
    }
  }

  async #checkWrites(service: PackagedService): Promise<void> {
    const written = new Map(this.#written.get(service))
    const lost = await service.findLost(this.#host.address, written)
    if (lost.length > 0)
      throw new Error(`${service.name} lost ${lost.length} of ${written.size} writes: ${lost.slice(0, 10).join(', ')}`)
  }
}
