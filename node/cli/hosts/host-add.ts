/** `host add`: installs, admits and starts peers over ssh, and adds them to the roster of their group. */

import { Refusal, toRefusal } from '../../../src/errors.ts'
import { formatSome } from '../../../src/format.ts'
import { option, step, upstart } from '../../../src/remedy.ts'
import {
  inspectManaged,
  type ManageOptions,
  parseManaged,
  planGrant,
  writeGrants
} from '../../platform/hosts/managed-units.ts'
import { type HostState, RemoteHost } from '../../platform/hosts/remote-host.ts'
import type { Grant } from '../../platform/servers/root-agent/grants.ts'
import type { Invocation } from '../command.ts'
import { type Answer, EXIT_CODES, withNotes } from '../command-output.ts'
import { type FleetHost, peerOfHost } from '../context/context-file.ts'
import { changeMembers } from '../members/roster-change.ts'
import { HostAdmission } from './host-admission.ts'
import { assignGroups } from './host-groups.ts'
import { awaitListeners, checkListeners } from './host-listeners.ts'
import { applySettings } from './host-set.ts'
import { type HostOptions, HostSetup, isElsewhere, remoteOf, type SshHost } from './host-setup.ts'
import { onAllHosts } from './host-turns.ts'
import { noteMissingSecrets } from './missing-secrets.ts'

export interface AddOptions extends HostOptions, ManageOptions {
  group?: string
}

interface Candidate extends SshHost {
  group: string
  /** The host's entry in the context file, if it was added before. */
  listed: FleetHost | undefined
}

const CHANGE_SETTING = option('repair', 'to change a setting', step('run', upstart`host set FLAG=VALUE`))

export async function addHosts(
  invocation: Invocation,
  destinations: readonly string[],
  options: AddOptions
): Promise<Answer> {
  const setup = await HostSetup.create(invocation, options)
  const { context, steps, settings } = setup
  if (context.isPractice) {
    const peers = context.hosts.map(({ name }) => name).join(', ')
    throw new Refusal('Usage', `${context.name} is a practice fleet, whose peers are ${peers}`, {
      fix: [
        option('repair', 'for real hosts', step('create a fleet without --local in another directory')),
        CHANGE_SETTING
      ]
    })
  }
  if (destinations.length === 0)
    throw new Refusal('Usage', 'no host was specified', {
      fix: [
        option('repair', 'to add a host', step('pass its ssh destination', upstart`host add USER@HOST`)),
        CHANGE_SETTING
      ]
    })
  const units = parseManaged(options)
  if (context.hosts.some(({ ssh }) => ssh === undefined))
    throw new Refusal('Usage', `${context.name} is a practice fleet, so other hosts cannot reach its peers`, {
      fix: 'create a fleet without --local in another directory'
    })
  if (destinations.length > 1 && (options.address !== undefined || settings.has('name')))
    throw new Refusal('Usage', '--address and --set name=… apply to a single host', { fix: 'add the hosts one by one' })
  const group = options.group ?? settings.given.group ?? undefined
  if (settings.has('group') && (group === undefined || group !== settings.given.group))
    throw new Refusal('Usage', 'each host belongs to exactly one group', { fix: 'pass only --group NAME' })
  steps.signingFor('operator')
  // All hosts are examined before any is changed, so that a typo in the last destination leaves the first host untouched.
  // They are examined one by one, because ssh may ask the user about each host's key.
  const examined: Examined[] = []
  for (const destination of new Set(destinations))
    examined.push(await examine(setup, new RemoteHost(destination), group))
  const others = context.hosts.filter((host) => examined.every(({ listed }) => listed !== host))
  const candidates = assignGroups(context.name, examined, others)
  const overflowing = candidates.filter((one, at) => examined[at]!.group === undefined && one.group !== context.name)
  for (const [further, members] of Map.groupBy(overflowing, (one) => one.group))
    setup.notes.push(
      `the group ${context.name} is full, so the group ${further} takes ${formatSome(members.map(({ name }) => name))}; members of different groups do not wait for each other`
    )
  const twice = candidates.find(({ name }, index) => candidates.findIndex((other) => other.name === name) !== index)
  if (twice !== undefined)
    throw new Refusal('Usage', `two of the hosts would be called ${twice.name}`, { fix: 'list each host only once' })
  const grants = new Map<Candidate, Map<string, Grant>>()
  for (const candidate of candidates) grants.set(candidate, await planGrants(candidate, units, options))
  await checkListeners(setup)

  await onAllHosts(candidates, (candidate) => install(setup, candidate))
  const admission = new HostAdmission(setup)
  const states = new Map<FleetHost, HostState>()
  for (const candidate of candidates) states.set(await prepare(setup, admission, candidate), candidate.state)
  for (const [candidate, granted] of grants) await grantUnits(setup, candidate, granted)
  const hosts = [...states.keys()]
  // The IDs of all new peers are known now, so each peer can list the others as its bootstrap peers. Nothing waits for a new peer
  // yet, because its servers may be unable to form a quorum until the remaining hosts are up.
  const stopped = [...states].filter(([, { isActive }]) => !isActive)
  await onAllHosts(stopped, ([host, state]) => start(setup, host, state))
  const restarted = await applySettings(setup, new Map([...states].filter(([, { isActive }]) => isActive)))
  for (const [host, state] of states) {
    if (state.isActive && !state.isEnabled) await remoteOf(host).start()
    setup.checkSandbox(host, state, await setup.awaitPeer(host, false))
    if (!state.isActive) await awaitListeners(setup, host)
  }
  const waiting: FleetHost[] = []
  for (const members of Map.groupBy(hosts, ({ group }) => group).values())
    waiting.push(...(await extendRoster(setup, members)))
  for (const host of hosts) await setup.startBackups(host)
  if (setup.formerAddresses.size > 0) await setup.updateBootstrap([])
  await noteMissingSecrets(setup, hosts)

  const names = (some: readonly FleetHost[]): string => some.map(({ name }) => name).join(', ')
  const json = { hosts, waiting: waiting.map(({ name }) => name), restarted, notes: setup.notes }
  const done = `fleet ${context.name}: peers run on ${names(hosts)}, with nightly backups`
  if (waiting.length === 0) return withNotes({ json, text: done }, setup.notes)
  const next = `the roster does not list ${names(waiting)} yet`
  return withNotes({ json, text: `${done}\n${next}`, code: EXIT_CODES['waits for you'] }, setup.notes)
}

/** A new host has no group yet, unless the operator has named one. */
type Examined = Omit<Candidate, 'group'> & { group: string | undefined }

async function examine(setup: HostSetup, remote: RemoteHost, wantedGroup: string | undefined): Promise<Examined> {
  const { destination } = remote.ssh
  setup.steps.say(`> examining ${destination}`)
  const state = await setup.inspect(remote)
  const { peer, hasStore, configuration } = state
  const { hosts } = setup.context
  if (hasStore && peer === undefined)
    throw new Refusal(
      'Usage',
      `${destination} has a peer's data but not its key, as is the case after "upstart host replace"`,
      {
        fix: `move ${configuration!.data} aside on that host, and run this command again`
      }
    )
  const listed = hosts.find((host) => peerOfHost(host) === peer)
  if (listed !== undefined && listed.ssh !== destination && (await isElsewhere(listed, state)))
    throw new Refusal('Usage', `${destination} has a copy of the peer ${listed.name}`, {
      fix: `move ${configuration!.data} aside on that host`
    })
  const name =
    setup.settings.given.name ?? listed?.name ?? (hasStore ? configuration!.name : null) ?? setup.nameFor(remote)
  const other = hosts.find((host) => host !== listed && (host.name === name || host.ssh === destination))
  if (other !== undefined)
    throw new Refusal(
      'Usage',
      `the fleet already has a host named ${other.name}, but its peer is not on ${destination}`,
      {
        fix: [
          option('repair', 'if its disk is not mounted', step('mount it')),
          option(
            'repair',
            'if you have a backup',
            step('restore that peer', upstart`host replace ${other.name} ${destination} --backup DIR`)
          ),
          option(
            'remove-peer',
            'if that peer is gone for good',
            step('remove it', upstart`host remove ${other.name} --failed`)
          ),
          option('repair', 'if this is another host', step('choose another name with --set name=NAME'))
        ]
      }
    )
  setup.settings.changesFor(name, hasStore ? configuration : undefined)
  await setup.volumes.check({ name, remote })
  const present = hasStore ? configuration!.group : null
  if (present !== null && wantedGroup !== undefined && present !== wantedGroup)
    throw new Refusal('Usage', `${name} is a member of the group ${present}, and would lose its membership`, {
      fix: `pass --group ${present}`
    })
  return { remote, state, name, group: present ?? wantedGroup ?? listed?.group, listed }
}

async function planGrants({ remote, name }: Candidate, units: readonly string[], options: ManageOptions) {
  const grants = new Map<string, Grant>()
  for (const unit of units)
    grants.set(unit, planGrant(unit, name, await inspectManaged(remote, unit, name, options), options))
  return grants
}

/** Lets the peer manage units. This restarts neither the peer nor a unit. */
async function grantUnits(setup: HostSetup, candidate: Candidate, grants: ReadonlyMap<string, Grant>): Promise<void> {
  if (grants.size > 0) await writeGrants(candidate.remote, candidate.name, grants)
  for (const [unit, { packages, hookUser = "the unit's user" }] of grants)
    setup.say(
      candidate,
      `the peer may manage ${unit}, install ${packages.join(', ') || 'no packages'}, and run hooks as ${hookUser}`
    )
}

/** Gives a host upstart-peer, the fleet's root and a key. */
async function install(setup: HostSetup, candidate: Candidate): Promise<void> {
  const { remote } = candidate
  // If the peer has run before, its release is left unchanged, because changing it requires the precautions that `host update`
  // takes.
  const isInstalled = candidate.state.hasStore ? false : await setup.install(candidate)
  if (isInstalled) candidate.state = await setup.inspect(remote)
  const { state } = candidate
  await setup.provideRoot(remote, state)
  state.peer ??= await remote.createKey(state.ticketFile)
}

/** Issues the ticket of a host, and records the host in the context file. */
async function prepare(setup: HostSetup, admission: HostAdmission, candidate: Candidate): Promise<FleetHost> {
  const { remote, state, name, group, listed } = candidate
  const known = listed?.ssh === remote.ssh.destination && state.hasStore ? listed.address : undefined
  const address = `${await setup.addressFor(remote, state, known)}/p2p/${state.peer}`
  const host = { name, address, group, ssh: remote.ssh.destination }
  const wasRemoved = listed === undefined && setup.context.removedHosts.some((one) => peerOfHost(one) === state.peer)
  await admission.admit({ remote, state, name, isListed: listed !== undefined, wasRemoved })
  if (wasRemoved && state.hasStore) {
    setup.say(host, 'returning the removed peer to the fleet')
    const refusal = await remote.returnToFleet(state.configuration!.data)
    if (refusal !== undefined) setup.steps.say(`  ${refusal}`)
  }
  // A running peer keeps its present address in the context file until it has restarted with the new one.
  await setup.record(known !== undefined && state.isActive ? { ...host, address: known } : host)
  return host
}

async function start(setup: HostSetup, host: FleetHost, state: HostState): Promise<void> {
  const remote = remoteOf(host)
  await setup.configure(host, remote, state, !state.hasStore || state.configuration!.group === null)
  setup.say(host, 'starting the peer')
  await remote.start()
}

/**
 * Adds the hosts to the roster of their group.
 * @returns The hosts that have to wait for a later roster.
 */
async function extendRoster(setup: HostSetup, hosts: readonly FleetHost[]): Promise<FleetHost[]> {
  const { steps, context } = setup
  const { group } = hosts[0]!
  // A new peer may not have received the newest roster yet, so the older hosts are asked first.
  const peer = [
    ...new Set([
      ...setup.addressesWithout().filter((one) => !hosts.some(({ address }) => address === one)),
      ...context.addresses
    ])
  ]
  const status = await steps.connected(peer, (connection) => connection.status())
  const { members, excluded = [] } = status.rosters.find((roster) => roster.group === group) ?? {}
  const staying = members?.filter((member) => !excluded.includes(member))
  const added = hosts.filter((host) => staying?.includes(peerOfHost(host)) !== true)
  if (added.length === 0) return []
  const earlier =
    staying ?? status.peers.filter((one) => one.group === group && !one.left && !one.gone).map((one) => one.peer)
  const ids = [...new Set([...earlier, ...added.map(peerOfHost)])].sort()
  steps.say(`> signing the roster of group ${group}`)
  const forced = upstart`roster --group ${group} --members ${ids.join(',')} --force`
  const change = {
    group,
    members: ids,
    forced,
    limitMs: setup.options.for,
    report: (text: string) => steps.report(text)
  }
  const changed = await changeMembers(steps.connect, steps.statementFor('operator', peer), change).catch(toRefusal)
  if (changed instanceof Refusal) {
    if (changed.code !== 'StillNeeded') throw changed
    // The new peers run already, so they still need their backups.
    setup.notes.push(changed.message)
    return added
  }
  const { answers, listed, unfinished, caution } = changed
  for (const { text } of answers) steps.say(`  ${text.split('\n')[0]}`)
  setup.notes.push(...[unfinished ?? caution ?? []].flat())
  return added.filter((host) => !listed.includes(peerOfHost(host)))
}
