/** Tests the CPU and memory limits of hosted processes. */
import assert from 'node:assert/strict'
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import * as fc from 'fast-check'
import { familyOf } from '../../../../node/base/os/processes.ts'
import {
  CpuAllowance,
  MemoryUsage,
  ProcessFamily,
  processorMsOf
} from '../../../../node/peer/processes/resource-limits.ts'
import { until } from './fixture.ts'

describe('host, resource limits', () => {
  it('unused CPU time is saved up to a limit, and a process that exceeds its allowance is suspended', () => {
    const allowance = new CpuAllowance(0.5)
    assert.equal(allowance.spend(0, 60_000), 0)
    assert.equal(allowance.spend(1000, 0), 0)
    assert.equal(allowance.spend(100, 100), 100)
    assert.equal(allowance.spend(0, 100), 0)
    assert.equal(allowance.spend(10_000, 0), 2000)
    assert.equal(allowance.spend(0, 2000), 2000)
  })

  it('a process that is suspended as instructed uses no more than its share plus its savings', async () => {
    const bursts = fc.array(fc.double({ min: 0, max: 400, noNaN: true }), { minLength: 1, maxLength: 200 })
    await fc.assert(
      fc.property(fc.double({ min: 0.1, max: 4, noNaN: true }), bursts, (part, used) => {
        const allowance = new CpuAllowance(part)
        let usedMs = 0
        let passedMs = 0
        let stopMs = 0
        for (const burst of used) {
          passedMs += 50 + stopMs
          // The process may exceed its share by one burst before the next poll.
          const over = usedMs - 1000 - passedMs * part
          assert.ok(over <= 400, `${over} ms over its part`)
          stopMs = allowance.spend(burst, 50 + stopMs)
          usedMs += burst
        }
      })
    )
  })

  it('the CPU time of descendants counts, including descendants that have exited', async () => {
    const busy = 'while (process.cpuUsage().user < 300000);'
    const code = `
      const { spawnSync, spawn } = require('node:child_process')
      spawnSync(process.execPath, ['-e', ${JSON.stringify(busy)}])
      spawn(process.execPath, ['-e', ${JSON.stringify(`${busy} setTimeout(() => {}, 60000)`)}])
      setTimeout(() => {}, 60000)`
    const parent = spawn(process.execPath, ['-e', code], { stdio: 'ignore' })
    try {
      const used = () => processorMsOf(familyOf(parent.pid!))
      await until('both are counted', async () => (await used()) >= 400)
      assert.equal(familyOf(parent.pid!).length, 2)
    } finally {
      for (const pid of familyOf(parent.pid!).reverse()) process.kill(pid, 'SIGKILL')
      await once(parent, 'exit')
    }
  })

  it('pages that processes share count once', async function () {
    if (process.platform !== 'linux' || spawnSync('perl', ['-e', '']).status !== 0) this.skip() // lacks: perl, which can fork
    const code = `my $large = 'x' x 50e6; for (1 .. 5) { fork or rest() } rest(); sub rest { sleep 600 }`
    const parent = spawn('perl', ['-e', code], { stdio: 'ignore' })
    const family = new ProcessFamily(parent.pid!)
    try {
      await until('all run', () => family.members().length === 6)
      assert.ok((await new MemoryUsage(family).poll()) > 6 * 50e6)
      const limited = new MemoryUsage(family, 200e6)
      const bytes = await limited.poll()
      assert.ok(bytes > 50e6 && bytes < 200e6, `${bytes} bytes`)
    } finally {
      for (const pid of family.members().reverse()) process.kill(pid, 'SIGKILL')
      await once(parent, 'exit')
    }
  })
})
