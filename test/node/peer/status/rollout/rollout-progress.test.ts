import assert from 'node:assert/strict'
import { RolloutProgress } from '../../../../../node/peer/status/rollout/rollout-progress.ts'
import { SigningWorld } from '../../../../../sim/machine/simulated-signatures.ts'
import type { PeerQueries } from '../../../../../src/overlay/peer-queries.ts'
import type { PeerRecord } from '../../../../../src/overlay/protocol/record.ts'
import { UpgradeLog } from '../../../../../src/upgrade/log.ts'

describe('the progress of a roll-out', () => {
  it('the estimate ignores peers that rolled back, and ends when the version is aborted', () => {
    const world = new SigningWorld(1, true)
    const log = new UpgradeLog(world.fleet)
    const schedule = { when: { kind: 'immediately' as const }, constraints: [] }
    for (let version = 1; version <= 2; version++)
      log.add(world.makeEntry({ lineages: ['A'], schedule, pieces: 1, future: true, past: true }))
    const progress = new RolloutProgress()
    let isAborted = false
    const statements = { digest: '', mayHave: () => isAborted, abort: () => (isAborted ? {} : undefined) }
    /** Returns the tally of six peers, of which `run` run version 2 and `failed` have rolled back from it. The others run version 1. */
    const after = (now: number, run: number, failed: number, waitsFor?: string, phase = 'waiting') => {
      const records = Array.from({ length: 6 }, (_, at) => {
        const version = at < run ? 2 : 1
        const failures = at >= run && at < run + failed ? [{ version: 2, reason: 'no' }] : []
        const waits = waitsFor === undefined || version === 2 ? {} : { phase, why: { kind: waitsFor } }
        return { objects: { Av1: { version, highest: version, phase: 'idle', target: 0, failed: failures, ...waits } } }
      }) as unknown as PeerRecord[]
      const view = { isFull: false }
      const peer = {
        now,
        log,
        view,
        knownRecords: () => records,
        statements,
        annexOf: () => ({}),
        removed: new Set(),
        isGone: () => false,
        timeAt: (time: number) => time
      }
      return progress.of(peer as unknown as PeerQueries).objects[0]!
    }
    after(0, 0, 0)
    assert.equal(after(60_000, 2, 1).leftMs, 90_000)
    assert.equal(after(120_000, 4, 2).leftMs, null)
    assert.equal(after(120_000, 4, 0).leftMs, 60_000)
    assert.equal(after(280_000, 4, 0).leftMs !== null, true, 'the next one may take as long as the last')
    const { leftMs, perMinute } = after(400_000, 4, 0)
    assert.deepEqual([leftMs, perMinute !== null], [null, true], 'nothing moves any more')
    assert.equal(after(460_000, 5, 0, 'permit').leftMs !== null, true)
    assert.equal(after(460_000, 5, 0, 'canary').leftMs, null, 'a soak or a pause ends at no pace')
    after(1_000_000, 4, 0, 'permit')
    assert.equal(after(1_002_000, 5, 0, 'permit').leftMs, 2_000, 'the soak is not part of the pace')
    assert.equal(after(1_002_000, 5, 0, 'bundle', 'fetching').leftMs, null, 'a download may take any time')
    isAborted = true
    assert.equal(after(1_002_000, 5, 0).leftMs, null)
  })

  it('the estimate includes the time for which each server has to stay ready', () => {
    const world = new SigningWorld(1, true)
    const log = new UpgradeLog(world.fleet)
    const schedule = { when: { kind: 'immediately' as const }, constraints: [] }
    for (let version = 1; version <= 2; version++)
      log.add(world.makeEntry({ lineages: ['A'], schedule, pieces: 1, future: true, past: true }))
    const progress = new RolloutProgress()
    /** Returns the estimate for three members, of which `run` have upgraded. The last of those stays ready until `until`. */
    const leftMs = (now: number, run: number, until?: number) => {
      const records = [1, 2, 3].map((member) => {
        const version = member <= run ? 2 : 1
        const isStaying = member === run && until !== undefined
        const staying = isStaying ? { why: { kind: 'minReady' } } : {}
        return { objects: { Av1: { version, highest: version, phase: 'idle', target: 0, failed: [], ...staying } } }
      })
      const statements = { mayHave: () => false, abort: () => undefined }
      const annexOf = () => ({ waits: { Av1: { kind: 'minReady', until: until! / 1000 } } })
      const peer = {
        now,
        log,
        annexOf,
        view: {},
        knownRecords: () => records,
        statements,
        removed: new Set(),
        isGone: () => false,
        timeAt: () => now
      }
      return progress.of(peer as unknown as PeerQueries).objects[0]!.leftMs
    }
    leftMs(0, 0)
    assert.equal(leftMs(2_000, 1, 62_000), null, 'no member has completed its turn, so the pace is unknown')
    assert.equal(leftMs(64_000, 2, 124_000), 60_000 + 64_000)
    assert.equal(leftMs(130_000, 3, 186_000), 56_000)
    assert.equal(leftMs(186_000, 3), null)
  })
})
