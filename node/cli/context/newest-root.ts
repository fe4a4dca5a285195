/**
 * Keeps the roots that a command has learned from the fleet (SPEC C84). A root file that git tracks is never rewritten, because the
 * change would block `git checkout`. The newer roots then go into an ignored copy, which commands prefer while it continues that file.
 */

import { existsSync } from 'node:fs'
import { mkdir } from 'node:fs/promises'
import { dirname } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import { encodeRoots, MAX_ROOTS_BYTES, openTrust, type Trust } from '../../../src/trust/trust.ts'
import { readBounded } from '../../base/files/bounded-file.ts'
import { writeWhole } from '../../base/files/whole-file.ts'
import { unwritable } from '../../base/os/system-errors.ts'
import { excludeKeys, mayBeTracked } from '../../peer/keys/work-tree.ts'

export interface RootFiles {
  /** The file that the context file names. */
  listed: string
  copy: string
}

/** Returns the file with the newest roots. A copy that is damaged, outdated or of another fleet is passed over. */
export async function chooseRootFile({ listed, copy }: RootFiles): Promise<string> {
  if (!existsSync(copy)) return listed
  try {
    const { root } = openTrust(await readBounded(listed, MAX_ROOTS_BYTES, ''))
    const earlier = openTrust(await readBounded(copy, MAX_ROOTS_BYTES, '')).roots.slice(0, -1)
    return earlier.some(({ hash }) => hash === root.hash) ? copy : listed
  } catch (error) {
    // If the listed file is the one that cannot be read, the command reports that.
    if (error instanceof Refusal) return listed
    throw error
  }
}

/** @returns the file that now has the roots */
export async function saveRoots({ listed, copy }: RootFiles, trust: Trust): Promise<string> {
  const file = (await mayBeTracked(listed)) ? copy : listed
  await mkdir(dirname(file), { recursive: true, mode: 0o700 }).catch(unwritable(dirname(file)))
  if (file === copy) excludeKeys([copy])
  await writeWhole(file, encodeRoots(trust))
  return file
}
