/** Implements `host update`, which installs a release of upstart-peer on one host at a time and stops at the first failure. */

import { Refusal, toRefusal } from '../../../src/errors.ts'
import { advise, option, step } from '../../../src/remedy.ts'
import { isTooOld, OLDEST_SUPPORTED, OldStatusRefusal, refuseOldHosts } from '../../../src/supported-releases.ts'
import { readArchiveRelease } from '../../platform/hosts/host-archive.ts'
import { INSTALLER } from '../../platform/hosts/remote-host.ts'
import type { Invocation } from '../command.ts'
import { type Answer, withNotes } from '../command-output.ts'
import { type FleetHost, peerOfHost } from '../context/context-file.ts'
import { findOldHosts, type OldHosts } from '../fleet/old-hosts.ts'
import { type InstalledHost, restartTogether } from './full-stop.ts'
import { type HostOptions, HostSetup, remoteOf } from './host-setup.ts'
import { onAllHosts, restartPeer, visitInOrder } from './host-turns.ts'

export interface UpdateOptions extends HostOptions {
  fullStop?: boolean
}

interface Updated {
  name: string
  release: string
  restarted: boolean
}

export async function updateHosts(
  invocation: Invocation,
  names: readonly string[],
  options: UpdateOptions
): Promise<Answer> {
  const setup = await HostSetup.create(invocation, options)
  const { notes } = setup
  const hosts = setup.selectHosts(names)
  const isFullStop = options.fullStop === true
  await checkReleases(setup, isFullStop ? hosts : [])
  const updated = await (isFullStop ? updateTogether(setup, hosts) : updateInTurns(setup, hosts))
  if (options.archive !== undefined)
    notes.push(`also pass --archive ${options.archive} when you run "upstart host add" or "upstart host replace"`)
  const lines = updated.map(
    ({ name, release, restarted }) => `${name} ${restarted ? 'now runs' : 'already runs'} release ${release}`
  )
  return withNotes({ json: { hosts: updated, notes }, text: lines.join('\n') }, notes)
}

/**
 * @param stopped the hosts whose peers stop before the first one starts again
 * @throws Refusal if the update would make a peer run next to one that is too old for it
 */
async function checkReleases(setup: HostSetup, stopped: readonly FleetHost[]): Promise<void> {
  const { archive } = setup.options
  if (archive !== undefined) {
    const release = await readArchiveRelease(archive)
    if (isTooOld(release))
      throw new Refusal(
        'PeerTooOld',
        `${archive} has upstart-peer ${release}, and this release works only with ${OLDEST_SUPPORTED.release} or newer, so no host was changed`,
        { fix: 'install that archive with the upstart command of its own release' }
      )
  }
  const found = await surveyOldHosts(setup)
  for (const host of stopped) found.delete(peerOfHost(host))
  if (found.size > 0) throw refuseOldHosts([...found.values()], 'no host was changed')
}

/** Asks every listed host, also those that are not to be updated, and then the peers that only the fleet knows. */
async function surveyOldHosts(setup: HostSetup): Promise<OldHosts> {
  const { hosts } = setup.context
  const statuses = await onAllHosts(hosts, (host) => setup.statusOf(host).catch(toRefusal))
  const [first] = statuses.flatMap((status) => (status instanceof Refusal ? [] : [status]))
  const found: OldHosts = first === undefined ? new Map() : await findOldHosts(setup.steps, first)
  await onAllHosts([...hosts.entries()], async ([index, host]) => {
    const status = statuses[index]!
    if (!(status instanceof Refusal)) return
    const release = status instanceof OldStatusRefusal ? status.host.release : await readActiveRelease(host)
    if (isTooOld(release)) found.set(peerOfHost(host), { name: host.name, release })
  })
  return found
}

/** Returns the release of a peer that does not respond, unless the peer is stopped or its host is down. */
async function readActiveRelease(host: FleetHost): Promise<string | undefined> {
  if (host.ssh === undefined) return undefined
  const state = await remoteOf(host).inspect().catch(toRefusal)
  return state instanceof Refusal || !state.isActive ? undefined : state.release
}

async function updateInTurns(setup: HostSetup, hosts: readonly FleetHost[]): Promise<Updated[]> {
  const updated: Updated[] = []
  await visitInOrder(setup, hosts, async (host, mayPostpone) => {
    const installed = await install(setup, host)
    const { state } = installed
    const request = { reason: 'host update', mayPostpone }
    const restart = state.needsRestart ? restartPeer(setup, host, state, request) : undefined
    if ((await restart?.catch(adviseWayBack(host))) === 'postponed') return false
    updated.push(await confirm(setup, installed))
    return true
  })
  return updated
}

/** Every host gets the release before the first peer stops, so a failed installation costs no downtime. */
async function updateTogether(setup: HostSetup, hosts: readonly FleetHost[]): Promise<Updated[]> {
  const installed = await onAllHosts(hosts, (host) => install(setup, host))
  await restartTogether(setup, installed)
  return await onAllHosts(installed, (one) => confirm(setup, one))
}

/** Installs the release next to the running one. */
async function install(setup: HostSetup, host: FleetHost): Promise<InstalledHost> {
  const remote = remoteOf(host)
  const state = await setup.inspectListed(host)
  await setup.install({ name: host.name, remote, state }, true)
  if (state.needsRestart) await setup.configure(host, remote, state, false)
  return { host, state }
}

/** This also runs if nothing changed, so that rerunning the command does not skip the host on which the last run failed. */
async function confirm(setup: HostSetup, { host, state }: InstalledHost): Promise<Updated> {
  const status = await setup.awaitPeer(host, setup.options.force !== true).catch(adviseWayBack(host))
  setup.checkSandbox(host, state, status)
  return { name: host.name, release: status.release, restarted: state.needsRestart }
}

function adviseWayBack(host: FleetHost): (error: unknown) => never {
  return (error) => {
    // If the peer was not stopped, it still runs the previous release, and there is nothing to undo.
    if (!(error instanceof Refusal) || error.code === 'StillNeeded') throw error
    const back = remoteOf(host).ssh.commandFor(`sh ${INSTALLER} --back && systemctl restart upstart-peer`)
    throw new Refusal(error.code, `the update stopped at ${host.name}: ${error.problem}`, {
      fix: [
        ...(error.remedy ?? advise('repair', error.fix ?? 'run this command again')),
        option('repair', 'to return that host to the previous release', step('run', back))
      ],
      cause: error
    })
  }
}
