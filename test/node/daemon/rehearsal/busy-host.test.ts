import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { pauseLimitAfter } from '../../../../node/daemon/objects/snapshot.ts'
import { type CpuTimes, readCpuTimes, StarvationWatch } from '../../../../node/daemon/rehearsal/starvation.ts'

describe('a rehearsal on a busy host', () => {
  function isStarved(...notes: [pid: number, times: CpuTimes][]): boolean {
    const watch = new StarvationWatch(15_000)
    for (const [pid, times] of notes) watch.note(pid, times)
    return watch.isStarved
  }

  it('accepts longer pauses for its snapshot after two failed tries, up to a limit', () => {
    const limits = [0, 1, 2, 3, 4, 5, 50].map((failed) => pauseLimitAfter(failed, 1_000, 8_000))
    assert.deepEqual(limits, [1_000, 1_000, 2_000, 4_000, 8_000, 8_000, 8_000])
  })

  it('is starved if its processes together have waited long, and much longer than they have run', () => {
    const times = { ranMs: 500, waitedMs: 8_000 }
    assert.equal(isStarved([1, times], [2, times]), true)
  })

  it('is not starved by a short wait, however often that wait is seen', () => {
    const times = { ranMs: 500, waitedMs: 8_000 }
    assert.equal(isStarved([1, times], [1, times]), false)
  })

  it('is not starved if it is slow because it has much to do', () => {
    assert.equal(isStarved([1, { ranMs: 60_000, waitedMs: 60_000 }]), false)
  })

  it('reads the times of a process from the kernel', function () {
    if (!existsSync('/proc/self/schedstat')) this.skip() // lacks: the statistics of the Linux scheduler
    assert.ok(readCpuTimes(process.pid)!.ranMs > 0)
    assert.equal(readCpuTimes(2 ** 30), undefined)
  })
})
