import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { closeSync, mkdirSync, mkdtempSync, openSync, readFileSync, realpathSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { piecesName } from '../../../../node/peer/bundles/worker-messages.ts'
import { cannotRecord } from '../../../rigs/power-loss/store.ts'
import { recorder, stepsIn } from '../../../rigs/power-loss/trace.ts'
import { sample } from './sample.ts'

describe('the system calls of the bundle store', () => {
  let place: string
  beforeEach(() => {
    place = realpathSync(mkdtempSync(join(tmpdir(), 'upstart-bundles-')))
  })
  afterEach(() => rmSync(place, { recursive: true }))

  async function traceStorer() {
    const [directory, trace, said] = ['bundles', 'trace', 'said'].map((name) => join(place, name)) as [
      string,
      string,
      string
    ]
    const { table } = await sample()
    // The directory already exists, as if a process had crashed before syncing it or another thread had just created it.
    mkdirSync(join(directory, piecesName(table.sha256)), { recursive: true })
    const output = openSync(said, 'w')
    const [command, ...options] = recorder(trace)
    const program = [process.execPath, join(import.meta.dirname, 'storer.ts'), directory]
    const { status } = spawnSync(command!, [...options, ...program], { stdio: ['ignore', output, 'inherit'] })
    closeSync(output)
    assert.equal(status, 0)
    return { directory, steps: stepsIn(readFileSync(trace, 'latin1'), directory, said) }
  }

  it("D31: the parent of a bundle's directory is synced before a piece is acknowledged, even if the directory existed", async function () {
    if (cannotRecord() !== undefined) this.skip() // lacks: strace, or the right to trace
    const { directory, steps } = await traceStorer()
    const first = steps.findIndex(({ what }) => what === 'acknowledge')
    assert.ok(first > 0)
    assert.ok(steps.slice(0, first).some((step) => step.what === 'sync' && step.path === directory))
  })

  it('D9: every file and directory of a bundle is synced under its temporary name', async function () {
    if (cannotRecord() !== undefined) this.skip() // lacks: strace, or the right to trace
    const { directory, steps } = await traceStorer()
    const { table, files } = await sample()
    const synced = steps.flatMap((step) => (step.what === 'sync' ? [step.path] : []))
    for (const name of [...files.keys(), 'lib/deep', 'lib', ''])
      assert.ok(synced.includes(join(directory, `${table.sha256}.draft.partial`, name)), name)
  })
})
