/**
 * Implements `host replace` (SPEC C67), which moves a peer to another host, or restores it on a host that has lost its disk.
 * The peer keeps its ID, so no roster has to change.
 *
 * The peer on the old host is stopped before the backup is taken, so a planned move loses no acknowledged write. The key is
 * removed from the old host before the peer starts on the new host, so the two hosts never serve at the same time. If a step
 * fails before the key is removed, the old peer is started again. After that, the only way is forward.
 */

import { spawn } from 'node:child_process'
import { isIP } from 'node:net'
import { Refusal, toRefusal, UsageRefusal } from '../../../src/errors.ts'
import { advise, formatCommand, option, step, upstart } from '../../../src/remedy.ts'
import { listWritable } from '../../../src/upgrade/application/volumes.ts'
import { isManagedSecrets } from '../../../src/upgrade/managed-secrets.ts'
import { placeOf } from '../../peer/config/http-address.ts'
import { type Configuration, FIELDS } from '../../peer/config/settings.ts'
import { addressOf } from '../../peer/daemon/reports/listener-use.ts'
import { readAbout } from '../../platform/backups/contents.ts'
import { copySecrets, probe } from '../../platform/hosts/host-probes.ts'
import { withDefaults } from '../../platform/hosts/host-settings.ts'
import { type HostState, RemoteHost } from '../../platform/hosts/remote-host.ts'
import { awaitProgram, type Source, toSource } from '../../platform/hosts/ssh/ssh.ts'
import type { Invocation } from '../command.ts'
import { type Answer, withNotes } from '../command-output.ts'
import { type FleetHost, peerOfHost } from '../context/context-file.ts'
import { readTrust } from '../options.ts'
import { listLacks, planSecrets } from './host-comparison.ts'
import { planLabels } from './host-labels.ts'
import { awaitListeners } from './host-listeners.ts'
import { type HostOptions, HostSetup, isElsewhere, remoteOf, type SshHost } from './host-setup.ts'
import { disablePeer, restartPeer } from './host-turns.ts'
import { noteMissingSecrets } from './missing-secrets.ts'
import { readServiceNeeds, type ServiceNeeds } from './service-needs.ts'

export interface ReplaceOptions extends HostOptions {
  backup?: string
  acceptDamagedCode?: boolean
  hostCheck?: boolean
}

/** The tar flags that preserve the extended attributes, ACLs and sparse files in a backup. */
const TAR_FLAGS = ['--xattrs', '--xattrs-include=*', '--acls', '--sparse']

export async function replaceHost(
  invocation: Invocation,
  name: string,
  destination: string,
  options: ReplaceOptions
): Promise<Answer> {
  const setup = await HostSetup.create(invocation, options)
  const { context, notes } = setup
  const named = setup.findHost(name)
  const id = peerOfHost(named)
  // After an interruption the context file may already list the peer on its new host.
  const old = context.hosts.find((host) => peerOfHost(host) === id)
  if (old === undefined || (named.removed === true && old.ssh !== destination))
    throw new Refusal(
      'Usage',
      `${named.name} was ${old === undefined ? 'removed from the fleet' : `replaced by ${old.name}`}`,
      {
        fix: advise('repair', 'add a new host', upstart`host add ${destination}`)
      }
    )
  const remote = new RemoteHost(destination)
  const isSameHost = old.ssh === destination
  if (setup.settings.has('group') && setup.settings.given.group !== old.group)
    throw new Refusal('Usage', `${old.name} keeps its group ${old.group} when it moves`, { fix: 'omit --set group' })
  const newName = isSameHost ? (setup.settings.given.name ?? old.name) : setup.nameFor(remote)
  if (context.hosts.some((host) => host !== old && (host.name === newName || host.ssh === destination)))
    throw new Refusal('Usage', `${destination} is already a host in the fleet`, {
      fix: 'choose a host that has no peer'
    })
  setup.steps.say(`> examining ${destination}`)
  const state = await setup.inspect(remote)
  if (state.hasStore && state.peer !== id)
    throw new Refusal('Usage', `${destination} already holds another peer's data`, {
      fix: `stop that peer, and move ${state.configuration!.data} aside on that host`
    })

  await setup.volumes.check({ name: newName, remote })

  // If the peer may already have served on the new host, the data there is the newest and must not be overwritten by a restore.
  const hasMoved = state.hasStore && (isSameHost || state.isEnabled || state.isActive)
  // A host that was replaced while it was unreachable still has the peer's key, but its data is out of date.
  if (hasMoved && !isSameHost && (await isElsewhere(old, state)))
    throw new Refusal('Usage', `${destination} has another copy of the peer ${old.name}`, {
      fix: `stop the peer on ${destination}, and move ${state.configuration!.data} aside on that host`
    })
  if (!hasMoved) {
    await transfer(setup, old, { name: newName, remote, state }, options)
  } else if (options.backup !== undefined && !state.isActive && state.isEnabled)
    setup.steps.say(
      `note: ${destination} already has the data of the peer, so the backup was not used; to use it, first move ${state.configuration!.data} aside on that host`
    )
  const host = await startMoved(setup, old, { name: newName, remote, state }, hasMoved).catch(
    explain(
      `the data of the peer is on ${destination}${isSameHost ? '' : `, and the peer will not run on ${old.ssh} again`}`
    )
  )
  await setup.startBackups(host)
  await setup.updateBootstrap([host])
  const text = `the peer from ${named.name} now runs on ${destination} as ${host.name}`
  return withNotes({ json: { host, peer: id, notes }, text }, notes)
}

/** Returns a handler for a promise's `catch` that adds the state of the hosts to a refusal. */
const explain =
  (state: string) =>
  (error: unknown): never => {
    const { code, problem, fix } = toRefusal(error)
    throw new Refusal(code, `${problem}; ${state}`, { fix, cause: error })
  }

/** Configures and starts the peer on the host that now has its data. @param isCurrent Whether `target.state` is up to date. */
async function startMoved(setup: HostSetup, old: FleetHost, target: SshHost, isCurrent: boolean): Promise<FleetHost> {
  const { name, remote } = target
  const { destination } = remote.ssh
  const isSameHost = old.ssh === destination
  const state = isCurrent ? target.state : await setup.inspect(remote)
  const address = `${await setup.addressFor(remote, state, isSameHost ? old.address : undefined)}/p2p/${peerOfHost(old)}`
  const host = { name, address, group: old.group, ssh: destination }
  await setup.provideRoot(remote, state)
  checkSettings(setup, name, state.configuration!, isSameHost)
  const lacksSecrets = (await warnOfMissingFiles(setup, target, state.configuration!)).some(isManagedSecrets)
  if (address !== old.address) setup.formerAddresses.add(old.address)
  await setup.context.saveHosts({ ...old, removed: true }, host)
  await setup.configure(host, remote, state, !state.isEnabled)
  await checkTicket(setup, host, state, 'the data is restored, but the backup')
  if (state.isActive && state.needsRestart) await restartPeer(setup, host, state, { reason: 'host replace' })
  else {
    setup.say(host, 'starting the peer')
    await remote.start()
  }
  // A service cannot start before its secrets arrive, and the operator sends them after this command.
  const mustServe = setup.options.force !== true && !lacksSecrets
  setup.checkSandbox(host, state, await setup.awaitPeer(host, mustServe))
  if (lacksSecrets) await noteMissingSecrets(setup, [host])
  await awaitListeners(setup, host)
  return host
}

/** Transfers the peer's data to the new host, and ensures that the peer never serves on the old host again. */
async function transfer(setup: HostSetup, old: FleetHost, target: SshHost, options: ReplaceOptions): Promise<void> {
  const { backup } = options
  const source = remoteOf(old)
  const { destination } = target.remote.ssh
  const found = old.ssh === destination ? undefined : await source.inspect().catch(toRefusal)
  const state = found instanceof Refusal ? undefined : found
  if (state !== undefined && state.bootId === target.state.bootId)
    throw new Refusal('Usage', `${old.ssh} and ${destination} are the same host`, {
      fix: `use ${old.ssh} as the destination`
    })
  // An earlier, interrupted attempt has already restored the data and retired the old key.
  if (state?.hasStore === true && state.peer === undefined && target.state.hasStore && !state.isActive) return
  if (state?.peer !== peerOfHost(old) || !state.hasStore) {
    setup.settings.changesFor(target.name, undefined)
    await checkLost(setup, old, backup, found)
    await setup.install(target)
    await restore(setup, old, target, options)
    if (found instanceof Refusal)
      setup.notes.push(`${old.ssh} could not be reached; make sure that its peer never starts again`)
    return
  }
  if (backup !== undefined && state.isActive)
    throw new Refusal('Usage', `${old.name} is running, so it has newer data than ${backup}`, {
      fix: 'omit --backup to move its current data, or stop the peer first'
    })
  // Everything that can be checked or copied in advance is done while the old peer still serves.
  checkSettings(setup, target.name, state.configuration!, false)
  await planLabels(setup, old.name, state)
  if (state.isActive) await checkTicket(setup, old, state, `nothing was stopped, because ${old.name}`)
  await setup.install(target)
  await prepareHost(setup, old, { name: old.name, remote: source, state }, target, options)
  // Backups from earlier releases contain neither the ticket nor the configuration, so both are copied separately.
  const ticket = await setup.findTicket(state)
  await target.remote.writeConfiguration(await source.readConfiguration(), false)
  if (ticket !== undefined) await target.remote.writeFile(state.ticketFile, ticket.text)

  const { data } = state.configuration!
  try {
    await disablePeer(setup, old, state, `host replace, to ${target.name}`)
    if (backup === undefined) {
      setup.say(old, 'making a final backup')
      await source.backUp(data)
    }
    await restore(setup, old, target, options)
  } catch (error) {
    if (error instanceof Refusal && error.code === 'StillNeeded') throw error
    explain(`${await resume(setup, old, state)}, and no peer runs on ${destination}`)(error)
  }
  // If this step fails, the key may or may not have been renamed, so the old peer must not be started again.
  await source
    .retireKey(data)
    .catch(explain(`the data has been restored on ${destination}, but the peer has not been started there`))
}

const MOVE_ANYWAY = option('force', 'to move the peer anyway', step('pass --no-host-check'))

/** A peer that is down already may have been the only one that knew its services, so that is no reason to refuse its move. */
async function findNeeds(setup: HostSetup, old: FleetHost, isRequired: boolean): Promise<ServiceNeeds[]> {
  const id = peerOfHost(old)
  const needs = await readServiceNeeds(setup.steps, id, [old.address, ...setup.addressesWithout(id)]).catch(toRefusal)
  if (Array.isArray(needs)) return needs
  const doubt = `it is not known what the services of ${old.name} need${needs ? `: ${needs.problem}` : ''}`
  if (isRequired)
    throw new Refusal('HostNotPrepared', `nothing was stopped, because ${doubt}`, {
      fix: [...advise('inspect', 'find the cause', upstart`status`), MOVE_ANYWAY]
    })
  setup.steps.say(`warning: ${doubt}`)
  return []
}

/** Gives the new host the secrets, which no backup contains. @throws Refusal HostNotPrepared if it lacks anything else */
async function prepareHost(
  setup: HostSetup,
  old: FleetHost,
  from: SshHost,
  to: SshHost,
  { backup, hostCheck: isChecked = true }: ReplaceOptions
): Promise<void> {
  setup.say(to, `comparing it with ${from.name}`)
  const present = from.state.configuration!
  const settings = { ...present, ...withDefaults(setup.settings.changesFor(to.name, present)) }
  const services = await findNeeds(setup, old, isChecked && from.state.isActive)
  const move = { from, to, settings, services, hasBackup: backup !== undefined }
  const secrets = await planSecrets(move)
  const lacks = await listLacks(move, secrets)
  if (isChecked && lacks.length > 0)
    throw new Refusal(
      'HostNotPrepared',
      `nothing was stopped, because the peer cannot move to ${to.name}: ${lacks.join('; ')}`,
      {
        fix: [option('repair', null, step('correct that, and run this command again')), MOVE_ANYWAY]
      }
    )
  for (const lack of lacks) setup.steps.say(`warning: ${lack}`)
  for (const file of secrets.copied) {
    setup.say(to, `copying ${file}`)
    await copySecrets(from.remote.ssh, to.remote.ssh, file)
  }
}

/**
 * After the loss of a host, there was nothing to compare with. This is said at once, because the services may wait for the files.
 * @returns the missing files
 */
async function warnOfMissingFiles(
  setup: HostSetup,
  { name, remote }: SshHost,
  { allow }: Configuration
): Promise<string[]> {
  for (const directory of listWritable(allow))
    setup.steps.say(`note: the volume ${directory} is not copied, so ${name} must have the same files there`)
  const paths = allow.filter((one) => one.startsWith('/'))
  const found = await probe(
    remote.ssh,
    paths.map((path) => ['readable', path])
  )
  const missing = paths.filter((_, at) => found[at] === undefined)
  if (missing.length === 0) return []
  const text = `a backup does not contain ${missing.join(', ')}; copy what your services need to ${name}, and send an application's secrets with "upstart secrets"`
  setup.steps.say(`warning: ${text}`)
  setup.notes.push(text)
  return missing
}

/** Restores a backup on the new host. Without `backup`, that is the final backup of the old host. */
async function restore(setup: HostSetup, old: FleetHost, target: SshHost, options: ReplaceOptions): Promise<void> {
  const { backup, acceptDamagedCode } = options
  const id = peerOfHost(old)
  setup.say(target, `restoring ${backup ?? 'that backup'}`)
  const source = backup === undefined ? remoteOf(old).sendBackup() : openBackup(backup)
  const { peer, configuration } = await target.remote.receiveBackup(source)
  if (peer !== id)
    throw new UsageRefusal('WrongBackup', `${backup} is a backup of peer ${peer}, not of ${old.name}`, {
      fix: `use a backup of peer ${id}`
    })
  // If the host has merely lost its disk, systemd is still trying to start the peer there.
  if (target.state.isEnabled) await target.remote.disable()
  const report = await target.remote.restore(configuration.data, backup === undefined, acceptDamagedCode)
  // The report describes lost writes, and none are lost after a final backup.
  if (backup !== undefined) setup.steps.say(report.replaceAll(/^/gm, '  '))
}

/**
 * Starts the old peer again after a failed transfer. That is safe, because the peer has not started on the new host, and the next
 * attempt overwrites whatever was restored there.
 * @param before The state of the old host before this command stopped the peer.
 * @returns A description of the state of the old host.
 */
async function resume(setup: HostSetup, old: FleetHost, before: HostState): Promise<string> {
  const byHand = `its data is intact, and you can start it with "${formatCommand(upstart`host add ${old.ssh!}`)}"`
  if (!before.isActive) return `the peer on ${old.name} is stopped, as it was before; ${byHand}`
  setup.say(old, 'starting the peer again')
  const refusal = await remoteOf(old).enable().catch(toRefusal)
  return refusal === undefined
    ? `the peer runs on ${old.name} again`
    : `the peer on ${old.name} could not be started again (${refusal.problem}); ${byHand}`
}

/** @throws Refusal unless a backup was given and neither this machine nor the fleet can reach the old peer. */
async function checkLost(
  setup: HostSetup,
  old: FleetHost,
  backup: string | undefined,
  found: HostState | Refusal | undefined
) {
  const id = peerOfHost(old)
  if (backup === undefined)
    throw new Refusal(
      'Unreachable',
      found instanceof Refusal ? found.problem : `${old.ssh} no longer has the data of ${old.name}`,
      {
        fix: 'if that data is lost, restore its newest backup with --backup DIR'
      }
    )
  const isResponding = await setup.isResponding(old)
  const fleet = await setup.steps.statusAt(setup.addressesWithout(id))
  const isConnected = !(fleet instanceof Refusal) && fleet.peers.some(({ peer, connected }) => peer === id && connected)
  if (isResponding || isConnected)
    throw new Refusal('Locked', `the peer on ${old.name} is still running, and cannot be stopped over ssh`, {
      fix: 'stop it first; if it has just stopped, run this command again in a minute'
    })
}

/** Streams a backup as a tar archive. @param backup A directory on this machine, or `DESTINATION:DIRECTORY` on another host. */
function openBackup(backup: string): Source {
  const [, destination, path] = /^([^/]+):(\/.*)$/.exec(backup) ?? []
  if (destination !== undefined) return new RemoteHost(destination).sendBackup(path)
  readAbout(backup)
  const child = spawn('tar', [...(process.platform === 'linux' ? TAR_FLAGS : []), '-c', '-C', backup, '.'])
  child.stdin.end()
  return toSource(
    child,
    awaitProgram(child, (_, message) => new Refusal('Usage', `${backup} cannot be read: ${message}`))
  )
}

/** Whether an IP address identifies one particular host, unlike a wildcard or a loopback address. */
const isSpecific = (ip: string): boolean => isIP(ip) !== 0 && !/^(0\.0\.0\.0|127\..*|::1?)$/.test(ip)

function hostOf(address: string): string {
  const place = placeOf(address)
  return place != null && 'host' in place ? place.host : ''
}

/** @throws Refusal if the configuration has addresses of the old host that the options do not replace. */
function checkSettings(setup: HostSetup, name: string, present: Configuration, isSameHost: boolean): void {
  setup.settings.changesFor(name, present)
  if (isSameHost) return
  const { announce, listen, http, gateway, proxy, portsAddresses = [] } = present
  if (announce.length > 0 && setup.options.address === undefined && !setup.settings.has('announce'))
    throw new Refusal(
      'Usage',
      `the old host announced ${announce.join(', ')}, but that address may not reach ${name}`,
      {
        fix: 'run this command again with --address'
      }
    )
  const bound = {
    listen: listen?.filter((one) => !one.startsWith('/ip') || isSpecific(one.split('/')[2]!)) ?? [],
    http: [http].filter((one) => isSpecific(hostOf(one))),
    gateway: gateway.filter((one) => isSpecific(hostOf(addressOf(one)))),
    proxy: proxy.filter((one) => isSpecific(hostOf(addressOf(one)))),
    portsAddresses: portsAddresses.filter(isSpecific)
  }
  for (const { name: setting, flag } of FIELDS) {
    const values = bound[setting as keyof typeof bound] ?? []
    if (values.length > 0 && !setup.settings.has(setting))
      throw new Refusal('Usage', `the old host listened on ${values.join(', ')}`, {
        fix: `run this command again with --set ${flag}=…, using 0.0.0.0 or the address of the new host`
      })
  }
}

/** @param subject the beginning of the message */
async function checkTicket(setup: HostSetup, host: FleetHost, state: HostState, subject: string): Promise<void> {
  const ticket = await setup.findTicket(state)
  if ((ticket !== undefined && ticket.expires > Date.now()) || !(await readTrust(setup.options.root)).isPrivate) return
  throw new Refusal('NotAdmitted', `${subject} has no valid ticket`, {
    fix:
      ticket === undefined
        ? advise('repair', 'admit the peer again', upstart`host add ${host.ssh!}`)
        : [option('repair', null, step('renew the ticket', upstart`renew`), step('run this command again'))]
  })
}
