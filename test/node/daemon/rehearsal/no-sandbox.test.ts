/** A peer that cannot isolate a rehearsal says why, reports no finding, and leaves no copies. */
import assert from 'node:assert/strict'
import { existsSync, mkdirSync, mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { rehearseOnPeer } from '../../../../node/daemon/rehearsal/peer-rehearsal.ts'
import { removeDirectory } from '../../../harness/removal.ts'

describe('a peer without a sandbox', () => {
  it('runs none of the code of a class without a form', async () => {
    const work = mkdtempSync(join(tmpdir(), 'upstart-limits-'))
    try {
      const [directory, state] = [join(work, 'rehearsal'), join(work, 'state')]
      mkdirSync(state)
      const { result } = await rehearseOnPeer({
        ...{ object: 'Shop', entry: { version: 2 }, from: { directory: state }, host: { directory } },
        ...{ settings: { hasForm: false }, scope: 'all', limitMs: 60_000, hasSandbox: false },
        signal: new AbortController().signal
      } as any)
      const skipped = ['responses and migrations were not tested, because this host has no sandbox']
      assert.deepEqual(result, { version: 2, scope: 'conversions', findings: [], notes: [], skipped })
      assert.equal(existsSync(directory), false)
    } finally {
      await removeDirectory(work)
    }
  })
})
