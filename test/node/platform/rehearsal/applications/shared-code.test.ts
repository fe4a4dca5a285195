/** SPEC Y43: the states of a rehearsal share one directory of code. */
import assert from 'node:assert/strict'
import { existsSync, readFileSync, renameSync } from 'node:fs'
import { join } from 'node:path'
import { copyTree } from '../../../../../node/base/files/mirror.ts'
import parkState from '../../../../../node/platform/applications/sandbox/parked-state.ts'
import { SharedCode } from '../../../../../node/platform/rehearsal/applications/shared-code.ts'
import type { RehearsalPlan } from '../../../../../node/platform/rehearsal/plan.ts'
import type { Run } from '../../../../../node/platform/rehearsal/stage.ts'
import type { Inspector } from '../../../../../node/platform/rehearsal/state/inspector.ts'
import { FIRST_INSTALLATION } from '../../../../../src/http-method.ts'
import { Site, writeFiles } from '../../../library/program/application-fixture.ts'

describe('the code that the states of a rehearsal share', () => {
  it('Y43: even without a sandbox, what one run writes into its code stays in its own state @long', async () => {
    const site = new Site(true)
    try {
      const filler = Object.fromEntries(Array.from({ length: 500 }, (_, at) => [`filler/${at}`, '']))
      const { Class } = await site.version({ ...filler, 'lib/code': 'shipped' }, { data: ['rows'] })
      const inspector = { run: (_: string, attempt: string) => parkState(attempt) } as unknown as Inspector
      const code = SharedCode.of({ spareCodeIn: site.root, object: 'App' } as RehearsalPlan, inspector)!
      const seen: string[] = []
      const run = (state: string, written: string): Promise<void> =>
        code.lendTo({ directory: join(site.root, state) } as Run, async () => {
          const directory = join(site.root, state, 'files/object')
          await Reflect.get(Class, FIRST_INSTALLATION)({ version: 1, directory, log: () => undefined })
          seen.push(`${readFileSync(join(directory, 'lib/code'), 'utf8')} ${existsSync(join(directory, 'lib/added'))}`)
          if (written !== '') writeFiles(directory, { 'lib/code': written, 'lib/added': '' })
        })
      await run('one', '')
      await copyTree(join(site.root, 'one'), join(site.root, 'two'))
      await run('one', 'damaged')
      await run('two', '')
      await run('one', '')
      assert.deepEqual(seen, ['shipped false', 'shipped false', 'shipped false', 'damaged true'])
      assert.equal(readFileSync(join(site.root, 'spare-code/App/filler/0'), 'utf8'), '')
    } finally {
      site.remove()
    }
  })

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
