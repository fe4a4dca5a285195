/**
 * `scripts/bench provided` compares the CPU time of a call of a provided function with that of a call of a class on the same peer.
 * One method makes both kinds in alternating rounds. The time is that of the peer's process and of the object's process together.
 */
import { readFileSync } from 'node:fs'
import { familyOf } from '../../../node/base/os/processes.ts'
import { observer } from '../../../node/index.ts'
import { LiveFleet, until } from '../../harness/fleet.ts'
import { callProbe, injectInto, packProbe, serves, startProgram } from '../../node/peer/daemon/probe-service.ts'
import { median } from '../demo/report.ts'

const CALLS = 3_000
const ROUNDS = 7

/** The first field of `schedstat` is the time that the main thread has run, in nanoseconds. */
const readCpuNs = (): number =>
  familyOf(process.pid).reduce(
    (sum, pid) => sum + Number.parseInt(readFileSync(`/proc/${pid}/schedstat`, 'utf8'), 10),
    0
  )

const fleet = await LiveFleet.create()
try {
  const peer = await startProgram(fleet, 'peer', {
    provide: { who: observer(() => ({ peer: 'x'.repeat(52), via: 'class' })) }
  })
  await injectInto(peer, await packProbe(fleet, { provided: ['who'] }))
  await until('the class serves', () => serves(peer, 1), 120_000)
  const measureUs = async (name: string): Promise<number> => {
    const before = readCpuNs()
    await callProbe(peer, 1, 'repeat', [CALLS, name], { timeoutMs: 300_000 })
    return (readCpuNs() - before) / CALLS / 1000
  }
  const rounds: [provided: number, ofClass: number][] = []
  for (let round = 0; round <= ROUNDS; round++) rounds.push([await measureUs('who'), await measureUs('')])
  // The first round warms up the code.
  const measured = rounds.slice(1)
  const ratios = measured.map(([provided, ofClass]) => provided / ofClass)
  console.log(`a provided function: ${median(measured.map(([us]) => us)).toFixed(0)} µs of CPU time for each call`)
  console.log(`a class on the same peer: ${median(measured.map(([, us]) => us)).toFixed(0)} µs`)
  const range = `${Math.min(...ratios).toFixed(2)} to ${Math.max(...ratios).toFixed(2)}`
  console.log(`ratio: ${median(ratios).toFixed(2)} (${range}); the target is at most 1`)
} finally {
  await fleet.close()
}
