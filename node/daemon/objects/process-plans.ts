/** Turns a version of an object into the plan for a hosted process, and asks the host to start that process and load its code. */

import { CallError } from '../../../src/errors.ts'
import { decodeVersion } from '../../../src/upgrade/module-names.ts'
import type { Schema } from '../../../src/upgrade/version-schema.ts'
import type { MigrateTrial } from '../../../src/versions/in-place-transform.ts'
import { readDescription } from '../../bundles/description-file.ts'
import { type BundlePath, chainLinks, commandVersion, copyPlan, transformPlan } from '../../host/chain-plan.ts'
import type { HostedCommand } from '../../host-protocol/command.ts'
import {
  type Host,
  NotStarted,
  type ObjectPlan,
  type ObjectProcess,
  type Outward,
  type TransformPlan,
  type TransformProcess
} from '../../host-protocol/host.ts'
import type { WorkerLaunch, WorkerReports, WorkersInit } from '../applications/workers/workers.ts'
import type { AttemptDirectories, AttemptDirectoriesInit } from './attempt-directories.ts'
import type { OldState, Versions } from './upgrade-attempt.ts'

export interface ProcessPlansInit extends Pick<AttemptDirectoriesInit, 'spareCode'> {
  host: Host
  peer: string
  group: string | null
  /**
   * Returns the schema that contains the given version, on any branch of the upgrade log. The object either runs this version
   * or is upgrading to it.
   */
  schema(object: string, version: number): Schema
  /** Returns the schema that contains the version of a started future simulation object. */
  futureSchema(object: string, version: number): Schema
  bundlePath: BundlePath
  outward(object: string): Outward
  /**
   * Returns the reason why a new process would run a different release of `upstart-peer`, or undefined if it would run the same
   * release (SPEC J14).
   */
  replaced?(): string | undefined
  /** The labels of this peer, which select its workers. @default none */
  labels?: Readonly<Record<string, string>>
  workerReports?(object: string): WorkerReports
  /** Whether a rollback may start the old code without `revert`, because other hosts have seen no migration. @default never */
  isRevertNeedless?(object: string, from: number, to: number): boolean
}

export class ProcessPlans {
  readonly #init: ProcessPlansInit
  readonly #directories: Pick<AttemptDirectories, 'pathOf' | 'reclaimCode'>

  constructor(init: ProcessPlansInit, directories: Pick<AttemptDirectories, 'pathOf' | 'reclaimCode'>) {
    this.#init = init
    this.#directories = directories
  }

  async warmObject(
    object: string,
    attempt: number,
    versions: Versions,
    flags: Pick<ObjectPlan, 'ahead' | 'isExposed'>
  ): Promise<ObjectProcess> {
    const { host, peer, group, schema, futureSchema, bundlePath, outward } = this.#init
    const known = schema(object, versions.current)
    const later = (version: number) => futureSchema(object, version)
    const links = await chainLinks(known, later, object, versions, bundlePath)
    const needs = known.at(object, versions.current)?.upgrade.needs
    const attemptDirectory = this.#directories.pathOf(object, attempt)
    return await host.warm({ object, peer, group, attemptDirectory, links, ...flags, needs }, outward(object))
  }

  async warmTransform(object: string, attempt: number, version: number, from: OldState): Promise<TransformProcess> {
    const { host, outward, schema, spareCode } = this.#init
    const plan = await this.#planTransform(object, attempt, version, from)
    const installs =
      plan.module !== null && decodeVersion(schema(object, version).at(object, version)!.upgrade).isOfApplication
    if (installs) await spareCode?.(object).lend(plan.newDirectory)
    return await host.warmTransform(plan, (message, fields) => outward(object).log(message, fields))
  }

  /** Returns undefined unless the version is a release with `skipNoopMigrate`. */
  async tryMigrate(
    object: string,
    { attempt, version }: { attempt: number; version: number },
    from: OldState,
    signal: AbortSignal
  ): Promise<MigrateTrial | undefined> {
    const { host, outward, schema } = this.#init
    const upgrade = schema(object, version).at(object, version)?.upgrade
    if (upgrade === undefined || decodeVersion(upgrade).kind !== 'release') return undefined
    const plan = await this.#planTransform(object, attempt, version, from)
    if (plan.module === null || readDescription(plan.module)?.skipNoopMigrate !== true) return undefined
    const { runMigrateTrial } = await import('../applications/migrate-trial.ts')
    const log: Outward['log'] = (message, fields) => outward(object).log(message, { ...fields, trial: true })
    return await runMigrateTrial({
      ...{ host, plan, signal, log },
      lendCode: async (directory) => await this.#init.spareCode?.(object).lend(directory),
      reclaimCode: (directory) => this.#directories.reclaimCode(object, directory)
    })
  }

  async #planTransform(object: string, attempt: number, version: number, from: OldState): Promise<TransformPlan> {
    const { peer, group, schema, bundlePath } = this.#init
    const schemas = { old: schema(object, from.version), new: schema(object, version) }
    const steps =
      from.version === version
        ? copyPlan(schemas.old, object, from)
        : await transformPlan(schemas, object, { ...from, to: version }, bundlePath)
    return {
      object,
      peer,
      group,
      ...steps,
      isRevertNeedless: this.#init.isRevertNeedless?.(object, from.version, version) ?? false,
      oldDirectory: this.#directories.pathOf(object, from.attempt),
      newDirectory: this.#directories.pathOf(object, attempt)
    }
  }

  prepareWorkers(object: string): WorkersInit {
    const { labels = {}, workerReports } = this.#init
    return { labels, launch: (launch) => this.#startWorker(object, launch), reports: workerReports?.(object) }
  }

  async #startWorker(object: string, { name, attempt, version, ...command }: WorkerLaunch): Promise<HostedCommand> {
    const { host, peer, group, schema, bundlePath, outward, replaced } = this.#init
    if (host.startCommand === undefined) throw new Error('the host of this peer cannot run workers')
    const replacement = replaced?.()
    if (replacement !== undefined) throw new NotStarted(replacement)
    const known = schema(object, version)
    const title = `worker ${name} ${known.at(object, version)!.className}@${version}`
    const plan = await commandVersion(known, object, version, bundlePath)
    const attemptDirectory = this.#directories.pathOf(object, attempt)
    return await host.startCommand(
      { ...plan, ...command, role: 'worker', title, peer, group, attemptDirectory },
      (message, fields) => outward(object).log(message, { ...fields, worker: name })
    )
  }

  /** Starts a version in a separate directory, independently of the live object. It cannot call other objects. */
  async warmTrial(object: string, version: number, directory: string, hasNetwork: boolean): Promise<ObjectProcess> {
    const { host, peer, group, schema, bundlePath, outward } = this.#init
    const known = schema(object, version)
    const versions = { past: [], current: version, future: [] }
    const links = await chainLinks(known, () => known, object, versions, bundlePath)
    const { network, ...needs } = known.at(object, version)?.upgrade.needs ?? {}
    const granted = { ...needs, ...(hasNetwork && network ? { network } : {}) }
    const call = () =>
      Promise.reject(new CallError('Unavailable', `${object} is in a trial run and cannot call other objects`, {}))
    const plan = { object, peer, group, attemptDirectory: directory, links, needs: granted }
    return await host.warm(plan, { ...outward(object), call, faulty: () => undefined })
  }
}
