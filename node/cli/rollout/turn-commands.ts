/** Registers the commands for planned stops: `restart` for a service, and `maintain` for a host (SPEC X21 to X24). */
import type { Command } from 'commander'
import { type Terminal, withAction } from '../command-output.ts'
import type { Connect } from '../connection.ts'
import type { MaintainOptions } from '../local/maintain.ts'
import { dataOption, intervalOption, waitOption, withFleet, withSigning } from '../options.ts'
import type { RestartOptions } from './restart.ts'

export function turnCommands(program: Command, terminal: Terminal, connect: Connect): void {
  const restart = program
    .command('restart')
    .description(
      'restart a service on all its peers, one at a time and the leader last, without a new version. Exit codes: 0 done, 1 failed, 5 waits for you, 6 time is over'
    )
    .argument('<service>', 'name of a server, program or class, as "upstart status" shows it')
    .option('--reload', "send each server its recipe's reload signal instead (by default SIGHUP)")
    .option(
      '--force',
      'make all members that are not ready install their pending repair, or restart, at once and without a permit'
    )
    .option('--again', 'start from the beginning, even if an earlier restart was interrupted')
    .option('--note <text>', 'reason, shown to operators')
    .addOption(waitOption('30m', 'maximum time to wait for one member'))
    .addOption(intervalOption())
  withAction<RestartOptions>(withSigning(withFleet(restart)), terminal, async (options, [name]) =>
    (await import('./restart.ts')).restart(connect, name!, options, terminal)
  )
  const maintain = program
    .command('maintain')
    .description(
      "wait for this host's turn, run a command or reboot, and wait until the host's services are ready again. Exit codes: that of the command, or 6 if the time is over"
    )
    .argument('[command...]', 'program and arguments, after "--"')
    .addOption(dataOption().makeOptionMandatory())
    .option('--reboot', 'keep the turn until the host has rebooted; the default command is "systemctl reboot"')
    .option('--reason <text>', 'reason, shown to operators (default: the name of the program)')
    .addOption(waitOption('1h', 'maximum time to wait for the turn, and again for the services'))
    .option('--peer-only', 'the command stops only the peer, so a server under its own systemd unit hands nothing over')
    .option('--unless-leader', 'run nothing and exit with 75 if a server on this host is the leader')
    .option('--force', 'go ahead without the permit and the hooks, even if that costs the cluster its quorum')
    .option('--wait', 'without a command: only wait until the turn of this host is over, for example after a reboot')
    .option('--no-wait', 'exit when the command has exited; the peer keeps the turn until its services are ready')
    .option('--end', 'declare the work done, if the reboot was cancelled or "upstart maintain" was killed')
  withAction<MaintainOptions>(maintain, terminal, async (options, words) =>
    (await import('../local/maintain.ts')).maintain(words, options, terminal)
  )
}
