/**
 * Defines the commands for writing an upgrade: `init`, `undo`, `pack`, `dev` and `check`. Each implementation is loaded only
 * when its command runs, because it imports the compiler or the object runtime, which other commands do not need.
 */

import { type Command, Option } from 'commander'
import { defineCommand } from '../command.ts'
import {
  collect,
  outOption,
  peerOption,
  requiredRootOption,
  rootOption,
  UPGRADE_LIFETIME,
  wholeNumber,
  withFleet,
  withSigning
} from '../options.ts'
import type { CheckOptions } from './check.ts'
import type { DevOptions } from './dev.ts'
import type { WrittenOptions } from './init.ts'
import type { PackOptions } from './pack.ts'
import type { UndoOptions } from './undo.ts'

const NO_STRICT_OPTION = [
  '--no-strict',
  'only warn if callers can notice a change that upgrade.ts does not list under "changes"'
] as const
const RETIRED_OPTION = [
  '--retired <version>',
  'newest version that the fleet has retired; calls to it and to older versions are not checked'
] as const

const CHAINS =
  'for each changed service, the check without a specification: `findings` (`severity`, `text`, `history`), the number of responses `compared`, `methods` (with a `gap` if one was not exercised), and other `gaps`'

const withServiceOptions = (command: Command): Command =>
  command
    .optionsGroup('An existing service:')
    .option('--code <dir>', 'directory that contains the code of the service')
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

export const undoCommand = defineCommand<UndoOptions>({
  name: 'undo',
  heartbeat: 'without JSON',
  summary: 'roll back the newest version',
  description:
    'roll back the newest version: inject a new version with the previous code and the reverse migration that was packed with the upgrade',
  examples: {
    'undo --sign alice --sign bob': 'if version 3 is the newest, inject version 4 with the code of version 2',
    'undo Db --sign alice': 'roll back only if the newest version belongs to Db, and otherwise print the steps',
    'undo --to 12': 'return an application to version 12, or to a commit, without a checkout or a build',
    'undo --restore-data': 'return to the old code with the data from before the release, and give up the later writes',
    'undo --sign alice -o back.upgrade': 'only write the file, so that another person can sign it'
  },
  answer: {
    path: '',
    version: '',
    hash: '',
    replaces: 'the version that it undoes, or null with `--append`',
    classes: '`from` and `to`',
    injected: 'false if signatures are missing',
    'target?': 'for an application, the release whose code it restores',
    'unchanged?': 'true if the newest version is already the rollback that `--to` asks for',
    'staying?': 'the ids of the peers that keep the undone release, because its `revert` is not safe there',
    'unrehearsed?': 'the ids of the peers whose data may have been migrated, if no host has rehearsed the rollback',
    'restores?': 'with `--restore-data`: the hosts that give up their writes, each with `since` and `changes`',
    'waiting?': 'with `--restore-data`: the hosts that keep their data and wait, each with a `reason`',
    answer: '',
    next: 'the commands to run next',
    remedy: '',
    'obstacles?': '',
    'notes?': ''
  },
  role: 'release',
  options: (command) =>
    withSigning(withFleet(command))
      .alias('rollback')
      .argument(
        '[service]',
        'act only if the newest version upgrades this service (default: that of the service file here, if any)'
      )
      .option(
        '--to <version|commit>',
        'return an application to this release; "upstart history" shows which ones are kept'
      )
      .option(
        '--append',
        'if other services have later versions, ship the previous code of this service as an ordinary version after them'
      )
      .option(
        '--no-turns',
        'let all peers stop at once, although the version had its own scheduling function; this needs an operator key too'
      )
      .option('--restore-data', 'also return to the data that the hosts have kept from before the release')
      .option(
        '--force',
        'roll back although the old code has failed on the current data or schema, is faulty or withdrawn, or calls a removed service'
      )
      .option('--yes', 'with --restore-data: give up the later writes without asking')
      .addOption(outOption('upgrade file to write (default: undo-N.upgrade)')),
  run: async (options, [given], { connect, terminal }) => {
    // A version belongs to one service, so --to needs no name.
    const isNumbered = /^\d{1,6}$/.test(options.to ?? '')
    const name =
      given ?? (isNumbered ? undefined : await (await import('../applications/service-files.ts')).findOwnService())
    if (options.restoreData === true)
      return await (await import('../applications/undo/undo-restore.ts')).restoreData(connect, name, options, terminal)
    return await (await import('./undo.ts')).undo(connect, name, options, terminal)
  }
})

export const initCommand = defineCommand<WrittenOptions>({
  name: 'init',
  summary: 'generate the sources of a version',
  description:
    'write the service file of an application, or generate the sources for the first or next version of a service',
  examples: {
    'init --app --one': 'write the service file of the application in this directory, for a single instance',
    'init shop': 'create version 1 of a service in shop/v1',
    'init shop --service Cart': "create a class named Cart, as version 1 or as the fleet's next version",
    'init shop --parent v1.upgrade': 'create version 2 from the interface and code of version 1',
    'init shop --again 2': 'copy the faulty version 2 into a new version so that you can fix the code',
    'init --code /srv/notes': 'create version 1 from an existing service',
    'init --server --unit redis-server.service': 'create version 1 from a server that clients connect to directly',
    'init --client lib --running': 'generate client modules in lib for programs that call the fleet through a --gateway'
  },
  answer: {
    directory: '',
    version: 'null with `--app`',
    classes: '',
    files: '',
    next: 'the commands to run next',
    'guesses?': 'with `--app`: each guessed `key`, with its `value` and `source`',
    'missing?': 'with `--app`: the keys that you have to fill in',
    replaces: 'aborted versions that this one replaces',
    notes: '',
    data: 'with `--code`: the `path` of each data file or directory, and its `name` in the state directory'
  },
  options: (command) =>
    withServiceOptions(
      command
        .argument(
          '[directory]',
          'directory of the service, with one subdirectory per version (default: the current directory; --running and --again search for it)'
        )
        .option(
          '--service <name>',
          'generate this service (repeatable; default: Notes, or those of the directory); a path means --code',
          collect
        )
        .option(
          '--app',
          'write upstart-service.yaml, so that "upstart deploy" releases the application in this directory'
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
        .option(
          '--migration',
          'with --parent or --running: generate a migration, its reverse and both adapters, for a change that no form can describe'
        )
        .option('--latest', "with --running: use the newest versions of the recipe's packages that the hosts offer")
        .option(
          '--undo',
          'with --parent or --running: generate a version that restores the code that ran before the newest version'
        )
        .option(
          '--again <version>',
          'copy the sources of this version into a new version so that you can fix them; if a peer has installed it, roll it back first',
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
  run: async (written, [directory], { connect, terminal }) => {
    const { init, separateNames } = await import('./init.ts')
    return await init({ connect, options: separateNames(written), terminal }, directory)
  }
})

export const packCommand = defineCommand<PackOptions>({
  name: 'pack',
  summary: 'build an upgrade file from sources',
  description: 'build an upgrade file from the sources in a directory, or from a single upgrade.ts',
  examples: {
    'pack shop/v1 --sign alice -o v1.upgrade': 'pack and sign the first version',
    'pack shop/v2 --parent v1.upgrade --sign alice --sign bob': 'pack the next version and sign it with two keys',
    'pack shop/v2 --parent v1.upgrade --require-undo': 'refuse a version that cannot be rolled back'
  },
  answer: {
    path: '',
    version: '',
    hash: '',
    parent: 'hash of the previous version',
    classes: 'for each service: `from` (null for a new service) and `to`',
    bundle: '`length`, number of `pieces`, `sha256`',
    contents: 'for each file: `path`, `bytes`, the bytes of your own `sources`, and `packages` (name → bytes)',
    signatures: '',
    checked: 'what the check against the specifications covered, or null',
    chains: CHAINS,
    rollback: 'whether `upstart undo` can roll the version back',
    hints: 'possible problems that the check found',
    warnings: '',
    typeErrors: 'errors from the TypeScript compiler of your project; null if types were not checked',
    schedules: 'faults that the schedules do not detect, and the labels that they use'
  },
  options: (command) =>
    withSigning(command)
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
      .option(...NO_STRICT_OPTION)
      .addOption(
        new Option('--effort <effort>', 'effort of the check: short, normal or long')
          .default('normal')
          .env('UPSTART_EFFORT')
      )
      .option(...RETIRED_OPTION, wholeNumber)
      .option('--no-undo', 'do not pack a rollback for "upstart undo"; this roughly halves the size of the bundle')
      .option('--require-undo', 'fail unless "upstart undo" can roll the version back')
      .option('--expires <time>', 'deadline for injecting the upgrade, as a duration or a time', UPGRADE_LIFETIME)
      .addOption(outOption('upgrade file to write (default: vN.upgrade)')),
  run: async (options, [source], { terminal }) => (await import('./pack.ts')).packSources(source!, options, terminal)
})

export const devCommand = defineCommand<DevOptions>({
  name: 'dev',
  summary: 'run services locally and reload on changes',
  description: 'run the services of a directory on this host without a fleet, and restart them after each change',
  examples: {
    'dev shop/v1': 'run the services and print how to call them',
    'dev shop/v1 --inspector 9229': 'also open a debugger port',
    'dev shop/v1 --data shop-state': 'keep the state between runs'
  },
  answer: {
    class: 'one line of JSON is printed for each service and version',
    version: '',
    url: '`POST URL/call/CLASS/METHOD` calls a method',
    methods: '',
    inspector: 'port of the debugger, or null'
  },
  options: (command) =>
    command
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
  run: async (options, [source], { terminal }) => (await import('./dev.ts')).devCommand(source!, options, terminal)
})

export const checkCommand = defineCommand<CheckOptions>({
  name: 'check',
  summary: 'test that callers do not notice an upgrade',
  description:
    'test that an upgrade and its rollback are invisible to callers, and test the code against its specification if it has one',
  examples: {
    'check shop/v2 --parent v1.upgrade': 'run the default check, which takes about ten seconds',
    'check shop/v2 --parent v1.upgrade --effort long --html report.html':
      'run a thorough check, which takes minutes, and write an HTML report',
    'check shop/v2 --parent v1.upgrade --replay 5eb76580': 'replay a history that failed, step by step'
  },
  answer: {
    version: '',
    ok: 'whether the check passed',
    verdict: 'the last line of the report, which says what the result is based on',
    chains: CHAINS,
    classes:
      'for each service: `matrix` of methods, `differences`, and `check` (the passes, and the shortest history with a violation)',
    added: 'new services',
    undo: 'like `classes`, but for the rollback packed with the upgrade'
  },
  options: (command) =>
    command
      .argument('<source>', 'directory that contains upgrade.ts, or the file itself')
      .option('--parent <file>', 'upgrade file that contains the code of an earlier version (repeatable)', collect)
      .option('--effort <effort>', 'short (3 s), normal (10 s) or long (minutes)', 'normal')
      .option(
        '--steps <n>',
        'maximum number of steps in a random history (default: 60, 300 or 1000, depending on --effort)',
        wholeNumber
      )
      .option('--seed <n>', 'seed for the random histories', '1')
      .option(...NO_STRICT_OPTION)
      .option(...RETIRED_OPTION, wholeNumber)
      .option('--suggest', 'for each violation, search for the smallest refusal or interceptor that prevents it')
      .option('--replay <id>', 'replay one history that failed, and show each step')
      .option('--html <file>', 'also write a report as a web page'),
  run: async (options, [source], { terminal }) => (await import('./check.ts')).checkCommand(source!, options, terminal)
})
