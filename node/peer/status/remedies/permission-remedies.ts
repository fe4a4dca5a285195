/** The advice for a host that withholds a permission which a version needs (SPEC H11). */
import { ITS_HOST, option, type Remedy, step, upstart } from '../../../../src/remedy.ts'
import type { PeerStatus } from '../report/status.ts'

/**
 * The command names its hosts, so that no other host grants more than before.
 * @param needs empty if they are not known
 */
export function adviseAllowing(hosts: readonly string[], needs: readonly string[]): Remedy {
  const settings = needs.map((need) => `allow+=${need}`)
  const grant =
    needs.length === 0
      ? step('add the permission to the setting "allow" of the host, with the command "host set"')
      : step('grant the permission', upstart`host set ${hosts} ${settings}`)
  const flags = needs.length === 0 ? '--allow' : needs.map((need) => `--allow ${need}`).join(' ')
  return [
    option('repair', null, grant),
    option('repair', 'if you have installed the peer by hand', step(`restart it with ${flags}`, null, ITS_HOST))
  ]
}

/** Whether a peer installs no version, because it has no sandbox and its operator has not waived that (SPEC H9). */
export const awaitsSandbox = ({ faults = [] }: Pick<PeerStatus, 'faults'>): boolean =>
  faults.some(({ fields }) => fields?.['awaitsSandbox'] === true)

export function adviseOnSandbox(hosts: readonly string[]): Remedy {
  const doctor = step('see what bubblewrap needs, repair it, and restart the peer', upstart`doctor`, ITS_HOST)
  const waiver = step('allow that, or start the peer with --sandbox auto', upstart`host set ${hosts} sandbox=auto`)
  return [option('repair', null, doctor), option('force', 'to run code with all permissions of the peer', waiver)]
}
