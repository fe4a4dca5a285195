/** Runs a stored fleet whose applications respond to `/edition` with the name of their commit. */
import assert from 'node:assert/strict'
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import type { Connect } from '../../../node/cli/connection.ts'
import { type Client, createClient } from '../../../node/client.ts'
import { type Daemon, Daemons } from '../../../test/harness/daemons.ts'
import { untilLasting } from '../../../test/harness/fleet.ts'
import { freePort } from '../../../test/harness/free-port.ts'
import { Repository } from '../../../test/harness/repository.ts'
import { inProcess } from '../../../test/node/cli/in-process.ts'
import { CHECKOUT, launchPeer, type Place, upstart, upstartInProcess } from './programs.ts'

const INSTALL_MS = 240_000
const WAITS_FOR_OPERATOR = 5
const TIME_IS_OVER = 6

interface RunningHost<Service> {
  daemon: Daemon
  ports: Map<Service, number>
  /** The connection that all polls of the status share, because a handshake costs more than a status. */
  client: Client
}

/** Lets a command use a client without closing it. */
function share(client: Client): Connect {
  const stayOpen = async (): Promise<void> => undefined
  return async () =>
    new Proxy(client, { get: (own, name) => (name === 'close' ? stayOpen : Reflect.get(own, name)?.bind(own)) })
}

/** Runs the fleet, both while it is recorded and in tests. Each host may run any release, and commands usually ask the host `a`. */
export class ApplicationHosts<Host extends string, Service extends string> {
  protected readonly place: Place
  readonly #daemons: Daemons
  readonly #programs: string
  readonly #services: readonly Service[]
  readonly #hosts = new Map<Host, RunningHost<Service>>()

  /**
   * @param place the fleet's directory, and the release whose commands `run` uses
   * @param programs the directory with the commits of the services
   */
  constructor(place: Place, programs: string, services: readonly Service[]) {
    this.place = { ...place, environment: { UPSTART_ROOT: 'root.json', UPSTART_SETTLE: '2s' } }
    this.#daemons = new Daemons(place.directory, 'root.json')
    this.#programs = programs
    this.#services = services
  }

  /** Tests use the commands of the checkout, whereas a recording uses those of a package. */
  get #isTest(): boolean {
    return this.place.release === CHECKOUT
  }

  /** Starts or restarts a host, which joins the running ones. */
  protected async launch(name: Host, place: Omit<Place, 'directory'>, ownFlags: readonly string[]): Promise<void> {
    await this.stop(name, 'SIGTERM')
    const ports = new Map<Service, number>()
    for (const service of this.#services) ports.set(service, await freePort())
    // A peer computes its whole status in each interval, which is most of what it does while a test waits.
    const reportInterval = this.#isTest ? '3s' : '1s'
    const flags = [
      ...['--data', name, '--name', name, '--root', 'root.json', '--report-interval', reportInterval],
      ...ownFlags,
      ...[...ports].flatMap(([service, port]) => ['--proxy', `${service}=127.0.0.1:${port}`]),
      ...[...this.#hosts.values()].flatMap(({ daemon }) => ['--bootstrap', daemon.addresses[0]!])
    ]
    const daemon = await launchPeer(this.#daemons, { ...place, directory: this.place.directory }, name, ...flags)
    const client = await createClient({ root: join(this.place.directory, 'root.json'), peers: [daemon.addresses[0]!] })
    this.#hosts.set(name, { daemon, ports, client })
    if (name === 'a') this.place.environment['UPSTART_PEER'] = daemon.addresses[0]!
  }

  async stop(name: Host, signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    const host = this.#hosts.get(name)
    if (host === undefined) return
    this.#hosts.delete(name)
    await host.client.close()
    await this.#daemons.stop(host.daemon, signal)
  }

  run(...args: string[]): Promise<any> {
    return this.#isTest ? upstartInProcess(this.place, ...args) : upstart(this.place, ...args)
  }

  /** Runs the command of another release. @param release its directory */
  runWith(release: string, ...args: string[]): Promise<any> {
    return upstart({ ...this.place, release }, ...args)
  }

  runAt(name: Host, ...args: string[]): Promise<any> {
    return this.run(...args, '--peer', this.#hosts.get(name)!.daemon.addresses[0]!)
  }

  /** Returns the status as one host sees it. The checkout's command runs in this process, because starting a process is slow. */
  async status(name: Host): Promise<any> {
    const { daemon, client } = this.#hosts.get(name)!
    const args = ['status', '--json', '--root', 'root.json', '--peer', daemon.addresses[0]!]
    const { code, out, error } = await inProcess(this.place.directory, args, 'upstart', share(client))
    assert.equal(code, 0, error + out)
    return JSON.parse(out)
  }

  /** Waits until the status of a host meets a condition. @returns that status */
  async untilStatus(name: Host, what: string, holds: (status: any) => boolean): Promise<any> {
    let status: unknown
    await untilLasting(what, async () => {
      status = await this.status(name)
      return holds(status)
    })
    return status
  }

  portOf(name: Host, service: Service): number {
    return this.#hosts.get(name)!.ports.get(service)!
  }

  /** Sends a request to the listener of a service, as a POST if it has a body. @returns undefined for the status 404 */
  async ask(name: Host, service: Service, path: string, body?: string): Promise<string | undefined> {
    const url = `http://127.0.0.1:${this.portOf(name, service)}/${path}`
    const request = body === undefined ? {} : { method: 'POST', body }
    const response = await fetch(url, { ...request, headers: { connection: 'close' } })
    const text = await response.text()
    if (response.status === 404) return undefined
    if (!response.ok) throw new Error(`${url} responds with ${response.status}: ${text}`)
    return text
  }

  async untilResponds(name: Host, service: Service, path: string, expected: string): Promise<void> {
    const ask = () => this.ask(name, service, path).catch(String)
    const describe = async () => [await ask(), this.#hosts.get(name)!.daemon.stderr.slice(-10)]
    const what = `/${path} of ${service} is "${expected}" on ${name}`
    await untilLasting(what, async () => (await ask()) === expected, INSTALL_MS, describe)
  }

  async untilEdition(service: Service, edition: string, ...names: Host[]): Promise<void> {
    for (const name of names) await this.untilResponds(name, service, 'edition', edition)
  }

  protected repositoryOf(service: Service): string {
    return service.toLowerCase()
  }

  /** Commits the files of an edition on top of those that the service has. @returns the directory of its repository */
  commit(service: Service, edition: string): string {
    const repository = join(this.place.directory, this.repositoryOf(service))
    cpSync(join(this.#programs, service.toLowerCase(), edition), repository, { recursive: true })
    new Repository(repository).commit(edition)
    return this.repositoryOf(service)
  }

  /** Deploys an edition, and waits only until these hosts serve it. */
  async ship(service: Service, edition: string, reached: Host[], ...flags: string[]): Promise<void> {
    await this.run('deploy', this.commit(service, edition), '--sign', 'me', '--for', '1s', ...flags).catch((error) => {
      if (error.code !== WAITS_FOR_OPERATOR && error.code !== TIME_IS_OVER) throw error
    })
    await this.untilEdition(service, edition, ...reached)
  }

  async close(): Promise<void> {
    for (const { client } of this.#hosts.values()) await client.close()
    await this.#daemons.end('SIGTERM')
  }
}
