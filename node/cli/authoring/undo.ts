/**
 * Implements `undo` (SPEC C37), which replaces the newest version with the previous code. It uses the rollback that was packed
 * with that version (SPEC U12).
 */
import { attempt, Refusal } from '../../../src/errors.ts'
import { quoted } from '../../../src/shell-words.ts'
import type { Trust } from '../../../src/trust/trust.ts'
import type { Manifest } from '../../../src/upgrade/manifest.ts'
import { findDowngrade, findServer } from '../../../src/upgrade/server.ts'
import { isRollback, writeRollback } from '../../authoring/pack/rollback-file.ts'
import { openUpgradeFile } from '../../bundles/upgrade-file.ts'
import { forbidRollback, listRefusingGroups } from '../../operator/server-rollback.ts'
import type { LoggedUpgrade, Status } from '../../operator/status.ts'
import { type Answer, type Terminal, withNotes } from '../command-output.ts'
import { type Connect, type Connection, type ConnectionOptions, refuseLapsed, withConnection } from '../connection.ts'
import { readSigners, type SigningOptions } from '../options.ts'
import { type FetchedUpgrade, streamBundle } from '../rollout/inject.ts'

export interface UndoOptions extends ConnectionOptions, SigningOptions {
  out?: string
}

/**
 * Returns the newest version, which is the version to roll back.
 * @throws Refusal if there is no earlier version, or if the upgrade log has forked.
 */
function findVersionToUndo({ log, fork }: Status): LoggedUpgrade {
  if (fork.length > 0)
    throw new Refusal(
      'Fork',
      `two conflicting upgrades claim version ${fork[0]!.version}, so no peer starts either of them`,
      {
        fix: 'inject a version that replaces both: upstart init --running'
      }
    )
  const newest = log.at(-1)
  if (newest === undefined) throw new Refusal('Usage', 'the fleet has no upgrade yet, so there is nothing to undo')
  if (newest.version === 1)
    throw new Refusal('Usage', 'version 1 cannot be rolled back, because there is no earlier version', {
      fix: 'to stop it, run: upstart abort 1'
    })
  return newest
}

const DAY_MS = 24 * 3_600_000

/**
 * The expiry is rounded up to a whole day, so that two operators who undo the same version produce identical upgrades. Two
 * different upgrades would fork the upgrade log, and no peer would start either upgrade.
 */
const expiresAt = (now: number): number => (Math.ceil(now / DAY_MS) + 30) * DAY_MS

/** Returns a message if signatures are missing. That is not an error, because others can add their signatures to the file. */
function lacksSignatures(trust: Trust, entry: Uint8Array): string | undefined {
  const opened = attempt(() => {
    trust.openEntry(entry)
    refuseLapsed(trust, 'entry', entry)
  })
  if (!(opened instanceof Refusal)) return undefined
  if (opened.code === 'UnderThreshold' || opened.code === 'Unsigned') return opened.problem
  throw opened
}

export async function undo(connect: Connect, options: UndoOptions, terminal: Terminal): Promise<Answer> {
  return await withConnection(connect, options, async (connection) => {
    const status = await connection.status()
    const newest = findVersionToUndo(status)
    const { version, hash } = newest
    const forbidden = forbidRollback(status, newest)
    if (forbidden !== undefined)
      throw new Refusal('Usage', `version ${version} cannot be undone: ${forbidden}`, {
        fix: 'write a corrected version that runs on the current data (upstart init --running), or restore a backup'
      })
    const upgrade = await connection.upgrade(hash)
    const trust = await connection.trust()
    trust.openEntry(upgrade.envelope.bytes)
    const before = await replacedBefore(status, newest, connection)
    const replaced = before && { upgrade: before.envelope, bundle: streamBundle(before, terminal) }
    const path = options.out ?? `undo-${version}.upgrade`
    const manifest = await writeRollback({
      upgrade: upgrade.envelope,
      bundle: streamBundle(upgrade, terminal),
      replaced,
      out: path,
      expiresMs: expiresAt(Date.now()),
      signers: () => readSigners(options),
      check: (entry) => lacksSignatures(trust, entry)
    })
    if (manifest === undefined) {
      const isOne =
        before !== undefined &&
        (await isRollback(upgrade.envelope, { upgrade: before.envelope, bundle: streamBundle(before, terminal) }))
      throw noRollback(newest, isOne)
    }
    const answer = await send(connection, trust, path, manifest, terminal)
    return withNotes(answer, [...listRefusingGroups(status, newest), ...describeReturningCallers(manifest)])
  })
}

/**
 * Warns when a rollback turns a server back into a program. A server has no adapters, so calls to versions that are older than
 * the server cannot reach the restored program.
 */
function describeReturningCallers({ version, classes }: Manifest): string[] {
  return classes
    .filter((one) => findDowngrade(one) !== undefined && findServer(one) === undefined)
    .map(
      ({ to }) =>
        `${to} serves calls only at version ${version}; its callers and --proxy listeners must use ${to}@${version}`
    )
}

/** Fetches the previous version, provided that the newest version replaced it and its bundle is still available. */
async function replacedBefore(
  { log }: Status,
  { version, replaces }: LoggedUpgrade,
  connection: Connection
): Promise<FetchedUpgrade | undefined> {
  const before = log.find((one) => one.version === version - 1 && replaces.includes(one.hash))
  if (before === undefined) return undefined
  try {
    const found = await connection.upgrade(before.hash)
    // Fetching one piece tests whether peers have deleted the bundle.
    await found.piece(0)
    return found
  } catch (error) {
    if (error instanceof Refusal) return undefined
    throw error
  }
}

/**
 * Builds the refusal for a version without a rollback.
 * @param isRollback Whether the version is itself the result of `undo`, in which case the user has probably run the command
 * twice.
 */
function noRollback({ version, replaces, servers = [] }: LoggedUpgrade, isRollback: boolean): Refusal {
  if (isRollback)
    return new Refusal('Usage', `version ${version} is itself a rollback, so it has no rollback of its own`, {
      fix: `see its progress with "upstart wait ${version}"; to deploy a corrected version ${version - 1}, run: upstart init --again ${version - 1}`
    })
  const text = `version ${version} was packed without a rollback`
  if (replaces.length > 0 || servers.length > 0)
    return new Refusal('Usage', text, {
      fix: `stop version ${version} with "upstart abort ${version}", and use "upstart init --running" to write a replacement with the code that you want to restore`
    })
  return new Refusal('Usage', `${text}, so its state cannot be converted back to the previous version`, {
    fix: `write a rollback with "upstart init --running --undo". In the meantime, stop version ${version} with "upstart abort ${version}"`
  })
}

async function send(
  connection: Connection,
  trust: Trust,
  path: string,
  manifest: Manifest,
  terminal: Terminal
): Promise<Answer> {
  await using file = await openUpgradeFile(path)
  const { hash, bytes } = file.envelope
  const { version, classes } = manifest
  const what = `version ${version} restores the code from before version ${version - 1} (${classes.map(({ to }) => to).join(', ')})`
  const json = { path, version, hash, replaces: version - 1, classes: classes.map(({ from, to }) => ({ from, to })) }
  const missing = lacksSignatures(trust, bytes)
  if (missing !== undefined) {
    const next = [`upstart sign ${quoted(path)} --key KEYFILE`, `upstart inject ${quoted(path)}`]
    const text = `${path}: ${what}\nnot sent yet: ${missing}`
    return { json: { ...json, injected: false, answer: null }, text, next }
  }
  const answer = await connection.injectUpgrade(file, (done, of) =>
    terminal.progress?.(`sending version ${version}`, done / of)
  )
  const text = `${what}: ${answer}; entry ${hash}`
  return { json: { ...json, injected: true, answer }, text, next: [`upstart wait ${version}`] }
}
