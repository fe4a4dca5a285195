/**
 * Defines the commands that are built from other commands (SPEC C61): `fleet`, `host`, `deploy` and `renew`. Each
 * implementation is loaded only when its command runs.
 */

import { type Command, InvalidArgumentError, Option } from 'commander'
import { Refusal } from '../../../src/errors.ts'
import type { Architecture } from '../../platform/hosts/host-archive.ts'
import type { SecretsOptions } from '../applications/secrets/secrets-plan.ts'
import { defineCommand, type Invocation } from '../command.ts'
import type { FleetContext } from '../context/context-file.ts'
import type { DeployOptions } from '../deploy/deploy-delivery.ts'
import { CONTEXT_FILE } from '../fleet-selection.ts'
import type { AddOptions } from '../hosts/host-add.ts'
import type { PatchOptions } from '../hosts/host-patch-checks.ts'
import type { RemoveOptions } from '../hosts/host-remove.ts'
import type { ReplaceOptions } from '../hosts/host-replace.ts'
import type { HostOptions } from '../hosts/host-setup.ts'
import type { UpdateOptions } from '../hosts/host-update.ts'
import {
  collect,
  milliseconds,
  outOption,
  rootOption,
  settleOption,
  waitOption,
  wholeNumber,
  withFleet,
  withSigning
} from '../options.ts'
import type { NewFleetOptions } from './fleet-new.ts'
import type { RenewOptions } from './renew.ts'

const LISTENERS = 'on a practice fleet, the `host`, `service` and `url` of each listener'

/** The number after `--local` is optional, so the parser also takes a fleet's name for it. */
function countOfPeers(text: string): number {
  if (Number.isNaN(Number(text)))
    throw new InvalidArgumentError(`write the name first: upstart fleet new ${text} --local.`)
  return wholeNumber(text)
}

export const fleetNewCommand = defineCommand<NewFleetOptions>({
  name: 'fleet new',
  summary: 'create a fleet in this directory',
  description: `create a private fleet in this directory: its keys, its root, your ticket, and the context file ${CONTEXT_FILE}`,
  examples: {
    'fleet new shop': 'create the keys, the root, your ticket and the context file',
    'fleet new shop --local 3': 'also start three peers on this machine for practice',
    'fleet new --local --set allow=network': 'start one practice peer, whose services may use the network'
  },
  answer: {
    name: '',
    fleet: '',
    path: 'the context file',
    peers: 'their addresses',
    notes: '',
    'listeners?': LISTENERS
  },
  options: (command) =>
    command
      .argument('[name]', 'name of the fleet, and of its first group (default with --local: practice)')
      .option('--local [n]', 'also start this many peers (default: 1) on this machine, for practice', countOfPeers)
      .option(
        '--set <flag=value>',
        'with --local: change a setting of the peers, as in "upstart host set" (repeatable)',
        collect
      )
      .option('-v, --verbose', 'also print each step'),
  run: async (options, [name], invocation) => (await import('./fleet-new.ts')).createFleet(invocation, name, options)
})

function requireContext({ context }: Invocation, action: 'started' | 'stopped'): FleetContext {
  if (context !== undefined) return context
  throw new Refusal('Usage', `no ${CONTEXT_FILE} describes the fleet, so nothing was ${action}`, {
    fix: 'unset UPSTART_ROOT, and run this command in the directory where you ran "upstart fleet new"'
  })
}

const withPracticePeers = (command: Command): Command =>
  command.argument('[host...]', 'names of practice peers (default: all)').addOption(rootOption().hideHelp())

export const fleetStopCommand = defineCommand({
  name: 'fleet stop',
  summary: 'stop a practice fleet, or some of its peers',
  description: 'stop the peers of a practice fleet, and keep their data',
  examples: { 'fleet stop': 'stop the peers and keep their data', 'fleet stop shop-3': 'switch one peer off' },
  answer: { name: '', stopped: 'names of the peers that were running' },
  options: withPracticePeers,
  run: async (_, names, invocation) => {
    const context = requireContext(invocation, 'stopped')
    if (names.length === 0) return await (await import('./fleet-new.ts')).stopPracticeFleet(context)
    return await (await import('../practice/practice-power.ts')).stopPeers(invocation, context, names)
  }
})

export const fleetStartCommand = defineCommand({
  name: 'fleet start',
  summary: 'start stopped practice peers again',
  description: 'start the stopped peers of a practice fleet again, with their data, settings and ports',
  examples: { 'fleet start shop-3': 'switch one peer on', 'fleet start': 'start all peers' },
  answer: { name: '', started: 'names of the peers that were not running' },
  options: withPracticePeers,
  run: async (_, names, invocation) =>
    (await import('../practice/practice-power.ts')).startPeers(invocation, requireContext(invocation, 'started'), names)
})

export const renewCommand = defineCommand<RenewOptions>({
  name: 'renew',
  summary: 'renew all tickets',
  description: 'sign new tickets for all current members and for you, and deliver them through the fleet',
  examples: {
    renew: 'renew the tickets of all members, and your own',
    'renew --operator ci.ticket': 'also renew the ticket of your CI pipeline',
    'renew --dry-run': 'only list the tickets that would be renewed'
  },
  answer: {
    expires: '',
    members: 'ids of the current members',
    renewed: 'for each ticket: `peer`, `name`, `number`, and `by` (how the ticket was delivered)',
    skipped: 'revoked and departed peers: `peer`, `name`, `reason`',
    failed: 'members that did not confirm: `peer`, `name`, `reason`',
    notes: ''
  },
  role: 'admission',
  options: (command) =>
    withSigning(withFleet(command))
      .option('--expires <time>', 'when the new tickets expire, as a duration or a time', '90d')
      .option('--operator <file>', 'also renew the operator ticket in this file (repeatable)', collect)
      .option(
        '--ssh <destination>',
        'also deliver tickets over ssh to this host, which need not be listed in the context file (repeatable)',
        collect
      )
      .option('--dry-run', 'only list the tickets that would be renewed'),
  run: async (options, _, invocation) => (await import('./renew.ts')).renew(invocation, options)
})

export const deployCommand = defineCommand<DeployOptions>({
  name: 'deploy',
  heartbeat: 'always',
  summary: 'release the next version of a service',
  description:
    'check, pack, sign and inject the next version of a service, and wait for the outcome. The exit codes are the same as for "upstart wait". The command also exits with 5 if signatures are missing, and with 6 once only offline hosts of an application have yet to follow, unless their setting may-be-off allows that',
  examples: {
    deploy: 'release the application here, as its upstart-service.yaml describes it',
    'deploy --past old-api.ts': 'release a breaking change of that application, with an adapter for its old clients',
    'deploy --from staging/upstart-fleet.yaml': 'release the files that the staging fleet runs, without a build',
    'deploy shop': 'deploy the newest version in the directory shop',
    'deploy shop --dry-run': 'show what would change, and which members would restart',
    'deploy shop --undo-on-failure --for 2h':
      'roll the version back if it halts the roll-out, or fails its first requests'
  },
  answer: {
    outcome:
      'as for `upstart wait`, or `dry run`, `needs signatures`, `continues` if offline hosts will follow, `undone`, or `undoing` if the rollback is not complete',
    version: '',
    path: 'the upgrade file, or null if none is kept',
    reason: '',
    next: 'the commands of `remedy`, without their conditions',
    'unchanged?': 'true if the fleet already had the contents of the service file',
    'from?':
      'with --from, the `name` and the `fleet`, and the `version`, `commit` and signing `keys` of the release there',
    'following?': 'the `peer` and the `name` of each offline host that will follow',
    'remedy?': 'the advice in the text, as a list of options',
    'obstacles?': 'as for `upstart inject`',
    'listeners?': LISTENERS,
    'rehearsals?': 'for each peer and service, what was `compared`, the `findings`, and what was `skipped`',
    'services?':
      'with --dry-run, the plan for each `class`: its `kind`, `members` (with `peers`, `changes`, `restarts` and `triedHooks`), `order`, `rehearsal`, `rollback`, `noRollbackOn`, and what is `unknown`',
    'forecast?': 'with --dry-run, the [`Forecast`](api.md#status) for the fleet as it is now',
    'warnings?': 'the hooks that failed their trial on the connected peer without halting the roll-out',
    'rollback?': 'the result of `upstart wait` for the rollback'
  },
  role: 'release',
  options: (command) =>
    withSigning(withFleet(command))
      .argument(
        '[directory]',
        'directory with a service file, or of the version to deploy; for a service directory, the newest version is deployed (default: the current directory, the nearest service file, or the service below it with the highest version)'
      )
      .option('--service <name>', 'deploy the directory whose newest version has this service')
      .option('--no-strict', 'deploy even if callers can notice a change that upgrade.ts does not list under "changes"')
      .addOption(
        new Option('--effort <effort>', 'effort of the check: short, normal (the default) or long').env(
          'UPSTART_EFFORT'
        )
      )
      .option('--dry-run', 'only check the version and show what the peers would do; no signing key is needed')
      .option('--from <file>', 'with a service file: release the files that the fleet of this context file runs')
      .option(
        '--from-version <version>',
        'with --from: promote this version of that fleet, even if the checkout lacks its changes',
        wholeNumber
      )
      .option('--past <file>', 'with a service file: ship this adapter, which serves the clients of the previous API')
      .option(
        '--future <file>',
        'with --past or --old-api: ship this adapter, which serves the new API on hosts that run the old code'
      )
      .option(
        '--old-api',
        'after a breaking release has failed or was rolled back: this release has the API from before it'
      )
      .option(
        '--force',
        'with a service file: deploy a commit that lacks the changes of the running one, or that drops a failed "migrateOnce"'
      )
      .option('--no-host-check', "do not check the hosts' sandboxes, secrets, permissions and stray files")
      .option('--migrate-on <peer>', 'with "migrateOnce": the host that runs it (default: that of the previous run)')
      .option(
        '--migrate-without <peer>',
        'with "migrateOnce": do not wait for this host, which has failed to install the last good release (repeatable)',
        collect
      )
      .option(
        '--canary <peer>',
        'with a service file: the host that goes first (default: one that is already at risk, or any)'
      )
      .option('--accept-absent', 'with a service file: exit with 0 although offline hosts have yet to follow')
      .option('--no-undo', 'deploy the version without a rollback')
      .option('--undo-on-failure', 'roll the version back if it halts the roll-out, or fails its first requests')
      .option('-v, --verbose', 'also print each step, the complete report of the checks, and what each peer does')
      .addOption(waitOption('30m', 'maximum time to wait for the outcome'))
      .addOption(settleOption().hideHelp()),
  run: async (options, [directory], invocation) =>
    (await import('../deploy/deploy.ts')).deploy(invocation, directory, options)
})

export const secretsCommand = defineCommand<SecretsOptions>({
  name: 'secrets',
  summary: "send a service's secrets to its hosts",
  description:
    'send an environment file over ssh to the hosts of a service file, and restart the service where the file has changed, one host at a time. A host that gets worse returns to its previous file. Exit codes: 0 done, 1 failed, 5 a host was not updated or still fails, 6 time is over',
  examples: {
    'secrets production.env': 'send the file to all hosts that run the service, or will run it',
    'secrets --previous --host web-1': 'return to the file that this host had before'
  },
  answer: {
    outcome: '`done`, `failed`, `waits for you` or `time is over`',
    service: 'name of the service',
    file: 'the path on the hosts',
    hosts:
      '`name`, `reason`, and `outcome`: `unchanged`, `written`, `restarted`, `not updated`, `failed` or `not begun`. A judged host has a `verdict`: `passed`, `untested`, `failing`, `worse` or `unobserved`. One that has returned to its previous file has `restored`',
    warnings: 'the variables that are empty, or set twice',
    remedy: ''
  },
  role: 'operator',
  options: (command) =>
    withSigning(withFleet(command))
      .argument('[file]', 'file with lines like NAME=value, or - for stdin')
      .allowExcessArguments()
      .option(
        '--service <name>',
        'name of the service, or the path of its service file or directory (default: the nearest service file)'
      )
      .option('--host <name>', 'only this host, even if it does not run the service yet (repeatable)', collect)
      .option('--previous', "return to each host's previous file instead")
      .addOption(
        new Option('--format <format>', 'how to read the lines on which the two formats differ').choices([
          'dotenv',
          'systemd'
        ])
      )
      .option('--no-canary', 'keep the file and go on, even if more requests fail with it')
      .addOption(waitOption('30m', 'maximum time to wait for one host')),
  run: async (options, paths, invocation) =>
    (await import('../applications/secrets/secrets.ts')).sendSecrets(invocation, paths, options)
})

const withHosts = (command: Command, usualWait?: string): Command =>
  withFleet(command)
    .addOption(waitOption(usualWait, 'maximum time to wait for each peer'))
    .option('--force', "stop or restart a peer without waiting for its group's turn")
const archive = () => new Option('--archive <file>', 'install this prebuilt archive from "upstart host archive"')
const withPlacement = (command: Command): Command =>
  command
    .addOption(archive())
    .option(
      '--address <address>',
      'address at which peers and commands reach the host, such as /ip4/203.0.113.7/tcp/4001 (default: the host that ssh connects to)'
    )
    .option(
      '--set <flag=value>',
      'start the peer with this setting, written as in "upstart host set" (repeatable)',
      collect
    )

const withManagedUnits = (command: Command): Command =>
  command
    .option('--manage <unit>', 'let the peers stop, start and upgrade this systemd unit (repeatable)', collect)
    .option(
      '--package <name>',
      "with --manage: also allow versions of this apt package (repeatable; the server's own packages are detected)",
      collect
    )
    .option('--hook-user <account>', "with --manage: account that runs the hooks (default: the unit's user)")

export const hostAddCommand = defineCommand<AddOptions>({
  name: 'host add',
  summary: 'install and start peers over ssh',
  description: 'install, admit and start peers, sign the roster, and enable nightly backups',
  examples: {
    'host add root@shop-1 root@shop-2 root@shop-3 --group shop': 'set up a group of three replicas',
    'host add root@shop-4 --set gateway=Cart@1=0.0.0.0:8080': 'add a host with a listener'
  },
  answer: {
    hosts: '`name`, `address`, `group`, `ssh`',
    waiting:
      'hosts that are not in the roster yet, because a replicated class cannot take them now; the exit code is then 5',
    restarted: 'names of the hosts whose peers were restarted for new settings',
    'listeners?': LISTENERS,
    notes: ''
  },
  changesFleet: true,
  options: (command) =>
    withManagedUnits(withPlacement(withSigning(withHosts(command, '2m'))))
      .argument('[destination...]', 'ssh destinations; a user other than root needs passwordless sudo')
      .option(
        '--group <group>',
        'group of the new peers (default: the name of the fleet, with a number after every 64 hosts)'
      ),
  run: async (options, destinations, invocation) =>
    (await import('../hosts/host-add.ts')).addHosts(invocation, destinations, options)
})

export const hostSetCommand = defineCommand<HostOptions>({
  name: 'host set',
  summary: 'change the settings of peers',
  description: "change settings on one host at a time; a peer that cannot reload them restarts in its group's turn",
  examples: {
    'host set gateway+=Cart@1=0.0.0.0:8080': 'open a listener on all hosts, without restarting their peers',
    'host set shop-1 shop-2 http=0.0.0.0:7070 relay=false': 'change two settings on two hosts'
  },
  answer: {
    hosts: '`name`, `address`, `group`, `ssh`',
    restarted: 'names of the hosts whose peers were restarted',
    'listeners?': LISTENERS,
    notes: ''
  },
  changesFleet: true,
  options: (command) =>
    withHosts(command, '2m')
      .usage('[options] [host...] <setting...>')
      .argument('[host]', 'names of hosts (default: all)')
      .argument(
        '[setting...]',
        'FLAG=VALUE for a flag of upstart-peer, such as relay=false; FLAG+=VALUE adds to a list, and FLAG= restores the default'
      ),
  run: async (options, words, invocation) => (await import('../hosts/host-set.ts')).setHosts(invocation, words, options)
})

export const hostRemoveCommand = defineCommand<RemoveOptions>({
  name: 'host remove',
  summary: 'take a host out of the fleet',
  description: 'remove a peer from the fleet, revoke its ticket, and disable its service; its data is kept',
  examples: {
    'host remove shop-3': 'remove a running host',
    'host remove shop-3 --failed': 'remove a host that has failed permanently'
  },
  answer: { name: '', peer: '', notes: '' },
  changesFleet: true,
  options: (command) =>
    withSigning(withHosts(command))
      .argument('<host>', 'name of the host')
      .option('--failed', 'exclude a peer that has failed permanently, without waiting for it to leave'),
  run: async (options, [name], invocation) =>
    (await import('../hosts/host-remove.ts')).removeHost(invocation, name!, options)
})

export const hostReplaceCommand = defineCommand<ReplaceOptions>({
  name: 'host replace',
  summary: 'move a peer to another host',
  description: 'move a peer to another host, keeping its id and data, or restore it from a backup',
  examples: {
    'host replace shop-3 root@shop-4': 'move the peer without losing any acknowledged write',
    'host replace shop-3 root@shop-4 --backup backups/shop-3/Monday':
      'restore the peer from a backup after the old host was lost'
  },
  answer: { host: '`name`, `address`, `group`, `ssh`', peer: '', notes: '' },
  changesFleet: true,
  options: (command) =>
    withPlacement(withHosts(command))
      .argument('<host>', 'name of the old host')
      .argument('<destination>', 'ssh destination of the new host')
      .option(
        '--backup <dir>',
        'restore this backup, given as DIR or DESTINATION:/DIR (default: stop the old peer and back it up)'
      )
      .option('--accept-damaged-code', 'with --backup: leave out damaged code and caches, as "upstart restore" does')
      .option('--no-host-check', 'move the peer even if the new host seems to lack something that it needs'),
  run: async (options, [name, destination], invocation) =>
    (await import('../hosts/host-replace.ts')).replaceHost(invocation, name!, destination!, options)
})

export const hostUpdateCommand = defineCommand<UpdateOptions>({
  name: 'host update',
  summary: 'install a release of upstart-peer',
  description: 'install this release of upstart-peer on one host at a time',
  examples: {
    'host update': 'install this release on all hosts',
    'host update shop-1 --archive next.tar.gz': 'install another release on one host'
  },
  answer: { hosts: '`name`, `release`, `restarted`', notes: '' },
  changesFleet: true,
  options: (command) =>
    withHosts(command)
      .argument('[host...]', 'names of hosts (default: all)')
      .addOption(archive())
      .option(
        '--full-stop',
        'stop all these peers before any of them starts again, so that the fleet can skip releases'
      ),
  run: async (options, names, invocation) =>
    (await import('../hosts/host-update.ts')).updateHosts(invocation, names, options)
})

export const hostRebootCommand = defineCommand<HostOptions>({
  name: 'host reboot',
  summary: 'reboot hosts, one at a time',
  description: "reboot one host at a time, each in its group's turn",
  examples: {
    'host reboot': 'reboot all hosts, with the leader last',
    'host reboot shop-1 shop-2': 'reboot only these hosts'
  },
  answer: { rebooted: 'names of the hosts, in the order in which they were rebooted' },
  changesFleet: true,
  options: (command) => withHosts(command).argument('[host...]', 'names of hosts (default: all)'),
  run: async (options, names, invocation) =>
    (await import('../hosts/host-reboot.ts')).rebootHosts(invocation, names, options)
})

export const hostPatchCommand = defineCommand<PatchOptions>({
  name: 'host patch',
  summary: 'install system updates, one host at a time',
  description:
    'install the updates of all apt packages that no recipe names, and reboot or restart services as needed, on one host at a time',
  examples: {
    'host patch': 'patch all hosts, with the leader last',
    'host patch --dry-run': 'show the updates, and the services that still use replaced libraries',
    "host patch --security --every 'Sun 03:00' --within 2h": 'let the hosts install their security updates every week'
  },
  answer: {
    hosts:
      '`name` and `state`; what was done (`installed`, `restarted`, `rebooted`); and what is left (`updates`, `forRecipes`, `keptBack`, `replaced`, `otherUnits`, `rebootNeed`, `isInterrupted`), or the `failure` of its download; with `--every`, its `timer` and `nextAt`',
    notes: '',
    remedy: 'the advice in the notes, as a list of options'
  },
  changesFleet: true,
  options: (command) =>
    withHosts(command)
      .argument('[host...]', 'names of hosts (default: all)')
      .option('--dry-run', 'only refresh the package lists, and show what each host would get')
      .option('--no-reboot', 'report the need for a reboot instead of rebooting')
      .option('--security', 'install only the updates from a security archive')
      .option(
        '--every <time>',
        "do not patch now, but install a timer on each host for a time in UTC, such as 'Sun 03:00'; 'never' removes it"
      )
      .option(
        '--within <duration>',
        'with --every: begin no turn later than this after that time (default: 2h)',
        milliseconds
      ),
  run: async (options, names, invocation) =>
    (await import('../hosts/host-patch.ts')).patchHosts(invocation, names, options)
})

export const hostArchiveCommand = defineCommand<{ out: string; arch: Architecture }>({
  name: 'host archive',
  summary: 'build the archive that is installed on hosts',
  description:
    'build the archive that is installed on hosts; it contains this release, Node.js and the packages in the lock file',
  examples: {
    'host archive -o upstart-peer.tar.gz':
      'build the archive in advance, for hosts or operators without internet access'
  },
  answer: { path: '', sha256: '' },
  options: (command) =>
    command
      .addOption(new Option('--arch <cpu>', 'CPU architecture of the hosts').choices(['x64', 'arm64']).default('x64'))
      .addOption(outOption('archive to write').default('upstart-peer.tar.gz')),
  run: async (options, _, { terminal }) => (await import('../hosts/host-setup.ts')).writeArchive(terminal, options)
})
