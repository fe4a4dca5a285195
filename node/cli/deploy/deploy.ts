/**
 * Implements `deploy`, which checks, packs, signs and injects the next version of a service and waits for the
 * outcome.
 *
 * The command keeps no state. When it is run again, it compares the sources with the upgrade file and the fleet to find out
 * which steps remain.
 */

import { readdir } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { Refusal, toRefusal } from '../../../src/errors.ts'
import { advise, formatCommand, formatRemedy, option, step, upstart } from '../../../src/remedy.ts'
import { refuseRemovedName } from '../../../src/statements/statement.ts'
import type { Envelope } from '../../../src/trust/signed-metadata.ts'
import type { Trust } from '../../../src/trust/trust.ts'
import type { UpgradeDefinition } from '../../../src/upgrade/define.ts'
import type { Head } from '../../../src/upgrade/log.ts'
import type { Manifest } from '../../../src/upgrade/manifest.ts'
import { HOOKS, PLACEHOLDER_HOOK } from '../../../src/upgrade/server-recipe.ts'
import { findUpgrade, readDefinition } from '../../authoring/pack/modules/author-modules.ts'
import { readParents, unpackUpgrade } from '../../authoring/pack/parent-files.ts'
import { forbidsRollback } from '../../authoring/pack/rollback/rollback-plan.ts'
import { moveDurably } from '../../base/files/directories.ts'
import { removeFile } from '../../base/files/removed-trees.ts'
import { withScratchDirectory } from '../../base/files/temporary-directories.ts'
import { unreadable } from '../../base/os/system-errors.ts'
import { hasBundle } from '../../peer/bundles/upgrade-file.ts'
import { refuseNewCallsOfRemoved } from '../../peer/status/remedies/removed-callees.ts'
import { findNewestOf, replaceVersion } from '../../peer/status/remedies/version-remedies.ts'
import { isAwaited } from '../../peer/status/report/code-holders.ts'
import type { LoggedUpgrade, Status } from '../../peer/status/report/status.ts'
import { findRemovedName, isRemoved, listRemoved } from '../../peer/status/rollout/upgrade-end.ts'
import { selectServiceFile } from '../applications/service-files.ts'
import { FleetCode } from '../authoring/fleet-code.ts'
import { fetchEntries, provideParents } from '../authoring/fleet-parents.ts'
import {
  type BranchEntry,
  listDisputed,
  provideUpgrade,
  readIntactEntry,
  rivalPath,
  splitFork,
  upgradePath
} from '../authoring/fleet-upgrades.ts'
import { replacementFor } from '../authoring/init-history.ts'
import { type CheckedUpgrade, type PackOptions, packAndCheck, WITHOUT_ROLLBACK } from '../authoring/pack.ts'
import { chooseService, findNewestVersion, isVersionDirectory, listServices } from '../authoring/service-directories.ts'
import type { Invocation } from '../command.ts'
import type { Answer } from '../command-output.ts'
import { checkReleases } from '../fleet/old-hosts.ts'
import { Steps } from '../fleet/steps.ts'
import { conflict } from '../options.ts'
import { injectUpgrade } from '../rollout/inject.ts'
import { attachEntry, Delivery, type DeployOptions, holdsUpgrade, isSameUpgrade } from './deploy-delivery.ts'
import { checkPlacements, listHosts } from './deploy-placement.ts'
import { DeployReport } from './deploy-report.ts'
import { needsWithdrawal, Withdrawal } from './deploy-withdrawal.ts'
import { refuseMissingSandbox } from './missing-sandbox.ts'

interface Sources {
  /** The parent directory of all versions, which also holds their upgrade files. */
  service: string
  directory: string
  version: number
  definition: UpgradeDefinition
}

interface Fleet {
  status: Status
  /** The entries on the branches of an unresolved fork. */
  disputed: BranchEntry[]
  trust: Trust
  /** The versions that peers need, and whose code no reachable peer has. */
  lost: LoggedUpgrade[]
}

/**
 * Finds the sources to deploy. `path` is either a version's directory or a service's directory. For a service, the newest
 * version is used.
 */
async function findSources(path: string): Promise<Sources> {
  const describe = async (service: string, directory: string): Promise<Sources> => {
    const definition = await readDefinition(await findUpgrade(directory))
    return { service, directory, version: definition.version, definition }
  }
  if (isVersionDirectory(path)) return await describe(join(path, '..'), path)
  const fix = advise('repair', 'correct the name, or write version 1 of a new service', upstart`init ${path}`)
  await readdir(path).catch(unreadable(path, formatRemedy(fix)))
  const newest = findNewestVersion(path)
  if (newest === 0) throw new Refusal('Usage', `${path} contains no version, such as v1/upgrade.ts`, { fix })
  return await describe(path, join(path, `v${newest}`))
}

/** Finds the service to deploy if the current directory is none. All services share the numbers, so the highest one is the next. */
function findService(contextFile: string | undefined): string {
  if (isVersionDirectory('.') || findNewestVersion('.') > 0) return '.'
  const services = Map.groupBy(listServices(contextFile), findNewestVersion)
  return chooseService(services.get(Math.max(...services.keys())) ?? [], (service) => upstart`deploy ${service}`)
}

/** Finds the sources to deploy. @param name a class that they must contain, which then also selects the service */
async function selectSources(
  path: string | undefined,
  name: string | undefined,
  contextFile: string | undefined
): Promise<Sources> {
  if (name === undefined) return await findSources(path ?? findService(contextFile))
  const services = Map.groupBy(path === undefined ? listServices(contextFile) : [path], findNewestVersion)
  for (const [, alike] of [...services].sort(([a], [b]) => b - a)) {
    const found = (await Promise.all(alike.map(findSources))).filter(({ definition }) =>
      definition.classes.some(({ from, to }) => from === name || to === name)
    )
    if (found.length === 0) continue
    const chosen = chooseService(
      found.map(({ service }) => service),
      (service) => upstart`deploy ${service}`
    )
    return found.find(({ service }) => service === chosen)!
  }
  throw new Refusal('UnknownClass', `${name} is not in the newest version of ${path ?? 'any service here'}`, {
    fix: 'correct the name, or pass the directory of its sources'
  })
}

/**
 * Returns the branch of a fork on which a version builds, and the other entries. The version's parent is the first entry in
 * `replaces` that has the right number and no migration in `ways`.
 * @throws Refusal unless the version replaces all branches
 */
function chooseBranch({ directory, version, definition }: Sources, { status, disputed }: Fleet) {
  const find = (name: string) =>
    disputed.filter((one) => (name.length < 8 ? String(one.version) === name : one.hash.startsWith(name)))
  const replaced = definition.replaces.flatMap(find)
  const left = definition.classes.flatMap(({ ways }) => ways.flatMap(({ from }) => find(from)))
  const tip = replaced.find((one) => one.version === version - 1 && !left.includes(one))
  const [fork] = status.fork
  if (fork === undefined || (tip !== undefined && disputed.every((one) => replaced.includes(one))))
    return splitFork(disputed, tip)
  throw new Refusal(
    'Fork',
    `two conflicting upgrades claim version ${fork.version}, and ${directory} does not replace them`,
    {
      fix: [replaceVersion(status, fork.version, null)]
    }
  )
}

/**
 * Rewrites the advice for a failed check to use the flags of `deploy`. The original advice mentions `pack` flags that `deploy`
 * does not have.
 */
function adviseDeployFlags(error: unknown, { undoOnFailure }: DeployOptions): never {
  if (!(error instanceof Refusal) || error.code !== 'CheckFailed') throw error
  const waiver = error.remedy?.find(({ when }) => when === WITHOUT_ROLLBACK)
  if (waiver !== undefined) {
    const steps = [step(`pass --no-undo${undoOnFailure === true ? ' instead of --undo-on-failure' : ''}`)]
    const fix = error.remedy!.map((one) => (one === waiver ? { ...one, steps } : one))
    throw new Refusal('CheckFailed', error.problem, { fix, cause: error })
  }
  // The only other remedy is that of a violated specification, which no flag of `deploy` waives.
  if (error.remedy !== undefined)
    throw new Refusal('CheckFailed', error.problem, {
      fix: error.remedy.filter(({ action }) => action !== 'force'),
      cause: error
    })
  const fix =
    'with "upstart deploy", use --no-strict to allow a change that callers notice, or --no-undo to deploy without a rollback'
  throw new Refusal('CheckFailed', error.message.replace(/\.$/, ''), { fix, cause: error })
}

/** @throws Refusal if a server still has the hook that `init` writes when it cannot tell how to probe the server */
function refusePlaceholders({ directory, definition: { classes, programs } }: Sources): void {
  for (const { to, object } of classes) {
    const recipe = programs[object]
    if (recipe?.role !== 'server' && recipe?.role !== 'unit') continue
    const hook = HOOKS.find((name) => recipe[name] === PLACEHOLDER_HOOK)
    if (hook === undefined) continue
    throw new Refusal('CheckFailed', `the "${hook}" hook of ${to} is still a placeholder, which always fails`, {
      fix: `write that hook in the definition in ${directory} (docs/reference/server-recipes.md)`
    })
  }
}

/**
 * One run of `deploy`. It skips the steps that are already done, and it never reports success for sources that differ from the
 * version in the fleet.
 */
class Deployment {
  readonly #steps: Steps<DeployOptions>
  readonly #sources: Sources
  readonly #fleet: Fleet
  readonly #work: string
  readonly #status: Status
  readonly #trust: Trust
  readonly #file: string
  readonly #report: DeployReport
  readonly #delivery: Delivery
  readonly #fork: ReturnType<typeof splitFork>
  /** In a dry run, the temporary directory that receives every file. */
  readonly #scratch: string | undefined
  readonly #draft: string
  /** The upgrade files of earlier versions that have been found or fetched. */
  readonly #fetched = new Set<string>()
  /** The versions whose code is lost, and that this command could not send again. */
  readonly #missing = new Set<string>()
  /** The rollback that this command sends before the version. */
  #unsent: Envelope<Manifest> | undefined

  constructor(steps: Steps<DeployOptions>, sources: Sources, fleet: Fleet, work: string) {
    this.#steps = steps
    this.#sources = sources
    this.#fleet = fleet
    this.#work = work
    this.#status = fleet.status
    this.#trust = fleet.trust
    this.#report = new DeployReport(steps, sources.definition, fleet.status)
    this.#file = upgradePath(sources.service, sources.version)
    const { service, directory, version } = sources
    this.#delivery = new Delivery(steps, {
      version,
      file: this.#file,
      rollbackFile: join(service, `undo-${version}.upgrade`),
      source: directory,
      correction: advise('replace', 'correct a copy of it', upstart`init ${service} --again ${version}`),
      trust: fleet.trust,
      report: this.#report
    })
    this.#scratch = steps.options.dryRun === true ? work : undefined
    this.#draft = `${upgradePath(this.#scratch ?? sources.service, sources.version)}.draft`
    this.#fork = chooseBranch(sources, fleet)
  }

  /** The notes of a step are printed even if that step fails. */
  run(): Promise<Answer> {
    return this.#deploy().finally(() => this.#report.endStep())
  }

  async #deploy(): Promise<Answer> {
    const { version, directory } = this.#sources
    const { head, log } = this.#status
    this.#checkRemoved()
    for (const lost of this.#fleet.lost) if (lost.version < version) await this.#sendAgain(lost)
    const withdrawal = await this.#draftWithdrawal()
    this.#checkOrder()
    const injected = log.find((one) => one.version === version)
    if (injected !== undefined) return await this.#resume(injected)
    await checkReleases(this.#steps, this.#status)
    refusePlaceholders(this.#sources)
    const { classes } = this.#sources.definition
    checkPlacements(classes, this.#status)
    const hosts = new Set(classes.flatMap((one) => listHosts(one, this.#status)))
    if (this.#steps.options.hostCheck !== false) refuseMissingSandbox([...hosts], this.#status)
    const withdrawn = `no peer has installed version ${head.version}, so version ${version - 1} withdraws it first`
    this.#report.begin(directory, withdrawal === undefined ? [] : [withdrawn])
    if (this.#scratch !== undefined) return await this.#plan(this.#scratch)
    const manifest = await this.#pack()
    return (await withdrawal?.send()) ?? (await this.#delivery.send(manifest))
  }

  /** Waits for a version that the fleet already has. If its code is lost, that code is sent again first. */
  async #resume(injected: LoggedUpgrade): Promise<Answer> {
    const { version, service } = this.#sources
    const { head } = this.#status
    const isLost = this.#fleet.lost.includes(injected)
    const out = isLost ? await this.#locate(injected.hash, this.#file) : undefined
    const manifest = await this.#compareWithFleet(injected, out)
    if (isLost) this.#report.resending(version)
    else this.#report.alreadyInjected(this.#sources.directory)
    if (this.#scratch !== undefined)
      return this.#delivery.answerDryRun({ lines: isLost ? [] : [`"deploy" would only wait for version ${version}`] })
    const start = formatCommand(upstart`init ${service} --running`)
    const note = `the fleet already has version ${head.version}; start the next version: ${start}`
    if (head.version > version) this.#report.closeWith({ notes: [note], next: [] })
    return isLost ? await this.#delivery.inject(manifest) : await this.#delivery.awaitOutcome(manifest)
  }

  /** Sends the code of an earlier version again, from its upgrade file or its sources. A note says if neither is at hand. */
  async #sendAgain(lost: LoggedUpgrade): Promise<void> {
    const { connect, options, terminal } = this.#steps
    const path = await this.#locate(lost.hash, upgradePath(this.#sources.service, lost.version))
    const isAtHand = (await readIntactEntry(path))?.hash === lost.hash
    const failure = isAtHand ? undefined : await this.#rebuild(lost, path).catch(toRefusal)
    if (failure instanceof Refusal) {
      this.#missing.add(lost.hash)
      const fact = `no reachable peer has the code of version ${lost.version}`
      return this.#report.note(`${fact}, and it cannot be built here: ${failure.problem}`)
    }
    this.#report.resending(lost.version)
    if (this.#scratch === undefined) await injectUpgrade(connect, path, options, terminal)
  }

  async #rebuild(lost: LoggedUpgrade, path: string): Promise<void> {
    const sources = await findSources(join(this.#sources.service, `v${lost.version}`))
    await new Deployment(this.#steps, sources, this.#fleet, this.#work).#compareWithFleet(lost, path)
  }

  /** If the version needs a rollback that has not been sent yet, makes that rollback its parent. */
  async #draftWithdrawal(): Promise<Withdrawal | undefined> {
    const { service, directory, version, definition } = this.#sources
    if (!needsWithdrawal(definition, this.#status)) return undefined
    const file = upgradePath(this.#scratch ?? service, version - 1)
    const withdrawal = new Withdrawal(this.#steps, this.#status, file, directory)
    this.#unsent = await withdrawal.draft()
    this.#fork.branch.push({ ...this.#unsent.content, hash: this.#unsent.hash })
    return withdrawal
  }

  /** Packs and checks the sources as usual, and describes what the peers would do with the result. */
  async #plan(scratch: string): Promise<Answer> {
    const packed = await this.#packDraft()
    const files = await readParents([...this.#fetched, this.#draft])
    const find = (hash: string) => files.find((one) => one.hash === hash)
    const chain: Envelope<Manifest>[] = []
    for (const { hash } of [...this.#status.log, ...this.#fork.branch, packed])
      chain.push(find(hash) ?? (await this.#readFromFleet(hash)))
    const rivals = files.filter((one) => !chain.includes(one))
    const unpack = async (hash: string) => {
      const file = find(hash)
      if (file === undefined) return undefined
      // A peer that is far behind may run a version whose code was not needed for packing.
      const usual = upgradePath(this.#sources.service, file.content.version)
      const path = hasBundle(file.path) ? file.path : await this.#fetch(hash, usual)
      if (path instanceof Refusal) return undefined
      await unpackUpgrade(path, join(scratch, hash))
      return join(scratch, hash)
    }
    return this.#delivery.answerDryRun(await this.#report.plan(packed, { chain, rivals, unpack }))
  }

  async #readFromFleet(hash: string): Promise<Envelope<Manifest>> {
    return (await this.#steps.connected(this.#steps.options.peer, (connection) => connection.upgrade(hash))).envelope
  }

  /** A replacement may have to list a removed service next to others, so the peer judges it. */
  #checkRemoved(): void {
    const { classes, replaces, version } = this.#sources.definition
    const removed = classes.flatMap(({ from, to }) => findRemovedName(this.#status, [from ?? to]) ?? [])
    const isSent = version <= this.#status.head.version && removed.length < classes.length
    if (removed.length > 0 && replaces.length === 0 && !isSent) throw refuseRemovedName(removed[0]!)
  }

  #checkOrder(): void {
    const { service, directory, version } = this.#sources
    const head = this.#fork.branch.at(-1) ?? this.#status.head
    this.#refuseTakenNumber(head.version + 1)
    if (version > head.version + 1)
      throw new Refusal(
        'StaleParent',
        `${directory} is version ${version}, but the fleet needs version ${head.version + 1} next`,
        {
          fix:
            this.#adviseOnNumber() ??
            advise('repair', 'deploy that version first', upstart`deploy ${join(service, `v${head.version + 1}`)}`)
        }
      )
  }

  /** A new service has an outdated number if another service was deployed after `init` had generated it. */
  #refuseTakenNumber(next: number): void {
    const { service, directory, version, definition } = this.#sources
    const known = this.#status.log.flatMap(({ classes }) => classes.map(({ name }) => name))
    if (version >= next || definition.classes.some(({ from, to }) => from !== null || known.includes(to))) return
    const names = definition.classes.map(({ to }) => to).join(', ')
    const flag = version === 1 ? `, and add "new: true" to ${names} there` : ''
    throw new Refusal('StaleParent', `${names} is new, but another service has taken version ${version}`, {
      fix: `rename ${directory} to ${join(service, `v${next}`)}, write "version: ${next}" in its definition${flag}`
    })
  }

  /** If the directory is named after the version that the fleet needs next, only the number in its definition is wrong. */
  #adviseOnNumber(): string | undefined {
    const { directory } = this.#sources
    const next = this.#status.head.version + 1
    return basename(directory) === `v${next}` ? `write "version: ${next}" in the definition in ${directory}` : undefined
  }

  #replaces({ version, hash }: Head): boolean {
    return this.#sources.definition.replaces.some((name) =>
      name.length < 8 ? String(version) === name : hash.startsWith(name)
    )
  }

  /** Whether the version replaces its parent, and has to do without the code of that parent. */
  get #replacesLost(): boolean {
    const parent = this.#status.log[this.#sources.version - 2]
    return parent !== undefined && this.#missing.has(parent.hash) && this.#replaces(parent)
  }

  /** Fetches the upgrade files of earlier versions that are needed, and missing locally. */
  async #fetchParents(): Promise<Pick<PackOptions, 'parent' | 'rival' | 'retired'>> {
    const { service, version, definition } = this.#sources
    const { log } = this.#status
    const earlier = log.filter((one) => one.version < version)
    const heads = [...earlier, ...this.#fork.branch]
    const known = heads.filter(({ hash }) => hash !== this.#unsent?.hash)
    const chain = await this.#steps.connected(this.#steps.options.peer, (connection) => fetchEntries(connection, known))
    if (this.#unsent !== undefined) chain.push(this.#unsent)
    const parent = await provideParents({
      chain,
      service,
      // The remedy of a failed check names these files, so they have to outlast the command.
      entryDirectory: this.#scratch ?? service,
      firstRevised: Math.min(heads.find((one) => this.#replaces(one))?.version ?? version, definition.again ?? version),
      changed: definition.classes.flatMap(({ from }) => from ?? []),
      removed: listRemoved(this.#status),
      replacesLost: this.#replacesLost,
      provide: (hash, usual) => this.#fetch(hash, usual),
      note: (text) => this.#report.note(text)
    })
    const files = { parent, rival: [] as string[] }
    // If the command is repeated, the version may already have resolved the fork.
    const abandoned = log
      .find((one) => one.version === version)
      ?.replaces.filter((hash) => log.every((one) => one.hash !== hash))
    for (const hash of abandoned ?? this.#fork.rivals.map((one) => one.hash)) {
      const path = await this.#fetch(hash, rivalPath(service, hash))
      if (path instanceof Refusal) throw path
      files.rival.push(path)
    }
    for (const path of [...files.parent, ...files.rival]) this.#fetched.add(path)
    return { ...files, retired: earlier.findLast((one) => one.retired)?.version }
  }

  /** Returns where an earlier version's file is or will be. A dry run leaves the service's directory as it is. */
  async #locate(hash: string, usual: string): Promise<string> {
    if (this.#scratch === undefined || (await readIntactEntry(usual))?.hash === hash) return usual
    return join(this.#scratch, basename(usual))
  }

  async #fetch(hash: string, usual: string): Promise<string | Refusal> {
    const path = await this.#locate(hash, usual)
    const failure = await provideUpgrade(hash, path, {
      status: this.#status,
      terminal: this.#steps.terminal,
      connected: (addresses, use) => this.#steps.connected(addresses ?? this.#steps.options.peer, use),
      note: (text) => this.#report.note(text),
      onFetch: () => this.#steps.begin(`fetching ${path}`)
    })
    return failure ?? path
  }

  /**
   * Throws unless the injected version was built from the local sources. Otherwise the command could report success for code
   * that the fleet does not run.
   * @param out where to write the upgrade file of that version
   * @returns The manifest of that version.
   */
  async #compareWithFleet({ hash }: LoggedUpgrade, out?: string): Promise<Manifest> {
    const { service, directory, version } = this.#sources
    const envelope = await this.#readFromFleet(hash)
    const draft = this.#draft
    const { root, undo } = this.#steps.options
    const options = { ...(await this.#fetchParents()), root, undo, check: false, effort: 'normal', out: draft }
    try {
      const { manifest } = await packAndCheck(directory, options, this.#steps.terminal)
      if (isSameUpgrade(manifest, envelope.content)) {
        if (out !== undefined) await attachEntry(envelope, draft, out)
        return envelope.content
      }
    } finally {
      removeFile(draft)
    }
    const problem = `the fleet already has a version ${version}, but it does not match ${directory}: either the code differs, or it was packed with different flags or by a different release`
    throw new Refusal('StaleParent', problem, {
      fix: this.#adviseOnNumber() ?? [
        option('replace', null, step('put your changes into a new version', upstart`init ${service} --running`)),
        option('wait', 'if you have changed nothing', step('watch the existing one', upstart`wait ${version}`))
      ]
    })
  }

  async #packDraft(): Promise<CheckedUpgrade> {
    const { directory, definition } = this.#sources
    const { root, strict, undo, undoOnFailure, effort = 'normal' } = this.#steps.options
    const isStopped = replacementFor(this.#status) !== undefined || this.#replacesLost
    // A replacement often cannot have a rollback, and nothing else gets past an aborted, failed or forked version.
    const isOnlyWay = definition.replaces.length > 0 && isStopped && undoOnFailure !== true
    // An author who has written `undo: 'never'` has already decided against a rollback.
    const requireUndo = undo && !isOnlyWay && !forbidsRollback(definition.classes)
    const check = !this.#replacesLost
    const checks = { check, strict: strict && check, effort }
    if (!check)
      this.#report.note(`${directory} is not checked, because the check runs the code of the previous version`)
    const options = { ...(await this.#fetchParents()), ...checks, root, undo, requireUndo, out: this.#draft }
    this.#steps.begin(`packing and checking ${directory}`)
    const packed = await packAndCheck(directory, options, this.#steps.terminal).catch((error: unknown) =>
      adviseDeployFlags(error, this.#steps.options)
    )
    refuseNewCallsOfRemoved(this.#status, packed.manifest)
    this.#report.packed({ ...packed, path: this.#file })
    return packed
  }

  /**
   * Packs and checks the sources on every run. An existing file with the same contents is kept, because other people may
   * already have signed it.
   */
  async #pack(): Promise<Manifest> {
    const draft = this.#draft
    try {
      const { manifest } = await this.#packDraft()
      if (await holdsUpgrade(this.#file, manifest, this.#trust))
        this.#steps.detail(`${this.#file} already has this code, so it is kept with its signatures`)
      else moveDurably(draft, this.#file)
      return manifest
    } finally {
      removeFile(draft)
    }
  }
}

/** A release from a service file is left to the next release of its own service, and no peer installs a removed service. */
async function listLost({ connect, options }: Steps<DeployOptions>, status: Status): Promise<LoggedUpgrade[]> {
  await using code = new FleetCode(connect, options, status)
  const lost: LoggedUpgrade[] = []
  for (const one of status.log) {
    if (one.fromServiceFile === true || isRemoved(one)) continue
    const isWanted = isAwaited(status, one) || one.classes.some(({ object }) => findNewestOf(status, object) === one)
    // The command may be repeated for the version that has replaced a lost one.
    const isJustReplaced = status.log.at(-1)!.replaces.includes(one.hash)
    if ((isWanted || isJustReplaced) && (await code.isLost(one.hash))) lost.push(one)
  }
  return lost
}

function readFleet(steps: Steps<DeployOptions>): Promise<Fleet> {
  return steps.connected(steps.options.peer, async (connection) => {
    const status = await connection.status()
    const disputed = await listDisputed(connection, status)
    const trust = await connection.trust()
    return { status, disputed, trust, lost: await listLost(steps, status) }
  })
}

function refuseReleaseFlags(options: DeployOptions): void {
  if (options.migrateOn !== undefined) throw conflict('--migrate-on needs a service file')
  if (options.migrateWithout !== undefined) throw conflict('--migrate-without needs a service file')
  if (options.canary !== undefined) throw conflict('--canary needs a service file')
  if (options.oldApi === true) throw conflict('--old-api needs a service file')
  if (options.fromVersion !== undefined) throw conflict('--from-version needs a service file')
  const misplaced = (['past', 'future', 'force', 'from'] as const).find((name) => options[name] !== undefined)
  if (misplaced !== undefined)
    throw conflict(`--${misplaced} is only for a service file, and not for numbered directories`)
}

function refuseForbiddenUndo({ definition: { classes }, version }: Sources, { undoOnFailure }: DeployOptions): void {
  const lacksRollback = forbidsRollback(classes) && classes.some(({ from }) => from !== null)
  if (undoOnFailure === true && lacksRollback)
    throw conflict(`--undo-on-failure needs a rollback, but version ${version} has undo: 'never'`)
}

export async function deploy(
  invocation: Invocation,
  path: string | undefined,
  options: DeployOptions
): Promise<Answer> {
  if (options.undoOnFailure === true && !options.undo)
    throw conflict('--undo-on-failure needs a rollback, but --no-undo omits it')
  const steps = new Steps(invocation, options)
  steps.logsSteps = true
  const service = await selectServiceFile(path, options.service, invocation.context?.file)
  if (service !== undefined) return await (await import('./release/deploy-release.ts')).deployRelease(steps, service)
  refuseReleaseFlags(options)
  const sources = await selectSources(path, options.service, invocation.context?.file)
  refuseForbiddenUndo(sources, options)
  const fleet = await readFleet(steps)
  return await withScratchDirectory('deploy', (work) => new Deployment(steps, sources, fleet, work).run())
}
