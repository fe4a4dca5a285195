/**
 * Asks the hosts for stray files before `deploy` builds and sends a release that would halt on them (SPEC C68). It refuses only what
 * is certain. A host that cannot be asked holds nobody back, because its peer makes the same check before it stops anything.
 * That check comes after the run of `migrateOnce`, though.
 */

import { join } from 'node:path'
import { Refusal, toRefusal } from '../../../../src/errors.ts'
import { formatSome } from '../../../../src/format.ts'
import { option, step } from '../../../../src/remedy.ts'
import { describeHidden } from '../../../../src/upgrade/application/volumes.ts'
import { Checkout } from '../../../authoring/application/git.ts'
import type { ReleaseHistory } from '../../../authoring/application/release-history.ts'
import type { Release } from '../../../authoring/application/release-plan.ts'
import { listScratch, markDirectories, type ServiceFile } from '../../../authoring/application/service-file.ts'
import { statusOf } from '../../../library/program/installation-record.ts'
import { within } from '../../../peer/process-protocol/deadlines.ts'
import type { StrayFiles } from '../../../peer/process-protocol/stray-files.ts'
import { isGone, nameOf } from '../../../peer/status/report/peer-status.ts'
import type { PeerStatus } from '../../../peer/status/report/status.ts'
import { connected, dialAddresses } from '../../connection.ts'
import type { Steps } from '../../fleet/steps.ts'
import { readRoot } from '../../options.ts'
import type { DeployOptions } from '../deploy-delivery.ts'
import type { ReleaseOutput } from './release-output.ts'

export type HostStrays = StrayFiles & { host: string }
type Stray = StrayFiles['files'][number]

/** The hosts run the same code, so a few of them stand for a large fleet. */
const MAX_HOSTS = 8
/** A firewall may hide a host from this machine. The peer itself limits the time of the search. */
const CONTACT_MS = 5_000

/** Returns the responses of the hosts that have stray files. No host has any before the first release. */
export async function askForStrays(
  { connect, options }: Steps<DeployOptions>,
  service: ServiceFile,
  { fleet: { status }, object, newest }: ReleaseHistory,
  output: Pick<ReleaseOutput, 'begin' | 'detail' | 'warn'>
): Promise<HostStrays[]> {
  if (options.hostCheck === false || newest === undefined) return []
  output.begin('asking the hosts for stray files')
  const root = await readRoot(options.root)
  const { settings } = service
  const rules = { data: markDirectories(service), scratch: listScratch(settings) }
  const hosts = status.peers.filter((one) => !one.missed && !isGone(one) && (one.objects[object]?.version ?? 0) > 0)
  const notDirectories = new Set<string>()
  const ask = async (host: PeerStatus): Promise<HostStrays[]> => {
    // The address that has worked may be the only way to that peer.
    const given = options.peer?.filter((address) => address.endsWith(`/p2p/${host.peer}`)) ?? []
    const strays = await connected(
      connect,
      root,
      given.length > 0 ? given : dialAddresses(host),
      async (connection) => {
        await within(connection.status(), CONTACT_MS, () => new Refusal('Unreachable', 'the peer did not respond'))
        return await connection.strayFiles?.(object, rules)
      }
    ).catch(toRefusal)
    if (strays instanceof Refusal) {
      output.detail(`${nameOf(host)} was not searched for stray files: ${strays.problem}`)
      return []
    }
    for (const path of strays?.notDirectories ?? []) notDirectories.add(path)
    if (strays?.problem === undefined) return []
    const paths = strays.files.map(({ path }) => path)
    return [{ ...strays, ...describeHidden(paths, settings.volumes), host: nameOf(host) }]
  }
  const found = await Promise.all(hosts.slice(0, MAX_HOSTS).map(ask))
  for (const path of notDirectories)
    output.warn(`a new host would create the file ${path} as a directory. Write it as { file: ${path} } in "data"`)
  return found.flat()
}

/** A release that ships a file exactly as the service has written it loses nothing. @throws Refusal StrayFiles */
function refuseLost(found: readonly HostStrays[], undone: string, mayBeShipped: (file: Stray) => boolean): void {
  const lost = found.filter(({ files }) => !files.every(mayBeShipped))
  const [first] = lost
  if (first === undefined) return
  const hosts = formatSome(lost.filter(({ problem }) => problem === first.problem).map(({ host }) => host))
  throw new Refusal('StrayFiles', `nothing was ${undone}, because on ${hosts} ${first.problem}`, {
    fix: [
      option('repair', null, step(first.fix!)),
      option('force', 'to release anyway, although such a host will halt', step('pass --no-host-check'))
    ]
  })
}

/** @throws Refusal StrayFiles, unless the build may create the files, or may show that there is nothing to deploy */
export async function refuseStraysBeforeBuild(
  found: readonly HostStrays[],
  { directory, settings }: ServiceFile,
  history: ReleaseHistory
): Promise<void> {
  if (found.length === 0) return
  const commit = await (await Checkout.find(directory))?.readCommit()
  const running = history.newest && (await history.recordOf(history.newest))
  if ((commit?.hash ?? null) === running?.commit) return
  const built = settings.include.map((pattern) => pattern.replace(/^\.\//, '').split(/[*?[{(]/, 1)[0]!)
  const hasSameSize = ({ path, bytes }: Stray): boolean => statusOf(join(directory, path))?.size === bytes
  refuseLost(found, 'built', (file) => built.some((prefix) => file.path.startsWith(prefix)) || hasSameSize(file))
}

/** @throws Refusal StrayFiles */
export function refuseStrays(found: readonly HostStrays[], { contents }: Release): void {
  if (found.length === 0) return
  const sizes = new Map(
    contents.files.map(({ path, bytes, target }) => [path, target === undefined ? bytes : Buffer.byteLength(target)])
  )
  refuseLost(found, 'sent', ({ path, bytes }) => sizes.get(path) === bytes)
}
