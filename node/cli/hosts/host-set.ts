/** `host set`: changes the settings of peers that are in the fleet. */

import { Refusal } from '../../../src/errors.ts'
import { advise, step, upstart } from '../../../src/remedy.ts'
import { pinnedOf } from '../../peer/config/http-address.ts'
import { addressOf } from '../../peer/daemon/reports/listener-use.ts'
import type { HostState } from '../../platform/hosts/remote-host.ts'
import type { Invocation } from '../command.ts'
import { type Answer, withNotes } from '../command-output.ts'
import { type FleetHost, peerOfHost } from '../context/context-file.ts'
import { describeSomeListeners, locateListener } from '../fleet/service-urls.ts'
import { setOnPracticePeers } from '../practice/practice-set.ts'
import { awaitLabels, planLabels } from './host-labels.ts'
import { awaitListeners, checkListeners } from './host-listeners.ts'
import { type HostOptions, HostSetup, remoteOf } from './host-setup.ts'
import { restartPeer, visitInOrder } from './host-turns.ts'

/** @param words the names of hosts and the settings. Only a setting can contain "=". */
export async function setHosts(
  invocation: Invocation,
  words: readonly string[],
  options: HostOptions
): Promise<Answer> {
  const set = words.filter((word) => word.includes('='))
  const names = words.filter((word) => !set.includes(word))
  if (set.length === 0)
    throw new Refusal('Usage', 'no setting was specified', {
      fix: 'write FLAG=VALUE, such as relay=false; "upstart-peer --help" lists the flags'
    })
  return await changeSettings(await HostSetup.create(invocation, { ...options, set }), names)
}

/** Checks the two settings that the context file also records. */
function checkNameAndGroup(setup: HostSetup, names: readonly string[]): void {
  const { settings, context } = setup
  if (settings.has('group'))
    throw new Refusal('Usage', 'a host keeps the group that it was added to', { fix: 'omit the setting group' })
  if (!settings.has('name')) return
  const { name } = settings.given
  if (names.length !== 1 || name == null)
    throw new Refusal('Usage', 'each host needs a name of its own', {
      fix: advise('repair', 'rename one host', upstart`host set HOST name=NAME`)
    })
  const renamed = setup.findHost(names[0]!)
  if ([...context.hosts, ...context.removedHosts].some((host) => host.name === name && host !== renamed))
    throw new Refusal('Usage', `the context file already lists a host named ${name}`, { fix: 'choose another name' })
}

/** @param names the hosts to change, or none for all hosts */
export async function changeSettings(setup: HostSetup, names: readonly string[]): Promise<Answer> {
  const { context, settings, notes } = setup
  await checkListeners(setup)
  if (context.isPractice) return await setOnPracticePeers(setup, names)
  checkNameAndGroup(setup, names)
  // All hosts are examined before any is changed.
  const examined = new Map<FleetHost, HostState>()
  for (const listed of setup.selectHosts(names)) examined.set(listed, await setup.inspectListed(listed))
  const configurations = new Map([...examined].map(([{ name }, { configuration }]) => [name, configuration]))
  settings.refuseOverlaps(configurations, (some, texts) => {
    const named = some.length === context.hosts.length ? names : some
    return step('run', upstart`host set ${named} ${texts}`)
  })
  const states = new Map<FleetHost, HostState>()
  for (const [listed, state] of examined) {
    await setup.volumes.check({ name: listed.name, remote: remoteOf(listed) })
    const address = `${await setup.addressFor(remoteOf(listed), state, listed.address)}/p2p/${peerOfHost(listed)}`
    states.set({ ...listed, name: settings.given.name ?? listed.name, address }, state)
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
  return withNotes({ json: { hosts, restarted, notes }, text: [text, ...urls].join('\n') }, notes)
}

/** The first `deploy` of a service without a listener advises this command, so the URL has to come from here. */
function describeNewUrls({ settings }: HostSetup, hosts: readonly FleetHost[]): string[] {
  const locate = (text: string) =>
    hosts.flatMap((host) => locateListener(host, text.split('=')[0]!, addressOf(text)) ?? [])
  const { proxy = [], adopt = [] } = settings.given
  return describeSomeListeners(proxy.filter((text) => !adopt.includes(pinnedOf(text)!.class)).flatMap(locate))
}

/**
 * Configures hosts one at a time, so that a setting with which a peer does not start reaches only one host. A running peer is
 * restarted if it cannot reload the changes.
 * @returns The names of the hosts whose peers were restarted.
 */
export async function applySettings(setup: HostSetup, states: ReadonlyMap<FleetHost, HostState>): Promise<string[]> {
  const labels = new Map<FleetHost, Record<string, string> | undefined>()
  for (const [host, state] of states) labels.set(host, await planLabels(setup, host.name, state))
  const isForced = setup.options.force === true
  const restarted: FleetHost[] = []
  const hosts = [...states.keys()]
  // The status of a peer is read at its present address until the peer has restarted.
  const listedAs = (host: FleetHost): FleetHost =>
    setup.context.hosts.find((one) => peerOfHost(one) === peerOfHost(host)) ?? host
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
