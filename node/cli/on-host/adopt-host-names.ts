/**
 * Asks which host names the clients of an adopted service use (SPEC W3). On loopback the peer refuses a name that it does not know,
 * whereas the old service has accepted whatever a reverse proxy forwarded.
 */
import { isIP } from 'node:net'
import { Refusal } from '../../../src/errors.ts'
import { advise, upstart } from '../../../src/remedy.ts'
import { isWildcard } from '../../base/os/listening-ports.ts'
import { isOwnHost, type Place, pinnedOf } from '../../peer/config/http-address.ts'
import type { Plan } from '../../platform/adoption/adoption.ts'
import type { View } from '../../platform/adoption/peer-requests.ts'
import type { Terminal } from '../command-output.ts'

type Listening = Pick<View, 'listeners' | 'server' | 'hostNames'>

const NOTE =
  'on a loopback address, the peer refuses requests for unknown host names. If a reverse proxy forwards requests for a public name, run "upstart host set allowed-host+=NAME" first, or start the peer with --allowed-host'

/** The peer also listens on the old addresses. A wildcard replaces the others, and accepts any name. */
function checksNames({ listeners, server }: Listening, { addresses = [] }: Pick<Plan, 'addresses'>): boolean {
  if (server !== undefined) return false
  const old = addresses.map(({ address, port }): Place => ({ host: address, port }))
  const places = [...listeners.map(({ value }) => pinnedOf(value)!.place), ...old].filter((one) => 'host' in one)
  const isCovered = (port: number): boolean => places.some((one) => one.port === port && isWildcard(one.host))
  return places.some((one) => isOwnHost(one) && !isCovered(one.port))
}

/** People paste URLs, so only the name counts. @throws Refusal Usage */
function readName(word: string): string {
  const name = URL.parse(word.includes('://') ? word : `http://${word}`)?.hostname.replace(/\.$/, '') ?? ''
  if (/^[\w.-]+$/.test(name)) return name
  throw new Refusal('Usage', `"${word}" is not a host name`, {
    fix: 'run the command again, and enter each name in full, such as shop.example.com'
  })
}

/**
 * Returns a note if nobody could be asked.
 * @throws Refusal Usage if the peer would refuse one of the names, before anything has been changed
 */
export async function checkHostNames(
  view: Listening,
  plan: Pick<Plan, 'addresses'>,
  ask: Terminal['ask']
): Promise<string[]> {
  if (!checksNames(view, plan)) return []
  const question = 'Which host names does a reverse proxy on this host forward to the service?'
  const answer = await ask?.(question, 'none')
  if (answer === undefined) return [NOTE]
  const names = answer
    .split(/[\s,]+/)
    .filter((word) => word !== '' && word !== 'none')
    .map(readName)
  const known = ['localhost', ...view.hostNames.map((one) => one.replace(/\.$/, ''))]
  const missing = [...new Set(names)].filter((name) => isIP(name) === 0 && !known.includes(name))
  if (missing.length === 0) return []
  const allow = upstart`host set ${missing.map((name) => `allowed-host+=${name}`)}`
  throw new Refusal('Usage', `the peer would refuse every request for ${missing.join(', ')} with status 421`, {
    fix: advise('repair', "allow that in the fleet's directory, and then adopt the service", allow)
  })
}
