/**
 * Compares the longest wait of a client of Rails during a release with that during the same change by hand: a plain restart for a
 * change of code, and a script that stops, migrates and starts for a new column. Both sides use the commands that `init` writes.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout as delay } from 'node:timers/promises'
import { Command } from 'commander'
import { hasCode } from '../../../../src/error-codes.ts'
import { until } from '../../../harness/fleet.ts'
import { freePort } from '../../../harness/free-port.ts'
import { rails } from '../../apps/drivers/rails.ts'
import type { Fleet } from '../../apps/fleet.ts'
import { Http } from '../../apps/http.ts'
import type { Project } from '../../apps/project.ts'
import { ServiceFile } from '../../apps/service-file.ts'
import { Workspace, withWorkspaceOptions } from '../../apps/workspace.ts'

const REQUEST_PAUSE_MS = 10
const PATIENCE_MS = 300_000

export interface RailsOptions {
  rounds: number
  /** The rehearsal takes most of the time of a round, and none of it is in the pause. */
  isRehearsed: boolean
  keeps: boolean
}

/** The longest wait in each round, in milliseconds. */
export type Waits = Record<'code' | 'column', { peer: number[]; byHand: number[] }>

/** A clone of the project, which is operated without a peer. */
class PlainServer implements AsyncDisposable {
  readonly #project: Project
  readonly #file: ServiceFile
  readonly #port: number
  readonly #directory: string
  #server: { process: ChildProcess; exited: Promise<unknown> } | undefined

  constructor(project: Project, file: ServiceFile, port: number) {
    this.#project = project
    this.#file = file
    this.#port = port
    this.#directory = project.path('../plain')
  }

  async install(): Promise<void> {
    await this.#project.run('git', 'clone', '--quiet', '.', this.#directory)
    await this.#run('build')
    await this.restart(true)
  }

  async pull(): Promise<void> {
    await this.#project.run('git', '-C', this.#directory, 'pull', '--quiet')
  }

  async restart(migrates: boolean): Promise<void> {
    await this[Symbol.asyncDispose]()
    if (migrates) await this.#run('migrate')
    const process = this.#spawn(`exec ${this.#file.get('command')}`)
    this.#server = { process, exited: once(process, 'exit') }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#server?.process.kill()
    await this.#server?.exited
  }

  async #run(key: 'build' | 'migrate'): Promise<void> {
    const [code] = await once(this.#spawn(String(this.#file.get(key))), 'exit')
    if (code !== 0) throw new Error(`"${key}" exited with ${code} in ${this.#directory}`)
  }

  #spawn(line: string): ChildProcess {
    const { shell, secrets } = this.#project
    const env = { ...shell.environment, ...(this.#file.get('variables') as object), ...secrets, PORT: `${this.#port}` }
    return spawn('sh', ['-c', line], { cwd: this.#directory, env, stdio: 'ignore' })
  }
}

/** Returns undefined while no server accepts the request. */
const readRelease = (port: number): Promise<string | undefined> =>
  new Http(port).get('/release').catch((error: unknown) => {
    if (hasCode(error, 'ECONNREFUSED', 'ECONNRESET')) return undefined
    throw error
  })

/** Returns the longest time between two responses, until a change has finished and its release responds. */
async function measureWait(port: number, release: string, change: () => Promise<unknown>): Promise<number> {
  let longestMs = 0
  let lastAt = performance.now()
  let isChanged = false
  const changed = change().finally(() => {
    isChanged = true
  })
  const poll = async (): Promise<void> => {
    for (; performance.now() - lastAt < PATIENCE_MS; await delay(REQUEST_PAUSE_MS)) {
      const found = await readRelease(port)
      if (found === undefined) continue
      longestMs = Math.max(longestMs, performance.now() - lastAt)
      lastAt = performance.now()
      if (isChanged && found === release) return
    }
    throw new Error(`the release "${release}" does not respond on port ${port}`)
  }
  await Promise.all([changed, poll()])
  return longestMs
}

function commitChange(project: Project, kind: keyof Waits, round: number): string {
  const release = `${kind} ${round}`
  project.replace('app/controllers/reports_controller.rb', /render plain: "[^"]*"/, `render plain: "${release}"`)
  const migration = `class AddField${round} < ActiveRecord::Migration[6.0]
  def change
    add_column :notes, :field${round}, :string
  end
end
`
  project.commit(release, kind === 'code' ? {} : { [`db/migrate/${2999e10 + round}_add_field${round}.rb`]: migration })
  return release
}

async function createProject(project: Project, fleet: Fleet, isRehearsed: boolean): Promise<ServiceFile> {
  const made = await project.cached('rails-pause', async (directory) => {
    await rails.create(project)
    await project.run('rm', '-rf', 'tmp/cache')
    await project.run('cp', '--archive', '.', directory)
  })
  await project.run('cp', '--archive', `${made}/.`, '.')
  project.secrets['RAILS_MASTER_KEY'] = project.read('config/master.key')
  await fleet.run('init', '--app', '--one', '--service', 'Desk')
  const file = new ServiceFile(project.path('upstart-service.yaml'))
  if (!isRehearsed) file.set('rehearse', 'none')
  return file
}

async function compare(project: Project, fleet: Fleet, stack: AsyncDisposableStack, options: RailsOptions) {
  const file = await createProject(project, fleet, options.isRehearsed)
  const ports = { peer: await freePort(), byHand: await freePort() }
  await fleet.start(['sandbox=bwrap', `proxy=Desk=127.0.0.1:${ports.peer}`])
  project.write({ '../production.env': `RAILS_MASTER_KEY=${project.secrets['RAILS_MASTER_KEY']}\n` })
  await fleet.run('secrets', '../production.env')
  project.commit('first')
  await fleet.run('deploy')
  const plain = stack.use(new PlainServer(project, file, ports.byHand))
  await plain.install()
  await until('both servers respond', async () => (await readRelease(ports.byHand)) === 'first', PATIENCE_MS)
  // These changes leave the assets as they are.
  file.set('build', undefined)
  const waits: Waits = { code: { peer: [], byHand: [] }, column: { peer: [], byHand: [] } }
  for (let round = 1; round <= options.rounds; round++)
    for (const kind of ['code', 'column'] as const) {
      const release = commitChange(project, kind, round)
      await plain.pull()
      waits[kind].byHand.push(await measureWait(ports.byHand, release, () => plain.restart(kind === 'column')))
      waits[kind].peer.push(await measureWait(ports.peer, release, () => fleet.run('deploy')))
    }
  return waits
}

export function measureRailsPause(options: RailsOptions): Promise<Waits> {
  const command = withWorkspaceOptions(new Command()).parse(options.keeps ? ['--keep'] : [], { from: 'user' })
  return new Workspace(command).use(
    'rails-pause',
    (project, fleet, stack) => compare(project, fleet, stack, options),
    () => true
  )
}
