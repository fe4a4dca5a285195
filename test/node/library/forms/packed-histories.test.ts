/** SPEC V15 to V18, U13, U14: packed versions and their rollback, on the runtimes of this release and of an earlier one. */
import assert from 'node:assert/strict'
import { mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { removeDirectory } from '../../../harness/removal.ts'
import { playPacked, releasedRuntimes } from './packed-histories.ts'

describe('histories of packed forms', function () {
  this.timeout(120_000)
  let directory: string
  before(() => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-histories-'))
  })
  after(() => removeDirectory(directory))

  it('every version answers like one sequential object, through rollbacks and versions that come again @long', async () => {
    const given = ['form', 'undo', 'again', 'undo', 'again'] as const
    assert.ok((await playPacked(join(directory, 'again'), { seed: 1, histories: 2, given })) > 0)
  })

  it('the same through a change of keys that is written by hand, on peers of release a584021c @long', async () => {
    const runtimes = await releasedRuntimes(directory, '0.1.0-a584021c')
    await playPacked(join(directory, 'released'), {
      seed: 2,
      histories: 2,
      runtimes,
      given: ['form', 'by hand', 'undo', 'form']
    })
  })
})
