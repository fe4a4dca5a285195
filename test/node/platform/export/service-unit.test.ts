import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { buildServerUnit } from '../../../../node/platform/export/service-unit.ts'
import { serverProgramSchema } from '../../../../src/upgrade/server-recipe.ts'
import { Place } from '../../peer/processes/fixture.ts'

describe('the unit of an exported server', () => {
  let place: Place
  beforeEach(() => {
    place = new Place()
  })
  afterEach(() => place.remove())

  it("has the recipe's variables, and finds the program on the recipe's PATH", () => {
    const { directory } = place
    writeFileSync(join(directory, 'db'), '', { mode: 0o755 })
    const variables = { PATH: `${directory}:/bin`, MODE: '100% $safe' }
    const { text, program } = buildServerUnit(
      { name: 'Db', version: 1, exported: directory, directory, state: directory, peer: 'p', group: '', user: 'db' },
      serverProgramSchema.parse({ command: ['db'], ready: 'true', variables })
    )
    assert.equal(program, join(directory, 'db'))
    assert.ok(text.includes('\nEnvironment="MODE=100%% $safe"\n'), text)
  })
})
