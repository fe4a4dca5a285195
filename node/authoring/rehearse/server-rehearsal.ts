/**
 * Rehearses the steps that a peer runs before it commits a new version of a server: the migration and the `check` hook.
 * The server itself is never started, because a second copy of a member could join the real cluster.
 */

import { mkdir } from 'node:fs/promises'
import { Refusal } from '../../../src/errors.ts'
import type { Manifest } from '../../../src/upgrade/manifest.ts'
import type { Needs } from '../../../src/upgrade/permissions.ts'
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import { sizeOf } from '../../base/files/state-files.ts'
import { Trial } from '../../peer/attempts/trial.ts'
import type { LinkPlan, TransformPlan } from '../../peer/process-protocol/host.ts'
import type { Log } from '../../peer/process-protocol/log-throttle.ts'
import { HOST_DEFAULTS } from '../../peer/processes/options.ts'
import type { ProcessHost } from '../../peer/processes/process-host.ts'
import { resolveSandbox } from '../../peer/processes/sandbox.ts'
import { openInspection, ServerChannel, type ServerVersion } from '../../platform/servers/daemon/server-channel.ts'

export interface RehearsedServer {
  /** Whether a migration ran. Without a migration, the data stays in place. */
  migrated: boolean
  /** Whether the recipe has a `check` hook that ran and passed. */
  checked: boolean
  /** The commands of the recipe that were not run. */
  untried: string[]
}

export interface ServerRehearsalInit {
  host: ProcessHost
  link: LinkPlan
  needs: Needs | undefined
  isRollback: boolean
  /** The migration to run, or undefined for a first version. */
  migration: Omit<TransformPlan, 'object' | 'peer' | 'group' | 'oldDirectory' | 'newDirectory'> | undefined
  /** The copy of the state, and a path for the new state. */
  copy: string
  fresh: string
  log: Log
  begin(step: string): void
}

/** The fields of a rehearsal's result that this module reads and fills in. */
type Measured = Record<'transformMs' | 'startMs' | 'stateBytes' | 'neededBytes' | 'newStateBytes', number> & {
  object: string
  server?: RehearsedServer
}

const IDENTITY = { peer: 'rehearsal', group: null }

/**
 * @param replays whether recorded requests are replayed
 * @throws Refusal if code could reach real systems for lack of a sandbox and the operator has not explicitly allowed that, or if the
 * server stays under its own unit
 */
export async function checkIsolation(
  { classes }: Manifest,
  sandbox: 'none' | 'bwrap' | 'auto',
  replays: boolean
): Promise<void> {
  // This machine may have the secrets and the network with which the code would reach the real database.
  const sharing = classes.find((one) => decodeVersion(one).runHost !== undefined)
  if (sharing !== undefined)
    throw new Refusal('Usage', `${sharing.to} has "migrateOnce", and no rehearsal may reach its database`, {
      fix: 'deploy the version; the peers rehearse its "data" without the network'
    })
  const managed = classes.find((one) => decodeVersion(one).unit !== undefined)
  if (managed !== undefined)
    throw new Refusal(
      'Usage',
      `${managed.to} stays under ${decodeVersion(managed).unit!.name}, so it has no migration to rehearse`,
      {
        fix: 'deploy the version; each host simulates the installation and runs "check" before its server stops'
      }
    )
  const danger = describeDanger(classes, replays)
  if (danger === undefined || sandbox !== 'auto' || (await resolveSandbox(sandbox)).bwrap !== null) return
  throw new Refusal('Usage', `this host has no sandbox, so ${danger}`, {
    fix: 'install bubblewrap, or pass --sandbox none on a host that cannot reach your real systems'
  })
}

function describeDanger(classes: Manifest['classes'], replays: boolean): string | undefined {
  const server = classes.find((one) => decodeVersion(one).server !== undefined)
  if (server !== undefined) return `the migration and the check hook of ${server.to} could reach the real cluster`
  if (replays) return 'the replayed requests could have effects again, such as sending email'
  const networked = classes.find(({ needs }) => needs?.network === true)
  return networked && `${networked.to} would use the network with a copy of its real data`
}

/**
 * Rehearses a server, and returns the directory with the new state. Even if a step fails, `result` contains the results up to
 * that step.
 */
export async function rehearseServer(init: ServerRehearsalInit, result: Measured): Promise<string> {
  const { host, link, isRollback, migration, copy, fresh, log, begin } = init
  const { object } = result
  const migrated = migration?.module != null
  const server: RehearsedServer = { migrated, checked: false, untried: ['command'] }
  result.server = server
  if (migration === undefined) await mkdir(fresh)
  if (migrated) {
    const plan = { ...IDENTITY, object, attemptDirectory: fresh, links: [link] }
    await using trial = new Trial({
      host,
      plan,
      migration: { ...migration, ...IDENTITY, object, oldDirectory: copy },
      log
    })
    begin('migration')
    await trial.migrate()
    result.transformMs = trial.transformMs
  }
  const attemptDirectory = migrated || migration === undefined ? fresh : copy
  const { network: _, ...needs } = init.needs ?? {}
  const { className, version, module } = link
  const described = { ...IDENTITY, host, object, className, version, module: module!, attemptDirectory, needs, log }
  const checkMs = await checkAndInstall({ ...described, isRollback }, server, begin)
  result.newStateBytes = await sizeOf(attemptDirectory)
  // Without a migration, nothing is copied, and a peer runs the check while the old version is still serving.
  if (migrated) result.startMs = checkMs
  else result.neededBytes = Math.max(0, result.newStateBytes - result.stateBytes) + HOST_DEFAULTS.reserveBytes
  return attemptDirectory
}

/**
 * Stages the server's files, runs the `check` hook, and installs the files. Returns how long staging and checking took, in
 * milliseconds.
 */
async function checkAndInstall(version: ServerVersion, server: RehearsedServer, begin: (step: string) => void) {
  begin('server files and programs')
  const channel = await ServerChannel.open(version, 'server')
  const begun = performance.now()
  const { hooks } = channel.facts
  server.untried.push(...hooks.filter((name) => name !== 'check'))
  const staged = await channel.stage()
  if (hooks.includes('check')) {
    begin('check')
    const checking = await openInspection(version, 'check', staged)
    const { code, text } = await checking.run('check')
    await checking.hosted.halt('the check is over')
    if (code !== 0) throw new Error(text)
    server.checked = true
  }
  const checkMs = Math.round(performance.now() - begun)
  // Install the files, because the reverse migration may use them.
  begin('installation of the files')
  await channel.install()
  await channel.hosted.halt('the rehearsal is over')
  return checkMs
}
