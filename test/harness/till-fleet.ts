/**
 * Real peers in one group, as `host add` leaves them, that run a shop's till from a service file. Hosts are switched off and on,
 * and every sale that a till has acknowledged is remembered.
 */
import assert from 'node:assert/strict'
import type { Status } from '../../node/index.ts'
import { inProcess } from '../node/cli/in-process.ts'
import { type Daemon, until } from './fleet.ts'
import { freePort } from './free-port.ts'
import { OpenFleet } from './open-fleet.ts'
import { Repository } from './repository.ts'

const BOUND_MS = 300_000
const REQUEST_MS = 20_000

const serverText = (release: number): string => `const fs = require('node:fs')
require('node:http').createServer((request, response) => {
  const [, action, sale] = request.url.split('/')
  if (action === 'sell') fs.appendFileSync('sales.txt', sale + '\\n', { flush: true })
  if (action === 'sales') return response.end(fs.existsSync('sales.txt') ? fs.readFileSync('sales.txt') : '')
  response.end(action === 'release' ? '${release}' : 'ok')
}).listen(process.env.PORT)
`

export interface Till {
  readonly name: string
  readonly daemon: Daemon
  readonly port: number
  /** The sales that it has acknowledged. */
  readonly sales: string[]
  isOn: boolean
}

export class TillFleet extends OpenFleet {
  readonly tills: Till[] = []
  readonly #app = new Repository(this.path('app'))
  #sold = 0

  /**
   * @param flags the further options of each peer
   * @param programs the launchers of the first peers, if they run an earlier release
   */
  async start(
    flags: readonly (readonly string[])[],
    environment: NodeJS.ProcessEnv = {},
    programs: readonly string[] = []
  ): Promise<void> {
    await this.createRoot()
    for (const [at, own] of flags.entries()) {
      const name = `till-${at + 1}`
      const port = await freePort()
      const listening = ['--listen', `/ip4/127.0.0.1/tcp/${await freePort()}`, '--proxy', `Till=127.0.0.1:${port}`]
      const bootstrap = this.tills.map(({ daemon }) => daemon.addresses[0]!)
      const init = { name, group: 'shops', bootstrap, environment, flags: ['--name', name, ...listening, ...own] }
      const program = programs[at]
      const daemon = await this.live.processes.spawn({ ...init, ...(program && { program }) })
      this.tills.push({ name, daemon, port, sales: [], isOn: true })
    }
    const isFormed = async () => (await this.status()).peers.filter(({ release }) => release).length === flags.length
    await until('the peers know each other', isFormed, BOUND_MS)
    const { code, error } = await this.sign('roster', '--group', 'shops')
    assert.equal(code, 0, error)
  }

  get online(): Till[] {
    return this.tills.filter(({ isOn }) => isOn)
  }

  /** Runs a command against the hosts that are on. */
  upstart(...args: string[]): ReturnType<typeof inProcess> {
    return this.#run(this.online, args)
  }

  #run(tills: readonly Till[], args: readonly string[]): ReturnType<typeof inProcess> {
    const peers = tills.flatMap(({ daemon }) => ['--peer', daemon.addresses[0]!])
    return inProcess(this.#app.directory, [...args, '--root', this.path('root.json'), ...peers], 'upstart')
  }

  sign(...args: string[]): ReturnType<typeof inProcess> {
    return this.signAt(this.online, ...args)
  }

  signAt(tills: readonly Till[], ...args: string[]): ReturnType<typeof inProcess> {
    return this.#run(tills, [...args, '--sign', this.path('me')])
  }

  /** @param tills the hosts that may be asked */
  async status(tills: readonly Till[] = this.online): Promise<Status> {
    return JSON.parse((await this.#run(tills, ['status', '--json'])).out)
  }

  /** @param settings the lines of the service file after `name`, `command` and `data` */
  commit(release: number, settings = 'hosts: each'): void {
    this.commitFiles(release, {
      'upstart-service.yaml': `name: Till\ncommand: node server.cjs\ndata: [sales.txt]\n${settings}\n`,
      'server.cjs': serverText(release)
    })
  }

  commitFiles(release: number, files: Record<string, string>): void {
    this.#app.commit(`Release ${release}`, files)
  }

  /** By default, the peer gets no time to say goodbye, as when the plug is pulled. */
  async switchOff(till: Till, signal: 'SIGKILL' | 'SIGTERM' = 'SIGKILL'): Promise<void> {
    till.isOn = false
    await this.live.processes.stop(till.daemon, signal)
  }

  async switchOn(till: Till): Promise<void> {
    await this.live.processes.restart(till.daemon)
    till.isOn = true
  }

  /** Returns undefined unless the till responds with a success. */
  async #ask({ port }: Till, path: string, method = 'GET'): Promise<string | undefined> {
    const request = fetch(`http://127.0.0.1:${port}/${path}`, { method, signal: AbortSignal.timeout(REQUEST_MS) })
    return await request.then((response) => (response.ok ? response.text() : undefined)).catch(() => undefined)
  }

  async sell(till: Till): Promise<void> {
    const sale = `sale-${++this.#sold}`
    if ((await this.#ask(till, `sell/${sale}`, 'POST')) !== undefined) till.sales.push(sale)
  }

  async serves(till: Till, release: number): Promise<boolean> {
    return (await this.#ask(till, 'release')) === String(release)
  }

  async untilServes(till: Till, release: number): Promise<void> {
    const explain = () => till.daemon.stderr.slice(-10)
    await until(`${till.name} serves release ${release}`, () => this.serves(till, release), BOUND_MS, explain)
  }

  /** Returns the acknowledged sales that a till no longer has. */
  async listLost(till: Till): Promise<string[]> {
    const acknowledged = [...till.sales]
    const kept = new Set((await this.#ask(till, 'sales'))?.split('\n'))
    return acknowledged.filter((sale) => !kept.has(sale))
  }
}
