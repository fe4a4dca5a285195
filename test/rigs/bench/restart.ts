/**
 * `scripts/bench restart [--rounds N]` measures how long a service is down when its peer restarts. The downtime lasts from the signal
 * until the gateway responds to a call again. The baseline is the start of a bare Node process, which is measured before each restart.
 */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { hasCode } from '../../../src/error-codes.ts'
import { freePort } from '../../harness/daemons.ts'
import { FIXTURES, LiveFleet, until } from '../../harness/fleet.ts'
import { nodeStartMs } from '../demo/measure.ts'
import { spreadOf } from './calls/alternating.ts'

const POLL_MS = 20
const LONGEST_MS = 30_000
/** The target for the downtime, as a multiple of the start of a Node process. */
const TARGET = 12

const { values } = parseArgs({ options: { rounds: { type: 'string', default: '7' } } })
const port = await freePort()

/** @returns The response body, or null while the gateway is closed or the object is not serving. */
async function call(method: string): Promise<string | null> {
  try {
    const init = { method: 'POST', body: '[7]', headers: { connection: 'close' } }
    const response = await fetch(`http://127.0.0.1:${port}/call/IntSet/${method}`, init)
    return response.ok ? await response.text() : null
  } catch (error) {
    // A starting peer binds its ports for an instant to test them, which resets a connection that arrives just then.
    if (hasCode((error as Error).cause, 'ECONNREFUSED', 'ECONNRESET')) return null
    throw error
  }
}

/** @returns the time of the first response */
async function untilServed(): Promise<number> {
  const deadline = performance.now() + LONGEST_MS
  while ((await call('contains')) === null) {
    assert.ok(performance.now() < deadline, 'the object did not serve again')
    await delay(POLL_MS)
  }
  return performance.now()
}

function format(figures: readonly number[], digits = 0): string {
  const { median, min, max } = spreadOf(figures)
  return `${median.toFixed(digits)} (${min.toFixed(digits)} to ${max.toFixed(digits)})`
}

const fleet = await LiveFleet.create()
try {
  await fleet.processes.spawnAll([{ name: 'p0', group: 'g0', flags: ['--gateway', `IntSet@1=127.0.0.1:${port}`] }])
  const daemon = fleet.daemons[0]!
  await (await fleet.client()).injectUpgrade(await fleet.pack('', join(FIXTURES, 'v1')))
  await until('the object serves', async () => (await call('insert')) !== null)
  console.log('| signal | downtime, ms | × the start of a Node process | target |\n|---|---|---|---|')
  for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
    const downMs: number[] = []
    const ratios: number[] = []
    for (let round = 0; round < Number(values.rounds); round++) {
      const bareMs = await nodeStartMs()
      const began = performance.now()
      await fleet.processes.stop(daemon, signal)
      // The object may serve before the peer has announced its addresses.
      const [servedAt] = await Promise.all([untilServed(), fleet.processes.restart(daemon)])
      const ms = servedAt - began
      assert.equal(await call('contains'), 'true', 'an acknowledged write was lost')
      downMs.push(ms)
      ratios.push(ms / bareMs)
    }
    const verdict = spreadOf(ratios).median <= TARGET ? 'met' : 'missed'
    console.log(`| ${signal} | ${format(downMs)} | ${format(ratios, 1)} | at most ${TARGET}: ${verdict} |`)
  }
} finally {
  await fleet.close()
}
