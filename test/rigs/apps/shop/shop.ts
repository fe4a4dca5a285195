/** The running shop, and what its operator does with it. The parts of the scenario share one shop, and each leaves it healthy. */
import { writeFileSync } from 'node:fs'
import { setTimeout as delay } from 'node:timers/promises'
import { PORT_STEP } from '../../../../node/cli/practice/practice-settings.ts'
import { freePort } from '../../../harness/free-port.ts'
import type { Fleet } from '../fleet.ts'
import { explain } from '../operator.ts'
import type { Project } from '../project.ts'
import { ServiceFile } from '../service-file.ts'
import type { Exit } from '../shell.ts'
import { Customers, visit } from './customers.ts'
import { Database, startBalancer } from './servers.ts'
import { type Change, OBSERVING_TABLES, Source } from './source.ts'

export const HOSTS = [0, 1, 2] as const
export const START_FLEET = ['fleet', 'new', 'shop', '--local', String(HOSTS.length)]
const EXPECTED_KEYS = ['hosts', 'secrets', 'needs', 'migrateOnce', 'database', 'overlap', 'assets', 'workers']
export const SECRETS = 'production.env'
const PATIENCE_MS = 300_000
const POLL_MS = 200

/** One line of the table. */
export interface Observation {
  subject: string
  target: string
  observed: string
  isMet: boolean
}

/** Waits for a condition. @throws if it does not hold in time */
export async function waitFor(what: string, holds: () => Promise<boolean> | boolean, pollMs = POLL_MS): Promise<void> {
  for (const end = Date.now() + PATIENCE_MS; !(await holds()); await delay(pollMs))
    if (Date.now() > end) throw new Error(`this did not happen within ${PATIENCE_MS / 1000} s: ${what}`)
}

export function checkExit(exit: Exit, ...expected: number[]): void {
  if (!expected.includes(exit.code!)) throw new Error(`a command exited with ${exit.code}: ${explain(exit)}`)
}

export class Shop {
  readonly project: Project
  readonly fleet: Fleet
  readonly stack: AsyncDisposableStack
  database!: Database
  customers!: Customers
  /** The origin of nginx. */
  origin = ''
  /** The release that the hosts run between the parts. */
  release = ''
  readonly #source: Source
  #file!: ServiceFile

  constructor(project: Project, fleet: Fleet, stack: AsyncDisposableStack) {
    this.project = project
    this.fleet = fleet
    this.stack = stack
    this.#source = new Source(project)
  }

  /** Takes the repository to its first response, with the commands of docs/tasks/applications.md. */
  async open(): Promise<Observation> {
    const { project, fleet, stack } = this
    const first = await this.#source.create()
    this.database = await Database.start(project, stack)
    await this.database.query(OBSERVING_TABLES)
    const port = await freePort()
    const secrets = project.path(SECRETS)
    writeFileSync(secrets, `DATABASE_URL=${this.database.url}\nSECRET_KEY=only-for-practice\n`, { mode: 0o600 })
    const settings = ['sandbox=bwrap', 'allow=network', `proxy=Shop=127.0.0.1:${port}`]
    const commands = [
      [...START_FLEET, ...settings.flatMap((one) => ['--set', one])],
      ['init', '--app', '--service', 'Shop'],
      ['secrets', SECRETS],
      ['deploy', '--for', '10m']
    ]
    for (const command of commands) await fleet.run(...command)
    this.#file = new ServiceFile(project.path('upstart-service.yaml'))
    const listeners = HOSTS.map((host) => port + host * PORT_STEP)
    this.origin = await startBalancer(project, stack, listeners)
    await this.awaitRelease(first)
    this.customers = stack.use(new Customers(this.origin))
    const runs = await this.countRuns(first)
    const lacking = EXPECTED_KEYS.filter((key) => this.#file.get(key) === undefined)
    return {
      subject: 'first response',
      target: 'five commands, and at most two edits to the generated file',
      observed: `${commands.length} commands (a practice fleet needs no "host add"), and the unedited file, which lacks ${lacking.join(', ') || 'no key'}`,
      isMet: runs === 1 && lacking.length === 0
    }
  }

  /**
   * Commits the next release, and returns its name.
   * @param soak replaces the default schedule's minute, to save time
   */
  change(change: Change, soak?: string): string {
    // The later parts observe slow and failing migrations in the live database, which a rehearsal would stop.
    this.#file.set('database', 'none')
    this.#file.set('schedule', soak && { canary: { count: 1, soak } })
    return this.#source.change(change)
  }

  deploy(...flags: string[]): Promise<Exit> {
    return this.fleet.attempt('deploy', '--for', '10m', ...flags)
  }

  async readNewestVersion(): Promise<string> {
    return String((await this.fleet.readStatus()).head.version)
  }

  /** Returns the release with which each host responds, or null for a host that does not respond. */
  async listReleases(): Promise<(string | null)[]> {
    const visits = await Promise.all(HOSTS.map((host) => visit(`${this.origin}/health?host=${host}`)))
    return visits.map(({ release }) => release)
  }

  async awaitRelease(release: string): Promise<void> {
    await waitFor(`every host serves ${release}`, async () =>
      (await this.listReleases()).every((one) => one === release)
    )
    this.release = release
  }

  /** Returns the Unix times in milliseconds at which runs of a release's `migrateOnce` have reached a step. */
  async listSteps(release: string, step: 'begin' | 'end'): Promise<number[]> {
    const sql = `SELECT extract(epoch FROM at) * 1000 FROM steps WHERE release = '${release}' AND step = '${step}' ORDER BY at`
    return (await this.database.query(sql)).map(([at]) => Number(at))
  }

  async isMigrating(): Promise<boolean> {
    return (await this.database.query("SELECT 1 FROM pg_stat_activity WHERE application_name = 'migrate'")).length > 0
  }

  async countRuns(release: string): Promise<number> {
    return (await this.listSteps(release, 'begin')).length
  }

  /** Waits for the workers, and counts the acknowledged orders that the database lacks. @throws if one was shipped twice */
  async countLost(): Promise<{ lost: number; acknowledged: number }> {
    const orders = [...this.customers.orders]
    let stored = new Map<string, string>()
    await waitFor('the workers have shipped all orders', async () => {
      const rows = await this.database.query('SELECT key, shipments FROM orders_order')
      stored = new Map(rows as [string, string][])
      return orders.every((key) => stored.get(key) !== '0')
    })
    if (orders.some((key) => Number(stored.get(key)) > 1)) throw new Error('an order was shipped twice')
    return { lost: orders.filter((key) => !stored.has(key)).length, acknowledged: orders.length }
  }
}
