/**
 * Defines the commands that run on a peer's host and are authorized by access to its data directory: `lock` and `unlock`,
 * `return`, `logs`, `ready`, `backup` and `restore` (D34, D35), and `rescue` (D44).
 */

import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import { type Command, Option } from 'commander'
import { Refusal, toRefusal } from '../../../src/errors.ts'
import { MAX_LOCK_MS } from '../../../src/overlay/rollout/scheduling/upgrade-locks.ts'
import { formatCommand, formatRemedy, option, step, upstart } from '../../../src/remedy.ts'
import { parseDuration } from '../../../src/schedule/duration.ts'
import { combinedCondition, conditionsOf, type Schedule } from '../../../src/schedule/schedule.ts'
import { defineCommand } from '../command.ts'
import { type Answer, noteLines, withNotes } from '../command-output.ts'
import { type Connect, type Connection, type ConnectionOptions, withConnection } from '../connection.ts'
import type { LogsOptions } from '../monitoring/logs.ts'
import type { ReadyOptions } from '../monitoring/ready.ts'
import {
  dataOption,
  durationOption,
  milliseconds,
  pastTime,
  peerOption,
  rootOption,
  waitOption,
  wholeNumber,
  withFleet,
  withSigning
} from '../options.ts'
import type { BackupOptions, RestoreOptions } from './backup.ts'
import type { FindingsOptions } from './rehearsal-commands.ts'
import type { RescueOptions } from './rescue.ts'

interface LockOptions extends ConnectionOptions {
  data: string
  reason?: string
  for?: string
}

function lockMs(duration: string): number {
  const ms = parseDuration(duration) ?? 0
  if (ms < 1 || ms > MAX_LOCK_MS)
    throw new Refusal('Usage', `--for ${duration}: use a duration of at most 7d, like 2h`, {
      fix: 'run the command again later to extend the lock'
    })
  return ms
}

/** Sets or releases a lock. The request is authenticated by a token derived from the peer's private key. */
async function changeLock(
  connect: Connect,
  { data, root, peer, reason, for: duration }: LockOptions,
  name: string
): Promise<Answer> {
  // This is loaded on demand. It imports libp2p, which many commands do not need.
  const { readLocalToken } = await import('../../peer/keys/peer-key.ts')
  const key = await readLocalToken(data)
  const own = peer?.filter((address) => address.endsWith(`/p2p/${key.peer}`)) ?? []
  if (own.length === 0)
    throw new Refusal('Usage', `${data} belongs to peer ${key.peer}`, {
      fix: 'specify the address of that peer with --peer'
    })
  const lock = duration === undefined ? null : { reason: reason ?? '', forMs: lockMs(duration) }
  return await withConnection(connect, { root, peer: own }, async (connection) => {
    const answer = await connection.lock(key.token, name, lock)
    // The lock is already set, so a failed request is only a note. A private fleet accepts a lock without a ticket, but requires a
    // ticket for the status.
    const found = lock === null ? [] : await listUnstoppableUpgrades(connection, key.peer).catch(toRefusal)
    const notes =
      found instanceof Refusal
        ? [`could not check whether an upgrade has already started or ignores locks: ${found.message}`]
        : found
    return withNotes({ json: { peer: key.peer, name, answer }, text: answer }, notes)
  })
}

/**
 * Returns notes about upgrades that the lock cannot stop: upgrades that have already started on this peer, and pending upgrades
 * whose schedules ignore locks.
 */
async function listUnstoppableUpgrades(connection: Connection, peer: string): Promise<string[]> {
  const { objects, log } = await connection.status()
  const notes: string[] = []
  for (const [name, { version, phase, target }] of Object.entries(objects)) {
    if (version === 0) continue
    if (target > 0 && phase !== 'waiting' && phase !== 'fetching')
      notes.push(
        `${name} is being upgraded to version ${target} (${phase}); wait until "upstart status" shows that the upgrade has ended`
      )
    const pending = log.filter((one) => one.version > version && one.classes.some(({ object }) => object === name))
    for (const one of pending) {
      const { classes } = (await connection.upgrade(one.hash)).envelope.content
      const schedule = classes[one.classes.findIndex(({ object }) => object === name)]?.schedule
      if (schedule === undefined || respectsLocks(schedule)) continue
      notes.push(
        `version ${one.version} of ${name} does not respect locks, because its schedule has no lock(); to keep this peer from installing it, run: ${formatCommand(upstart`hold ${peer.slice(-8)}`)}`
      )
    }
  }
  return notes
}

const respectsLocks = (schedule: Schedule): boolean =>
  [...conditionsOf(combinedCondition(schedule))].some(({ kind }) => kind === 'lock')

const RETURN_TEXTS = {
  joined: 'the peer is part of its fleet again',
  stopped: 'the peer will rejoin its fleet as soon as it is started'
} as const

interface ReturnOptions {
  data: string
  from?: string
  discardChanges?: boolean
  sameFormat?: boolean
}

async function returnToFleet({ data, from, discardChanges, sameFormat }: ReturnOptions): Promise<Answer> {
  let notes: string[] = []
  // These modules are loaded on demand. They import the store, which other commands do not need.
  if (from !== undefined) {
    const { takeDataBack } = await import('../../platform/export/returned-state.ts')
    notes = await takeDataBack({
      data: resolve(data),
      from: resolve(from),
      isReplaced: discardChanges === true,
      isSameFormat: sameFormat === true
    })
  } else if (existsSync(data)) {
    const { checkWhole, readMark } = await import('../../platform/export/export-files.ts')
    checkWhole(data)
    const { describeAmnesia } = await import('../../platform/backups/amnesia.ts')
    notes = (readMark(data)?.servers ?? []).map((name) => describeAmnesia(name, 'the export'))
    if (discardChanges === true)
      notes.push(...(await (await import('../../platform/export/returned-state.ts')).abandonExport(data)))
  }
  const { returnPeer } = await import('../../platform/export/return-peer.ts')
  const state = await returnPeer(data, from === undefined && discardChanges !== true)
  const { readStoredPeer } = await import('../../peer/store/stored-peer.ts')
  // The peer has returned, so a store that is too busy to be copied must not fail the command.
  const stored = await readStoredPeer(data).catch(toRefusal)
  const group = stored instanceof Refusal ? '' : stored.group
  const roster = group === '' ? upstart`roster --group NAME` : upstart`roster --group ${group}`
  const remedy = [option('repair', 'to make it a member of its group again', step('sign a roster', roster))]
  const lines = [RETURN_TEXTS[state], ...noteLines(notes), formatRemedy(remedy)]
  return { json: { data, state, notes, remedy }, text: lines.join('\n') }
}

export const returnCommand = defineCommand<ReturnOptions>({
  name: 'return',
  summary: 'bring the peer on this host back after "leave"',
  description: 'let the peer on this host rejoin its fleet after "upstart leave"',
  examples: {
    'return --data /var/lib/upstart-peer/data': 'rejoin the fleet; the peer may be running or stopped',
    'return --data /var/lib/upstart-peer/data --from /srv/shop':
      'also import the data that its services have written since the export'
  },
  answer: {
    data: '',
    state: '`joined`, or `stopped` if the peer is not running',
    notes: '',
    remedy: 'the command that signs the next roster'
  },
  isLocal: true,
  options: (command) =>
    command
      .addOption(dataOption().makeOptionMandatory())
      .option(
        '--from <dir>',
        'import this export, including the data that its services have written since; in another fleet, import the state of its classes'
      )
      .option(
        '--discard-changes',
        "discard the data that services have written since the peer left; with --from, discard the peer's data that is not in the export"
      )
      .option(
        '--same-format',
        'with --from in another fleet: confirm that its classes use the same data format as the exported versions, although their code differs'
      ),
  run: returnToFleet
})

export const logsCommand = defineCommand<LogsOptions>({
  name: 'logs',
  printsData: true,
  summary: 'show the output of a service',
  description: 'print the recent output of a service on this host or on its hosts, and follow new output',
  examples: {
    'logs Cart --host shop-2': 'follow the output on another host, over ssh',
    'logs Cart --since 12h': 'print the output of the last twelve hours, and exit',
    'logs Cart --data /var/lib/upstart-peer/data':
      'print the last lines, including stack traces, and follow new output',
    'logs Cart --data /var/lib/upstart-peer/data --last 1000 --no-follow': 'print the last 1000 lines and exit'
  },
  answer: {
    object: '',
    lines:
      '`at`, `by` (the code that printed it, or `peer`), `text`, `fields`, `isHealthCheck`, and `host` if there are several; one JSON object per line unless `--no-follow` or `--since` is given',
    'searched?': 'with `--since`, for each host: `from`, `isComplete`, `journalUntil`?, `journalFailure`?, `host`?'
  },
  isLocal: true,
  options: (command) =>
    command
      .argument('<service>', 'name of the service, as "upstart status" shows it')
      .addOption(dataOption())
      .option(
        '--host <name>',
        'read the log of this host from the context file, over ssh (default: the hosts that run the service, up to 16)'
      )
      .option('--last <n>', 'number of earlier lines of each host', wholeNumber, 40)
      .addOption(
        new Option(
          '--since <time>',
          'print all lines since a time, or of a period like 12h, and exit; older lines come from the journal'
        )
          .argParser(pastTime)
          .conflicts('last')
      )
      .option('--all', "include the lines that log the peer's own health checks, as --json does")
      .option('--follow', 'keep printing new lines (the default)')
      .option('--no-follow', 'exit after the last line'),
  run: async (options, [object], { connect, terminal }, command) => {
    const { logs, selectHosts } = await import('../monitoring/logs.ts')
    // UPSTART_DATA names a directory on this machine, which means nothing on another host.
    const isForeign = options.host !== undefined && command.getOptionValueSource('data') !== 'cli'
    const given = isForeign ? { ...options, data: undefined } : options
    return await logs(await selectHosts(connect, given, object!, terminal), object!, terminal)
  }
})

export const rescueCommand = defineCommand<RescueOptions>({
  name: 'rescue',
  summary: 'put back open files that were deleted or moved',
  description:
    'put back the files that were deleted, moved or replaced while a service on this host had them open, and restart the service in its turn. It exits with 1 if the service lacks data afterwards',
  examples: { 'rescue Cart --data /var/lib/upstart-peer/data': 'save a database that was deleted by mistake' },
  answer: {
    outcome: '`rescued`, `incomplete`, `discarded`, `intact` or `time is over`',
    object: '',
    files: 'the deleted files',
    reason: 'what the service was still waiting for',
    'missing?': 'the files next to them that could not be brought back',
    'databases?':
      'for each SQLite database: `path`, `verdict` (`sound`, `damaged`, `unsupported` or `failed`), and `rows` or `reason`',
    'remedy?': '',
    'notes?': ''
  },
  isLocal: true,
  options: (command) =>
    command
      .argument('<service>', 'name of the service, as "upstart status" shows it')
      .addOption(dataOption().makeOptionMandatory())
      .option('--discard', 'give up the data in those files, and restart the service without them')
      .option(
        '--use-copy',
        'if a crash of the peer has closed the files, put back its last copy and lose the later writes'
      )
      .option('--force', "restart without the group's permit and without hooks")
      .addOption(durationOption('--for <duration>', 'how long to wait for the turn and the restart', '10m')),
  run: async (options, [object], { terminal }) => (await import('./rescue.ts')).rescue(object!, options, terminal)
})

export const findingsCommand = defineCommand<FindingsOptions>({
  name: 'findings',
  summary: 'show examples of what a rehearsal found',
  description: "show what a peer's last rehearsals found, with examples that contain users' data",
  examples: {
    'findings web-1 --sign operator': 'print the requests and values that differ on the peer web-1',
    'findings --data /var/lib/upstart-peer/data': "do the same on the peer's host, without a key"
  },
  answer: {
    rehearsals: 'for each service, what was `compared`, the `findings`, the `failures`, and what was `skipped`'
  },
  role: 'operator',
  options: (command) =>
    withSigning(command)
      .argument('[host]', 'name or id of the peer, which needs the operator key (default: the peer on this host)')
      .addOption(dataOption())
      .addOption(rootOption())
      .addOption(peerOption()),
  run: async (options, [peer], { connect }) =>
    (await import('./rehearsal-commands.ts')).showFindings(connect, peer, options)
})

export const discardCommand = defineCommand<{ data: string; givenUp?: boolean; seen?: boolean }>({
  name: 'discard',
  summary: 'delete earlier states, or the data of a removed service',
  description:
    'delete the earlier states that the local peer keeps of a service, and all its data of a removed service',
  examples: { 'discard Cart --data /var/lib/upstart-peer/data': 'erase the data from before the last releases' },
  answer: { deleted: 'the `object`, `version` and `path` of each deleted state', 'notes?': '' },
  isLocal: true,
  options: (command) =>
    command
      .argument('<service>', 'name of the service, as "upstart status" shows it')
      .addOption(dataOption().makeOptionMandatory())
      .option('--given-up', 'delete only the data that "undo --restore-data" has given up, which has no other copy')
      .option(
        '--seen',
        'delete only the data that clients of a failed or replaced version may have seen, which has no other copy'
      ),
  run: async ({ data, givenUp, seen }, [object]) => {
    const { discard, discardSoleCopies } = await import('./discard.ts')
    const kinds = [...(givenUp === true ? ['given up' as const] : []), ...(seen === true ? ['seen' as const] : [])]
    return await (kinds.length > 0 ? discardSoleCopies(data, object!, kinds) : discard(data, object!))
  }
})

export const readyCommand = defineCommand<ReadyOptions>({
  name: 'ready',
  summary: 'wait until the servers on this host are ready',
  description: "wait until the local peer's servers are ready. Exit codes: 0 ready, 6 time is over",
  examples: {
    'ready --data /var/lib/upstart-peer/data --for 1h': 'after a restart, wait before moving on to the next host'
  },
  answer: {
    outcome: '`done` or `time is over`',
    servers: "names of this peer's servers",
    'reason?': 'why one of them is not ready'
  },
  isLocal: true,
  options: (command) => command.addOption(dataOption().makeOptionMandatory()).addOption(waitOption()),
  run: async (options, _, { terminal }) => (await import('../monitoring/ready.ts')).waitUntilReady(options, terminal)
})

export const backupCommand = defineCommand<BackupOptions>({
  name: 'backup',
  summary: "copy a peer's data while the peer is running",
  description: 'copy the data of the peer on this host to a new directory, even while the peer is running',
  examples: {
    'backup /backups/p1-monday --data /var/lib/upstart-peer/data': 'write a backup with checksums to a new directory'
  },
  answer: {
    path: '',
    at: 'time of the copy',
    peer: '',
    fleet: '',
    objects: 'for each service: `version`, and `attempt` (the directory of its state)',
    pauseMs: 'downtime in milliseconds',
    bytes: '',
    sharedBytes: 'the part of `bytes` that is hard-linked with earlier backups in the same directory',
    leftOut: 'sockets, FIFOs and devices',
    unkept: 'descriptions of anything that the target file system could not preserve',
    'shortfall?': 'what the backup lacks, compared with the last complete one, and which of its databases are damaged',
    'remedy?': ''
  },
  isLocal: true,
  options: (command) =>
    command
      .argument('<directory>', 'directory to write')
      .addOption(dataOption().makeOptionMandatory())
      .addOption(
        durationOption(
          '--at-most <duration>',
          'how long the services may be stopped; the backup is refused if it needs longer',
          '10s'
        )
      )
      .option(
        '--every <duration>',
        'how often a timer runs this command; the peer reports a problem if a backup fails or is overdue',
        milliseconds
      )
      .option(
        '--accept-damage',
        'let this backup and later ones count as complete despite the databases that are damaged now'
      ),
  run: async (options, [directory], { terminal }) =>
    (await import('./backup.ts')).backupCommand(directory!, options, terminal)
})

export const restoreCommand = defineCommand<RestoreOptions>({
  name: 'restore',
  summary: 'replace lost data with a backup',
  description: "restore a stopped peer's data, or that of one of its services, from a backup",
  examples: {
    'restore /backups/p1-monday --data /var/lib/upstart-peer/data':
      'restore on the same host or another host, and start the peer afterwards',
    'restore /backups/p1-monday --data /var/lib/upstart-peer/data --service Cart --replace':
      'take only Cart back to the backup',
    'restore p1-monday --data /var/lib/upstart-peer/data --whole-group p2-monday p3-monday':
      'run this on each host if every member of a group has lost its state'
  },
  answer: {
    data: '',
    peer: '',
    at: 'time of the copy',
    owner: 'uid of the user who owns the data',
    objects: 'for each service: `version`, and the `groups` from which it catches up before it votes',
    merged: "number of values taken from other members' backups",
    notes: ''
  },
  isLocal: true,
  options: (command) =>
    command
      .argument('<backup>', 'directory that "upstart backup" wrote')
      .addOption(dataOption().makeOptionMandatory())
      .option(
        '--replace',
        'delete the current data of the peer; with --configuration, also overwrite configuration files that differ'
      )
      .option('--service <name>', 'with --replace: restore only this service, and keep all other data')
      .option('--other-peer', 'with --service: take the data from the backup of a peer that this one replaces')
      .option('--accept-damaged-code', 'leave out damaged code and caches; the peer fetches bundles from other peers')
      .option('--configuration <dir>', 'also restore peer.yaml, root.json and peer.ticket to this directory')
      .option(
        '--owner <user>',
        'account that the peer runs as; used when root restores to a new directory (default: the owner of the parent directory)'
      )
      .option(
        '--whole-group <backups...>',
        'backups of all other members; use this only if every member of the group has lost its state'
      )
      .addOption(rootOption())
      .addOption(peerOption()),
  run: async (options, [backup], { connect, terminal }) =>
    (await import('./backup.ts')).restoreCommand(connect, backup!, options, terminal)
})

const withLockName = (command: Command): Command =>
  withFleet(command)
    .argument('[name]', 'name of the lock; locks with different names are independent', 'local')
    .addOption(dataOption().makeOptionMandatory())

export const lockCommand = defineCommand<LockOptions>({
  name: 'lock',
  summary: 'postpone upgrades on the local peer',
  description:
    'prevent the peer on this host from starting upgrades; this affects only schedules that respect locks, such as the default schedule',
  examples: {
    'lock --data /var/lib/upstart-peer/data --reason backup --for 2h':
      'postpone upgrades for up to two hours during a backup'
  },
  answer: { peer: '', name: '', answer: '' },
  isLocal: true,
  changesFleet: true,
  asksAnyPeer: true,
  options: (command) =>
    withLockName(command)
      .requiredOption('--reason <text>', 'reason, shown to operators while the peer waits')
      .requiredOption('--for <duration>', 'duration of the lock, such as 2h (at most 7d)'),
  run: (options, [name], { connect }) => changeLock(connect, options, name ?? 'local')
})

export const unlockCommand = defineCommand<LockOptions>({
  name: 'unlock',
  summary: 'release a lock',
  description: 'release a lock that "upstart lock" set',
  examples: { 'unlock --data /var/lib/upstart-peer/data': 'allow upgrades again after the backup' },
  answer: { peer: '', name: '', answer: '' },
  isLocal: true,
  changesFleet: true,
  asksAnyPeer: true,
  options: (command) => withLockName(command),
  run: (options, [name], { connect }) => changeLock(connect, options, name ?? 'local')
})
