import assert from 'node:assert/strict'
import { RestartBackoff } from '../../../../../src/overlay/rollout/objects/restart-backoff.ts'
import { LonePeer, OBJECT } from '../../lone-peer.ts'

describe('crashes of an object (SPEC L4, L14, L20)', () => {
  it('the first restart is immediate, and the delay doubles up to half a minute while the object keeps exiting early', () => {
    const deaths = new RestartBackoff()
    const waits = Array.from({ length: 12 }, (_, at) => {
      deaths.served(at * 1_000)
      return deaths.add(true, 'own', at * 1_000 + 500)
    })
    assert.deepEqual(waits.slice(0, 5), [0, 200, 400, 800, 1_600])
    assert.equal(waits.at(-1), 30_000)
    deaths.served(100_000)
    assert.equal(deaths.add(true, 'own', 111_000), 0)
  })

  it('L4: slow crashes end after twice the run between them, even if the disk was full in the meantime', () => {
    const deaths = new RestartBackoff()
    for (const [at, cause] of (['own', 'own', 'space'] as const).entries()) {
      deaths.served(at * 90_000)
      deaths.add(true, cause, (at + 1) * 90_000, true)
    }
    deaths.served(270_000)
    assert.deepEqual([deaths.tick(true, 450_000), deaths.crashes], [450_001, 2])
    deaths.tick(true, 450_001)
    assert.equal(deaths.crashes, 0)
  })

  it('an object that fails to start backs off too', () => {
    const deaths = new RestartBackoff()
    assert.deepEqual(
      [deaths.add(true, 'own', 1), deaths.add(false, 'own', 99_999), deaths.add(false, 'own', 999_999)],
      [0, 200, 400]
    )
  })

  it('L14: three consecutive crashes are blamed on future SOs, and serving for a minute resets the count', () => {
    const deaths = new RestartBackoff()
    const dies = (servedMs: number): boolean => {
      deaths.served(0)
      deaths.add(true, 'own', servedMs)
      return deaths.blameFutures
    }
    assert.deepEqual([dies(5), dies(20_000), dies(20_000)], [false, false, true])
    assert.equal(dies(61_000), false)
  })

  it('L4: the time that a server spends on its start does not make it stable', () => {
    const deaths = new RestartBackoff()
    for (const startedAt of [0, 200_000]) {
      deaths.served(startedAt, false)
      deaths.tick(true, startedAt + 100_000)
      deaths.onReady(startedAt + 150_000)
      assert.equal(deaths.add(true, 'own', startedAt + 153_000), 0)
    }
    assert.equal(deaths.crashes, 2)
    deaths.served(400_000, false)
    deaths.onReady(550_000)
    deaths.tick(true, deaths.tick(true, 550_000))
    assert.equal(deaths.crashes, 0)
  })

  it('L20: external kills are not blamed on future SOs before the tenth exit', () => {
    const deaths = new RestartBackoff()
    const blamed = Array.from({ length: 10 }, () => {
      deaths.add(true, 'kill', 0)
      return deaths.blameFutures
    })
    assert.deepEqual([blamed.indexOf(true), deaths.count], [9, 10])
  })

  it('L20: exits for lack of disk space are never blamed on future SOs, but back off like other exits', () => {
    const deaths = new RestartBackoff()
    const waits = Array.from({ length: 20 }, () => deaths.add(true, 'space', 0))
    assert.deepEqual([deaths.blameFutures, deaths.crashes, deaths.count], [false, 0, 0])
    assert.deepEqual([waits[0], waits[1], waits.at(-1)], [0, 200, 30_000])
  })
})

describe('the recovery of an application (SPEC L4)', () => {
  /** Returns for how many seconds a release counts as crashing after processes that have run for these times. */
  function measureRecovery(runsMs: readonly number[], hasOlderHost = false): number {
    const lone = new LonePeer()
    const answerAll = (): void => {
      while (lone.commands.length > 0) lone.answerNext()
    }
    lone.installed()
    const { objects } = lone.record!
    lone.isRelease = true
    lone.inject()
    answerAll()
    const hosted = lone.peer.queries.objects.get(OBJECT)!
    for (const ms of runsMs) {
      lone.passes(ms)
      lone.step({ type: 'died', object: OBJECT, attempt: hosted.state.current!.attempt, reason: 'it crashed' })
      lone.passes(1_000)
      answerAll()
    }
    if (hasOlderHost) lone.hear('peer-older', { objects })
    let seconds = 0
    for (; hosted.isUnstable && seconds < 100; seconds++) lone.passes(1_001)
    return seconds
  }

  it('L4: a settled release recovers once it has clearly outlasted the processes that crashed', () => {
    assert.deepEqual(
      [500, 8_000, 30_000].map((ms) => measureRecovery([90_000, ms, 500])),
      [10, 24, 60]
    )
  })

  it('L4: a release needs a minute if it has never stayed up, or if a host has yet to install it', () => {
    assert.deepEqual([measureRecovery([500, 500]), measureRecovery([90_000, 500], true)], [60, 60])
  })
})
