import assert from 'node:assert/strict'
import {
  awaitOldVersion,
  type RehearsalOrder,
  type RehearsingPeer
} from '../../../../../node/platform/rehearsal/daemon/hosted-rehearsal.ts'

describe('the rehearsal of a database on a host whose old version does not serve', () => {
  /** @returns the outcome, and the steps that the host has published. With `starts`, the version serves after the first step. */
  async function wait(host: { current?: null; crashes?: number; starts?: true; limitMs?: number }) {
    const { current = { version: 1 }, crashes, starts = false, limitMs = 60_000 } = host
    const steps: string[] = []
    const hosted = { state: { current }, isReplaced: false, record: () => ({ crashes }) }
    const serving = () => (starts && steps.length > 0 ? {} : undefined)
    const peer = { core: { objects: new Map([['Shop', hosted]]) }, objects: { serving } }
    const onActivity = (step: string) => void steps.push(step)
    const order = { object: 'Shop', limitMs, signal: new AbortController().signal, onActivity }
    return [await awaitOldVersion(peer as unknown as RehearsingPeer, order as RehearsalOrder), steps]
  }

  it('L54: waits for that version, and is incomplete at the time limit', async () => {
    const steps = ['waiting until the old version serves']
    assert.deepEqual(await wait({ starts: true }), [true, steps])
    assert.deepEqual(await wait({ limitMs: 1 }), [false, steps])
  })

  it('L54: waits neither for a version that keeps crashing nor before a first release', async () => {
    assert.deepEqual(await wait({ crashes: 3 }), [true, []])
    assert.deepEqual(await wait({ current: null }), [true, []])
  })
})
