/** Loads the replication code that an earlier release packed into bundles (SPEC J3). */

import { mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { packedBy } from '../../../harness/frozen-release.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import type { Code } from './world.ts'

export async function earlierCode(): Promise<Code> {
  const directory = mkdtempSync(join(tmpdir(), 'earlier-'))
  try {
    return await import(packedBy('0.1.0-a584021c', 'replicated.mjs', directory))
  } finally {
    removeDirectory(directory)
  }
}
