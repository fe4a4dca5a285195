/** Plays the episode with applications in `episode.json` of the current directory, and writes `outcome.json`. */
import { readFileSync } from 'node:fs'
import { conclude } from '../outcome.ts'
import type { ApplicationEpisode } from './episode.ts'
import { Operator } from './operator.ts'
import { Site } from './site.ts'

const episode: ApplicationEpisode = JSON.parse(readFileSync('episode.json', 'utf8'))
const site = new Site(episode)
let steps = 0

async function play(): Promise<undefined> {
  site.trace.note(JSON.stringify({ ...episode, steps: undefined }))
  await site.open()
  const operator = new Operator(site, episode)
  if (episode.steps.some(({ what }) => what === 'restore')) await operator.backUpAll()
  for (const step of episode.steps) {
    steps += 1
    await operator.take(step)
  }
  await site.close()
}

await conclude(
  site,
  () => site.hosts.daemons.guard(play()),
  () => steps
)
