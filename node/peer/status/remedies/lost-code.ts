/** The ways on if no reachable peer has the code of a version (SPEC B12). None of them touches the data of a host. */

import { option, type Remedy, type RemedyOption, step, upstart } from '../../../../src/remedy.ts'
import { commandToLift } from '../../../../src/statements/describe.ts'
import { readKind } from '../applications/logged-kind.ts'
import type { LoggedUpgrade, Status } from '../report/status.ts'
import { findNewestOf, stepToDeploy } from './version-remedies.ts'

type Known = Parameters<typeof stepToDeploy>[0]

export const START_HOLDER: RemedyOption = option(
  'repair',
  'if a peer that is down may have the code',
  step('start that peer')
)

/** A release from a service file leaves no upgrade file. */
function adviseOnRelease(status: Known, upgrade: LoggedUpgrade): Remedy {
  const { version, classes, description } = upgrade
  if (findNewestOf(status, classes[0]!.object) === upgrade)
    return [option('repair', null, stepToDeploy(status, upgrade, 'deploy again, from any checkout'))]
  // `deploy` cannot build a rollback again.
  if (upgrade.fromServiceFile !== true) return []
  const text = `check out the commit of version ${version} (${description}), and deploy it with the same options`
  return [option('repair', null, stepToDeploy(status, upgrade, text))]
}

function offerReplacement(status: Known, upgrade: LoggedUpgrade): Remedy {
  if (status.log.at(-1) !== upgrade || upgrade.migrates.length !== 0) return []
  const generate = step('generate a replacement', upstart`init --running`)
  const when = 'if its sources are lost too, and it has no adapter for old clients'
  return [option('replace', when, generate, stepToDeploy(status, upgrade, 'complete it and deploy it'))]
}

export function adviseOnLostCode(status: Known, version: number): Remedy {
  const inject = option('repair', null, step('send its upgrade file again', upstart`inject v${version}.upgrade`))
  const upgrade = status.log.find((one) => one.version === version)
  if (upgrade === undefined) return [inject, START_HOLDER]
  if (readKind(upgrade) !== undefined) return [...adviseOnRelease(status, upgrade), START_HOLDER]
  const earlier = { log: status.log.filter((one) => one.version < version) }
  // Only its bundle tells whether a first version comes from a service file.
  if (upgrade.classes.every(({ object }) => findNewestOf(earlier, object) === undefined))
    return [
      option('repair', null, stepToDeploy(status, upgrade, 'deploy again')),
      option('repair', 'if you have its upgrade file', step('inject that file again')),
      START_HOLDER
    ]
  const deploy = stepToDeploy(status, upgrade, 'deploy again, which builds it from them')
  return [
    inject,
    option('repair', `if you have only the sources of version ${version}`, deploy),
    START_HOLDER,
    ...offerReplacement(status, upgrade)
  ]
}

/** Hosts stop at a paused release even if the peers have deleted its code for a later one, and then they need no code to go on. */
export function adviseOnAwaitedCode(status: Known & Partial<Pick<Status, 'pauses'>>, version: number): Remedy {
  const superseded = status.log.find((one) => one.version === version && one.release?.stage === 'superseded')
  const pauses = superseded && status.pauses?.filter(({ target }) => target === superseded.hash)
  if (!pauses?.length) return adviseOnLostCode(status, version)
  const text = `lift the pause, so that the hosts skip version ${version}`
  return [option('proceed', null, ...pauses.map((one) => step(text, commandToLift(one))))]
}

/** The rollback of a version is a part of its bundle. */
export function adviseOnLostRollback(status: Known, upgrade: LoggedUpgrade): Remedy {
  if (readKind(upgrade) === undefined) return adviseOnLostCode(status, upgrade.version)
  const text = 'check out the last good commit and deploy it, which supersedes the version and reverses no migration'
  return [option('roll-back', null, stepToDeploy(status, upgrade, text)), START_HOLDER]
}
