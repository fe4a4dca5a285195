/** Checks a release that goes past aborted versions without replacing them (SPEC L11, U34). */
import { Refusal } from '../../../src/errors.ts'
import { MAX_REPLACED } from '../../../src/upgrade/manifest.ts'
import { replaceVersion } from '../../peer/status/remedies/version-remedies.ts'
import { listLoggedAfter } from '../../peer/status/report/logged-versions.ts'
import type { LoggedUpgrade, Status } from '../../peer/status/report/status.ts'
import { listAborted } from '../../peer/status/rollout/upgrade-end.ts'

const namesOf = ({ classes }: LoggedUpgrade): string => classes.map(({ name }) => name).join(' and ')

/** Whether all versions from an aborted one on belong to one service, so that the next release of that service replaces them. */
const isLeftTo = (status: Status, aborted: LoggedUpgrade, object: string): boolean =>
  listLoggedAfter(status, aborted.version - 1).every(({ classes }) => classes.every((one) => one.object === object))

/**
 * @returns notes on what the release means for the aborted versions of other services
 * @throws Refusal if an aborted version could no longer be replaced after it
 */
export function checkPassedAborts(status: Status, object: string): string[] {
  const passed = listAborted(status).filter((aborted) => !isLeftTo(status, aborted, object))
  const aborted = passed.find(({ application }) => application === undefined)
  if (aborted === undefined) return []
  const subject = `version ${aborted.version} of ${namesOf(aborted)} is aborted, and its replacement`
  if (status.head.version + 1 - aborted.version < MAX_REPLACED)
    return [`${subject} will have to contain this release, and restart it`]
  throw new Refusal('StaleParent', `${subject} could not contain more than the ${MAX_REPLACED - 1} versions after it`, {
    fix: [replaceVersion(status, aborted.version, null)]
  })
}
