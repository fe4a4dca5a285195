/**
 * Defines the commands that are built from other commands (SPEC C61): `fleet`, `host`, `deploy` and `renew`. Each
 * implementation is loaded only when its command runs.
 */
import { type Command, Option } from 'commander'
import { Refusal } from '../../../src/errors.ts'
import type { Architecture } from '../../fleet/host-archive.ts'
import { withAction } from '../command-output.ts'
import { CONTEXT_FILE } from '../fleet-selection.ts'
import { collect, outOption, rootOption, waitOption, wholeNumber, withFleet, withSigning } from '../options.ts'
import type { DeployOptions } from './deploy.ts'
import type { NewFleetOptions } from './fleet-new.ts'
import type { AddOptions } from './host-add.ts'
import type { PatchOptions } from './host-patch.ts'
import type { RemoveOptions } from './host-remove.ts'
import type { ReplaceOptions } from './host-replace.ts'
import type { HostOptions } from './host-setup.ts'
import type { RenewOptions } from './renew.ts'
import type { Invocation } from './steps.ts'

export function fleetCommands(program: Command, invocation: Invocation): void {
  const { terminal } = invocation
  const fleet = program
    .command('fleet')
    .summary('create a fleet, or stop a practice fleet')
    .description('create a fleet, or stop a practice fleet')
  withAction<NewFleetOptions>(
    fleet
      .command('new')
      .description(
        `create a private fleet in this directory: its keys, its root, your ticket, and the context file ${CONTEXT_FILE}`
      )
      .argument('<name>', 'name of the fleet, and of its first group')
      .option(
        '--local <n>',
        'also start this many peers on this machine, for practice; run the command again to restart them',
        wholeNumber
      ),
    terminal,
    async (options, [name]) => (await import('./fleet-new.ts')).createFleet(invocation, name!, options)
  )
  withAction(
    fleet
      .command('stop')
      .description('stop the peers of a practice fleet, and keep their data')
      .addOption(rootOption().hideHelp()),
    terminal,
    async () => {
      const context = invocation.context()
      if (context === undefined)
        throw new Refusal('Usage', `no ${CONTEXT_FILE} describes the fleet, so nothing was stopped`, {
          fix: 'unset UPSTART_ROOT, and run this command in the directory where you ran "upstart fleet new"'
        })
      return await (await import('./fleet-new.ts')).stopPracticeFleet(context)
    }
  )
  deployCommand(program, invocation)
  withAction<RenewOptions>(
    withSigning(withFleet(program.command('renew')))
      .description('sign new tickets for all current members and for you, and deliver them through the fleet')
      .option('--expires <time>', 'when the new tickets expire, as a duration or a time', '90d')
      .option('--operator <file>', 'also renew the operator ticket in this file (repeatable)', collect)
      .option(
        '--ssh <destination>',
        'also deliver tickets over ssh to this host, which need not be listed in the context file (repeatable)',
        collect
      )
      .option('--dry-run', 'only list the tickets that would be renewed'),
    terminal,
    async (options) => (await import('./renew.ts')).renew(invocation, options)
  )
  hostCommands(program, invocation)
}

function deployCommand(program: Command, invocation: Invocation): void {
  withAction<DeployOptions>(
    withSigning(withFleet(program.command('deploy')))
      .description(
        'check, pack, sign and inject the next version of a service, and wait for the outcome. The exit codes are the same as for "upstart wait". The command also exits with 5 if signatures are missing'
      )
      .argument(
        '[directory]',
        'directory of the version to deploy; for a service directory, the newest version is deployed (default: the current directory, or the service below it with the highest version)'
      )
      .option('--class <name>', 'deploy the directory whose newest version has this service')
      .option('--no-strict', 'deploy even if callers can notice a change that upgrade.ts does not list under "changes"')
      .addOption(
        new Option('--effort <effort>', 'effort of the check: short, normal (the default) or long').env(
          'UPSTART_EFFORT'
        )
      )
      .option('--dry-run', 'only check the version and show what the peers would do; no signing key is needed')
      .option('--no-undo', 'deploy the version without a rollback')
      .option('--undo-on-failure', 'roll the version back if it causes the roll-out to halt')
      .addOption(waitOption('30m', 'maximum time to wait for the outcome')),
    invocation.terminal,
    async (options, [directory]) => (await import('./deploy.ts')).deploy(invocation, directory, options)
  )
}

const hostCommand = (host: Command, name: string, description: string, usualWait?: string): Command =>
  withFleet(host.command(name).description(description))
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
      'set a flag of upstart-peer in the configuration file, such as relay=false; FLAG+=VALUE adds to a list, and FLAG= restores the default (repeatable)',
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

function hostCommands(program: Command, invocation: Invocation): void {
  const { terminal } = invocation
  const host = program
    .command('host')
    .summary('manage hosts over ssh')
    .description('install and manage peers over ssh, on hosts that run systemd')
  withAction<AddOptions>(
    withManagedUnits(
      withPlacement(
        withSigning(
          hostCommand(
            host,
            'add',
            'install, admit and start peers, sign the roster, and enable nightly backups; or change the settings of peers',
            '2m'
          )
        )
      )
        .argument(
          '[destination...]',
          'ssh destinations; a user other than root needs passwordless sudo (default with --set: all hosts)'
        )
        .option('--group <group>', 'group of the new peers (default: the name of the fleet)')
    ),
    terminal,
    async (options, destinations) => (await import('./host-add.ts')).addHosts(invocation, destinations, options)
  )
  withAction<RemoveOptions>(
    withSigning(
      hostCommand(
        host,
        'remove',
        'remove a peer from the fleet, revoke its ticket, and disable its service; its data is kept'
      )
    )
      .argument('<host>', 'name of the host')
      .option('--failed', 'exclude a peer that has failed permanently, without waiting for it to leave'),
    terminal,
    async (options, [name]) => (await import('./host-remove.ts')).removeHost(invocation, name!, options)
  )
  withAction<ReplaceOptions>(
    withPlacement(
      hostCommand(host, 'replace', 'move a peer to another host, keeping its id and data, or restore it from a backup')
    )
      .argument('<host>', 'name of the old host')
      .argument('<destination>', 'ssh destination of the new host')
      .option(
        '--backup <dir>',
        'restore this backup, given as DIR or DESTINATION:/DIR (default: stop the old peer and back it up)'
      ),
    terminal,
    async (options, [name, destination]) =>
      (await import('./host-replace.ts')).replaceHost(invocation, name!, destination!, options)
  )
  withAction<HostOptions>(
    hostCommand(host, 'update', 'install this release of upstart-peer on one host at a time')
      .argument('[host...]', 'names of hosts (default: all)')
      .addOption(archive()),
    terminal,
    async (options, names) => (await import('./host-update.ts')).updateHosts(invocation, names, options)
  )
  withAction<HostOptions>(
    hostCommand(host, 'reboot', "reboot one host at a time, each in its group's turn").argument(
      '[host...]',
      'names of hosts (default: all)'
    ),
    terminal,
    async (options, names) => (await import('./host-reboot.ts')).rebootHosts(invocation, names, options)
  )
  patchCommand(host, invocation)
  archiveCommand(host, invocation)
}

function patchCommand(host: Command, invocation: Invocation): void {
  withAction<PatchOptions>(
    hostCommand(
      host,
      'patch',
      'install the updates of all apt packages that no recipe names, and reboot or restart services as needed, on one host at a time'
    )
      .argument('[host...]', 'names of hosts (default: all)')
      .option('--dry-run', 'only refresh the package lists, and show what each host would get')
      .option('--no-reboot', 'report the need for a reboot instead of rebooting'),
    invocation.terminal,
    async (options, names) => (await import('./host-patch.ts')).patchHosts(invocation, names, options)
  )
}

function archiveCommand(host: Command, invocation: Invocation): void {
  const { terminal } = invocation
  withAction<{ out: string; arch: Architecture }>(
    host
      .command('archive')
      .description(
        'build the archive that is installed on hosts; it contains this release, Node.js and the packages in the lock file'
      )
      .addOption(new Option('--arch <cpu>', 'CPU architecture of the hosts').choices(['x64', 'arm64']).default('x64'))
      .addOption(outOption('archive to write').default('upstart-peer.tar.gz')),
    terminal,
    async (options) => (await import('./host-setup.ts')).writeArchive(invocation, options)
  )
}
