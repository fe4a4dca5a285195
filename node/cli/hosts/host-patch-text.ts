/** The plan and the result of `host patch`. */

import { basename } from 'node:path'
import { formatCount, formatSome } from '../../../src/format.ts'
import { formatRemedy, option, step, upstart } from '../../../src/remedy.ts'
import { oneLine, table } from '../../base/os/text-layout.ts'
import type { Update } from '../../platform/hosts/patching/apt-updates.ts'
import { hasWork, type Survey } from '../../platform/hosts/patching/patch-steps.ts'
import { type Answer, groupByText, noteLines } from '../command-output.ts'

const STATES = {
  'nothing to do': 'had nothing to do',
  'not patched': 'was not changed',
  unknown: 'may still be installing or rebooting',
  'partly patched': 'is partly patched',
  'not ready': 'has its updates, but its services have not been seen ready',
  patched: 'is patched'
} as const

/** What was done on a host, and what its last survey has found. */
export interface HostPatch extends Survey {
  name: string
  state: keyof typeof STATES
  /** The failed units that its turn has to start. */
  unitsToStart: string[]
  installed: string[]
  restarted: string[]
  rebooted: boolean
  /** Why its updates could not be found or downloaded. */
  failure?: string
}

export const needsTurn = (patch: Survey & Pick<HostPatch, 'unitsToStart'>, mayReboot: boolean): boolean =>
  hasWork(patch, mayReboot) || patch.unitsToStart.length > 0

const OMISSIONS = {
  hold: 'these updates are on hold',
  phased: 'these updates are phased, and have not been released to this host yet',
  'not security': 'these updates are left out, because they are not security updates',
  dependencies: 'apt keeps back these updates, because they would remove a package or change one that has to stay',
  unknown: 'apt keeps back these updates'
} as const

const describeReplaced = ({ replaced }: Survey): string[] =>
  Object.entries(replaced).map(
    ([unit, paths]) => `${unit} still uses the replaced ${formatSome(paths.map((path) => basename(path)))}`
  )

const byHosts = (patches: readonly HostPatch[], describe: (patch: HostPatch) => string[]): string[] =>
  groupByText(patches.flatMap((patch) => describe(patch).map((text) => ({ text, name: patch.name }))))

export function describePlan(patches: readonly HostPatch[], mayReboot: boolean): string {
  const describe = (patch: HostPatch): string => {
    const { updates, isInterrupted, isUnfinished, rebootNeed, failure } = patch
    if (failure !== undefined) return `its updates are not known, because ${oneLine(failure)}`
    if (!needsTurn(patch, mayReboot)) return 'nothing to do'
    const rows = updates.map(({ name, from, to }) => [name, from ?? '(new)', '→', to])
    return [
      formatCount(updates.length, 'update'),
      ...(rows.length === 0 ? [] : table(rows).split('\n')),
      ...(isInterrupted ? ['an interrupted installation has to be completed'] : []),
      ...(isUnfinished === true && !isInterrupted ? ['its last patch has failed, and has to be completed'] : []),
      ...patch.unitsToStart.map((unit) => `${unit} has failed, and has to be started`),
      ...describeReplaced(patch),
      ...(mayReboot && rebootNeed !== null ? [`a reboot is due, because ${rebootNeed}`] : [])
    ].join('\n  ')
  }
  return byHosts(patches, (patch) => [describe(patch)]).join('\n')
}

export function describeStates(patches: readonly HostPatch[]): string {
  const lines = patches.map(({ name, state, installed, restarted, rebooted, failure }) => {
    if (failure !== undefined) return `${name} ${STATES[state]}, because ${oneLine(failure)}`
    const done = [
      ...(installed.length > 0 ? [`installed ${formatCount(installed.length, 'package')}`] : []),
      ...(restarted.length > 0 ? [`restarted ${restarted.join(', ')}`] : []),
      ...(rebooted ? ['rebooted'] : [])
    ]
    return `${name} ${STATES[state]}${done.length > 0 ? `: it ${done.join(' and ')}` : ''}`
  })
  return lines.join('\n')
}

const withVersions = (updates: readonly Update[]): string => updates.map(({ name, to }) => `${name} ${to}`).join(', ')

/** Returns the result of a run, or of a dry run, with notes on everything that it leaves undone. */
export function describePatch(
  patches: readonly HostPatch[],
  { dryRun = false, reboot }: { dryRun?: boolean; reboot: boolean }
): Answer {
  const notes = byHosts(patches, (patch) => {
    const { updates, forRecipes, keptBack, rebootNeed, otherUnits, aptFailure } = patch
    return [
      forRecipes.length > 0 && `these updates are left to their recipe: ${withVersions(forRecipes)}`,
      ...[...Map.groupBy(keptBack, ({ reason }) => reason ?? ('unknown' as const))].map(
        ([reason, some]) => `${OMISSIONS[reason]}: ${withVersions(some)}`
      ),
      rebootNeed !== null && !(dryRun && reboot) && `a reboot is still needed, because ${rebootNeed}`,
      aptFailure !== undefined && `the updates are unknown until dpkg has been repaired: ${aptFailure}`,
      otherUnits.length > 0 &&
        `these units outside of the fleet use replaced files until you restart them: ${otherUnits.join(', ')}`,
      !dryRun && updates.length > 0 && `these updates are still due: ${withVersions(updates)}`,
      ...(dryRun ? [] : describeReplaced(patch))
    ].filter((note) => note !== false)
  })
  const deployment = option(
    'repair',
    "to update a recipe's packages",
    step('write their versions into the next recipe', upstart`init DIR --running --latest`),
    step('deploy it', upstart`deploy DIR`)
  )
  const remedy = patches.some(({ forRecipes }) => forRecipes.length > 0) ? [deployment] : []
  if (remedy.length > 0) notes.push(formatRemedy(remedy))
  const text = dryRun ? describePlan(patches, reboot) : describeStates(patches)
  const failed = patches.some(({ failure }) => failure !== undefined)
  return { json: { hosts: patches, notes, remedy }, text: [text, ...noteLines(notes)].join('\n'), failed }
}
