/** Checks a release that goes past aborted versions without replacing them (SPEC L11, U34). */
import { Refusal } from '../../../src/errors.ts'
import { formatSome } from '../../../src/format.ts'
import { advise, upstart } from '../../../src/remedy.ts'
import { MAX_REPLACED } from '../../../src/upgrade/manifest.ts'
import { replaceVersion } from '../../peer/status/remedies/version-remedies.ts'
import { listLoggedAfter } from '../../peer/status/report/logged-versions.ts'
import { hasCoupledServices, nameOf } from '../../peer/status/report/peer-status.ts'
import type { LoggedUpgrade, PeerStatus, Status } from '../../peer/status/report/status.ts'
import { listAborted } from '../../peer/status/rollout/upgrade-end.ts'

const namesOf = ({ classes }: LoggedUpgrade): string => classes.map(({ name }) => name).join(' and ')

/** Whether all versions from an aborted one on belong to one service, so that the next release of that service replaces them. */
const isLeftTo = (status: Status, aborted: LoggedUpgrade, object: string): boolean =>
  listLoggedAfter(status, aborted.version - 1).every(({ classes }) => classes.every((one) => one.object === object))

function refuseEarlier(status: Status, aborted: LoggedUpgrade, earlier: readonly PeerStatus[]): Refusal {
  const isReplaceable = aborted.application === undefined || isLeftTo(status, aborted, aborted.classes[0]!.object)
  const names = formatSome(earlier.map(nameOf).sort())
  return new Refusal(
    'PeerTooOld',
    `nothing was signed, because version ${aborted.version} of ${namesOf(aborted)} is aborted, which stops all later versions on ${names} before upstart-peer 0.6.0`,
    {
      fix: [
        ...advise('repair', 'update the peers', upstart`host update`),
        ...(isReplaceable ? [replaceVersion(status, aborted.version, `to correct ${namesOf(aborted)} first`)] : [])
      ]
    }
  )
}

/**
 * @param hosts the peers that would run the release
 * @returns notes on what the release means for the aborted versions of other services
 * @throws Refusal if a host would never install the release, or if an aborted version could no longer be replaced after it
 */
export function checkPassedAborts(status: Status, object: string, hosts: readonly PeerStatus[]): string[] {
  const passed = listAborted(status).filter((aborted) => !isLeftTo(status, aborted, object))
  // The status of an earlier release does not say which versions belong to applications.
  const earlier = status.peers.filter((peer) => (peer.self || hosts.includes(peer)) && hasCoupledServices(peer))
  if (passed[0] !== undefined && earlier.length > 0) throw refuseEarlier(status, passed[0], earlier)
  const aborted = passed.find(({ application }) => application === undefined)
  if (aborted === undefined) return []
  const subject = `version ${aborted.version} of ${namesOf(aborted)} is aborted, and its replacement`
  if (status.head.version + 1 - aborted.version < MAX_REPLACED)
    return [`${subject} will have to contain this release, and restart it`]
  throw new Refusal('StaleParent', `${subject} could not contain more than the ${MAX_REPLACED - 1} versions after it`, {
    fix: [replaceVersion(status, aborted.version, null)]
  })
}
