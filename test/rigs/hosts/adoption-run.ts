/**
 * `scripts/hosts --on services`: a peer adopts the services of its host, gives them back, adopts them again and upgrades them, while
 * their clients write. The host restarts between. At the end the peer leaves, and the services go on without it.
 */
import { copyFile, mkdir, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { NotesWriter } from '../../harness/notes-service.ts'
import type { Operator } from '../demo/operator.ts'
import { type AdoptedService, installService, SERVICES, sourceOf } from './adopted-services.ts'
import { INSTALLED } from './hosts.ts'
import { Machine, shell } from './machine.ts'
import { BRIDGE, commandsUnder, idIn, type Order, PORT } from './site.ts'
import { formatVerdict } from './verdict.ts'

const API = fileURLToPath(new URL('../../../src/index.ts', import.meta.url))
const PROGRAM = fileURLToPath(new URL('../../fixtures/adoption/v1/notes.py', import.meta.url))
const DATA = '/var/lib/upstart-peer/data'
const BOUND_MS = 120_000
const LOOK_MS = 200

export class AdoptionRun {
  readonly #directory: string
  readonly #order: Order
  readonly #operator: Operator
  readonly #say: (line: string) => void
  readonly #host: Machine
  readonly #writers = new Map<AdoptedService, NotesWriter>()
  #peer = ''

  constructor(directory: string, order: Order, operator: Operator, say: (line: string) => void) {
    this.#directory = directory
    this.#order = order
    this.#operator = operator
    this.#say = say
    const own = { name: 'host1', address: '203.0.113.1/24', directory: join(directory, 'host1') }
    this.#host = new Machine({ ...own, layers: order.image.layers, network: BRIDGE, group: basename(directory) })
  }

  /** @returns whether no acknowledged note was lost */
  async run(): Promise<boolean> {
    await this.#host.boot()
    await this.#startServices()
    await this.#startPeer()
    await this.#release(1)
    await this.#all('is adopted', (service) => this.#adopt(service))
    await this.#all('responds through the peer', (service) => this.#answers(service, true))
    this.#say('rebooting the host')
    await this.#host.reboot()
    await this.#all('responds through the peer after the reboot', (service) => this.#answers(service, true))
    await this.#all('has its data back', (service) => this.#adopt(service, '--undo'))
    await this.#all('responds without the peer after another reboot', async (service) => {
      if (service === SERVICES[0]) await this.#host.reboot()
      await this.#answers(service, false)
    })
    await this.#all('is adopted again', (service) => this.#adopt(service))
    await this.#release(2)
    await this.#all('runs release 2', (service) => this.#runsRelease(service, 2))
    await Promise.all([...this.#writers.values()].map((writer) => writer.end()))
    await this.#export()
    return await this.#report()
  }

  async logs(): Promise<string> {
    return await this.#host.run('journalctl --no-pager --lines 60').catch(String)
  }

  async #startServices(): Promise<void> {
    await copyFile(PROGRAM, join(this.#host.disk, 'srv/notes.py'))
    await this.#host.run('useradd --system notes')
    for (const service of SERVICES) {
      await this.#host.run(...(await installService(this.#host.disk, service)))
      this.#writers.set(service, new NotesWriter(this.#placeOf(service)))
    }
  }

  async #startPeer(): Promise<void> {
    for (const file of [...INSTALLED.map((name) => join(this.#directory, 'fleet', name)), this.#operator.root])
      await copyFile(file, join(this.#host.disk, 'root', basename(file)))
    const own = SERVICES.map(({ name, port }) => `--adopt ${name} --proxy ${name}@1=0.0.0.0:${port}`).join(' ')
    const commands = commandsUnder('Hosts with systemd', { ADDRESS: this.#host.address }).map((one) =>
      one.replace('--group shop', own).replace(/ --bootstrap \S*/, '')
    )
    await this.#host.run(...commands)
    const id = idIn(await this.#host.run('systemctl show --property StatusText upstart-peer'))
    this.#peer = `/ip4/${this.#host.address}/tcp/${PORT}/p2p/${id}`
  }

  async #release(version: number): Promise<void> {
    const source = join(this.#directory, `notes-v${version}`)
    await mkdir(source)
    await writeFile(join(source, 'package.json'), '{"type":"module"}')
    await writeFile(join(source, 'upgrade.ts'), sourceOf(version, API))
    await copyFile(PROGRAM, join(source, 'notes.py'))
    await this.#operator.release(version, this.#peer, source)
  }

  async #all(what: string, act: (service: AdoptedService) => Promise<unknown>): Promise<void> {
    for (const service of SERVICES) {
      const said = await act(service)
      await this.#writers.get(service)!.more()
      this.#say(`${service.name} ${what}${typeof said === 'string' ? `: ${said}` : ''}`)
    }
  }

  async #adopt({ name, unit, port }: AdoptedService, ...more: string[]): Promise<string> {
    const from = more.length > 0 ? '' : `--from /srv/${name}/data --unit ${unit} --port ${port} --each-host`
    const command = `upstart adopt ${name} --data ${DATA} ${[from, ...more].join(' ')}`
    const setting = `net.ipv4.ip_unprivileged_port_start=${port}`
    try {
      return await this.#lastLine(command)
    } catch (error) {
      // As the message says, for the port that only root may open.
      if (!(error as Error).message.includes(setting)) throw error
      // Containers cannot write it.
      await shell(`ip netns exec ${this.#host.name} sysctl -qw ${setting}`)
      return await this.#lastLine(command)
    }
  }

  async #lastLine(command: string): Promise<string> {
    this.#say(`host1$ ${command}`)
    return (await this.#host.run(command)).split('\n').at(-1)!
  }

  async #answers(service: AdoptedService, isAdopted: boolean): Promise<void> {
    const units = Object.keys(service.units).filter((unit) => unit.split('.')[0] === service.name.toLowerCase())
    const states = await this.#host.run(`systemctl is-active ${units.join(' ')} || true`)
    const isActive = states.split('\n').includes('active')
    // It requires the service, and must not end with it.
    if (service.dependent !== undefined) await this.#host.run(`systemctl is-active ${service.dependent}`)
    if (isActive === isAdopted) throw new Error(`${service.name}: ${units.join(', ')} is ${states.replace('\n', ', ')}`)
  }

  async #runsRelease(service: AdoptedService, release: number): Promise<void> {
    const url = `http://${this.#placeOf(service)}/`
    for (const end = performance.now() + BOUND_MS; ; await delay(LOOK_MS)) {
      const { headers } = await fetch(url)
      if (headers.get('x-release') === String(release)) return
      if (performance.now() > end) throw new Error(`${service.name} does not run release ${release}`)
    }
  }

  /** The peer is still enabled, so it starts again with the host, and must keep off the ports. */
  async #export(): Promise<void> {
    const leave = `upstart leave --root /etc/upstart-peer/root.json --data ${DATA} --export /srv/out`
    this.#say(await this.#host.run('systemctl stop upstart-peer', 'umask 077', leave))
    await this.#host.run('systemctl enable --now /srv/out/*-exported.service')
    await this.#refuses('sh install --remove', 'has the node of /opt/upstart-peer in its PATH')
    await this.#refuses('sh install root.json', 'cannot be unpacked, and nothing was installed')
    this.#say('rebooting the host')
    await this.#host.reboot()
  }

  async #refuses(command: string, text: string): Promise<void> {
    const said = await this.#host.run(`! ${command} 2>&1`)
    if (!said.includes(text)) throw new Error(`${command}: ${said}`)
  }

  /** Without its peer a service listens on the loopback of its host. */
  async #notesOf({ name, port }: AdoptedService): Promise<string[]> {
    const ask = `python3 -c 'import urllib.request as r; print(r.urlopen("http://127.0.0.1:${port}/notes").read().decode())'`
    await this.#host.run(`systemctl is-active ${name.toLowerCase()}-exported`)
    return (await this.#host.run(`for n in $(seq 60); do ${ask} && exit; sleep 1; done; exit 1`)).split('\n')
  }

  async #report(): Promise<boolean> {
    const results = await Promise.all(
      [...this.#writers].map(async ([service, writer]) => {
        const all = new Set(await this.#notesOf(service))
        const lost = writer.acknowledged.filter((note) => !all.has(note))
        this.#say(
          `${service.name}: ${lost.length} of ${writer.acknowledged.length} acknowledged notes were lost ${lost.slice(0, 5).join(', ')}`
        )
        return { class: service.name, acknowledged: writer.acknowledged.length, lost: lost.length }
      })
    )
    const held = results.every(({ lost }) => lost === 0)
    this.#say(formatVerdict(held))
    if (this.#order.json) this.#say(JSON.stringify({ held, on: this.#order.on, services: results }))
    return held
  }

  #placeOf({ port }: AdoptedService): string {
    return `${this.#host.address}:${port}`
  }
}
