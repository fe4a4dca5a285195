/** Runs the hash table's scenario file, and with it its scheduling function, in the simulator. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import type { Outcome } from '../../../sim/runs/outcome.ts'

const ROOT = join(import.meta.dirname, '../../..')
/** In a ring of six, any three members include two that share blocks. */
export const MOST_APART = 2

/** The command runs in its own process, because it chooses the size of its heap. */
export async function simulate(...flags: string[]): Promise<Outcome> {
  const args = ['node/bin/upstart.js', 'sim', 'examples/dhash/fleet.yaml', '--json', ...flags]
  return JSON.parse((await promisify(execFile)(process.execPath, args, { cwd: ROOT })).stdout)
}

/** @param flags override the scenario file */
export function testRollOut(peers: number, ...flags: string[]): void {
  it(`upgrades ${peers} peers, at most two in each ring at a time, without a failed call`, async () => {
    const { outcome, upgraded, availability } = await simulate(...flags)
    assert.deepEqual([outcome, upgraded.peers, availability.failed], ['finished', peers, 0])
    assert(availability.groupDownMax <= MOST_APART, `${availability.groupDownMax} members were down at once`)
    assert(availability.past > 0 && availability.future > 0, 'peers of both versions have called each other')
  })
}
