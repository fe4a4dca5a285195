/**
 * Backs up and restores a peer's configuration file, trust root and ticket (SPEC D34, D35). They are stored outside the data
 * directory, but a new host needs them. The environment files of services are never included, because they hold secrets that
 * operators manage separately.
 */
import { existsSync, mkdirSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { isSystemError } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import { withRightsOf } from '../../base/files/owner-rights.ts'
import { writeAtomically, writeWhole } from '../../base/files/whole-file.ts'
import { obstacle, unwritable } from '../../base/os/system-errors.ts'
import type { PeerHints } from '../../peer/store/peer-hints.ts'

/** The subdirectory of a backup that holds these files. `NAMES` lists the only files allowed in it. */
export const CONFIGURATION = 'configuration'
const NAMES = ['peer.yaml', 'root.json', 'peer.ticket']
const MAX_BYTES = 4 * 2 ** 20

export interface CopiedConfiguration {
  /** Maps the name of each copied file to its original path. */
  paths: Record<string, string>
  notes: string[]
}

/**
 * Copies the configuration files into the draft. The paths come from the peer, so root reads them with the permissions of the
 * peer's user.
 */
export function copyConfiguration(data: string, draft: string, hints: PeerHints | undefined): CopiedConfiguration {
  const lacking = (why: string) => ({
    paths: {},
    notes: [`the backup has no configuration, root or ticket, because ${why}`]
  })
  if (hints === undefined) return lacking('the peer has not yet run with this release')
  const owner = statSync(data)
  const seen = existsSync(hints.data) ? statSync(hints.data) : undefined
  if (Object.keys(hints.files).length > 0 && (seen?.dev !== owner.dev || seen.ino !== owner.ino))
    return lacking(
      `the peer saw its data directory at a different path (${hints.data}), which happens if it runs in a container`
    )
  const copied: CopiedConfiguration = { paths: {}, notes: [] }
  for (const name of NAMES) {
    const path = hints.files[name]
    const contents = path === undefined ? undefined : withRightsOf(owner, () => readSmallFile(path))
    if (typeof contents === 'string') copied.notes.push(`${path} is not in the backup: ${contents}`)
    else if (contents !== undefined) {
      mkdirSync(join(draft, CONFIGURATION), { recursive: true })
      writeAtomically(join(draft, CONFIGURATION, name), contents, { isDurable: false })
      copied.paths[name] = path!
    }
  }
  return copied
}

/** @returns the contents, or why they cannot be read */
function readSmallFile(path: string): Buffer | string {
  try {
    const status = statSync(path)
    return status.isFile() && status.size <= MAX_BYTES
      ? readFileSync(path)
      : 'it is not a regular file of at most 4 MiB'
  } catch (error) {
    if (isSystemError(error)) return obstacle(error)
    throw error
  }
}

/** Returns the files for `restoreConfiguration` to write, as a map from target path to contents. @throws Refusal */
export function planConfiguration(backup: string, directory: string, replace: boolean): Map<string, Buffer> {
  const names = NAMES.filter((name) => existsSync(join(backup, CONFIGURATION, name)))
  const files = new Map(names.map((name) => [join(directory, name), readFileSync(join(backup, CONFIGURATION, name))]))
  for (const [path, contents] of files)
    if (!replace && existsSync(path) && !readFileSync(path).equals(contents))
      throw new Refusal('Usage', `${path} differs from the file in the backup, and would be replaced`, {
        fix: 'add --replace to overwrite the file, or omit --configuration'
      })
  return files
}

export async function restoreConfiguration(directory: string, files: ReadonlyMap<string, Buffer>): Promise<void> {
  try {
    if (files.size > 0) mkdirSync(directory, { recursive: true })
  } catch (error) {
    unwritable(directory)(error)
  }
  // The files are world-readable, because the peer's user has to read them and none of them contains a private key.
  for (const [path, contents] of files) await writeWhole(path, contents, 0o644)
}
