/** Collects from the upgrade log what a test run needs in order to run one version of an object. */
import type { Needs } from '../../../src/upgrade/permissions.ts'
import type { Schema } from '../../../src/upgrade/version-schema.ts'
import type { LinkPlan } from '../process-protocol/host.ts'
import { type BundlePath, chainLinks, transformPlan } from '../processes/chain-plan.ts'

/** A plan contains only plain values, so it can be sent to another process. */
export interface VersionPlan {
  links: LinkPlan[]
  needs: Needs | undefined
  /** The migration to this version, if the plan was made with `from`. */
  migration?: Awaited<ReturnType<typeof transformPlan>>
}

/** @param from the version whose state is migrated, and the versions of its future simulation objects */
export async function planVersion(
  schema: Schema,
  object: string,
  versions: { past: readonly number[]; current: number; future: readonly number[] },
  path: BundlePath,
  from?: { version: number; future: readonly number[] }
): Promise<VersionPlan> {
  const links = await chainLinks(schema, () => schema, object, versions, path)
  const { needs } = schema.at(object, versions.current)!.upgrade
  if (from === undefined) return { links, needs }
  const migration = await transformPlan({ old: schema, new: schema }, object, { ...from, to: versions.current }, path)
  return { links, needs, migration }
}
