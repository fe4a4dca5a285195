/** The adapters that `upstart dev` runs for callers of older versions. */
import { join } from 'node:path'
import type { LinkPlan } from '../../peer/process-protocol/host.ts'
import { chainLinks } from '../../peer/processes/chain-plan.ts'
import { buildLog, type Parent, unpackUpgrade } from '../pack/parent-files.ts'
import type { ClassInForce } from '../pack/rollback/former-code.ts'

/**
 * Returns the source of the past adapter that is used when no upgrade files are given. The adapter runs the previous version's
 * class, which it takes from the form. An inherited form is ignored, because it does not describe the previous version.
 * @param keepsData false if the version has a hand-written migration
 */
export const sourcePastText = (object: string, keepsData: boolean): string => `import Class from '${object}'
import { pastOf } from 'upstart-peer/forms'
import { forwardingIfCompatible } from 'upstart-peer/forms/linked'
const hasForm = Object.hasOwn(Class, 'form') && typeof Class.form?.former === 'function'
// pastOf refuses a class whose callers can use "start" or "stop".
const isServed = hasForm && !['start', 'stop'].some((name) => Object.hasOwn(Class.form.former.methods ?? {}, name))
export default isServed ? ${keepsData ? 'forwardingIfCompatible(pastOf(Class), Class, Class.form.former)' : 'pastOf(Class)'} : class { static methods = {} }
`

/** Returns the source that wraps the past adapter of a replicated class. That adapter extends the previous version's class. */
export const replicatedPastText = (object: string, past: string): string => `import Class from '${object}'
import Past from '${past}'
import { forwardingIfCompatible } from 'upstart-peer/forms/linked'
export default forwardingIfCompatible(Past, Class, Object.getPrototypeOf(Past))
`

/**
 * Returns the packed adapters that the previous version of a class runs, in ascending order of version. The result is empty
 * unless the upgrade files of all earlier versions are given.
 * @param work the directory into which the bundles are unpacked
 */
export async function olderLinks(
  { upgrade, entry }: ClassInForce,
  parents: readonly Parent[],
  work: string
): Promise<LinkPlan[]> {
  if (!parents.every(({ content }, at) => content.version === at + 1)) return []
  const { schema } = buildLog(entry.content.fleet, parents)
  const current = entry.content.version
  const [object] = [...schema.lineages].find(([, versions]) =>
    versions.some(({ version, className }) => version === current && className === upgrade.to)
  )!
  const versions = { past: schema.past(object, current), current, future: [] }
  const unpacked = new Map<string, Promise<string>>()
  const bundlePath = (sha256: string) =>
    unpacked.getOrInsertComputed(sha256, async () => {
      const { path } = parents.find(({ content }) => content.bundle.sha256 === sha256)!
      await unpackUpgrade(path, join(work, sha256))
      return join(work, sha256)
    })
  const links = await chainLinks(schema, () => schema, object, versions, bundlePath)
  return links.filter(({ role }) => role === 'past')
}
