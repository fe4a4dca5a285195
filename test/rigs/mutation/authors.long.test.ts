import assert from 'node:assert/strict'
import { authorMutants, namesMethod, reportOf } from './authors.ts'

describe('defects that authors make, planted in the examples', function () {
  this.timeout(300_000)
  for (const mutant of authorMutants)
    it(`${mutant.within}: ${mutant.what}: the report names ${mutant.method}`, async () => {
      const reported = await reportOf(mutant)
      assert.ok(namesMethod(reported), reported.report ?? 'nothing was found')
    })
})
