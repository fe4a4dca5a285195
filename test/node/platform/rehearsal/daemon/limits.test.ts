/** A peer that cannot rehearse says why and leaves no copies. It halts only a version with a hand-written migration. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import fs, { existsSync, mkdirSync, mkdtempSync, writeFileSync } from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import os from 'node:os'
import { join } from 'node:path'
import { mock } from 'node:test'
import { SpaceWatch } from '../../../../../node/platform/rehearsal/daemon/needed-space.ts'
import { rehearseDatabaseOnPeer, rehearseOnPeer } from '../../../../../node/platform/rehearsal/daemon/peer-rehearsal.ts'
import { UpgradeLog } from '../../../../../src/upgrade/log.ts'
import { until } from '../../../../harness/fleet.ts'
import { removeDirectory } from '../../../../harness/removal.ts'
import { testManifest } from '../../../../src/upgrade/fleet.ts'

const MIB = 1024 * 1024
const NO_SPACE = 'the disk has too little space for the copies'

function twoVersions() {
  const [fleet, first, second] = ['0', '1', '2'].map((digit) => digit.repeat(64)) as [string, string, string]
  const manifest = testManifest(fleet)
  const classes = [{ ...manifest.classes[0]!, from: 'IntSet' }]
  const next = testManifest(fleet, { version: 2, parent: first, classes })
  const entry = { version: 2, hash: second, parent: first, manifest: next, bytes: new Uint8Array() }
  const log = new UpgradeLog(fleet)
  log.add({ version: 1, hash: first, parent: fleet, manifest, bytes: new Uint8Array() })
  log.add(entry)
  return { entry, schema: log.schemaOf(second) }
}

describe('the limits of a rehearsal on a peer', () => {
  let work: string
  let snapshots: number
  beforeEach(() => {
    work = mkdtempSync(join(os.tmpdir(), 'upstart-limits-'))
    mkdirSync(join(work, 'state'))
    writeFileSync(join(work, 'state/data'), Buffer.alloc(MIB, 1))
    snapshots = 0
  })
  afterEach(async () => {
    mock.reset()
    syncBuiltinESMExports()
    await removeDirectory(work)
  })

  function setFreeSpace(bytes: number): void {
    mock.reset()
    mock.method(fs, 'statfsSync', () => ({ bavail: bytes, bsize: 1 }))
    syncBuiltinESMExports()
  }

  /** Runs a rehearsal whose snapshot writes a file, calls `meanwhile`, and never finishes. */
  async function rehearse(change: object, meanwhile = () => {}, perform = rehearseOnPeer) {
    const directory = join(work, 'rehearsal')
    const snapshot = async (to: string, signal: AbortSignal) => {
      snapshots += 1
      mkdirSync(to)
      writeFileSync(join(to, 'data'), 'a copy')
      meanwhile()
      if (!signal.aborted) await once(signal, 'abort')
      signal.throwIfAborted()
    }
    const rehearsed = await perform({
      ...twoVersions(),
      ...{ object: 'IntSet', from: { version: 1, directory: join(work, 'state'), future: [] }, host: { directory } },
      ...{ settings: { hasForm: false }, scope: 'all', limitMs: 600_000, hasSandbox: true },
      ...{ pastOf: () => [], bundlePath: async () => work, log: () => {}, snapshot },
      signal: new AbortController().signal,
      ...change
    } as any)
    assert.equal(existsSync(directory), false)
    return rehearsed
  }

  async function skippedBy(change: object, meanwhile?: () => void): Promise<readonly string[]> {
    const { result } = await rehearse(change, meanwhile)
    assert.deepEqual([result.findings, result.level, result.compared], [[], undefined, undefined])
    return result.skipped
  }

  it('halts a hand-written migration for a lack of time or space, or an error, but not for the lack of a sandbox', async () => {
    const halts = async (change: object) =>
      (await rehearse({ settings: { hasMigration: true }, ...change })).lists.findings.map(({ id }) => id)
    assert.deepEqual(await halts({ limitMs: 1 }), ['IntSet:not-compared:time'])
    assert.deepEqual(await halts({ snapshot: () => Promise.reject(new Error('EIO')) }), ['IntSet:not-compared:error'])
    setFreeSpace(129 * MIB)
    assert.deepEqual(await halts({}), ['IntSet:not-compared:space'])
    assert.deepEqual(await halts({ hasSandbox: false }), [])
  })

  it('L25: lets kept states make way before it begins, and begins once more after the disk has filled up', async () => {
    const asked: (number | undefined)[] = []
    const makeRoom = async (neededBytes?: number): Promise<boolean> => {
      setFreeSpace(200 * MIB)
      asked.push(neededBytes)
      return true
    }
    setFreeSpace(129 * MIB)
    await rehearse({ makeRoom }, () => setFreeSpace(0))
    assert.deepEqual([asked, snapshots], [[132 * MIB, undefined], 2])
  })

  it('publishes the space that a rehearsal needs for as long as it is missing', async () => {
    const watch = new SpaceWatch({ data: work, states: () => [['IntSet', join(work, 'state')]], warn: assert.fail })
    setFreeSpace(131 * MIB)
    await until('the state is measured', () => watch.poll().rehearsalNeedsMib !== undefined)
    assert.deepEqual(watch.poll().rehearsalNeedsMib, { IntSet: 140 })
    setFreeSpace(133 * MIB)
    assert.equal(watch.poll().rehearsalNeedsMib, undefined)
  })

  it('runs none of the code of a class without a form if the host has no sandbox', async () => {
    const skipped = await skippedBy({ hasSandbox: false })
    assert.deepEqual(skipped, ['responses and migrations were not tested, because this host has no sandbox'])
    assert.equal(snapshots, 0)
  })

  it('L55: leaves a release to the comparison if the host has no sandbox, also next to a database or after an error', async () => {
    const release = { data: ['data'], strict: false, hasAdapter: false }
    const unconfined = { settings: { release }, hasSandbox: false }
    const results = [
      await rehearse(unconfined),
      await rehearse({ ...unconfined, signal: AbortSignal.abort(new Error('EIO')) }),
      await rehearse({ ...unconfined, hasFiles: true }, undefined, rehearseDatabaseOnPeer),
      await rehearse({ settings: { release }, limitMs: 1 })
    ]
    assert.deepEqual(
      results.map(({ lists }) => lists.findings.map(({ id }) => id)),
      [[], [], ['IntSet:not-compared:database'], ['IntSet:not-compared:time']]
    )
  })

  it('takes no snapshot if four copies of the state would use up the reserve', async () => {
    setFreeSpace((128 + 3) * MIB)
    assert.deepEqual(await skippedBy({}), [NO_SPACE])
    assert.equal(snapshots, 0)
  })

  it('stops if the disk fills up', async () => {
    assert.deepEqual(await skippedBy({}, () => setFreeSpace(127 * MIB)), [NO_SPACE])
    assert.equal(snapshots, 1)
  })

  it('stops if the memory runs out', async () => {
    const skipped = await skippedBy({}, () => {
      mock.method(os, 'freemem', () => 127 * MIB)
      syncBuiltinESMExports()
    })
    assert.deepEqual(skipped, ['the host has too little free memory'])
  })

  it('Y43: gives the spare directory back before it removes its states', async () => {
    const reclaimed: string[] = []
    const snapshot = async (to: string) => {
      for (const state of [to, join(to, '../work/1/state')]) mkdirSync(state, { recursive: true })
      throw new Error('EIO')
    }
    await rehearse({ snapshot, reclaimCode: async (state: string) => void reclaimed.push(fs.realpathSync(state)) })
    const expected = ['snapshot', 'work/1/state'].map((path) => join(fs.realpathSync(work), 'rehearsal', path))
    assert.deepEqual(reclaimed.sort(), expected)
  })

  it('says why its snapshot is retried, also when it runs out of time', async () => {
    const activities: string[] = []
    const snapshot = async (_to: string, signal: AbortSignal, _onInstant: unknown, onRetry: (why: string) => void) => {
      onRetry('it is slow')
      // The time runs out only now, however busy the machine is.
      mock.method(performance, 'now', () => Number.MAX_SAFE_INTEGER)
      await once(signal, 'abort')
      throw signal.reason
    }
    const skipped = await skippedBy({ snapshot, limitMs: 60_000, onActivity: (one: string) => activities.push(one) })
    const retrying = 'copying the data (try 2, because it is slow)'
    assert.deepEqual(activities, ['verifying the code', 'copying the data', retrying])
    assert.deepEqual(skipped, [`the rehearsal did not finish within 1m, and was still ${retrying}`])
  })

  it('stops at the time limit, even if a step never finishes', async () => {
    assert.deepEqual(await skippedBy({ limitMs: 1_000 }), ['the rehearsal did not finish within 1s'])
  })
})
