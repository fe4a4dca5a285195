/** Changes the settings of running peers. This is all that `host add --set` does if it is given no destinations. */

import { Refusal } from '../../../../src/errors.ts'
import { advise, upstart } from '../../../../src/remedy.ts'
import { pinnedOf } from '../../../config/http-address.ts'
import { addressOf } from '../../../daemon/reports/listener-use.ts'
import { type FleetHost, peerOfHost } from '../../../fleet/context-file.ts'
import { listenersOf } from '../../../fleet/host-settings.ts'
import type { HostState } from '../../../fleet/remote-host.ts'
import { findRemovedName } from '../../../operator/rollout/upgrade-end.ts'
import type { Status } from '../../../operator/status/status.ts'
import { type Answer, withNotes } from '../../command-output.ts'
import { describeSomeListeners, locateListener } from '../service-urls.ts'
import { awaitLabels, planLabels } from './host-labels.ts'
import { type HostSetup, remoteOf } from './host-setup.ts'
import { restartPeer, visitInOrder } from './host-turns.ts'

export async function setOnAllHosts(setup: HostSetup): Promise<Answer> {
  const { context, settings, options, notes } = setup
  if (options.set === undefined)
    throw new Refusal('Usage', 'no host was specified', {
      fix: 'pass the ssh destinations of new hosts, or --set FLAG=VALUE to change a setting on all hosts'
    })
  const single = (['name', 'group'] as const).find((name) => settings.has(name))
  if (single !== undefined || options.address !== undefined)
    throw new Refusal(
      'Usage',
      `${single === undefined ? '--address' : `--set ${single}`} does not apply to all hosts`,
      {
        fix: 'pass the ssh destination of the host'
      }
    )
  // All hosts are examined before any is changed.
  const states = new Map<FleetHost, HostState>()
  for (const listed of setup.selectHosts([])) {
    const state = await setup.inspectListed(listed)
    settings.changesFor(listed.name, state.configuration)
    await setup.volumes.check({ name: listed.name, remote: remoteOf(listed) })
    const address = `${await setup.addressFor(remoteOf(listed), state, listed.address)}/p2p/${peerOfHost(listed)}`
    states.set({ ...listed, address }, state)
  }
  const restarted = await applySettings(setup, states)
  if (setup.formerAddresses.size > 0) await setup.updateBootstrap([])
  const hosts = [...states.keys()]
  const stopped = hosts.filter((host) => !states.get(host)!.isActive)
  notes.push(...stopped.map(({ name }) => `the peer on ${name} is not running, and gets the settings when it starts`))
  const restarts = restarted.length === 0 ? 'no peer was restarted' : `restarted ${restarted.join(', ')}`
  const text = `fleet ${context.name}: configured ${hosts.map(({ name }) => name).join(', ')}; ${restarts}`
  const urls = describeNewUrls(
    setup,
    hosts.filter((host) => !stopped.includes(host))
  )
  return withNotes({ json: { hosts, waiting: [], restarted, notes }, text: [text, ...urls].join('\n') }, notes)
}

/** The first `deploy` of a service without a listener advises this command, so the URL has to come from here. */
function describeNewUrls({ settings }: HostSetup, hosts: readonly FleetHost[]): string[] {
  const locate = (text: string) =>
    hosts.flatMap((host) => locateListener(host, text.split('=')[0]!, addressOf(text)) ?? [])
  return describeSomeListeners((settings.given.proxy ?? []).flatMap(locate))
}

/**
 * Configures hosts one at a time, so that a setting with which a peer does not start reaches only one host. A running peer is
 * restarted if it cannot reload the changes.
 * @returns The names of the hosts whose peers were restarted.
 */
export async function applySettings(setup: HostSetup, states: ReadonlyMap<FleetHost, HostState>): Promise<string[]> {
  for (const [{ name }, { release }] of states) setup.settings.checkRelease(name, release)
  const labels = new Map<FleetHost, Record<string, string> | undefined>()
  for (const [host, state] of states) labels.set(host, await planLabels(setup, host.name, state))
  const isForced = setup.options.force === true
  const restarted: FleetHost[] = []
  const hosts = [...states.keys()]
  // The status of a peer is read at its present address until the peer has restarted.
  const listedAs = (host: FleetHost): FleetHost => setup.context.hosts.find(({ name }) => name === host.name) ?? host
  const planned = new Map(hosts.map((host) => [listedAs(host), host]))
  await visitInOrder(setup, [...planned.keys()], async (listed, mayPostpone) => {
    const host = planned.get(listed)!
    const state = states.get(host)!
    await setup.configure(host, remoteOf(host), state, state.configuration!.group === null)
    const restarts = state.isActive && state.needsRestart
    const outcome = restarts && (await restartPeer(setup, listed, state, { reason: 'new settings', mayPostpone }))
    if (outcome === 'postponed') return false
    await setup.record(host)
    if (outcome === false) return true
    restarted.push(host)
    // The servers of a host that was down may need the hosts after it to form a quorum.
    await setup.awaitPeer(host, !isForced && outcome !== 'down')
    return true
  })
  for (const host of hosts.filter((one) => states.get(one)!.isActive)) {
    await awaitListeners(setup, host)
    const wanted = labels.get(host)
    if (wanted !== undefined) await awaitLabels(setup.steps, host, wanted, setup.options.for)
  }
  return restarted.map(({ name }) => name)
}

/** Waits until a peer has opened the listeners that `--set` names. @throws Refusal if it cannot open one of them. */
export async function awaitListeners(setup: HostSetup, host: FleetHost): Promise<void> {
  const wanted = listenersOf(setup.settings.given)
  if (wanted.length === 0) return
  const status = await setup.steps.pollStatus(host, setup.options.for, (one) => findUnopened(host.name, one, wanted))
  setup.notes.push(...judgeListeners(host.name, status, wanted))
}

/** A peer keeps the listener of a removed service closed, and reports nothing about it. */
export const isOfRemoved = (status: Status, listener: string): boolean =>
  findRemovedName(status, [pinnedOf(listener)!.class]) !== undefined

/** Returns an obstacle unless the peer that has sent the status reports all of these listeners. */
export function findUnopened(host: string, status: Status, wanted: readonly string[]): string | undefined {
  const { listeners, reportsAll } = status.peers.find(({ self }) => self)!
  // Earlier releases do not report their listeners.
  if (listeners === undefined || reportsAll !== true) return undefined
  const isReported = (text: string): boolean => {
    const { class: name, version } = pinnedOf(text)!
    return listeners.some(
      (one) => one.class === name && one.version === (version ?? one.version) && one.address === addressOf(text)
    )
  }
  return wanted.every((text) => isReported(text) || isOfRemoved(status, text))
    ? undefined
    : `${host} is still opening its listeners`
}

/**
 * Returns the notes about a peer's listeners.
 * @param status the peer's status, or the obstacle at the end of the wait for it
 * @throws Refusal if one of the listeners does not work
 */
export function judgeListeners(host: string, status: Status | string, wanted: readonly string[]): string[] {
  if (typeof status === 'string')
    throw new Refusal('HostFailed', status, { fix: advise('inspect', 'find the cause', upstart`explain ${host}`) })
  const closed = wanted
    .filter((text) => isOfRemoved(status, text))
    .map((text) => `${host}: the listener ${text} stays closed, because its service has been removed`)
  const faulty = (status.problems ?? [])
    .filter(({ value }) => wanted.includes(value))
    .map(({ value, grade, cause, fix }) => {
      if (grade === 'bad') throw new Refusal('HostFailed', `${host}: the listener ${value}: ${cause}`, { fix })
      return `${host}: the listener ${value}: ${cause}`
    })
  return [...closed, ...faulty]
}
