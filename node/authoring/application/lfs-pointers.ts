/** Recognizes the small files that stand for large ones in a clone that has not downloaded them from Git LFS (SPEC U31). */
import { Refusal } from '../../../src/errors.ts'
import { advise, option, step, system } from '../../../src/remedy.ts'
import { InstalledPackages } from './installed-packages.ts'
import type { ReleaseFile } from './release-files.ts'
import type { ServiceFile } from './service-file.ts'

const MAX_POINTER_BYTES = 1024
const POINTER =
  /^version https:\/\/(?:git-lfs|hawser)\.github\.com\/spec\/v1\r?\n(?:ext-.*\r?\n)*oid sha256:([0-9a-f]{64})\r?\nsize \d+/

/** Returns the SHA-256 of the file that a pointer stands for, or undefined for any other contents. */
export function readLfsPointer(contents: Buffer): string | undefined {
  if (contents.length > MAX_POINTER_BYTES) return undefined
  return POINTER.exec(contents.toString('latin1'))?.[1]
}

/** @throws Refusal IncompleteCheckout that lists the pointers, except for those that a package was published with */
export function refuseLfsPointers(service: ServiceFile, files: readonly ReleaseFile[]): void {
  const pointers = files.filter(({ facts }) => facts?.isLfsPointer)
  if (pointers.length === 0) return
  const packages = new InstalledPackages(files)
  const own = pointers.filter((one) => packages.ownerOf(one)?.isFromRegistry !== true).map(({ path }) => path)
  if (own.length === 0) return
  throw new Refusal('IncompleteCheckout', `these files are only Git LFS pointers: ${own.join(', ')}`, {
    fix: [
      ...advise('repair', 'install git-lfs, and download the files', system`git lfs pull`),
      option('repair', 'if the service does not use them', step(`add them to "exclude" in ${service.path}`))
    ]
  })
}
