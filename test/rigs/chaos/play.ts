/**
 * Plays the episode in `episode.json` of the current directory, and writes `outcome.json`. Each episode has a process of its own,
 * because commands depend on the working directory, and because a breach must end all work that is in progress.
 */
import { readFileSync } from 'node:fs'
import { setTimeout as delay } from 'node:timers/promises'
import type { Status } from '../../../node/peer/status/report/status.ts'
import { type Episode, SERVICES, type Service } from './episode.ts'
import { Operator } from './operator.ts'
import { conclude } from './outcome.ts'
import { patientNow } from './patience.ts'
import { FleetRecovery } from './recovery.ts'
import { judgeSilence } from './silence-law.ts'
import { Site } from './site.ts'

const LOOK_MS = 250
const LISTEN_MS = 2_000

const episode: Episode = JSON.parse(readFileSync('episode.json', 'utf8'))
const site = new Site(episode)
let steps = 0
let isOver = false

function look(): void {
  site.hosts.look()
  site.toy.look()
}

async function listen(service: Service): Promise<void> {
  // The operator's steps use the connection for polling, so this command opens its own.
  const status = async () => (await site.commands.run('status', '--json')).json as Status | undefined
  while (!isOver) {
    await delay(LISTEN_MS)
    const clients = site.hosts.members.flatMap((host) => site.clientsOf(host)).filter((one) => one.service === service)
    site.trace.report(await judgeSilence({ clients, now: patientNow, status }))
  }
}

async function play(): Promise<undefined> {
  site.trace.note(JSON.stringify({ ...episode, steps: undefined }))
  await site.open(episode.first)
  for (const service of SERVICES) site.trace.watch(listen(service))
  const operator = new Operator(site)
  for (const step of episode.steps) {
    steps += 1
    await operator.take(step)
  }
  await operator.finish()
  if (episode.tour !== undefined) site.trace.note(`${site.tours} calls have come back to their peers`)
  site.trace.report(await new FleetRecovery(site).run())
  isOver = true
  // The journal is judged one look late.
  await delay(LOOK_MS)
  look()
  look()
}

setInterval(look, LOOK_MS)
await conclude(site, play, () => steps)
