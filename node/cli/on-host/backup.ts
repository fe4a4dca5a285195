/**
 * Implements `backup`, which copies the data of a running peer, and `restore`, which replaces lost or damaged data with such a
 * copy (SPEC D34, D35).
 */

import { existsSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import { formatCount, sayBytes, shortPeer } from '../../../src/format.ts'
import { formatRemedy } from '../../../src/remedy.ts'
import type { Owner } from '../../base/files/owner-rights.ts'
import { runProgram } from '../../base/os/processes.ts'
import { sinceWhen } from '../../base/os/text-layout.ts'
import { nameOfUser } from '../../base/os/user-names.ts'
import { RELEASE } from '../../base/startup/package.ts'
import { describeUnignored } from '../../peer/keys/work-tree.ts'
import { adviseOnDamage, describeLastGood, INCOMPLETE_BACKUP_REMEDY } from '../../peer/status/problems/state-kinds.ts'
import {
  type BackupRecord,
  type BackupVerdict,
  intervalOf,
  readBackupRecord,
  recordRestoredBackup,
  withBackupRecord
} from '../../peer/status/report-files/backup-record.ts'
import { describeAmnesia } from '../../platform/backups/amnesia.ts'
import { type Backup, backUp } from '../../platform/backups/backup.ts'
import { type About, findBackup, readAbout } from '../../platform/backups/contents.ts'
import { describeDamage } from '../../platform/backups/damaged-code.ts'
import { type RestoredObject, restore } from '../../platform/backups/restore.ts'
import { judgeBackup } from '../../platform/backups/shortfall.ts'
import { type Answer, noteLines, printMessage, type Terminal } from '../command-output.ts'
import { type Connect, type ConnectionOptions, canConnect, fetchStatus, toUnreachable } from '../connection.ts'
import { conflict } from '../options.ts'
import { BackupTurn } from './backup-turn.ts'

export interface BackupOptions {
  data: string
  atMost: number
  every?: number
  acceptDamage?: boolean
}

/** The upper limit for `--at-most`. The peer restarts any object that is unresponsive for 30 seconds. */
const LONGEST_PAUSE_MS = 20_000

export async function backupCommand(to: string, options: BackupOptions, terminal: Terminal): Promise<Answer> {
  const data = resolve(options.data)
  const warn = (text: string): void => printMessage(terminal, `warning: ${text}`)
  const init = { data, everyMs: options.every, warn }
  const { verdict, ...answer } = await withBackupRecord(
    init,
    () => makeBackup(to, options, terminal),
    (made) => made.verdict
  )
  const { shortfall, damage = [], lastGood } = verdict
  const flaws = damage.map(({ object, detail }) => `${object} has a damaged database: ${detail}`)
  if (shortfall !== undefined) flaws.push(shortfall)
  if (flaws.length === 0) return answer
  const reason = flaws.join(', and ')
  const problem = `${to} was written, but must not replace the last complete backup: ${reason}`
  const remedy =
    damage.length === 0 ? INCOMPLETE_BACKUP_REMEDY : adviseOnDamage(damage[0]!.object, describeLastGood(lastGood), data)
  // A regular job deletes an older backup when this command succeeds. Where a job passes --every, any other backup is manual.
  const record = readBackupRecord(data)
  if (options.every !== undefined || (record.everyMs === undefined && intervalOf(record) !== undefined))
    throw new Refusal('DamagedStore', problem, { fix: remedy })
  warn(`${problem}; ${formatRemedy(remedy)}`)
  return { ...answer, json: { ...answer.json, shortfall: reason, remedy } }
}

/** Returns the last good backup, with its present path if that can be found. Release 0.4.0 has recorded only when it was completed. */
function findLastGood(data: string, peer: string, next: string): BackupRecord['lastGood'] {
  const { lastGood, goodAt } = readBackupRecord(data)
  if (lastGood === undefined) return goodAt.length === 0 ? undefined : { at: goodAt.at(-1)! }
  const { at, path = next } = lastGood
  return { at, path: findBackup({ peer, at: new Date(at).toISOString() }, [path, next]) }
}

async function makeBackup(
  to: string,
  { data, atMost, acceptDamage: acceptsDamage = false }: BackupOptions,
  terminal: Terminal
): Promise<Answer & { verdict: BackupVerdict }> {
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
  say('checking the databases')
  const judgement = await judgeBackup({
    data: resolve(data),
    backup: resolve(to),
    objects: made.objects,
    omittedCode: made.omittedCode,
    scratch: made.scratch,
    findLastGood: () => findLastGood(resolve(data), made.peer, resolve(to))?.path,
    acceptsDamage
  })
  say('')
  made.notes.push(...judgement.notes)
  const { damage, shortfall = made.unjudged[0] } = judgement
  const lastGood =
    shortfall === undefined && damage.length === 0
      ? { at: Date.parse(made.at), path: resolve(to) }
      : findLastGood(resolve(data), made.peer, resolve(to))
  await warnIfUnignored(to, terminal)
  return { ...describeBackup(to, made, judgement.sound), verdict: { shortfall, damage, lastGood } }
}

const HAS_KEY = "note: the backup contains the peer's private key, so store it securely"
const LACKS_KEY =
  "note: the backup lacks the peer's private key, which belongs to its libp2p node. Back up that node's privateKey too, because the restored peer does not start without it"

/** @param checked the number of databases that have passed the check */
function describeBackup(to: string, made: Backup, checked: number): Answer {
  const { at, peer, fleet, objects, bytes, leftOut, unkept, notes, configuration = {}, spareBundles = [] } = made
  const { sharedBytes } = made
  const pauseMs = Math.ceil(made.pauseMs)
  const versions = Object.entries(objects).map(([object, { version }]) => `${object} ${version}`)
  const hasKey = existsSync(join(to, 'peer.key'))
  const lines = [
    `${to}: peer ${shortPeer(peer)} as it was at ${at.slice(0, 19)}Z, ${sayBytes(bytes)}; ${versions.join(', ') || 'no service yet'}`,
    ...(pauseMs === 0 ? [] : [`its services were stopped for ${pauseMs} ms`]),
    ...(sharedBytes === 0
      ? []
      : [`${sayBytes(sharedBytes)} of that is code that it shares with earlier backups, through hard links`]),
    ...(checked === 0 ? [] : [`SQLite's quick check has passed for ${formatCount(checked, 'database')} in the copy`]),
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
    hasKey ? HAS_KEY : LACKS_KEY
  ]
  const json = {
    path: to,
    at,
    peer,
    fleet,
    objects,
    pauseMs,
    bytes,
    sharedBytes,
    leftOut,
    unkept,
    configuration,
    spareBundles,
    hasKey,
    notes
  }
  return { json, text: lines.join('\n') }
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
  acceptDamagedCode?: boolean
  service?: string
  otherPeer?: boolean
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
  const { service } = options
  if (service !== undefined && options.configuration !== undefined)
    throw conflict('--service restores one service, whereas --configuration belongs to the whole peer')
  if (service === undefined && options.otherPeer === true)
    throw conflict('--other-peer needs --service, because a whole backup brings back the peer that made it')
  const about = readAbout(backup)
  const chosen = Object.fromEntries(Object.entries(about.objects).filter(([name]) => name === (service ?? name)))
  const notes = [
    // The restore of one service makes no second copy of the peer, and the lock on its store shows whether it has stopped.
    ...(service === undefined ? await checkNotRunning(connect, about, options) : []),
    ...serversIn({ objects: chosen }).map((name) => describeAmnesia(name, 'the backup')),
    ...describeUnits({ objects: chosen })
  ]
  const { objects, merged, owner, configuration, damage } = await restore({
    backup: resolve(backup),
    data: resolve(options.data),
    replace: options.replace === true,
    acceptsDamagedCode: options.acceptDamagedCode,
    service,
    isOfOtherPeer: options.otherPeer,
    owner: options.owner === undefined ? undefined : await lookUpUser(options.owner),
    configuration: options.configuration && resolve(options.configuration),
    members: (options.wholeGroup ?? []).map((path) => resolve(path)),
    say: (text) => terminal.progress?.(text)
  })
  notes.push(...describeDamage(damage))
  recordRestoredBackup(resolve(options.data), about.at, (text) => notes.push(text), service)
  if (service === undefined) notes.push(...adviseOnConfiguration(about, options, configuration))
  await warnIfUnignored(options.data, terminal)
  const { peer, at } = about
  const age = sinceWhen(Date.parse(at), Date.now()).replace(' (since ', ' ago (')
  const lines = [
    `${options.data}: ${service ?? `peer ${shortPeer(peer)}`} as it was ${age}`,
    service === undefined
      ? `the data belongs to user ${nameOfUser(owner)}, so run the peer as that user`
      : 'no other service has changed, and the peer can be started again',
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
