/** Tells the operator of `deploy` that a release that is not faulty is in the way, and offers to sign the new one as its correction (SPEC U34). */
import { formatCommand, upstart } from '../../../../src/remedy.ts'
import { type FleetUpgrades, ReleaseHistory } from '../../../authoring/application/release-history.ts'
import type { ServiceFile } from '../../../authoring/application/service-file.ts'
import { findObstructing } from '../../../peer/status/remedies/version-remedies.ts'
import { askYesOrNo } from '../../command-output.ts'
import type { Steps } from '../../fleet/steps.ts'
import type { ReleaseOutput } from './release-output.ts'

const CONSEQUENCES = {
  suspect:
    'is the likely cause of the current failures, but it has worked, so a rollback of this release would return to it',
  guard: 'is halted, and "migrateOnce" of this release would wait for the hosts that its guard holds back'
}

/** Returns the fleet to plan for. A correction takes the place of an abort, so nothing changes until the release is sent. */
export async function offerCorrection<Fleet extends FleetUpgrades>(
  { terminal }: Pick<Steps, 'terminal'>,
  { settings }: Pick<ServiceFile, 'settings'>,
  fleet: Fleet,
  output: Pick<ReleaseOutput, 'warn'>
): Promise<Fleet> {
  const { object } = new ReleaseHistory(fleet, settings.name)
  const found = findObstructing(fleet.status, object, settings.migrateOnce !== undefined)
  if (found === undefined) return fleet
  const { version } = found.release
  const { firstFaulty = Number.POSITIVE_INFINITY } = fleet
  if (firstFaulty <= version) return fleet
  const fact = `version ${version} ${CONSEQUENCES[found.because]}`
  terminal.progress?.('')
  const isAgreed = await askYesOrNo(terminal, `${fact}.\nMake this release a correction of version ${version}?`)
  if (isAgreed === true) return { ...fleet, firstFaulty: version }
  if (isAgreed === undefined)
    output.warn(`${fact}. To correct that version, run "${formatCommand(upstart`abort ${version}`)}", and deploy again`)
  return fleet
}
