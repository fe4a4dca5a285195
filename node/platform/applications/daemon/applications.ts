/** Assembles everything that the daemon does only for applications. The rest of the daemon imports no other file of this folder. */

import { decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import type { Monitors } from '../../../peer/daemon/monitors.ts'
import { AttemptDirectories } from '../../../peer/daemon/objects/attempt-directories.ts'
import type { EarlierState } from '../../../peer/daemon/objects/earlier-states.ts'
import type { ObjectExtension } from '../../../peer/daemon/objects/extension.ts'
import type { ObjectSite } from '../../../peer/daemon/objects/process-plans.ts'
import type { ApplicationRequests, FindAsset } from '../../../peer/daemon/platform-requests.ts'
import type { Resources } from '../../../peer/daemon/resources.ts'
import type { RunningCore } from '../../../peer/daemon/running-core.ts'
import type { StrayFiles, StrayRules } from '../../../peer/process-protocol/stray-files.ts'
import type { KeptData } from '../../../peer/status/applications/kept-copies.ts'
import type { Writers } from '../../rescue/state-watch.ts'
import { ApplicationExtension } from './application-extension.ts'
import { ReleaseAssets } from './assets/release-assets.ts'
import { watchCorrections } from './corrected-releases.ts'
import { FRONT_PAGES, type FrontPageReports, FrontPages } from './front-pages.ts'
import { HostProvisions } from './host-provisions.ts'
import type { KeptCopyReader } from './kept-copy-reader.ts'
import { isRevertNeedless, watchMigrations } from './migration-reports.ts'
import { MigrationRunner } from './migration-runner.ts'
import { findOrderedCopy, isOrdered, listRestorable } from './restore-orders.ts'
import type { StraySearch } from './stray-search.ts'
import { SmokeRunner, type SmokeRunnerInit } from './tasks/smoke-runner.ts'
import { StateUsers } from './tasks/state-users.ts'
import { TaskServer } from './tasks/task-server.ts'
import { watchVolumes } from './volume-problems.ts'
import { reportWorkers } from './workers/worker-reports.ts'

type Below = Resources & RunningCore & Monitors

/**
 * Connects the parts to the core's upcalls, and offers them to the rest of the daemon. The supervisor gets `extension`. The other
 * members are for the listeners, the operators' requests and the watch for deleted files. No part
 * refers to the supervisor.
 */
export class Applications implements ApplicationRequests {
  readonly findAsset: FindAsset
  readonly #frontPages: FrontPages
  readonly #below: Below & { directories: AttemptDirectories }
  readonly #stateUsers: StateUsers
  readonly #taskServer: TaskServer
  readonly #assets: ReleaseAssets
  readonly #provisions: HostProvisions
  readonly #migrations: MigrationRunner
  readonly #smokeTests: SmokeRunner
  readonly #extension: ApplicationExtension
  /** These two are loaded on demand, because only an operator's command needs them. */
  #straySearch: StraySearch | undefined
  #keptCopies: KeptCopyReader | undefined

  constructor(below: Below, site: ObjectSite, serving: SmokeRunnerInit['serving']) {
    const { options, core, loop, upcalls, logs, annex } = below
    const directories = new AttemptDirectories(site)
    this.#below = { ...below, directories }
    this.#stateUsers = new StateUsers(this.#below)
    this.#taskServer = new TaskServer(below, this.#stateUsers)
    watchVolumes(below)

    this.#assets = new ReleaseAssets(below)
    this.findAsset = this.#assets.find
    upcalls.on('settled', () => this.#assets.onSettled())
    this.#provisions = new HostProvisions(below)
    upcalls.on('settled', () => this.#provisions.onSettled())
    const readCorrections = watchCorrections(below)
    loop.bundles.afterUnpacking = (bundle) => {
      readCorrections()
      this.#provisions.examine()
      return this.#assets.onUnpacked(bundle)
    }

    this.#migrations = new MigrationRunner(below)
    upcalls.on('migrateOnce', (effect) => this.#migrations.perform(effect))
    annex.addFields(
      watchMigrations({
        core,
        filesOf: (object, attempt) => directories.filesOf(object, attempt),
        warn: (fields, message) => options.log.warn(fields, message)
      })
    )

    this.#smokeTests = new SmokeRunner({ ...below, tasks: this.#stateUsers.tasks, findAsset: this.findAsset, serving })
    upcalls.on('smokeTest', (effect) => this.#smokeTests.perform(effect))

    this.#frontPages = createFrontPages(below, site)
    this.#extension = new ApplicationExtension({
      ...site,
      directories,
      labels: core.labels,
      workerReports: reportWorkers(core, (event) => loop.post(event), logs.objects),
      stateUsers: this.#stateUsers,
      findAsset: this.findAsset,
      frontPages: this.#frontPages,
      countTasks: (object) => this.#stateUsers.tasks.countIfIdle(object),
      orderedCopy: (object, version) => findOrderedCopy(core, object, version),
      isRevertNeedless: (object, from, to) => isRevertNeedless(core, object, from, to)
    })
    upcalls.on('settled', () => this.#extension.setLabels(core.labels))
  }

  get extension(): ObjectExtension {
    return this.#extension
  }

  onFrontPage(object: string, version: number, status: number): void {
    this.#frontPages.onServed(object, version, status)
  }

  isOverlapping(object: string, attempt: number): boolean {
    return this.#extension.isOverlapping(object, attempt)
  }

  /** Returns the workers and the tasks of an object. */
  writersOf(object: string): Writers {
    return this.#stateUsers.withTasks(object, this.#extension.workersOf(object))
  }

  isOrdered(state: EarlierState): boolean {
    return isOrdered(this.#below.core, state)
  }

  listRestorable(object: string): number[] {
    return listRestorable(this.#below.core, this.#below.bundles, object)
  }

  async findStrayFiles(object: string, rules: StrayRules): Promise<StrayFiles> {
    const { StraySearch } = await import('./stray-search.ts')
    this.#straySearch ??= new StraySearch(this.#below)
    return await this.#straySearch.find(object, rules)
  }

  async describeKeptData(object: string, version: number): Promise<KeptData | null> {
    const { KeptCopyReader } = await import('./kept-copy-reader.ts')
    this.#keptCopies ??= new KeptCopyReader(this.#below)
    return await this.#keptCopies.describe(object, version)
  }

  /** Must resolve before the objects are closed, because that kills all commands. Returns undefined if no `migrateOnce` runs. */
  finishCommands(boundMs: number): Promise<unknown> | undefined {
    this.#smokeTests.close()
    return this.#migrations.close(boundMs)
  }

  /** @param objectsClosed ends the tasks, whose callers stay connected until then to get their results */
  async close(objectsClosed: Promise<void>): Promise<void> {
    this.#provisions.close()
    await Promise.all([objectsClosed.finally(() => this.#taskServer.close()), this.#assets.close()])
  }
}

function createFrontPages({ core, loop, annex, snapshot }: Below, { schema }: ObjectSite): FrontPages {
  const stored = (snapshot.get(FRONT_PAGES) ?? {}) as FrontPageReports
  const toFields = (reports: FrontPageReports) => ({
    frontPages: Object.keys(reports).length > 0 ? reports : undefined
  })
  let fields = toFields(stored)
  annex.addFields(() => fields)
  return new FrontPages({
    stored,
    changed: (reports) => {
      annex.remember(FRONT_PAGES, reports, {})
      fields = toFields(reports)
      // A report has to spread no later than the version that it belongs to.
      loop.post({ type: 'annex', fields })
    },
    versionOf: (object) => core.objects.get(object)?.state.current?.version,
    isRollback: (object, version) =>
      decodeVersion(schema(object, version).at(object, version)?.upgrade)?.kind === 'rollback'
  })
}
