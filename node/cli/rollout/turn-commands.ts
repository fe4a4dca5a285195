/** Registers the commands for planned stops: `restart` for a service, and `maintain` for a host (SPEC X21 to X24). */
import { defineCommand } from '../command.ts'
import type { MaintainOptions } from '../on-host/maintain.ts'
import { dataOption, intervalOption, waitOption, withFleet, withSigning } from '../options.ts'
import type { RestartOptions } from './restart.ts'

export const restartCommand = defineCommand<RestartOptions>({
  name: 'restart',
  heartbeat: 'without JSON',
  summary: 'restart or reload a service, one member at a time',
  description:
    'restart a service on all its peers, one at a time and the leader last, without a new version. Exit codes: 0 done, 1 failed, 5 waits for you, 6 time is over',
  examples: {
    'restart Nats --sign operator': 'restart every member, the leader last, for example after a change of its settings',
    'restart Nats --reload --sign operator': 'make every member read its new certificate'
  },
  answer: {
    outcome: '`done`, `failed`, `waits for you` or `time is over`',
    object: 'name of the service',
    done: 'number of members that were restarted',
    of: 'number of members',
    members: 'ids of the members that were restarted',
    'remedy?': '',
    continued: 'whether the command continued an interrupted restart',
    'reason?': 'why the restart is not complete',
    'peer?': 'id of the member that failed or cannot be reached'
  },
  role: 'operator',
  options: (command) =>
    withSigning(withFleet(command))
      .argument('<service>', 'name of a server, program or class, as "upstart status" shows it')
      .option('--reload', "send each server its recipe's reload signal instead (by default SIGHUP)")
      .option(
        '--force',
        'make all members that are not ready install their pending repair, or restart, at once, without a permit and without hooks'
      )
      .option('--host <name>', 'with --force: only this member, by its name or the end of its id')
      .option('--again', 'start from the beginning, even if an earlier restart was interrupted')
      .option('--note <text>', 'reason, shown to operators')
      .addOption(waitOption('30m', 'maximum time to wait for one member'))
      .addOption(intervalOption()),
  run: async (options, [name], { connect, terminal }) =>
    (await import('./restart.ts')).restart(connect, name!, options, terminal)
})

export const maintainCommand = defineCommand<MaintainOptions>({
  name: 'maintain',
  summary: "run a command or reboot when it is this host's turn",
  description:
    "wait for this host's turn, run a command or reboot, and wait until the host's services are ready again. Exit codes: that of the command, or 6 if the time is over",
  examples: {
    'maintain --data /var/lib/upstart-peer/data -- unattended-upgrade': 'update packages while no other member is down',
    'maintain --data /var/lib/upstart-peer/data --reboot':
      'reboot, and keep the other members up until this host is back'
  },
  answer: {
    outcome: '`done`, `failed`, `rebooting`, `leader`, `waits for you` or `time is over`',
    ran: 'whether the command was run',
    'exitCode?': 'exit code of the command',
    'basis?': 'why the host could go ahead: `permit`, `alone`, `down`, `forced` or `nested`',
    'reason?': 'what the host was still waiting for',
    'service?': 'with `leader`, the server that is the leader',
    'remedy?': '',
    'notes?': ''
  },
  isLocal: true,
  options: (command) =>
    command
      .argument('[command...]', 'program and arguments, after "--"')
      .addOption(dataOption().makeOptionMandatory())
      .option('--reboot', 'keep the turn until the host has rebooted; the default command is "systemctl reboot"')
      .option('--reason <text>', 'reason, shown to operators (default: the name of the program)')
      .addOption(waitOption('1h', 'maximum time to wait for the turn, and again for the services'))
      .option(
        '--peer-only',
        'the command stops only the peer, so a server under its own systemd unit hands nothing over'
      )
      .option('--unless-leader', 'run nothing and exit with 75 if a server on this host is the leader')
      .option('--force', 'go ahead without the permit and the hooks, even if that costs the cluster its quorum')
      .option('--wait', 'without a command: only wait until the turn of this host is over, for example after a reboot')
      .option('--no-wait', 'exit when the command has exited; the peer keeps the turn until its services are ready')
      .option('--end', 'declare the work done, if the reboot was cancelled or "upstart maintain" was killed'),
  run: async (options, words, { terminal }) =>
    (await import('../on-host/maintain.ts')).maintain(words, options, terminal)
})
