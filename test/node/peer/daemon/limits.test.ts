import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { hostedProcesses } from '../../../harness/faults.ts'
import { FIXTURES, LiveFleet, until } from '../../../harness/fleet.ts'

describe('resource limits for hosted code (real peer)', function () {
  this.timeout(60_000)
  const fleet = LiveFleet.ofSuite()

  it('an object in a busy loop is limited to --cpu-limit, and still answers @long', async () => {
    const daemon = await fleet.spawn('p0', 'g0', [], { flags: ['--cpu-limit', '0.1'] })
    const client = await fleet.client()
    await client.injectUpgrade(await fleet.pack('', join(FIXTURES, 'busy1')))
    const work = (ms: number) =>
      client.call({ class: 'Busy', version: 1, method: 'work', args: [ms], timeoutMs: 30_000 })
    await until('it serves', () =>
      work(0).then(
        () => true,
        () => false
      )
    )
    const [object] = hostedProcesses(fleet.directory).filter(({ role }) => role === 'object')
    const isStopped = () => / T /.test(readFileSync(`/proc/${object!.pid}/stat`, 'utf8'))
    let isSeen = false
    const working = (async () => {
      while (!isSeen) assert.equal(await work(200), 200)
    })()
    await until('it is stopped', isStopped).finally(() => {
      isSeen = true
    })
    await working
    // Stop the daemon cleanly. A killed daemon would leave a suspended process behind until its next start (H5).
    daemon.process.kill('SIGTERM')
    await once(daemon.process, 'exit')
  })
})
