import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { type ExampleMutant, exampleMutants, isMissed, rowOf, tryMutant } from '../../rigs/mutation/examples.ts'
import { EXTENTS } from '../../rigs/mutation/verdict.ts'

const page = readFileSync(join(import.meta.dirname, '../../fixtures/broken-examples.md'), 'utf8')

/** Tests the check itself. Each planted defect must be found, with the history that test/fixtures/broken-examples.md lists. */
describe('the code of examples/sets with one planted defect', function () {
  this.timeout(120_000)
  const byFile = new Map<string, ExampleMutant[]>()
  for (const mutant of exampleMutants) byFile.set(mutant.within, [...(byFile.get(mutant.within) ?? []), mutant])
  for (const [file, all] of byFile) {
    const found = all.filter(({ same }) => same === undefined).length
    it(`${file}: ${found} of ${all.length} mutants are found, and the others are equivalent to the original`, async () => {
      for (const mutant of all) {
        const tried = await tryMutant(mutant, mutant.same === undefined ? undefined : EXTENTS.quick.memory)
        assert.ok(!isMissed(tried), `${mutant.what}: ${tried.found?.history.join('; ') ?? 'nothing was found'}`)
        const row = `| ${rowOf(tried).join(' | ')} |`
        assert.ok(page.includes(row), `broken-examples.md lacks the row ${row}; scripts/mutation examples writes it`)
      }
    })
  }

  it('a mutant is refused unless its text occurs exactly once', async () => {
    const absent = { within: 'examples/sets/v2/transform.ts', what: 'nothing', from: 'no such text', to: '' }
    await assert.rejects(tryMutant(absent), /is there 0 times, not once/)
  })
})
