/** Plays the episode of an application: its steps, the recovery, and the search for missed notifications. */
import type { Machine } from '../../../../sim/machine/machine.ts'
import type { ApplicationDeed, ApplicationEpisode, HostChoice } from '../../../../sim/swarm/application-episode.ts'
import type { Journal } from '../../../../sim/swarm/journal.ts'
import type { SimulatedDaemon } from '../daemon.ts'
import { SIDE_OBJECT } from './chronicle.ts'
import { ApplicationCommands } from './commands.ts'
import { Recovery } from './recovery.ts'
import { ApplicationSite } from './site.ts'

/** The time that the first peers get to find each other. */
const JOINING_MS = 5000

/** @param Daemon lets a test plant a defect */
export async function playApplication(episode: ApplicationEpisode, Daemon?: typeof SimulatedDaemon): Promise<Journal> {
  const site = new ApplicationSite(episode, Daemon)
  const commands = new ApplicationCommands(site)
  const { journal } = site
  try {
    site.wait(JOINING_MS)
    for (const { thenMs, until, ...deed } of episode.steps) {
      site.note(`STEP ${JSON.stringify(deed)}`)
      await perform(site, commands, deed)
      site.wait(thenMs, until)
      site.checkRemedies()
      if (journal.breaches.length > 0) return journal
    }
    await new Recovery(site, commands).play(episode)
    if (journal.breaches.length === 0) site.findForgottenMarks()
  } catch (error) {
    const { stack, message } = error as Error
    journal.report('error', `a command threw ${stack}`, message)
  }
  return journal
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
    case 'pause':
    case 'resume':
      return await commands.run(deed.what)
    case 'hold':
      return await commands.run('hold', findHost(site, deed.host).id)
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
    case 'damage':
      return site.damageReports(findHost(site, deed.host))
    default: {
      const release = site.chronicle.releases.at(-1 - deed.back)
      const name = deed.what === 'pause-release' ? 'pause' : deed.what
      if (release !== undefined) await commands.run(name, `${release.version}`)
    }
  }
}
