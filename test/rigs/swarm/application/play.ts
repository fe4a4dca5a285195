/** Plays the episode of an application: its steps, the recovery, and the search for missed notifications. */
import type { Machine } from '../../../../sim/machine/machine.ts'
import type {
  ApplicationDeed,
  ApplicationEpisode,
  ApplicationStep,
  HostChoice
} from '../../../../sim/swarm/application-episode.ts'
import type { Journal } from '../../../../sim/swarm/journal.ts'
import type { SimulatedDaemon } from '../daemon.ts'
import { SIDE_OBJECT } from './chronicle.ts'
import { ApplicationCommands } from './commands.ts'
import { correct } from './correction-law.ts'
import { undoOnFailure } from './last-line-law.ts'
import { type Endings, judgeEndings, readEndings } from './other-service-law.ts'
import { Recovery } from './recovery.ts'
import { goBack, returnTo } from './rollback-law.ts'
import { ApplicationSite } from './site.ts'

/** The time that the first peers get to find each other. */
const JOINING_MS = 5000

/** @param Daemon lets a test plant a defect */
export async function playApplication(episode: ApplicationEpisode, Daemon?: typeof SimulatedDaemon): Promise<Journal> {
  const site = new ApplicationSite(episode, Daemon)
  const commands = new ApplicationCommands(site)
  const { journal } = site
  try {
    const alone = await playAlone(episode, Daemon)
    site.wait(JOINING_MS)
    for (const [at, step] of episode.steps.entries()) {
      await playStep(site, commands, step)
      if (alone !== undefined) judgeEndings(site, alone[at]!)
      if (journal.breaches.length > 0) return journal
    }
    site.retention.finish()
    await new Recovery(site, commands).play(episode)
    if (journal.breaches.length === 0) site.findForgottenMarks()
  } catch (error) {
    const { stack, message } = error as Error
    journal.report('error', `a command threw ${stack}`, message)
  }
  return journal
}

/** Plays the steps without the other service, and returns how each has ended. It returns undefined if there is nothing to compare. */
async function playAlone(episode: ApplicationEpisode, Daemon?: typeof SimulatedDaemon): Promise<Endings[] | undefined> {
  if (episode.steps.every(({ sideAtMs }) => sideAtMs === undefined)) return undefined
  const site = new ApplicationSite(episode, Daemon)
  const commands = new ApplicationCommands(site)
  const endings: Endings[] = []
  site.wait(JOINING_MS)
  for (const step of episode.steps) {
    await playStep(site, commands, { ...step, sideAtMs: undefined })
    endings.push(readEndings(site))
  }
  return endings
}

async function playStep(site: ApplicationSite, commands: ApplicationCommands, step: ApplicationStep): Promise<void> {
  const { thenMs, until, sideAtMs, ...deed } = step
  site.note(`STEP ${JSON.stringify(deed)}`)
  await perform(site, commands, deed)
  if (sideAtMs !== undefined) {
    site.wait(sideAtMs)
    await perform(site, commands, { what: 'deploy-side' })
  }
  site.wait(thenMs - (sideAtMs ?? 0), until)
  site.checkRemedies()
}

function findHost({ hosts, reporter }: ApplicationSite, choice: HostChoice): Machine {
  if (choice === 'bystander') return hosts.find(({ index }) => index !== reporter) ?? hosts[0]!
  const node = choice === 'reporter' ? reporter : choice
  return hosts.find(({ index }) => index === node) ?? hosts.at(-1)!
}

async function perform(site: ApplicationSite, commands: ApplicationCommands, deed: ApplicationDeed): Promise<void> {
  switch (deed.what) {
    case 'deploy':
      commands.plan = deed
      return await commands.run('deploy')
    case 'deploy-side':
      return await commands.run('deploy', '--service', SIDE_OBJECT)
    case 'undo':
      return await commands.run('undo', '--append')
    case 'undo-to': {
      const release = site.chronicle.releases.at(-1 - deed.back)
      return release && (await returnTo(site, commands, release, deed.isForced))
    }
    case 'undo-on-failure':
      return await undoOnFailure(site, commands)
    case 'go-back':
      return await goBack(site, commands)
    case 'pause':
    case 'resume':
      return await commands.run(deed.what)
    case 'hold':
      return await commands.run('hold', findHost(site, deed.host).id)
    case 'correct':
      return await correct(site, commands, deed.fixingMs)
    case 'mend':
      return site.mend()
    case 'add':
      return site.addHost()
    case 'on':
      return site.switchOn([findHost(site, deed.host)])
    case 'all-on':
      return site.switchOn(site.hosts)
    case 'off':
      return site.switchOff([findHost(site, deed.host)], deed.isClean)
    case 'all-off':
      site.quietUntilMs = site.now + deed.quietMs
      return site.switchOff(site.hosts, deed.isClean)
    case 'lose':
    case 'remove': {
      if (site.hosts.length === 1) return
      const machine = findHost(site, deed.host)
      machine.departed = true
      site.switchOff([machine], false)
      return deed.what === 'remove' ? await commands.run('leave', machine.id) : undefined
    }
    case 'trouble': {
      const host = deed.host === 'all' ? undefined : findHost(site, deed.host)
      return site.troubles.add({ kind: deed.kind, host, untilMs: site.now + deed.lastsMs })
    }
    case 'back-up':
      return site.backUp()
    case 'restore':
      return site.restore(findHost(site, deed.host))
    case 'recover':
      return commands.recover(findHost(site, deed.host), deed.back, deed.ambush)
    case 'damage':
      return site.damageReports(findHost(site, deed.host))
    default: {
      const release = site.chronicle.releases.at(-1 - deed.back)
      const name = deed.what === 'pause-release' ? 'pause' : deed.what
      if (release === undefined) return
      if (name === 'skip-rehearsal') await commands.run('hasten', `${release.version}`, '--skip-database-rehearsal')
      else if (name === 'skip-comparison') await commands.run('hasten', `${release.version}`, '--skip-data-comparison')
      else await commands.run(name, `${release.version}`)
    }
  }
}
