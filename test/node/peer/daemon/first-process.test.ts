/** Runs the daemon as process 1, as in a container. Process 1 receives only the signals that it handles. */
import assert from 'node:assert/strict'
import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { until } from '../../../harness/fleet.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { testFleet } from '../../../src/upgrade/fleet.ts'

const PROGRAM = join(import.meta.dirname, '../../../../node/bin/upstart-peer.js')
const NAMESPACE = ['--pid', '--fork', '--mount-proc', '--kill-child']

describe('the daemon as process 1', function () {
  this.timeout(30_000)
  let directory: string
  const started: ChildProcess[] = []
  before(function () {
    if (spawnSync('unshare', [...NAMESPACE, 'true']).status !== 0) return this.skip() // lacks: namespaces
    directory = mkdtempSync(join(tmpdir(), 'first-'))
    writeFileSync(join(directory, 'root.json'), testFleet(0).rootBytes)
  })
  after(() => {
    for (const one of started) one.kill('SIGKILL')
    if (directory !== undefined) removeDirectory(directory)
  })

  const moments = { 'while it starts': 'peer.key', 'when it serves': null }
  for (const [when, file] of Object.entries(moments))
    it(`SIGTERM stops it ${when}`, async () => {
      const data = join(directory, String(file))
      const args = [...NAMESPACE, PROGRAM, '--data', data, '--root', join(directory, 'root.json')]
      const namespace = spawn('unshare', args, { stdio: ['ignore', 'pipe', 'ignore'] })
      started.push(namespace)
      const exit = once(namespace, 'exit')
      // The daemon creates its key early in its start, and prints its first line at the end.
      if (file === null) await once(namespace.stdout, 'data')
      else await until('its key', () => existsSync(join(data, file)))
      const first = readFileSync(`/proc/${namespace.pid}/task/${namespace.pid}/children`, 'utf8')
      process.kill(Number(first), 'SIGTERM')
      assert.deepEqual(await exit, [0, null])
    })
})
