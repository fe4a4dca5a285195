/** A practice fleet in the directory of an application. It is operated only through the `upstart` command of one checkout. */
import { readdirSync, readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { FleetContext } from '../../../node/cli/context/context-file.ts'
import type { Status } from '../../../node/peer/status/report/status.ts'
import { unlessCode } from '../../../src/error-codes.ts'
import type { Project } from './project.ts'
import type { Exit } from './shell.ts'

const readProcessFile = (pid: number, name: string): string =>
  unlessCode(() => readFileSync(`/proc/${pid}/${name}`, 'utf8'), '', 'ENOENT', 'ESRCH')

export function listDescendants(ancestor: number): number[] {
  const pids = readdirSync('/proc').map(Number).filter(Number.isInteger)
  const children = Map.groupBy(pids, (pid) => Number(/^PPid:\s*(\d+)/m.exec(readProcessFile(pid, 'status'))?.[1]))
  const below = (pid: number): number[] => (children.get(pid) ?? []).flatMap((child) => [child, ...below(child)])
  return below(ancestor)
}

export class Fleet {
  readonly #project: Project
  readonly #upstart: readonly string[]

  constructor(project: Project, checkout: string) {
    this.#project = project
    this.#upstart = ['node', join(checkout, 'node/bin/upstart.js')]
  }

  commandOf(...args: string[]): string[] {
    return [...this.#upstart, ...args]
  }

  attempt(...args: string[]): Promise<Exit> {
    return this.attemptUnder([], ...args)
  }

  /** @param launcher a command that runs its arguments, such as `nice` */
  attemptUnder(launcher: readonly string[], ...args: string[]): Promise<Exit> {
    return this.#project.shell.attempt(this.#project.directory, [...launcher, ...this.#upstart, ...args])
  }

  /** @throws unless the command exits with 0 */
  run(...args: string[]): Promise<string> {
    return this.#project.run(...this.#upstart, ...args)
  }

  /** Creates the fleet, or starts its peer again. */
  async start(settings: readonly string[] = []): Promise<void> {
    await this.run('fleet', 'new', 'practice', '--local', '1', ...settings.flatMap((one) => ['--set', one]))
  }

  async readStatus(): Promise<Status> {
    const { shell, directory } = this.#project
    const { stdout, output } = await shell.attempt(directory, [...this.#upstart, 'status', '--json'], true)
    const status = JSON.parse(stdout) as Partial<Status>
    if (status.peers === undefined) throw new Error(`the status is not available: ${output}`)
    return status as Status
  }

  /** Returns the data directory of a peer. */
  async findData(position = 0): Promise<string> {
    const context = await FleetContext.read(this.#project.path('upstart-fleet.yaml'))
    return resolve(context.pathOf(context.hosts[position]!.name))
  }

  /** Sends SIGKILL to those processes of the peer whose command line matches. */
  async kill(pattern: RegExp): Promise<void> {
    const { pid: peer } = JSON.parse(readFileSync(`${await this.findData()}.process`, 'utf8')) as { pid: number }
    const victims = listDescendants(peer).filter((pid) =>
      pattern.test(readProcessFile(pid, 'cmdline').replaceAll('\0', ' '))
    )
    if (victims.length === 0) throw new Error(`no process of the peer matches ${pattern}`)
    this.#project.shell.record(`$ kill -9 ${victims.join(' ')}`)
    // A worker may die together with its parent.
    for (const pid of victims) unlessCode(() => process.kill(pid, 'SIGKILL'), true, 'ESRCH')
  }
}
