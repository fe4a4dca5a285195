/** Loads the replication code that an earlier release packed into bundles (SPEC J3). */
import { mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { removeDirectory } from '../../../harness/removal.ts'
import { unpackPackage } from '../../../rigs/release-fixtures/stored-archive.ts'
import type { Code } from './world.ts'

const RELEASE = resolve(import.meta.dirname, '../../../fixtures/releases/0.1.0-a584021c')
const MODULES = ['acceptor', 'ballot', 'form', 'member', 'register', 'roster-watch', 'values']

export async function earlierCode(): Promise<Code> {
  const directory = mkdtempSync(join(tmpdir(), 'earlier-'))
  try {
    unpackPackage(RELEASE, directory)
    const code = {}
    for (const module of MODULES)
      Object.assign(code, await import(join(directory, 'package/dist/node/replicated', `${module}.js`)))
    return code as Code
  } finally {
    removeDirectory(directory)
  }
}
