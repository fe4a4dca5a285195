/**
 * Defines the commands for writing an upgrade: `init`, `undo`, `pack`, `dev` and `check`. Each implementation is loaded only
 * when its command runs, because it imports the compiler or the object runtime, which other commands do not need.
 */
import { type Command, Option } from 'commander'
import { type Terminal, withAction } from '../command-output.ts'
import type { Connect } from '../connection.ts'
import {
  collect,
  outOption,
  peerOption,
  requiredRootOption,
  rootOption,
  wholeNumber,
  withFleet,
  withSigning
} from '../options.ts'
import type { CheckOptions } from './check.ts'
import type { DevOptions } from './dev.ts'
import type { InitOptions } from './init.ts'
import type { PackOptions } from './pack.ts'
import type { UndoOptions } from './undo.ts'

const STRICT_OPTION = [
  '--strict',
  'also fail if callers can notice a change that upgrade.ts does not list under "changes"'
] as const
const RETIRED_OPTION = [
  '--retired <version>',
  'newest version that the fleet has retired; calls to it and to older versions are not checked'
] as const

const withServiceOptions = (command: Command): Command =>
  command
    .optionsGroup('An existing service:')
    .option('--service <dir>', 'directory that contains the code of the service')
    .option('--command <command>', 'shell command that starts the service in that directory')
    .option('--port <number>', 'port on which the service listens', wholeNumber)
    .option('--writes <path>', 'file or directory that holds its data (repeatable; "nothing" if it has none)', collect)
    .option('--one', 'run a single instance in the fleet, hosted by one peer')
    .option('--each-host', 'run one instance on each host, each with its own data')
    .option('--network', 'allow the service to connect to other hosts')
    .option('--pid <number>', 'detect these settings from a running process', wholeNumber)
    .option('--unit <name>', 'detect these settings from a systemd unit or a unit file')
    .option(
      '--env <name>',
      'include the value of this variable in the bundle that is sent to every peer (repeatable; by default, values stay in a file on each host)',
      collect
    )
    .option(
      '--include <file>',
      'include this file in the bundle even though it may hold secrets (repeatable; relative to the service directory)',
      collect
    )

function undoCommand(program: Command, terminal: Terminal, connect: Connect): void {
  withAction<UndoOptions>(
    withSigning(
      withFleet(
        program
          .command('undo')
          .alias('rollback')
          .argument('[service]', 'act only if the newest version upgrades this service')
          .option(
            '--append',
            'if other services have later versions, ship the previous code of this service as an ordinary version after them'
          )
          .description(
            'roll back the newest version: inject a new version with the previous code and the reverse migration that was packed with the upgrade'
          )
      )
    ).addOption(outOption('upgrade file to write (default: undo-N.upgrade)')),
    terminal,
    async (options, [name]) => (await import('./undo.ts')).undo(connect, name, options, terminal)
  )
}

export function initCommands(program: Command, terminal: Terminal, connect: Connect): void {
  undoCommand(program, terminal, connect)
  withAction<InitOptions>(
    withServiceOptions(
      program
        .command('init')
        .description('generate the sources for the first or next version of a service')
        .argument(
          '[directory]',
          'directory of the service, with one subdirectory per version (default: the current directory; --running and --again search for it)'
        )
        .option(
          '--class <name>',
          'generate this service (repeatable; default: Notes, or those of the directory)',
          collect
        )
        .option('--replicated', 'generate classes that replicate their state to a majority of their group')
        .option(
          '--server',
          'generate the first version of a server that clients connect to directly; can be combined with --unit or --pid'
        )
        .option(
          '--manage <unit>',
          'generate the first version of a server that stays under this systemd unit, as it runs on the hosts'
        )
        .option(
          '--parent <file>',
          'generate the version that follows the one in this upgrade file (repeatable)',
          collect
        )
        .option('--running', "download the fleet's upgrade files, and generate the next version")
        .option('--latest', "with --running: use the newest versions of the recipe's packages that the hosts offer")
        .option(
          '--undo',
          'with --parent or --running: generate a version that restores the code that ran before the newest version'
        )
        .option(
          '--again <version>',
          'after a rollback, copy the sources of this version into a new version so that you can fix them',
          wholeNumber
        )
        .option(
          '--repack',
          'with --parent or --running: repack services that an earlier release packed, without changing them'
        )
        .option(
          '--client <dir>',
          "with --parent or --running: generate TypeScript and Python clients for the fleet's services in this directory"
        )
        .addOption(rootOption())
        .addOption(peerOption())
    ),
    terminal,
    async (options, [service]) => (await import('./init.ts')).init(connect, service, options, terminal)
  )
}

export function packCommands(program: Command, terminal: Terminal): void {
  withAction<PackOptions>(
    withSigning(
      program
        .command('pack')
        .description('build an upgrade file from the sources in a directory, or from a single upgrade.ts')
        .argument('<source>', 'directory that contains upgrade.ts, or the file itself')
        .addOption(requiredRootOption())
        .option(
          '--parent <file>',
          'upgrade file of the previous version (repeatable; also pass older versions if the previous version does not contain every service)',
          collect
        )
        .option(
          '--rival <file>',
          'to resolve a fork: upgrade file of the other branch that this upgrade replaces',
          collect
        )
        .option(
          '--no-check',
          'skip the type check, the check that callers do not notice the upgrade, and the check against the specification'
        )
        .option(...STRICT_OPTION)
        .addOption(
          new Option(
            '--effort <effort>',
            'effort of the check: short, normal or long (default: normal with --strict, otherwise short)'
          ).env('UPSTART_EFFORT')
        )
        .option(
          '--rehearse',
          'make peers rehearse the upgrade on their own data before they commit to it (implied by --strict)'
        )
        .option(...RETIRED_OPTION, wholeNumber)
        .option('--no-undo', 'do not pack a rollback for "upstart undo"; this roughly halves the size of the bundle')
        .option('--require-undo', 'fail unless "upstart undo" can roll the version back')
        .option('--expires <time>', 'deadline for injecting the upgrade, as a duration or a time', '30d')
        .addOption(outOption('upgrade file to write (default: vN.upgrade)'))
    ),
    terminal,
    async (options, [source]) => (await import('./pack.ts')).packCommand(source!, options, terminal)
  )
}

export function checkCommands(program: Command, terminal: Terminal): void {
  withAction<DevOptions>(
    program
      .command('dev')
      .description('run the services of a directory on this host without a fleet, and restart them after each change')
      .argument('<source>', 'directory that contains upgrade.ts, or the file itself')
      .option('--data <dir>', 'keep the state of the services in this directory (default: discard it on exit)')
      .option(
        '--state <dir>',
        "start from a copy of a stopped peer's data directory or of a backup, upgraded to this version"
      )
      .option(
        '--parent <file>',
        'also serve the earlier version in this upgrade file, on its own port; required by --state (repeatable)',
        collect
      )
      .option(
        '--port <n>',
        'port of the first service; further services use the following ports (default: 4400, or any free ports)',
        wholeNumber
      )
      .option(
        '--inspector <n>',
        'debugger port of the first service, usually 9229; further services use the following ports. Any user on this host can connect (default: none)',
        wholeNumber
      ),
    terminal,
    async (options, [source]) => (await import('./dev.ts')).devCommand(source!, options, terminal)
  )
  withAction<CheckOptions>(
    program
      .command('check')
      .description(
        'test that an upgrade and its rollback are invisible to callers, and test the code against its specification if it has one'
      )
      .argument('<source>', 'directory that contains upgrade.ts, or the file itself')
      .option('--parent <file>', 'upgrade file that contains the code of an earlier version (repeatable)', collect)
      .option('--effort <effort>', 'short (3 s), normal (10 s) or long (minutes)', 'normal')
      .option(
        '--steps <n>',
        'maximum number of steps in a random history (default: 60, 300 or 1000, depending on --effort)',
        wholeNumber
      )
      .option('--seed <n>', 'seed for the random histories', '1')
      .option(...STRICT_OPTION)
      .option(...RETIRED_OPTION, wholeNumber)
      .option('--suggest', 'for each violation, search for the smallest refusal or interceptor that prevents it')
      .option('--replay <id>', 'replay one history that failed, and show each step')
      .option('--html <file>', 'also write a report as a web page'),
    terminal,
    async (options, [source]) => (await import('./check.ts')).checkCommand(source!, options, terminal)
  )
}
