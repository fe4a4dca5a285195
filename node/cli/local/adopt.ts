/**
 * Defines `upstart adopt` (SPEC Z), which puts an existing service on this host, and the service's data, under the control of
 * the local peer. `--undo` reverses the adoption.
 */
import { type Command, Option } from 'commander'
import { type Terminal, withAction } from '../command-output.ts'
import { collect, dataOption, milliseconds, wholeNumber } from '../options.ts'
import type { AdoptOptions } from './adopt-service.ts'

export function adoptCommands(program: Command, terminal: Terminal): void {
  withAction<AdoptOptions>(
    program
      .command('adopt')
      .description(
        'let the peer on this host take over a running service and its data; after a crash, run the command again'
      )
      .argument('<service>', 'name of the service in the fleet; the peer must be started with --adopt NAME')
      .addOption(dataOption().makeOptionMandatory())
      .option(
        '--from <dir>',
        'data directory of the service; if the data is in several places, repeat the option with PATH=NAME',
        collect
      )
      .option('--unit <name>', 'systemd unit of the service; replaces --stop, --disable, --enable and --start')
      .option('--stop <command>', 'command that stops the service')
      .option('--disable <command>', 'command that prevents the service from starting, including at boot')
      .option('--enable <command>', 'command that allows the service to start again')
      .option('--start <command>', 'command that starts the service')
      .option(
        '--port <number>',
        "port of the service, to be taken over by the server or by one of the peer's --proxy listeners",
        wholeNumber
      )
      .option(
        '--at-most <duration>',
        'maximum downtime, such as 30s; nothing is changed if the adoption would take longer',
        milliseconds
      )
      .option(
        '--hold <duration>',
        'how long the service has to finish its requests before it is stopped, such as 2s; new clients wait until the port is handed over (needs root and nftables)',
        milliseconds
      )
      .addOption(
        new Option(
          '--trial <reach>',
          'network access during the trial, which starts the service on a copy of the data while the original still runs; for a server, the trial only runs its check'
        )
          .choices(['offline', 'network', 'none'])
          .default('offline')
      )
      .option(
        '--each-host',
        'each host runs its own instance of the service with its own data; servers do not need this option'
      )
      .option('--dry-run', 'only print the steps')
      .option('--undo', 'return the data to the service, including all later writes, and start the service')
      .option('--discard-future', 'with --undo: discard data that only later versions store')
      .option('--empty', 'start the service without data, because this host has nothing to adopt'),
    terminal,
    async (options, [name]) => {
      // This is loaded on demand so that other commands start faster.
      const { adopt } = await import('./adopt-service.ts')
      return await adopt(name!, options, terminal)
    }
  )
}
