/** Makes the HTTP services of a practice fleet reachable after `deploy`, and finds their URLs (SPEC C62). */
import { Refusal, toRefusal } from '../../../src/errors.ts'
import { HTTP_METHOD } from '../../../src/http-method.ts'
import type { ClassUpgrade, Manifest } from '../../../src/upgrade/manifest.ts'
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import { probePort } from '../../base/os/listening-ports.ts'
import { pinnedOf } from '../../peer/config/http-address.ts'
import type { Status } from '../../peer/status/report/status.ts'
import { RequestedSettings } from '../../platform/hosts/host-settings.ts'
import { type FleetContext, peerOfHost } from '../context/context-file.ts'
import { FIRST_PORT, objectOf, pinListener } from '../deploy/missing-listeners.ts'
import { describeListeners, type OpenListener } from '../fleet/service-urls.ts'
import type { Steps } from '../fleet/steps.ts'
import { PracticeFleet } from './practice-fleet.ts'
import { LOOPBACK, PORT_STEP } from './practice-settings.ts'

/** Returns the lowest port that is free together with those of the further peers. */
async function findFreePort(fleet: PracticeFleet, peers: number): Promise<number> {
  const taken = await fleet.listTakenPorts()
  const isFree = async (port: number) => !taken.has(port) && typeof (await probePort(port, LOOPBACK)) === 'number'
  for (let first = FIRST_PORT; first < FIRST_PORT + PORT_STEP; first++) {
    const ports = Array.from({ length: peers }, (_, position) => first + position * PORT_STEP)
    if ((await Promise.all(ports.map(isFree))).every(Boolean)) return first
  }
  throw new Refusal('AddressInUse', `no port from ${FIRST_PORT} to ${FIRST_PORT + PORT_STEP - 1} is free`, {
    fix: 'choose one with "upstart host set proxy+=SERVICE=127.0.0.1:PORT"'
  })
}

/** Opens a listener on each peer that runs a service and has none for it. @returns All listeners of the service. */
async function reach(fleet: PracticeFleet, context: FleetContext, status: Status, name: string, pinned: string) {
  const object = objectOf(status, name)
  const listOwn = async (host: string): Promise<string[]> =>
    (await fleet.peerOf(host).readSettings()).proxy.filter((text) => objectOf(status, pinnedOf(text)!.class) === object)
  const runners = status.peers.filter(({ objects }) => (objects[object]?.version ?? 0) > 0).map(({ peer }) => peer)
  const online = context.hosts.filter(
    (host) => !status.peers.some((one) => one.missed && one.peer === peerOfHost(host))
  )
  const lacking: string[] = []
  for (const host of online)
    if (runners.includes(peerOfHost(host)) && (await listOwn(host.name)).length === 0) lacking.push(host.name)
  if (lacking.length > 0) {
    const port = await findFreePort(fleet, lacking.length)
    await fleet.apply(
      await fleet.plan(lacking, await RequestedSettings.parse([`proxy+=${pinned}=${LOOPBACK}:${port}`]))
    )
  }
  const open: OpenListener[] = []
  for (const host of online) open.push(...(await fleet.awaitListeners(host.name, await listOwn(host.name))))
  return open
}

const isHttpService = (upgrade: ClassUpgrade): boolean =>
  decodeVersion(upgrade).server === undefined && Object.hasOwn(upgrade.interface.methods, HTTP_METHOD)

/**
 * The version has been deployed, so a listener that does not work is only a note.
 * @param earlier the versions that precede a release from a service file
 */
export async function reachServices(
  steps: Steps,
  manifest: Manifest,
  status: Status,
  earlier: readonly Manifest[] | undefined
): Promise<{ listeners: OpenListener[]; lines: string[]; notes: string[] }> {
  const context = steps.context!
  const fleet = new PracticeFleet(steps, context)
  const listeners: OpenListener[] = []
  for (const upgrade of manifest.classes.filter(isHttpService)) {
    const pinned = pinListener(upgrade, manifest.version, status, earlier)
    const open = await reach(fleet, context, status, upgrade.to, pinned).catch(toRefusal)
    if (open instanceof Refusal) fleet.notes.push(open.message)
    else listeners.push(...open)
  }
  return { listeners, lines: describeListeners(listeners), notes: fleet.notes }
}
