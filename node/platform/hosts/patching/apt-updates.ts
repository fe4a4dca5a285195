/** Plans, downloads and installs the updates of all packages except those that belong to a recipe. */
import { mkdtempSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { errorMessage, unlessMissing } from '../../../../src/error-codes.ts'
import { formatSome } from '../../../../src/format.ts'
import { removeTreeSync } from '../../../base/files/removed-trees.ts'
import { awaitPackageLock, findLockHolder, LOCKS, PackagesLocked } from '../../servers/root-agent/package-lock.ts'
import { output, type System } from '../../servers/root-agent/system.ts'
import { findSecurityVersions, listSecurityIndexes } from './security-updates.ts'

export interface Update {
  name: string
  /** The installed version, or null for a new dependency such as a kernel. */
  from: string | null
  to: string
}

export interface OmittedUpdate extends Update {
  /** `dependencies` means that the update would remove a package, or change one that has to stay. */
  reason?: 'hold' | 'phased' | 'not security' | 'dependencies'
}

export interface UpdatePlan {
  updates: Update[]
  /** The updates of packages that a recipe names. */
  forRecipes: Update[]
  /** The other updates that are not installed. */
  keptBack: OmittedUpdate[]
  /** Whether dpkg has left work unfinished. */
  isInterrupted: boolean
  /** Why apt does not work on the interrupted host. The lists of updates are then empty. */
  aptFailure?: string
}

export interface PatchedSystem extends System {
  /** Runs a program that writes straight to the log, so that it survives the end of this process. Returns whether it succeeded. */
  perform(words: readonly string[]): boolean
  /** Called when a wait for another program's lock begins. */
  onLocked?(holder: string): void
}

export class InstallationFailed extends Error {
  /** The packages that are most likely at fault. */
  readonly packages: string[]

  constructor(packages: string[]) {
    super(`apt could not install ${formatSome(packages) || 'the updates'}`)
    this.packages = packages
  }
}

export const APT_LOCKS = [...LOCKS, 'var/lib/apt/lists/lock']

const KEEP_EDITS = ['--force-confdef', '--force-confold']
const SETTINGS = [
  ...KEEP_EDITS.map((flag) => `Dpkg::Options::=${flag}`),
  ...['Dpkg::Use-Pty=0', 'DPkg::Lock::Timeout=600', 'APT::Get::AutomaticRemove=false']
].flatMap((setting) => ['-o', setting])
/** apt would keep back a new kernel if the sources lack a package that the kernel only recommends. */
const SCOPE = ['--with-new-pkgs', '--no-install-recommends', '--no-remove']
const UPGRADE = ['apt-get', 'upgrade', ...SCOPE, '--yes', '--quiet', ...SETTINGS]
const WITH_PHASED = ['-o', 'APT::Get::Always-Include-Phased-Updates=true']
const FIELDS = ['binary:Package', 'Version', 'db:Status-Status', 'db:Status-Eflag', 'db:Status-Want']
const ABSENT = ['not-installed', 'config-files']

/** The copies of a package for several architectures need the same version, so a recipe owns all of them. */
export const withoutArchitecture = (name: string): string => name.split(':')[0]!

const includes = (some: readonly { name: string }[], name: string): boolean =>
  some.some((one) => withoutArchitecture(one.name) === withoutArchitecture(name))

interface Package {
  name: string
  version: string
  /** Whether dpkg has failed on this package, or was interrupted there. Packages that depend on it are merely unconfigured. */
  isBroken: boolean
  isConfigured: boolean
  isHeld: boolean
}

/**
 * One view of the host's packages. The recipes' packages are pinned in a temporary file that only these runs of apt read. Unlike a
 * hold, the pin cannot be left behind by a power cut.
 */
export class AptUpdates implements Disposable {
  readonly #system: PatchedSystem
  readonly #owned: ReadonlySet<string>
  readonly #isSecurity: boolean
  readonly #directory: string
  /** With `isSecurity`, the version that each upgradable package has to have. */
  #securityPins: ReadonlyMap<string, string> | undefined

  /** @param owned the packages that recipes name @param isSecurity whether to install only security updates */
  constructor(system: PatchedSystem, owned: readonly string[], isSecurity = false) {
    this.#system = system
    this.#isSecurity = isSecurity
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
      if (error instanceof PackagesLocked || !(await this.#isInterrupted())) throw error
      return { updates: [], forRecipes: [], keptBack: [], isInterrupted: true, aptFailure: errorMessage(error) }
    }
  }

  async #plan(isRefreshed: boolean): Promise<UpdatePlan> {
    // By default, apt only warns about a source that it cannot reach, and the host would then seem to be up to date.
    if (isRefreshed) await output(this.#system, ['apt-get', 'update', '--quiet', '-o', 'APT::Update::Error-Mode=any'])
    const { updates, isInterrupted } = await this.#simulate()
    const rest = (await this.#listUpgradable()).filter(({ name }) => !includes(updates, name))
    const forRecipes = rest.filter((one) => this.#isOwned(one))
    const keptBack = await this.#explain(rest.filter((one) => !this.#isOwned(one)))
    return { updates, forRecipes, keptBack, isInterrupted }
  }

  async #listUpgradable(): Promise<Update[]> {
    const listed = await output(this.#system, ['apt', 'list', '--upgradable'])
    const rows = [...listed.matchAll(/^([^\s/]+)\/\S* (\S+) \S+ \[upgradable from: (\S+)\]/gm)]
    return rows.map(([, name, to, from]) => ({ name: name!, from: from!, to: to! }))
  }

  async #explain(omitted: readonly Update[]): Promise<OmittedUpdate[]> {
    if (omitted.length === 0) return []
    const held = (await this.#listPackages()).filter(({ isHeld }) => isHeld)
    const { updates: withPhased } = await this.#simulate(WITH_PHASED)
    const pins = [...(this.#securityPins ?? [])]
    const findReason = ({ name, from }: Update): NonNullable<OmittedUpdate['reason']> => {
      if (pins.some(([pinned, version]) => withoutArchitecture(pinned) === name && version === from))
        return 'not security'
      if (includes(held, name)) return 'hold'
      return includes(withPhased, name) ? 'phased' : 'dependencies'
    }
    return omitted.map((one) => ({ ...one, reason: findReason(one) }))
  }

  async download(): Promise<void> {
    const { command, isInterrupted } = await this.#pin()
    // apt refuses to download until dpkg has been repaired, which takes a turn. The interrupted run has left its files.
    if (isInterrupted) return
    await output(this.#system, [...command, '--download-only'])
    // apt trusts a cached file that has the right size.
    await output(this.#system, ['sync'])
  }

  /**
   * Completes an interrupted installation, and installs the updates.
   * @param announce is called before each change. Any failure before its first call has left the packages as they were.
   * @throws InstallationFailed unless every package is then configured
   */
  async install(announce: (updates: Update[]) => void): Promise<void> {
    if (await this.#isInterrupted()) {
      announce([])
      // This fails if a package is half unpacked, which apt then installs again.
      this.#system.perform(['dpkg', ...KEEP_EDITS, '--configure', '--pending'])
    }
    const { command, updates, isInterrupted } = await this.#simulate()
    // The lists may have changed since the download, and a file that cannot be fetched is no failed installation.
    if (!isInterrupted && updates.length > 0) await output(this.#system, [...command, '--download-only'])
    announce(updates)
    const hasFailed = (isInterrupted || updates.length > 0) && !this.#system.perform(command)
    if (hasFailed || (await this.#isInterrupted())) throw new InstallationFailed(await this.#findCulprits(updates))
  }

  /** dpkg restores the old version of a package whose `preinst` script fails. */
  async #findCulprits(updates: readonly Update[]): Promise<string[]> {
    const present = await this.#listPackages()
    const isInstalled = ({ name, to }: Update): boolean =>
      includes(
        present.filter(({ version }) => version === to),
        name
      )
    const candidates = [
      present.filter(({ isBroken }) => isBroken),
      updates.filter((one) => !isInstalled(one)),
      present.filter(({ isConfigured }) => !isConfigured)
    ]
    return [...new Set(candidates.find((some) => some.length > 0)?.map(({ name }) => withoutArchitecture(name)))]
  }

  /** The work of a running dpkg looks interrupted, and apt does not wait for all of its locks by itself. */
  #awaitLocks(): Promise<void> {
    const holder = findLockHolder(this.#system, APT_LOCKS)
    if (holder !== undefined) this.#system.onLocked?.(holder)
    return awaitPackageLock(this.#system, APT_LOCKS)
  }

  #isOwned({ name }: { name: string }): boolean {
    return this.#owned.has(withoutArchitecture(name))
  }

  async #listPackages(): Promise<Package[]> {
    await this.#awaitLocks()
    const format = `--showformat=${FIELDS.map((field) => `\${${field}}`).join(' ')}\\n`
    const rows = (await output(this.#system, ['dpkg-query', '--show', format])).split('\n')
    return rows.flatMap((row) => {
      const [name = '', version = '', status, flag, want] = row.split(' ')
      if (status === undefined || ABSENT.includes(status)) return []
      const isBroken = status.startsWith('half-') || flag !== 'ok'
      return [{ name, version, isBroken, isConfigured: status === 'installed' && !isBroken, isHeld: want === 'hold' }]
    })
  }

  async #isInterrupted(present?: readonly Package[]): Promise<boolean> {
    if ((present ?? (await this.#listPackages())).some(({ isConfigured }) => !isConfigured)) return true
    return readdirSync(join(this.#system.root, 'var/lib/dpkg/updates')).some((name) => /^\d+$/.test(name))
  }

  /** Pins each upgradable package at its security update, or else at its installed version. */
  async #findSecurityPins(present: readonly Package[]): Promise<Map<string, string>> {
    const indexes = listSecurityIndexes(await output(this.#system, ['apt-cache', 'policy']))
    if (indexes.length === 0)
      throw new Error("none of apt's sources is a security archive, so the security updates are not known")
    const upgradable = await this.#listUpgradable()
    const due = present.filter(({ name }) => includes(upgradable, name))
    const pins = new Map<string, string>()
    // apt omits the native architecture from a name, so each architecture is asked for separately.
    for (const some of Map.groupBy(due, ({ name }) => name.split(':')[1]).values()) {
      const policy = await output(this.#system, ['apt-cache', 'policy', '--', ...some.map(({ name }) => name)])
      const versions = findSecurityVersions(policy, indexes)
      for (const { name, version } of some)
        pins.set(name, versions.get(name) ?? versions.get(withoutArchitecture(name)) ?? version)
    }
    return pins
  }

  /** Pins the recipes' packages at their installed versions, and returns the command that upgrades the rest. */
  async #pin(): Promise<{ command: string[]; isInterrupted: boolean }> {
    const present = await this.#listPackages()
    if (this.#isSecurity) this.#securityPins ??= await this.#findSecurityPins(present)
    const pins = present.flatMap((one) => {
      const version = this.#isOwned(one) ? one.version : this.#securityPins?.get(one.name)
      return version === undefined ? [] : [`Package: ${one.name}\nPin: version ${version}\nPin-Priority: 32000\n\n`]
    })
    const path = join(this.#directory, 'preferences')
    const own = unlessMissing(() => readFileSync(join(this.#system.root, 'etc/apt/preferences'), 'utf8'), '')
    // The first entry that matches applies, so the administrator's own entries follow.
    writeFileSync(path, pins.join('') + own)
    const isInterrupted = await this.#isInterrupted(present)
    const repair = isInterrupted ? ['--fix-broken'] : []
    return { command: [...UPGRADE, ...repair, '-o', `Dir::Etc::Preferences=${path}`], isInterrupted }
  }

  async #simulate(
    options: readonly string[] = []
  ): Promise<{ command: string[]; isInterrupted: boolean; updates: Update[] }> {
    const pinned = await this.#pin()
    const steps = await output(this.#system, [...pinned.command, ...options, '--simulate'])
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
