/** Keeps the user's keys and passwords out of a release (SPEC U31). A package from a registry is shipped as it was published. */
import { UsageRefusal } from '../../../src/errors.ts'
import { describeFiles, type Secret } from '../pack/checks/secrets.ts'
import { type InstalledPackage, InstalledPackages, isCode } from './installed-packages.ts'
import type { ReleaseFile } from './release-files.ts'
import type { ServiceFile } from './service-file.ts'

/** Decides about a file that no registry has published. @param isNamed whether `include` names that very file */
function decide(
  { path, tree }: ReleaseFile,
  { kind }: Secret,
  owner: InstalledPackage | undefined,
  isNamed: boolean
): 'ship' | 'omit' | 'refuse' {
  if (kind === 'secret') {
    // A mere name means little among packages whose origin is unknown, and they may need the file.
    const isOfUnknownPackage = tree !== null && owner === undefined
    return isNamed || isOfUnknownPackage ? 'ship' : 'omit'
  }
  if (isNamed && tree !== null) return 'ship'
  // The service would not work without its source code.
  return isCode(path) ? 'refuse' : 'omit'
}

function refuseKeys(refused: ReadonlyMap<ReleaseFile, string>): never {
  const files = [...refused.keys()]
  const fixes = [
    'read each key from a file on each host, and name that file under "needs"',
    ...(files.some(({ tree }) => tree !== null)
      ? ['If it is the test key of a package, list that very file in "include"']
      : []),
    'If the service does not use a file, add it to "exclude"'
  ]
  const listed = describeFiles(files.map((one) => [one.path, refused.get(one)!]))
  throw new UsageRefusal('SecretInRelease', `every peer of the fleet would get ${listed}`, { fix: fixes.join('. ') })
}

/**
 * Leaves out the files that hold secrets.
 * @param left receives each omitted file with a description
 * @throws Refusal that lists all source files that contain a private key
 */
export function screenSecrets<File extends ReleaseFile>(
  { settings }: ServiceFile,
  found: readonly File[],
  left: Map<string, string>
): { files: File[]; notes: string[] } {
  let packages: InstalledPackages | undefined
  const refused = new Map<ReleaseFile, string>()
  const withKeys = new Set<string>()
  for (const file of found) {
    const secret = file.facts?.secret
    if (secret === undefined) continue
    packages ??= new InstalledPackages(found)
    const owner = packages.ownerOf(file)
    if (secret.kind === 'secret' && owner?.isFromRegistry === true) continue
    if (owner !== undefined && packages.isPublished(file, owner)) {
      withKeys.add(owner.name)
      continue
    }
    const decision = decide(file, secret, owner, settings.include.includes(file.path))
    if (decision === 'refuse') refused.set(file, secret.what)
    if (decision === 'omit') left.set(file.path, secret.what)
  }
  if (refused.size > 0) refuseKeys(refused)
  const note = `these installed packages contain private keys, probably for tests or examples, which every peer gets: ${[...withKeys].join(', ')}`
  return { files: found.filter(({ path }) => !left.has(path)), notes: withKeys.size === 0 ? [] : [note] }
}
