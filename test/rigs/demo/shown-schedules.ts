/** Runs `scripts/demo --schedule` on four real peers. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import type { Finding } from './schedules/shows.ts'

const PROGRAM = fileURLToPath(new URL('./main.ts', import.meta.url))

/** Asserts that each named schedule behaves as the demo describes it, and that the demo leaves no files behind. */
export async function assertSchedulesHold(names: readonly string[]): Promise<void> {
  const directory = await mkdtemp(join(tmpdir(), 'upstart-demo-test-'))
  const args = [PROGRAM, '--schedule', names.join(), '--peers', '4', '--json']
  const demo = spawn(process.execPath, args, {
    env: { ...process.env, TMPDIR: directory },
    stdio: ['ignore', 'pipe', 'pipe']
  })
  try {
    const lines: string[] = []
    createInterface(demo.stdout).on('line', (line) => lines.push(line))
    const [code] = await once(demo, 'close')
    assert.equal(code, 0, lines.join('\n'))
    const { held, shown } = JSON.parse(lines.at(-1)!)
    assert.equal(held, true)
    assert.deepEqual(
      shown.map(({ name, findings }: { name: string; findings: Finding[] }) => [name, findings.length > 1]),
      names.map((name) => [name, true])
    )
    assert.deepEqual(await readdir(directory), [])
  } finally {
    if (demo.exitCode === null && demo.signalCode === null) {
      demo.kill('SIGTERM')
      await once(demo, 'exit')
    }
    await rm(directory, { recursive: true, force: true })
  }
}
