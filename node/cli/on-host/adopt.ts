/**
 * Defines `upstart adopt` (SPEC Z), which puts an existing service on this host, and the service's data, under the control of
 * the local peer. `--undo` reverses the adoption.
 */

import { Option } from 'commander'
import { defineCommand } from '../command.ts'
import { collect, dataOption, milliseconds, wholeNumber } from '../options.ts'
import type { AdoptOptions } from './adopt-service.ts'

export const adoptCommand = defineCommand<Omit<AdoptOptions, 'data'> & { data?: string }>({
  name: 'adopt',
  summary: 'take over a running service with its data',
  description:
    'let the peer on this host take over a running service and its data; after a crash, run the command again',
  examples: {
    'adopt Notes --data /var/lib/upstart-peer/data --from /var/lib/notes --unit notes.service --dry-run':
      'print the steps without running them',
    'adopt Notes --data /var/lib/upstart-peer/data --from /var/lib/notes --unit notes.service --at-most 30s':
      'adopt the service unless clients would wait longer than 30 seconds',
    'adopt Notes --data /var/lib/upstart-peer/data --undo': 'return the data to the service, including all later writes'
  },
  answer: {
    class: '',
    peer: '',
    state: '`adopted`, `returned` (the service has its data), `planned` or `empty`',
    'server?': 'for a server: whether it is `ready`, and the `reason` if it is not',
    'pauseMs?': 'downtime in milliseconds',
    'bytes?': '',
    'changedBytes?': 'bytes copied during the downtime',
    'notes?': '',
    'sources?': '`path` and `name` of each `--from`',
    'port?': '',
    'commands?': '`stop`, `disable`, `enable`, `start`'
  },
  isLocal: true,
  options: (command) =>
    command
      .argument('<service>', 'name of the service in the fleet; the peer must be started with --adopt NAME')
      .addOption(dataOption())
      .option(
        '--from <dir>',
        'data directory of the service, from which an application takes the paths in its "data"; if the data is in several places, repeat the option with PATH=NAME',
        collect
      )
      .option(
        '--keep-symlink <name>',
        'copy this symlink in the data as it is, although its target stays behind (repeatable)',
        collect
      )
      .option('--unit <name>', 'systemd unit of the service; replaces --stop, --disable, --enable and --start')
      .addOption(
        new Option(
          '--stopped',
          'no service uses the data any more, for example because it was copied from another machine'
        ).conflicts(['unit', 'stop', 'disable', 'enable', 'start', 'hold'])
      )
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
        'maximum downtime, such as 30s; nothing is stopped if the final copy and the start of the trial take longer',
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
  run: async (options, [name], { terminal }, command) => {
    // This is loaded on demand so that other commands start faster.
    const { adopt } = await import('./adopt-service.ts')
    const { findAdoptingPeer } = await import('./adopt-peer.ts')
    const named = command.getOptionValueSource('data') === 'config' ? undefined : options.data
    const contextFile = command.optsWithGlobals<{ context?: string }>().context
    const search = { installed: options.data, contextFile, isUndo: options.undo === true }
    return await adopt(name!, { ...options, data: named ?? (await findAdoptingPeer(name!, search)) }, terminal)
  }
})
