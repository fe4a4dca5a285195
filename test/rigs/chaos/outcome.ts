/** Ends the process of an episode, and leaves its outcome in `outcome.json`. */
import { writeFileSync } from 'node:fs'
import { resolve } from 'node:path'
import type { Daemons } from '../../harness/daemons.ts'
import type { Breach } from './breach.ts'
import type { Trace } from './trace.ts'

export interface Outcome {
  breach?: Breach | undefined
  /** Why the tester itself has failed. Such an episode has not passed. */
  error?: string
  /** The number of steps that were begun. */
  steps: number
  acknowledged: number
}

interface Stage {
  trace: Trace
  hosts: { daemons: Daemons }
  clients: readonly { acknowledged: number }[]
}

/** Waits until the episode is over or a law is broken. @param countSteps returns the number of steps that were begun */
export async function conclude(stage: Stage, play: () => Promise<undefined>, countSteps: () => number): Promise<never> {
  const path = resolve('outcome.json')
  // The peers are killed when this process exits, and their objects exit with them.
  for (const event of ['SIGINT', 'SIGTERM', 'disconnect']) process.on(event, () => process.exit(1))
  const result = await Promise.race([stage.trace.failure, play()]).then(
    (breach) => ({ breach }),
    (error: Error) => ({ error: error.stack ?? String(error) })
  )
  const acknowledged = stage.clients.reduce((sum, one) => sum + one.acknowledged, 0)
  const outcome: Outcome = { ...result, steps: countSteps(), acknowledged }
  writeFileSync(path, JSON.stringify(outcome))
  await stage.hosts.daemons.saveLogs()
  process.exit(0)
}
