/** Plans, downloads and installs the updates of all packages except those that belong to a recipe. */
import { mkdtempSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { errorMessage, unlessMissing } from '../../src/error-codes.ts'
import { awaitPackageLock, LOCKS } from '../agent/package-lock.ts'
import { output, type System } from '../agent/system.ts'
import { removeTreeSync } from '../files/removed-trees.ts'

export interface Update {
  name: string
  /** The installed version, or null for a new dependency such as a kernel. */
  from: string | null
  to: string
}

export interface UpdatePlan {
  updates: Update[]
  /** The updates of packages that a recipe names. */
  forRecipes: Update[]
  /** The updates that are on hold, or that would remove a package or change a recipe's package. */
  keptBack: Update[]
  /** Whether dpkg has left work unfinished. */
  isInterrupted: boolean
  /** Why apt does not work on the interrupted host. The lists of updates are then empty. */
  aptFailure?: string
}

export interface PatchedSystem extends System {
  /** Runs a program that writes straight to the log, so that it survives the end of this process. Returns whether it succeeded. */
  perform(words: readonly string[]): boolean
}

const KEEP_EDITS = ['--force-confdef', '--force-confold']
const SETTINGS = [
  ...KEEP_EDITS.map((flag) => `Dpkg::Options::=${flag}`),
  ...['Dpkg::Use-Pty=0', 'DPkg::Lock::Timeout=600', 'APT::Get::AutomaticRemove=false']
].flatMap((setting) => ['-o', setting])
/** apt would keep back a new kernel if the sources lack a package that the kernel only recommends. */
const SCOPE = ['--with-new-pkgs', '--no-install-recommends', '--no-remove']
const UPGRADE = ['apt-get', 'upgrade', ...SCOPE, '--yes', '--quiet', ...SETTINGS]
const FIELDS = ['binary:Package', 'Version', 'db:Status-Status', 'db:Status-Eflag']
const ABSENT = ['not-installed', 'config-files']

/** The copies of a package for several architectures need the same version, so a recipe owns all of them. */
const withoutArchitecture = (name: string): string => name.split(':')[0]!

/**
 * One view of the host's packages. The recipes' packages are pinned in a temporary file that only these runs of apt read. Unlike a
 * hold, the pin cannot be left behind by a power cut.
 */
export class AptUpdates implements Disposable {
  readonly #system: PatchedSystem
  readonly #owned: ReadonlySet<string>
  readonly #directory: string

  /** @param owned the packages that recipes name */
  constructor(system: PatchedSystem, owned: readonly string[]) {
    this.#system = system
    this.#owned = new Set(owned.map(withoutArchitecture))
    this.#directory = mkdtempSync(join(system.root, 'run/upstart-patch-'))
  }

  [Symbol.dispose](): void {
    removeTreeSync(this.#directory)
  }

  async plan(isRefreshed: boolean): Promise<UpdatePlan> {
    await this.#awaitLocks()
    try {
      return await this.#plan(isRefreshed)
    } catch (error) {
      if (!(await this.#pin()).isInterrupted) throw error
      return { updates: [], forRecipes: [], keptBack: [], isInterrupted: true, aptFailure: errorMessage(error) }
    }
  }

  async #plan(isRefreshed: boolean): Promise<UpdatePlan> {
    // By default, apt only warns about a source that it cannot reach, and the host would then seem to be up to date.
    if (isRefreshed) await output(this.#system, ['apt-get', 'update', '--quiet', '-o', 'APT::Update::Error-Mode=any'])
    const { updates, isInterrupted } = await this.#simulate()
    const listed = await output(this.#system, ['apt', 'list', '--upgradable'])
    const rest = [...listed.matchAll(/^([^\s/]+)\/\S* (\S+) \S+ \[upgradable from: (\S+)\]/gm)]
      .map(([, name, to, from]) => ({ name: name!, from: from!, to: to! }))
      .filter(({ name }) => !updates.some((one) => withoutArchitecture(one.name) === name))
    const forRecipes = rest.filter((one) => this.#isOwned(one))
    return { updates, forRecipes, keptBack: rest.filter((one) => !this.#isOwned(one)), isInterrupted }
  }

  async download(): Promise<void> {
    const { command, isInterrupted } = await this.#pin()
    // apt refuses to download until dpkg has been repaired, which takes a turn. The interrupted run has left its files.
    if (isInterrupted) return
    await output(this.#system, [...command, '--download-only'])
    // apt trusts a cached file that has the right size.
    await output(this.#system, ['sync'])
  }

  /** Completes an interrupted installation, and installs the updates. @throws Error unless every package is then configured */
  async install(): Promise<Update[]> {
    // This fails if a package is half unpacked, which apt then installs again.
    if ((await this.#pin()).isInterrupted) this.#system.perform(['dpkg', ...KEEP_EDITS, '--configure', '--pending'])
    const { command, updates, isInterrupted } = await this.#simulate()
    if ((isInterrupted || updates.length > 0) && !this.#system.perform(command))
      throw new Error('apt could not install the updates')
    if ((await this.#pin()).isInterrupted) throw new Error('some packages are not configured; see "dpkg --audit"')
    return updates
  }

  /** The work of a running dpkg looks interrupted, and apt does not wait for all of its locks by itself. */
  #awaitLocks(): Promise<void> {
    return awaitPackageLock(this.#system, [...LOCKS, 'var/lib/apt/lists/lock'])
  }

  #isOwned({ name }: { name: string }): boolean {
    return this.#owned.has(withoutArchitecture(name))
  }

  /** Pins the recipes' packages at their installed versions, and returns the command that upgrades the rest. */
  async #pin(): Promise<{ command: string[]; isInterrupted: boolean }> {
    await this.#awaitLocks()
    const { root } = this.#system
    const format = `--showformat=${FIELDS.map((field) => `\${${field}}`).join(' ')}\\n`
    const present = (await output(this.#system, ['dpkg-query', '--show', format]))
      .split('\n')
      .map((line) => line.split(' '))
      .flatMap(([name = '', version, status, flag]) =>
        status === undefined || ABSENT.includes(status) ? [] : [{ name, version, status, flag }]
      )
    const pins = present
      .filter((one) => this.#isOwned(one))
      .map(({ name, version }) => `Package: ${name}\nPin: version ${version}\nPin-Priority: 32000\n\n`)
    const path = join(this.#directory, 'preferences')
    // The first entry that matches applies, so the administrator's own entries follow.
    writeFileSync(
      path,
      pins.join('') + unlessMissing(() => readFileSync(join(root, 'etc/apt/preferences'), 'utf8'), '')
    )
    const isInterrupted =
      readdirSync(join(root, 'var/lib/dpkg/updates')).some((name) => /^\d+$/.test(name)) ||
      present.some(({ status, flag }) => status !== 'installed' || flag !== 'ok')
    const repair = isInterrupted ? ['--fix-broken'] : []
    return { command: [...UPGRADE, ...repair, '-o', `Dir::Etc::Preferences=${path}`], isInterrupted }
  }

  async #simulate(): Promise<{ command: string[]; isInterrupted: boolean; updates: Update[] }> {
    const pinned = await this.#pin()
    const steps = await output(this.#system, [...pinned.command, '--simulate'])
    const updates = [...steps.matchAll(/^Inst (\S+)(?: \[(\S+)\])? \((\S+)/gm)].map(([, name, from = null, to]) => ({
      name: name!,
      from,
      to: to!
    }))
    const owned = updates.find((one) => this.#isOwned(one) && one.from !== one.to)
    if (owned !== undefined)
      throw new Error(`apt would install ${owned.name} ${owned.to}, but a recipe names that package`)
    return { ...pinned, updates }
  }
}
