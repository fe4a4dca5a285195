/** The directories in which applications are run, and the cache that they share. */
import { existsSync, mkdirSync, mkdtempSync, statSync } from 'node:fs'
import { join, resolve } from 'node:path'
import type { Command } from 'commander'
import { removeDirectory } from '../../harness/removal.ts'
import { Fleet } from './fleet.ts'
import { Project } from './project.ts'
import { Shell } from './shell.ts'

export const withWorkspaceOptions = (command: Command): Command =>
  command
    .option('--checkout <dir>', 'run the upstart command of another checkout, whose packages are installed')
    .option('--keep', 'keep the projects, the logs and the data of an application that has passed')
    .addHelpText('after', '\nThe cache is $UPSTART_APPS, by default /var/tmp/upstart-apps-UID.')

function describeEnvironment(checkout: string): NodeJS.ProcessEnv {
  const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith('UPSTART_'))
  return {
    ...Object.fromEntries(inherited),
    // A sandbox sees only the system's interpreters, so the builds must not use those of a version manager.
    PATH: `${join(checkout, 'node_modules/.bin')}:/usr/bin:${process.env['PATH']}`,
    NO_COLOR: '1',
    UPSTART_SETTLE: '3s',
    npm_config_audit: 'false',
    npm_config_fund: 'false',
    npm_config_prefer_offline: 'true',
    npm_config_update_notifier: 'false'
  }
}

export class Workspace {
  readonly #checkout: string
  readonly #cache: string
  readonly #keeps: boolean

  /** @param command a parsed command with the options of `withWorkspaceOptions` */
  constructor(command: Command) {
    const options = command.opts<{ checkout?: string; keep?: true }>()
    const startedIn = process.env['STARTED_IN'] ?? '.'
    const checkout = resolve(startedIn, options.checkout ?? join(import.meta.dirname, '../../..'))
    const cache = resolve(startedIn, process.env['UPSTART_APPS'] ?? `/var/tmp/upstart-apps-${process.getuid!()}`)
    if (!existsSync(join(checkout, 'node_modules'))) command.error(`${checkout} has no packages; run "npm ci" there`)
    mkdirSync(cache, { recursive: true })
    if (statSync(cache).uid !== process.getuid!())
      command.error(`${cache} belongs to another user; set UPSTART_APPS to a directory of your own`)
    this.#checkout = checkout
    this.#cache = cache
    this.#keeps = options.keep === true
  }

  /**
   * Gives some work an empty project, and stops its fleet afterwards, also after a signal.
   * @param work adds whatever else has to be stopped to the stack
   */
  async use<Result>(
    name: string,
    work: (project: Project, fleet: Fleet, stack: AsyncDisposableStack) => Promise<Result>,
    hasPassed: (result: Result) => boolean
  ): Promise<Result> {
    // Packages are hard links into the cache, so the project has to be on the same file system.
    const directory = mkdtempSync(join(this.#cache, `run-${name}-`))
    const shell = new Shell(join(directory, 'transcript.log'), describeEnvironment(this.#checkout))
    const project = new Project(join(directory, 'desk'), this.#cache, shell)
    const fleet = new Fleet(project, this.#checkout)
    const stack = new AsyncDisposableStack()
    // The peers of a practice fleet outlive this process.
    stack.defer(async () => {
      if (existsSync(project.path('upstart-fleet.yaml'))) await fleet.run('fleet', 'stop')
    })
    const interrupt = (): void => void stack.disposeAsync().finally(() => process.exit(130))
    process.once('SIGINT', interrupt).once('SIGTERM', interrupt)
    console.error(`${name}: working in ${directory}`)
    const result = await work(project, fleet, stack).finally(() => stack.disposeAsync())
    process.off('SIGINT', interrupt).off('SIGTERM', interrupt)
    if (this.#keeps || !hasPassed(result)) console.error(`${name}: kept ${directory}`)
    else removeDirectory(directory)
    return result
  }
}
