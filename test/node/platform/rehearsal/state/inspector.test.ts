import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { ProcessHost } from '../../../../../node/peer/processes/process-host.ts'
import { trySandbox } from '../../../../../node/peer/processes/sandbox.ts'
import { summarize } from '../../../../../node/platform/rehearsal/findings.ts'
import { Inspector, NotInspected } from '../../../../../node/platform/rehearsal/state/inspector.ts'
import { removeDirectory } from '../../../../harness/removal.ts'

describe('the process that compares the states of a rehearsal', () => {
  const createInspector = (warmInspection: ProcessHost['warmInspection']) =>
    new Inspector({ host: { warmInspection } as ProcessHost, snapshot: 'snapshot', work: 'work' })

  it('is killed if it was started ahead and never used', async () => {
    let kills = 0
    const inspector = createInspector(async () => ({ run: async () => null, kill: async () => void kills++ }))
    inspector.warm()
    await inspector[Symbol.asyncDispose]()
    assert.equal(kills, 1)
  })

  it('is not started again by the work that its disposal has interrupted', async () => {
    let starts = 0
    const killed = Promise.withResolvers<never>()
    const inspector = createInspector(async () => {
      starts += 1
      return { run: () => killed.promise, kill: async () => killed.reject(new Error('it was killed')) }
    })
    inspector.warm()
    const interrupted = assert.rejects(inspector.run('endWatch', 'state'), NotInspected)
    await nextTurn()
    await inspector[Symbol.asyncDispose]()
    await interrupted
    inspector.warm()
    assert.equal(starts, 1)
  })

  it('gets one more try after an early start has failed', async () => {
    let starts = 0
    await using inspector = createInspector(async () => {
      if (++starts <= 2) throw new Error(`start ${starts} has failed`)
      return { run: async () => true, kill: async () => undefined }
    })
    inspector.warm()
    await nextTurn()
    await assert.rejects(inspector.run('endWatch', 'state'), /could not be read: start 2 has failed/)
    assert.equal(await inspector.run('endWatch', 'state'), true)
  })

  it('cannot follow a symlink out of the copies', async function () {
    if ((await trySandbox()).bwrap === null) return this.skip() // lacks: bubblewrap
    const root = mkdtempSync(join(tmpdir(), 'upstart-inspector-'))
    const snapshot = join(root, 'snapshot')
    const work = join(root, 'work')
    const outside = join(root, 'outside')
    const host = new ProcessHost({ directory: join(root, 'host'), sandbox: 'bwrap' })
    try {
      const before = join(snapshot, 'files/object')
      const after = join(work, 'state/files/object')
      for (const directory of [join(before, 'uploads'), after, outside]) {
        mkdirSync(directory, { recursive: true })
        writeFileSync(join(directory, 'a.json'), '1')
      }
      symlinkSync(outside, join(after, 'uploads'))
      await using inspector = new Inspector({ host, snapshot, work })
      const { findings } = await inspector.run('compare', snapshot, join(work, 'state'), 'file', {}, false)
      assert.deepEqual(findings.map(summarize), [
        'uploads/: 1 of 1 file went missing after the upgrade and its rollback'
      ])
    } finally {
      await host.close()
      removeDirectory(root)
    }
  }).timeout(120_000)
})
