/** `upstart sim`: arguments, streams and the exit code pass through to the simulator's own process. */

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'

const program = fileURLToPath(new URL('../../../node/bin/upstart.js', import.meta.url))

async function upstart(...args: string[]): Promise<{ code: number; stdout: string; stderr: string }> {
  try {
    return { code: 0, ...(await promisify(execFile)(process.execPath, [program, ...args])) }
  } catch (error) {
    const { code, stdout, stderr } = error as { code: number; stdout: string; stderr: string }
    return { code, stdout, stderr }
  }
}

describe('upstart sim', () => {
  it('prints only one JSON object to a pipe @long', async () => {
    const { code, stdout, stderr } = await upstart('--json', 'sim', '--peers', '3')
    assert.equal(code, 0)
    assert.equal(stderr, '')
    const told = JSON.parse(stdout.trim().split('\n').at(-1)!)
    assert.deepEqual([told.peers, told.violations], [3, []])
  })

  it('passes on a refusal of the simulator', async () => {
    const { code, stderr } = await upstart('sim', '--peers', 'many')
    assert.equal(code, 2)
    assert.match(stderr, /^upstart: Usage: .*--peers/)
  })

  it('a run that violates a rule is a failure @long', async () => {
    const { code, stdout } = await upstart('sim', '--peers', '3', '--duration', '5s', '--json')
    assert.equal(code, 1)
    assert.deepEqual(
      JSON.parse(stdout).violations.map((one: { rule: string }) => one.rule),
      ['M18']
    )
  })
})
