/** SPEC Y43: the states of a rehearsal share one directory of code. */
import assert from 'node:assert/strict'
import { existsSync, renameSync } from 'node:fs'
import { join } from 'node:path'
import parkState from '../../../../node/application/parked-state.ts'
import { SharedCode } from '../../../../node/rehearsal/applications/shared-code.ts'
import type { RehearsalPlan } from '../../../../node/rehearsal/plan.ts'
import type { Run } from '../../../../node/rehearsal/stage.ts'
import type { Inspector } from '../../../../node/rehearsal/state/inspector.ts'
import { Site, writeFiles } from '../../library/program/application-fixture.ts'

describe('the code that the states of a rehearsal share', () => {
  it('Y43: no migration reads a state whose parking was interrupted', async () => {
    const site = new Site(true)
    try {
      await site.install(await site.version({ app: '1' }, { data: ['rows'] }))
      site.write({ rows: 'row' })
      const from = join(site.live, '../..')
      writeFiles(from, { '.parked/': '' })
      renameSync(site.live, join(from, '.parking'))
      const inspector = { run: (_: string, attempt: string) => parkState(attempt) } as unknown as Inspector
      const code = SharedCode.of({ spareCodeIn: site.root, object: 'App' } as RehearsalPlan, inspector)!
      let hasRows = false
      await code.lendTo({ from, directory: join(site.root, 'next') } as Run, async () => {
        hasRows = existsSync(join(site.live, 'rows'))
      })
      assert.ok(hasRows)
    } finally {
      site.remove()
    }
  })
})
