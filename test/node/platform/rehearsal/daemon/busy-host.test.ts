import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { getPriority } from 'node:os'
import {
  lowerPriority,
  NICENESS,
  restorePriority
} from '../../../../../node/platform/rehearsal/daemon/rehearsal-priority.ts'
import { pauseLimitAfter } from '../../../../../node/platform/rehearsal/daemon/snapshot.ts'
import {
  type CpuTimes,
  readCpuTimes,
  StarvationWatch
} from '../../../../../node/platform/rehearsal/daemon/starvation.ts'

describe('a rehearsal on a busy host', () => {
  /** @param polls the total times of each thread at each poll */
  function isStarved(...polls: CpuTimes[][]): boolean {
    const watch = new StarvationWatch(10_000)
    for (const threads of polls) watch.note(new Map(threads.entries()), 20_000)
    return watch.isStarved
  }

  it('accepts longer pauses for its snapshot after two failed tries, up to a limit', () => {
    const limits = [0, 1, 2, 3, 4, 5, 50].map((failed) => pauseLimitAfter(failed, 1_000, 8_000))
    assert.deepEqual(limits, [1_000, 1_000, 2_000, 4_000, 8_000, 8_000, 8_000])
  })

  it('is starved if its processes together have waited long, and much longer than they have run', () => {
    const times = { ranMs: 500, waitedMs: 8_000 }
    assert.equal(isStarved([times, times]), true)
  })

  it('is not starved by a short wait, however often that wait is seen', () => {
    const times = { ranMs: 500, waitedMs: 8_000 }
    assert.equal(isStarved([times], [times]), false)
  })

  it('is not starved if it is slow because it has much to do', () => {
    assert.equal(isStarved([{ ranMs: 60_000, waitedMs: 60_000 }]), false)
  })

  it('is not starved by a moment in which many threads wait', () => {
    const watch = new StarvationWatch(8_000)
    watch.note(new Map(Array.from({ length: 50 }, (_, thread) => [thread, { ranMs: 20, waitedMs: 980 }])), 1_000)
    assert.equal(watch.isStarved, false)
  })

  it('is starved if the host becomes busy after much work', () => {
    assert.equal(isStarved([{ ranMs: 60_000, waitedMs: 0 }], [{ ranMs: 61_000, waitedMs: 20_000 }]), true)
  })

  it('reads the times of all threads from the kernel', function () {
    if (!existsSync('/proc/self/schedstat')) this.skip() // lacks: the statistics of the Linux scheduler
    const times = readCpuTimes(process.pid)
    assert.ok(times.size > 1 && times.get(process.pid)!.ranMs > 0)
    assert.equal(readCpuTimes(2 ** 30).size, 0)
  })

  it('gets a priority at which it can starve only if its running processes can get the normal one back', async () => {
    const shell = spawn('sh', ['-c', "read go; sh -c 'echo $$; read end'; true"], { detached: true })
    try {
      await lowerPriority(shell.pid!)
      shell.stdin.write('\n')
      const child = Number(String(await once(shell.stdout, 'data')))
      const lowered = getPriority(child)
      await restorePriority(shell.pid!)
      const own = getPriority()
      const expected = lowered === NICENESS ? own : Math.max(own, 3)
      assert.deepEqual([getPriority(shell.pid), getPriority(child)], [expected, expected])
    } finally {
      shell.stdin.end()
      await once(shell, 'close')
    }
  })
})
