/** The audit of `scripts/hosts --on regions`, on one real peer in each region. */
import assert from 'node:assert/strict'
import { cp, readFile, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { missingLineTools } from '../../harness/line.ts'
import { CutUpgrade } from './regions/cut-upgrade.ts'
import { CONTINENTS, server } from './regions/layouts.ts'
import { RegionalFleet } from './regions/regional-fleet.ts'

const ROOT = join(import.meta.dirname, '../../..')

/** Returns the directory of a version 2 whose migration deletes the values of the keys from one region. */
async function writeFaultyVersion(directory: string): Promise<string> {
  await cp(join(ROOT, 'examples/kv'), directory, { recursive: true })
  await symlink(join(ROOT, 'node_modules'), join(directory, 'node_modules'))
  const file = join(directory, 'v2/transform.ts')
  const faulty = "line.cell.startsWith('us-') ? { ...line.row, entry: { ...line.row.entry, value: null } } : line.row"
  await writeFile(file, (await readFile(file, 'utf8')).replace('line.row', faulty))
  return join(directory, 'v2')
}

describe('an upgrade across regions (network namespaces)', () => {
  it('the audit finds the writes that a faulty migration loses, and no others', async function () {
    if (missingLineTools().length > 0) return this.skip() // lacks: wirefilter and ping
    const regions = CONTINENTS.regions.map((region) => ({ ...region, sites: [server(8)] }))
    await using real = await RegionalFleet.create({ ...CONTINENTS, regions })
    if (real === undefined) return this.skip() // lacks: the right to make network namespaces
    await real.start()
    const source = await writeFaultyVersion(join(real.fleet.directory, 'kv'))
    const findings = await new CutUpgrade(real, { keys: 150, cutMs: 3_000, source, say() {} }).run()
    const writes = findings.filter(({ about }) => about === 'writes')
    assert.deepEqual(
      writes.map(({ hasPassed }) => hasPassed),
      [true, false, true],
      JSON.stringify(findings)
    )
  }).timeout(900_000)
})
