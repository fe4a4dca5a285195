/** What `pack` says about the scripts that commands start. */
import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { packPrograms } from '../../../../../node/authoring/pack/programs/programs.ts'
import { defineUpgrade } from '../../../../../src/index.ts'
import type { ServerRecipe } from '../../../../../src/upgrade/server-recipe.ts'
import { Place } from '../../../peer/processes/fixture.ts'

describe('the scripts of an upgrade', () => {
  let place: Place
  beforeEach(() => {
    place = new Place()
    mkdirSync(join(place.directory, 'service'))
    writeFileSync(join(place.directory, 'service/run.sh'), '#!/bin/sh\r\ntrue\r\n', { mode: 0o755 })
  })
  afterEach(() => place.remove())

  type ClassInput = Parameters<typeof defineUpgrade>[0]['classes'][string]
  const pack = (Db: ClassInput) =>
    packPrograms(place.directory, defineUpgrade({ version: 1, description: '', classes: { Db } }).programs)
  const server = (fields: Partial<ServerRecipe>): ClassInput => ({
    server: { directory: './service', command: ['db'], ready: 'true', ...fields }
  })

  it('a script with Windows line ends is refused if a command starts it', async () => {
    for (const input of [
      server({ command: ['./run.sh'] }),
      server({ alive: 'MODE=quick ./run.sh | grep ok' }),
      { object: { command: ['./service/run.sh'], http: true } }
    ])
      await assert.rejects(pack(input), { name: 'Usage', message: /service\/run\.sh .*CRLF/ })
  })

  it('another such script, and a missing program of a shell line, cause warnings', async () => {
    const text = (await pack(server({ ready: './typo.sh' }))).warnings.join('\n')
    assert.match(text, /CRLF.*service\/run\.sh/)
    assert.match(text, /"ready" runs \.\/typo\.sh/)
  })
})
