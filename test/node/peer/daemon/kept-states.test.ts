import assert from 'node:assert/strict'
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { STORE_CHANGED } from '../../../../node/base/sqlite/object-state.ts'
import { RECORD } from '../../../../node/library/program/installation-record.ts'
import { KeptStates } from '../../../../node/peer/daemon/objects/kept-states.ts'
import { until } from '../../../harness/fleet.ts'
import { removeDirectory } from '../../../harness/removal.ts'

describe('kept states (SPEC L22)', () => {
  let data: string
  let kept: KeptStates
  let alarms: string[]
  beforeEach(() => {
    data = mkdtempSync(join(tmpdir(), 'upstart-kept-'))
    alarms = []
    kept = new KeptStates(join(data, 'kept'), (_, text) => alarms.push(text))
  })
  afterEach(() => removeDirectory(data))

  /** Waits until the file system stamps a new file clearly later than now. */
  async function later() {
    const stamp = () => {
      writeFileSync(join(data, 'clock'), 'x')
      return statSync(join(data, 'clock')).ctimeMs
    }
    const first = stamp()
    await until('the clock moves', () => stamp() > first + 20)
  }

  async function fail(attempt: number, change: (files: string, directory: string) => unknown, isMarked = true) {
    const directory = join(data, 'objects/Cart', String(attempt))
    const files = join(directory, 'files/object')
    mkdirSync(join(files, 'sub'), { recursive: true })
    writeFileSync(join(files, 'sub/old'), 'old')
    if (isMarked) await kept.mark(directory, 2)
    await later()
    await change(files, directory)
    await kept.keepIfChanged('Cart', directory, attempt)
    return !existsSync(directory)
  }

  const install = (files: string) => {
    writeFileSync(join(files, 'server.py'), '')
    writeFileSync(join(files, RECORD), JSON.stringify({ sha256: 'a', files: { 'server.py': 'b' } }))
  }

  for (const [what, change, isKept] of [
    ['nothing', () => undefined, false],
    ['only the installation of its files', install, false],
    ['a file', (files: string) => writeFileSync(join(files, 'sub/old'), 'new'), true],
    ['a deleted file', (files: string) => rmSync(join(files, 'sub/old')), true],
    ['its store', (_: string, directory: string) => writeFileSync(join(directory, STORE_CHANGED), ''), true],
    [
      'a file after the installation',
      async (files: string) => {
        install(files)
        await later()
        writeFileSync(join(files, 'data'), 'new')
      },
      true
    ]
  ] as const)
    it(`a state whose change is ${what} is ${isKept ? 'kept' : 'not kept'}`, async () => {
      assert.equal(await fail(2, change), isKept)
      assert.equal([...kept.problems()].length, Number(isKept))
    })

  it('the state of an object without network is not kept', async () => {
    assert.equal(await fail(2, (files: string) => writeFileSync(join(files, 'data'), ''), false), false)
  })

  it('a later failure overwrites no state, and the message names the state and the command that deletes it', async () => {
    for (const attempt of [2, 3])
      await fail(attempt, (files: string) => writeFileSync(join(files, 'data'), String(attempt)))
    await fail(4, () => undefined)
    const path = join(data, 'kept/Cart/version-2-attempt-3')
    assert.deepEqual(readdirSync(join(data, 'kept/Cart')), ['version-2-attempt-2', 'version-2-attempt-3'])
    for (const attempt of ['2', '3'])
      assert.equal(
        readFileSync(join(data, `kept/Cart/version-2-attempt-${attempt}/files/object/data`), 'utf8'),
        attempt
      )
    assert.ok(alarms.at(-1)!.endsWith(`rm -r ${path}`))
    rmSync(path, { recursive: true })
    assert.equal(kept.problems().length, 1)
  })
})
