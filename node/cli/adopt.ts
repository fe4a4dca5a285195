/**
 * Defines `upstart adopt` (SPEC Z), which puts an existing service on this host, and the service's data, under the control of
 * the local peer. `--undo` reverses the adoption.
 */
import { type Command, Option } from 'commander'
import type { AdoptOptions } from './adopt-service.ts'
import { type Terminal, withAction } from './command-output.ts'
import { collect, dataOption, milliseconds, wholeNumber } from './options.ts'

export function adoptCommands(program: Command, terminal: Terminal): void {
  withAction<AdoptOptions>(
    program
      .command('adopt')
      .description(
        'replace a service on this host with a class that takes over its data; after a crash, run the command again'
      )
      .argument('<class>', 'the class; start its peer with --adopt CLASS')
      .addOption(dataOption().makeOptionMandatory())
      .option(
        '--from <dir>',
        'directory with the data of the service; or PATH=NAME, repeated, for data in several places',
        collect
      )
      .option('--unit <name>', 'systemd unit of the service, in place of the next four options')
      .option('--stop <command>', 'stops the service')
      .option('--disable <command>', 'prevents the service from starting, including at boot')
      .option('--enable <command>', 'allows the service to start again')
      .option('--start <command>', 'starts the service')
      .option(
        '--port <number>',
        'port of the service, which a --proxy of the peer or the server takes over',
        wholeNumber
      )
      .option(
        '--at-most <duration>',
        'change nothing if the downtime would be longer than this, such as 30s',
        milliseconds
      )
      .option(
        '--hold <duration>',
        'make clients wait during the handover of the port, and let the service drain for this long before it stops, such as 2s (needs root and nftables)',
        milliseconds
      )
      .addOption(
        new Option(
          '--trial <reach>',
          'network access for the trial start on a copy of the data, while the service still runs; a server only runs its check'
        )
          .choices(['offline', 'network', 'none'])
          .default('offline')
      )
      .option(
        '--each-host',
        'each host runs its own instance of the service with its own data; servers do not need this option'
      )
      .option('--dry-run', 'only print the steps')
      .option('--undo', 'return the data to the service, with all later writes, and start it')
      .option('--discard-future', 'with --undo: discard data that only later versions store')
      .option('--empty', 'start the class without data, because this host has no service to adopt'),
    terminal,
    async (options, [name]) => {
      // This is loaded on demand so that other commands start faster.
      const { adopt } = await import('./adopt-service.ts')
      return await adopt(name!, options, terminal)
    }
  )
}
