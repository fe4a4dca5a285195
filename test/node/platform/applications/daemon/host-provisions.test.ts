import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describeForbidden } from '../../../../../node/peer/processes/volumes/volume-faults.ts'
import { findLack } from '../../../../../node/platform/applications/daemon/host-provisions.ts'
import type { WrittenDescription } from '../../../../../src/upgrade/application/application-description.ts'

describe('what a host lacks for a release (SPEC Y70)', () => {
  let directory: string
  before(() => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-provisions-'))
  })
  after(() => rmSync(directory, { recursive: true }))

  const lackOf = (fields: object): string =>
    findLack(
      {
        requires: [],
        program: { command: ['serve'] },
        data: [],
        scratch: [],
        ...fields
      } as unknown as WrittenDescription,
      {
        findFault: describeForbidden
      }
    ) ?? 'nothing'

  it('Y70: a secrets file is lacking until it sets every listed name', () => {
    const file = join(directory, 'shop.env')
    const fields = { program: { command: ['serve'], environment: { file, names: ['KEY'] } } }
    assert.match(lackOf(fields), /shop\.env is missing/)
    writeFileSync(file, 'OTHER=1\n')
    assert.match(lackOf(fields), /does not set KEY/)
    writeFileSync(file, 'KEY=1\n')
    assert.equal(lackOf(fields), 'nothing')
  })

  it('Y70: the daemon reads no device in place of a secrets file', () => {
    const environment = { file: '/dev/null', names: [] }
    assert.match(lackOf({ program: { command: ['serve'], environment } }), /not a regular file/)
  })

  it('Y70: a named Node.js is lacking until it is installed', () => {
    assert.match(lackOf({ node: { path: join(directory, 'node'), version: 22 } }), /install Node\.js 22/)
    assert.equal(lackOf({ node: { path: process.execPath, version: 22 } }), 'nothing')
  })

  it('Y70: a volume holds back a release with "migrateOnce", and any other one is left to be postponed', () => {
    const volumes = { uploads: '/mnt/uploads' }
    assert.match(lackOf({ volumes, migrateOnce: ['migrate'] }), /the volume \/mnt\/uploads/)
    assert.equal(lackOf({ volumes }), 'nothing')
  })
})
