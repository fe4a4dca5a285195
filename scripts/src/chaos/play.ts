/**
 * Plays the episode in `episode.json` of the current directory, and writes `outcome.json`. Each episode has a process of its own,
 * because commands depend on the working directory, and because a breach must end all work that is in progress.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { setTimeout as delay } from 'node:timers/promises'
import type { Breach } from './breach.ts'
import type { Episode } from './episode.ts'
import { Operator } from './operator.ts'
import { FleetRecovery } from './recovery.ts'
import { Site } from './site.ts'

export interface Outcome {
  breach?: Breach | undefined
  /** Why the tester itself has failed. Such an episode has not passed. */
  error?: string
  /** The number of steps that were begun. */
  steps: number
  acknowledged: number
}

const LOOK_MS = 250

const episode: Episode = JSON.parse(readFileSync('episode.json', 'utf8'))
const site = new Site(episode)
let steps = 0

function look(): void {
  site.hosts.look()
  site.toy.look()
}

async function play(): Promise<undefined> {
  site.trace.note(JSON.stringify({ ...episode, steps: undefined }))
  await site.open(episode.first)
  const operator = new Operator(site)
  for (const step of episode.steps) {
    steps += 1
    await operator.take(step)
  }
  await operator.finish()
  site.trace.report(await new FleetRecovery(site).run())
  // The journal is judged one look late.
  await delay(LOOK_MS)
  look()
  look()
}

// The peers are killed when this process exits, and their objects exit with them.
for (const event of ['SIGINT', 'SIGTERM', 'disconnect']) process.on(event, () => process.exit(1))
setInterval(look, LOOK_MS)
const result = await Promise.race([site.trace.failure, play()]).then(
  (breach) => ({ breach }),
  (error: Error) => ({ error: error.stack ?? String(error) })
)
const outcome: Outcome = {
  ...result,
  steps,
  acknowledged: site.clients.reduce((sum, one) => sum + one.acknowledged, 0)
}
writeFileSync('outcome.json', JSON.stringify(outcome))
await site.hosts.daemons.saveLogs()
process.exit(0)
