/**
 * Implements `backup`, which copies the data of a running peer, and `restore`, which replaces lost or damaged data with such a
 * copy (SPEC D34, D35).
 */

import { existsSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import { shortPeer } from '../../../src/format.ts'
import { formatRemedy } from '../../../src/remedy.ts'
import type { Owner } from '../../files/owner-rights.ts'
import { describeUnignored } from '../../keys/work-tree.ts'
import { intervalOf, readBackupRecord, recordRestoredBackup, withBackupRecord } from '../../operator/backup-record.ts'
import { INCOMPLETE_BACKUP_REMEDY } from '../../operator/problems/state-kinds.ts'
import { runProgram } from '../../os/processes.ts'
import { sayBytes, sinceWhen } from '../../os/text-layout.ts'
import { nameOfUser } from '../../os/user-names.ts'
import { describeAmnesia } from '../../relocation/backup/amnesia.ts'
import { backUp } from '../../relocation/backup/backup.ts'
import { type About, readAbout } from '../../relocation/backup/contents.ts'
import { type RestoredObject, restore } from '../../relocation/backup/restore.ts'
import { findShortfall } from '../../relocation/backup/shortfall.ts'
import { RELEASE } from '../../startup/package.ts'
import { type Answer, noteLines, printMessage, type Terminal } from '../command-output.ts'
import { type Connect, type ConnectionOptions, canConnect, fetchStatus, toUnreachable } from '../connection.ts'
import { BackupTurn } from './backup-turn.ts'

export interface BackupOptions {
  data: string
  atMost: number
  every?: number
}

/** The upper limit for `--at-most`. The peer restarts any object that is unresponsive for 30 seconds. */
const LONGEST_PAUSE_MS = 20_000

export async function backupCommand(to: string, options: BackupOptions, terminal: Terminal): Promise<Answer> {
  const data = resolve(options.data)
  const warn = (text: string): void => printMessage(terminal, `warning: ${text}`)
  const init = { data, everyMs: options.every, warn }
  const { shortfall, ...answer } = await withBackupRecord(
    init,
    () => makeBackup(to, options, terminal),
    (made) => made.shortfall
  )
  if (shortfall === undefined) return answer
  const problem = `${to} was written, but must not replace the last complete backup: ${shortfall}`
  // A regular job deletes an older backup when this command succeeds. Where a job passes --every, any other backup is manual.
  const record = readBackupRecord(data)
  if (options.every !== undefined || (record.everyMs === undefined && intervalOf(record) !== undefined))
    throw new Refusal('DamagedStore', problem, { fix: INCOMPLETE_BACKUP_REMEDY })
  warn(`${problem}; ${formatRemedy(INCOMPLETE_BACKUP_REMEDY)}`)
  return { ...answer, json: { ...answer.json, shortfall, remedy: INCOMPLETE_BACKUP_REMEDY } }
}

async function makeBackup(
  to: string,
  { data, atMost }: BackupOptions,
  terminal: Terminal
): Promise<Answer & { shortfall: string | undefined }> {
  if (atMost > LONGEST_PAUSE_MS)
    throw new Refusal(
      'Usage',
      `--at-most ${atMost / 1000}s: the peer would consider its services hung and restart them`,
      {
        fix: 'use at most 20s, or stop the peer first'
      }
    )
  const say = (text: string): void => terminal.progress?.(text)
  const turn = new BackupTurn(resolve(data), say)
  const made = await backUp({ data: resolve(data), to: resolve(to), release: RELEASE, atMostMs: atMost, turn, say })
  if (turn.note !== undefined) made.notes.push(turn.note)
  const { at, peer, fleet, objects, bytes, leftOut, unkept, notes, configuration = {}, spareBundles = [] } = made
  const shortfall = findShortfall(resolve(data), resolve(to), objects, (text) => notes.push(text)) ?? made.unjudged[0]
  const pauseMs = Math.ceil(made.pauseMs)
  const versions = Object.entries(objects).map(([object, { version }]) => `${object} ${version}`)
  const lines = [
    `${to}: peer ${shortPeer(peer)} as it was at ${at.slice(0, 19)}Z, ${sayBytes(bytes)}; ${versions.join(', ') || 'no service yet'}`,
    ...(pauseMs === 0 ? [] : [`its services were stopped for ${pauseMs} ms`]),
    ...(pauseMs === 0 ? [] : serversIn(made)).map(
      (name) =>
        `note: the server ${name} did not respond to clients or other members for those ${pauseMs} ms. The backup contains the state that a crash at that moment would have left`
    ),
    ...noteLines(describeUnits(made)),
    ...(Object.keys(configuration).length === 0
      ? []
      : [`it includes ${Object.values(configuration).join(', ')}, but no environment files`]),
    ...(spareBundles.length === 0
      ? []
      : [`bundles omitted because this peer does not need them and another peer has them: ${spareBundles.length}`]),
    ...leftOut.map((path) => `note: ${path} is not a regular file, so it was not copied`),
    ...noteLines([...unkept, ...notes]),
    "note: the backup contains the peer's private key, so store it securely"
  ]
  await warnIfUnignored(to, terminal)
  const json = {
    path: to,
    at,
    peer,
    fleet,
    objects,
    pauseMs,
    bytes,
    leftOut,
    unkept,
    configuration,
    spareBundles,
    notes
  }
  return { json, text: lines.join('\n'), shortfall }
}

async function warnIfUnignored(directory: string, terminal: Terminal): Promise<void> {
  const unignored = await describeUnignored(join(directory, 'peer.key'), directory)
  if (unignored !== undefined) printMessage(terminal, `warning: ${unignored}`)
}

const describeUnits = ({ objects }: Pick<About, 'objects'>): string[] =>
  Object.entries(objects).flatMap(([name, { unit }]) =>
    unit === undefined
      ? []
      : [
          `the backup does not contain the data of ${name}, which belongs to ${unit}; use the backup tools of that server`
        ]
  )

const serversIn = ({ objects }: Pick<About, 'objects'>): string[] =>
  Object.keys(objects).filter((name) => objects[name]!.server === true)

export interface RestoreOptions extends Partial<ConnectionOptions> {
  data: string
  replace?: boolean
  owner?: string
  configuration?: string
  wholeGroup?: string[]
}

export async function restoreCommand(
  connect: Connect,
  backup: string,
  options: RestoreOptions,
  terminal: Terminal
): Promise<Answer> {
  const about = readAbout(backup)
  const notes = [
    ...(await checkNotRunning(connect, about, options)),
    ...serversIn(about).map((name) => describeAmnesia(name, 'the backup')),
    ...describeUnits(about)
  ]
  const { objects, merged, owner, configuration } = await restore({
    backup: resolve(backup),
    data: resolve(options.data),
    replace: options.replace === true,
    owner: options.owner === undefined ? undefined : await lookUpUser(options.owner),
    configuration: options.configuration && resolve(options.configuration),
    members: (options.wholeGroup ?? []).map((path) => resolve(path)),
    say: (text) => terminal.progress?.(text)
  })
  recordRestoredBackup(resolve(options.data), about.at, (text) => notes.push(text))
  notes.push(...adviseOnConfiguration(about, options, configuration))
  await warnIfUnignored(options.data, terminal)
  const { peer, at } = about
  const lines = [
    `${options.data}: peer ${shortPeer(peer)} as it was ${sinceWhen(Date.parse(at), Date.now()).replace(' (since ', ' ago (')}`,
    `the data belongs to user ${nameOfUser(owner)}, so run the peer as that user`,
    ...objects.map((one) => objectText(one)),
    ...(configuration.length === 0 ? [] : [`written: ${configuration.join(', ')}`]),
    ...(merged === 0 ? [] : [`${merged} values came from other members' backups`]),
    ...noteLines(notes)
  ]
  return {
    json: { data: options.data, peer, at, owner, objects, merged, configuration, notes },
    text: lines.join('\n')
  }
}

/**
 * Returns notes about configuration files that are missing on this host or were restored to a different path.
 * @param written The paths of the configuration files that were restored.
 */
function adviseOnConfiguration(
  { configuration = {} }: About,
  options: RestoreOptions,
  written: readonly string[]
): string[] {
  const paths = Object.values(configuration)
  if (options.configuration === undefined) {
    const missing = paths.filter((path) => !existsSync(path))
    return missing.length === 0
      ? []
      : [`this host is missing ${missing.join(', ')}; to restore these files from the backup, add --configuration DIR`]
  }
  if (paths.length === 0) return ['the backup has no configuration, root or ticket, so you have to provide them']
  const moved = paths.filter((path) => !written.includes(path))
  return moved.length === 0
    ? []
    : [`the peer was started with ${moved.join(', ')}; update these paths in its configuration`]
}

/** Looks up a user with the `id` command, because the user may exist only in a directory service such as LDAP. */
async function lookUpUser(name: string): Promise<Owner> {
  const ask = (flag: string): Promise<number> =>
    runProgram('id', [flag, '--', name]).then(({ stdout }) => Number(stdout))
  try {
    return { uid: await ask('-u'), gid: await ask('-g') }
  } catch (cause) {
    throw new Refusal('Usage', `--owner ${name}: this host has no such user`, {
      fix: 'create the user, or choose another one',
      cause
    })
  }
}

const objectText = ({ object, version, groups }: RestoredObject): string =>
  groups.length === 0
    ? `${object} runs version ${version}; writes made after the backup are lost`
    : `${object} runs version ${version}; the other members of ${groups.join(', ')} bring it up to date before it votes`

/**
 * Refuses the restore if the peer is still running elsewhere, and returns a warning if that cannot be checked. When two
 * processes share an identity, one of them stops serving (SPEC I).
 */
async function checkNotRunning(connect: Connect, { peer: id }: About, options: RestoreOptions): Promise<string[]> {
  const warning =
    'if the peer still runs elsewhere, stop it before you start the restored copy, because two peers with the same identity cannot both serve'
  if (!canConnect(options)) return [warning]
  const status = await fetchStatus(connect, options).catch(toUnreachable)
  if (status instanceof Refusal)
    return [`the fleet could not be reached to check whether the peer still runs elsewhere; ${warning}`]
  const running = status.peers.find((one) => one.peer === id && (one.self || one.connected) && !one.left)
  if (running === undefined) return []
  const where = running.addresses[0] ?? 'an unknown address'
  throw new Refusal('Locked', `peer ${id} still runs, at ${where}`, {
    fix: 'stop it first; if it has only just stopped, try again in a minute'
  })
}
