/** The adapters that `upstart dev` runs for callers of older versions (SPEC C34). */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { Envelope } from '../../../src/trust/signed-metadata.ts'
import { UpgradeLog } from '../../../src/upgrade/log.ts'
import type { Manifest } from '../../../src/upgrade/manifest.ts'
import { unpackBundle } from '../../bundles/archive.ts'
import { openUpgradeFile, readEntry } from '../../bundles/upgrade-file.ts'
import { chainLinks } from '../../daemon/chain-plan.ts'
import type { LinkPlan } from '../../host-protocol/host.ts'
import type { ClassInForce } from '../pack/former-code.ts'

/** An upgrade file of an earlier version. */
export interface Parent {
  path: string
  envelope: Envelope<Manifest>
}

/** Reads the given upgrade files, and returns them in ascending order of version. */
export async function readParents(paths: readonly string[]): Promise<Parent[]> {
  const parents = await Promise.all(paths.map(async (path) => ({ path, envelope: await readEntry(path) })))
  return parents.sort((a, b) => a.envelope.content.version - b.envelope.content.version)
}

/**
 * Returns the source of the past adapter that is used when no upgrade files are given. The adapter runs the former class, which
 * the form specifies. An inherited form is ignored, because it does not describe the previous version.
 */
export const sourcePastText = (object: string): string => `import Class from '${object}'
import { pastOf } from 'upstart-peer/forms'
const hasForm = Object.hasOwn(Class, 'form') && typeof Class.form?.former === 'function'
// pastOf refuses a class whose callers can use "start" or "stop".
const isServed = hasForm && !['start', 'stop'].some((name) => Object.hasOwn(Class.form.former.methods ?? {}, name))
export default isServed ? pastOf(Class) : class { static methods = {} }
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
  if (!parents.every(({ envelope }, at) => envelope.content.version === at + 1)) return []
  const log = new UpgradeLog(entry.content.fleet)
  for (const { envelope } of parents) {
    const { content } = envelope
    log.add({ ...envelope, version: content.version, parent: content.parent, manifest: content })
  }
  const { schema } = log
  const current = entry.content.version
  const [object] = [...schema.lineages].find(([, versions]) =>
    versions.some(({ version, className }) => version === current && className === upgrade.to)
  )!
  for (const parent of parents) await unpack(parent, work)
  const versions = { past: schema.past(object, current), current, future: [] }
  const links = await chainLinks(
    schema,
    () => schema,
    object,
    versions,
    async (sha256) => join(work, sha256)
  )
  return links.filter(({ role }) => role === 'past')
}

async function unpack({ path, envelope: { content } }: Parent, work: string): Promise<void> {
  const directory = join(work, content.bundle.sha256)
  if (existsSync(directory)) return
  await using file = await openUpgradeFile(path)
  await unpackBundle(file.bundle(), directory, content.bundle)
}
