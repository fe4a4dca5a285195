/** Turns a version of an object into the plan for a hosted process, and asks the host to start that process and load its code. */

import { CallError } from '../../../../src/errors.ts'
import type { Schema } from '../../../../src/upgrade/version-schema.ts'
import type {
  Host,
  ObjectPlan,
  ObjectProcess,
  Outward,
  TransformPlan,
  TransformProcess
} from '../../process-protocol/host.ts'
import { type BundlePath, chainLinks, copyPlan, transformPlan } from '../../processes/chain-plan.ts'
import type { AttemptDirectories, AttemptDirectoriesInit } from './attempt-directories.ts'
import type { AttemptId, OldState, Versions } from './extension.ts'

export interface ProcessPlansInit {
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
}

/** Where the objects of this peer run and keep their state. The supervisor and its extension share it. */
export interface ObjectSite extends ProcessPlansInit, Omit<AttemptDirectoriesInit, 'host' | 'outward'> {
  /** Repairs the bundles of an object. Resolves with whether any was damaged, and never rejects. @default none is repaired */
  repairCode?(object: string, version: number, since?: number): Promise<boolean>
}

export class ProcessPlans {
  readonly #init: ProcessPlansInit
  readonly #directories: Pick<AttemptDirectories, 'pathOf'>

  constructor(init: ProcessPlansInit, directories: Pick<AttemptDirectories, 'pathOf'>) {
    this.#init = init
    this.#directories = directories
  }

  async planObject(
    object: string,
    attempt: number,
    versions: Versions,
    flags: Pick<ObjectPlan, 'ahead' | 'isExposed'>
  ): Promise<ObjectPlan> {
    const { peer, group, schema, futureSchema, bundlePath } = this.#init
    const known = schema(object, versions.current)
    const later = (version: number) => futureSchema(object, version)
    const links = await chainLinks(known, later, object, versions, bundlePath)
    const needs = known.at(object, versions.current)?.upgrade.needs
    const attemptDirectory = this.#directories.pathOf(object, attempt)
    return { object, peer, group, attemptDirectory, links, ...flags, needs }
  }

  async warmObject(plan: ObjectPlan): Promise<ObjectProcess> {
    const { host, outward } = this.#init
    return await host.warm(plan, outward(plan.object))
  }

  async planTransform({ object, attempt, version }: AttemptId, from: OldState): Promise<TransformPlan> {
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
      oldDirectory: this.#directories.pathOf(object, from.attempt),
      newDirectory: this.#directories.pathOf(object, attempt)
    }
  }

  async warmTransform(plan: TransformPlan): Promise<TransformProcess> {
    const { host, outward } = this.#init
    return await host.warmTransform(plan, (message, fields) => outward(plan.object).log(message, fields))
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
    const plan = { object, peer, group, attemptDirectory: directory, links, needs: granted, isTrial: true }
    return await host.warm(plan, { ...outward(object), call, faulty: () => undefined })
  }
}
