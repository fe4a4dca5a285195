/** A sandboxed process cannot write to the compile cache, so the daemon has to fill it with everything that such a process loads. */
import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { build } from 'esbuild'
import { ProcessHost } from '../../../../node/peer/processes/process-host.ts'
import { trySandbox } from '../../../../node/peer/processes/sandbox.ts'
import { Place } from './fixture.ts'

const ENTRY_POINTS = [
  'hosted-process',
  'applications/sandbox/lasting-strays',
  'applications/sandbox/parked-state',
  'applications/sandbox/unsaved-files',
  'rehearsal/state/inspection'
].map((name) => `node/platform/${name}.ts`)

/** Node.js loads its type stripper only for a module that is not in the cache. */
const FIND_UNCACHED = `export default async (...files) => {
  for (const file of files) {
    await import(file)
    if (process.moduleLoadList.some((name) => name.includes('amaro'))) return file
  }
  return 'none'
}`

it('H4: the compile cache has every module that a sandboxed process loads on demand @long', async function () {
  if ((await trySandbox()).bwrap === null) return this.skip() // lacks: bubblewrap
  const options = { bundle: true, write: false, metafile: true, format: 'esm', packages: 'external' } as const
  const { metafile } = await build({ ...options, entryPoints: ENTRY_POINTS, outdir: 'unused' })
  const place = new Place()
  const directory = join(place.directory, 'host')
  const host = new ProcessHost({ directory, sandbox: 'bwrap', compiledDirectory: join(directory, 'compiled') })
  try {
    const module = join(place.directory, 'find.mjs')
    writeFileSync(module, FIND_UNCACHED)
    const inspection = await host.warmInspection(module, [], [module])
    assert.equal(await inspection.run(...Object.keys(metafile.inputs).map((file) => resolve(file))), 'none')
  } finally {
    await host.close()
    place.remove()
  }
})
