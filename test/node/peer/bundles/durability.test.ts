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

  it("D31: the parent of a bundle's directory is synced before a piece is acknowledged, even if the directory existed", async function () {
    if (cannotRecord() !== undefined) this.skip() // lacks: strace, or the right to trace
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
    const steps = stepsIn(readFileSync(trace, 'latin1'), directory, said)
    const first = steps.findIndex(({ what }) => what === 'acknowledge')
    assert.ok(first > 0)
    assert.ok(steps.slice(0, first).some((step) => step.what === 'sync' && step.path === directory))
  })
})
