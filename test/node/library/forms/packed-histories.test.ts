/** SPEC V15 to V18, U14: packed versions and their rollback, on the runtimes of this release and of the previous one. */

import assert from 'node:assert/strict'
import { mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { PREVIOUS } from '../../../harness/frozen-release.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { playPacked } from './packed-histories.ts'

describe('histories of packed forms', function () {
  this.timeout(120_000)
  let directory: string
  before(() => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-histories-'))
  })
  after(() => removeDirectory(directory))

  it('all versions behave like one sequential object across rollbacks and reintroduced versions @long', async () => {
    const given = ['form', 'undo', 'again', 'undo', 'again'] as const
    assert.ok((await playPacked(directory, { seed: 1, histories: 2, given })) > 0)
  })

  it('all versions behave like one sequential object across a hand-written change of keys, on peers of the previous release @long', async () => {
    await playPacked(directory, {
      seed: 2,
      histories: 2,
      on: [PREVIOUS],
      given: ['form', 'by hand', 'undo', 'form']
    })
  })
})
