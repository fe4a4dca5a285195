/** A snapshot of an object that keeps serving. */
import assert from 'node:assert/strict'
import { mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { ObjectProcess } from '../../../../../node/peer/process-protocol/host.ts'
import { ProcessHost } from '../../../../../node/peer/processes/process-host.ts'
import { NotPaused } from '../../../../../node/platform/backups/paused-objects.ts'
import { type SnapshotInit, takeSnapshot } from '../../../../../node/platform/rehearsal/daemon/snapshot.ts'
import { removeDirectory } from '../../../../harness/removal.ts'
import { caller, links, Place, World } from '../../../peer/processes/fixture.ts'

describe('a snapshot of a serving object @long', () => {
  const compiledDirectory = mkdtempSync(join(tmpdir(), 'upstart-compiled-'))
  let place: Place
  let host: ProcessHost
  let init: SnapshotInit & { process: ObjectProcess }

  async function serve(attempt: number): Promise<ObjectProcess> {
    const object = await host.warm(place.plan(attempt, links.register), new World())
    await object.start()
    object.serve()
    return object
  }

  before(function () {
    if (process.platform !== 'linux') this.skip() // lacks: Linux, where the processes of one object can be listed
  })
  beforeEach(async () => {
    place = new Place()
    host = new ProcessHost({ directory: join(place.directory, 'host'), sandbox: 'none', compiledDirectory })
    const from = place.attempt(1)
    const to = place.attempt(2)
    const process = await serve(1)
    init = { host, data: place.directory, object: 'object', process, from, to, atMostMs: 20_000, log: () => undefined }
  })
  afterEach(async () => {
    await host.close()
    place.remove()
  })
  after(() => removeDirectory(compiledDirectory))

  it('has the writes before its instant and none after it, and the object keeps serving', async () => {
    const call = caller(init.process)
    await call(1, 'set', 1)
    await call(1, 'writeFile', 'before')
    let later: Promise<unknown> | undefined
    await takeSnapshot({
      ...init,
      onInstant: () => {
        later = call(1, 'set', 2)
      }
    })
    await later
    assert.equal(await call(1, 'get'), 2)
    const copy = caller(await serve(2))
    assert.deepEqual([await copy(1, 'get'), await copy(1, 'readFile')], [1, 'before'])
  })

  it('is taken again if the object did not stay paused', async () => {
    await caller(init.process)(1, 'set', 1)
    const pids = await init.process.pids!()
    let instants = 0
    const onInstant = (): void => {
      if (++instants === 1) for (const pid of pids) process.kill(pid, 'SIGCONT')
    }
    const reasons: string[] = []
    await takeSnapshot({ ...init, longestMs: init.atMostMs, onInstant, onRetry: (one) => reasons.push(one) })
    assert.deepEqual(reasons, ['the service could not be kept paused'])
    assert.deepEqual([instants, await caller(await serve(2))(1, 'get')], [2, 1])
  })

  it('is taken again if the processes were not seen to stop', async () => {
    let isMissed = false
    const pids = (): Promise<number[]> => {
      if (isMissed) return init.process.pids!()
      isMissed = true
      return Promise.reject(new NotPaused('Usage', 'the objects cannot be paused'))
    }
    let instants = 0
    const process = Object.create(init.process, { pids: { value: pids } })
    await takeSnapshot({ ...init, process, longestMs: init.atMostMs, onInstant: () => void instants++ })
    assert.equal(instants, 1)
  })

  it('is taken with a longer pause if a short pause is never enough', async () => {
    const onInstant = (): void => {
      // The first tries accept a pause of one second, and the third try accepts two.
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1_001)
    }
    const reasons: string[] = []
    const onRetry = (reason: string): void => void reasons.push(reason)
    const { pauseMs } = await takeSnapshot({ ...init, atMostMs: 1_000, longestMs: 20_000, onInstant, onRetry })
    assert.deepEqual(reasons.slice(0, 2), Array(2).fill('it needs a pause of more than 1s'))
    assert.ok(pauseMs > 1_000)
  }).timeout(300_000)

  it('is refused without a pause if the pause would be too long', async () => {
    const refused = takeSnapshot({ ...init, atMostMs: 0, onInstant: () => assert.fail('the object was paused') })
    await assert.rejects(refused, { name: 'Usage' })
  })
})
