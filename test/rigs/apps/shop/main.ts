/** The command line of `scripts/apps shop`. */

import { execFileSync } from 'node:child_process'
import { networkInterfaces } from 'node:os'
import { Command, Option } from 'commander'
import { errorMessage } from '../../../../src/error-codes.ts'
import { Workspace, withWorkspaceOptions } from '../workspace.ts'
import { cutOffMigratingHost, killMigratingHost } from './interruptions.ts'
import { loseDatabase } from './outage.ts'
import { changePassword } from './passwords.ts'
import { releaseBrokenPages, releaseSlowStart, releaseTenTimes, renameColumn } from './releases.ts'
import { type Observation, Shop } from './shop.ts'
import { keepTabsOpen } from './tabs.ts'
import { Victim } from './victim.ts'

const PARTS: Record<string, (shop: Shop, victim: Victim) => AsyncIterable<Observation>> = {
  releases: releaseTenTimes,
  start: releaseSlowStart,
  broken: releaseBrokenPages,
  rename: renameColumn,
  outage: loseDatabase,
  tabs: keepTabsOpen,
  password: changePassword,
  kill: killMigratingHost,
  partition: cutOffMigratingHost
}

const command = withWorkspaceOptions(new Command('scripts/apps shop'))
  .description(
    'release Django with PostgreSQL and a worker on three hosts behind nginx, and exit with 1 if a target is missed'
  )
  .addOption(
    new Option('--only <parts...>', 'run only these parts after the first release').choices(Object.keys(PARTS))
  )
  .parse()
const { only = Object.keys(PARTS) } = command.opts<{ only?: string[] }>()

// A new network namespace has no interface that is up.
const hasOwnNetwork = Object.keys(networkInterfaces()).length === 0
if (hasOwnNetwork) execFileSync('ip', ['link', 'set', 'lo', 'up'])

function formatTable(observations: readonly Observation[]): string {
  const width = Math.max(...observations.map(({ subject }) => subject.length))
  const format = ({ subject, target, observed, isMet }: Observation): string[] => [
    `${isMet ? 'met   ' : 'MISSED'}  ${subject.padEnd(width)}  target:   ${target}`,
    `        ${''.padEnd(width)}  observed: ${observed}`
  ]
  return observations.flatMap(format).join('\n')
}

/** A part that stops leaves the shop in an unknown state, so the later parts do not run. */
async function observe(shop: Shop): Promise<Observation[]> {
  const observations: Observation[] = []
  const add = (one: Observation): void => {
    observations.push(one)
    console.error(`shop: ${one.subject}: ${one.observed}`)
  }
  let begun = 0
  try {
    add(await shop.open())
    const victim = await Victim.choose(shop, hasOwnNetwork)
    for (const name of only) {
      begun += 1
      shop.project.shell.record(`=== ${name}`)
      for await (const one of PARTS[name]!(shop, victim)) add(one)
    }
  } catch (error) {
    const missed = (subject: string, observed: string) => ({ subject, target: 'it ends', observed, isMet: false })
    add(missed(only[begun - 1] ?? 'first response', errorMessage(error).replaceAll('\n', ' | ')))
    for (const name of only.slice(begun)) add(missed(name, 'it was not run'))
  }
  return observations
}

const hasPassed = (all: readonly Observation[]): boolean => all.every(({ isMet }) => isMet)
const observations = await new Workspace(command).use('shop', (...parts) => observe(new Shop(...parts)), hasPassed)
console.log(formatTable(observations))
process.exitCode = hasPassed(observations) ? 0 : 1
