/**
 * Defines the operator commands that apply to a single upgrade (SPEC C12): `approve`, `hasten`, `abort`, `retry`, `accept`,
 * `migrate-again`, `stop-migration`, `retire`, `forget` and `finish`. It also defines `remove`, which applies to all upgrades of a
 * service. The larger implementations are loaded only when their commands run.
 */

import { Refusal } from '../../../src/errors.ts'
import { formatCount, formatSome } from '../../../src/format.ts'
import { option, step, upstart } from '../../../src/remedy.ts'
import { doesAbortReach, sharesService } from '../../../src/upgrade/replacement.ts'
import { leaveVersion } from '../../peer/status/remedies/version-remedies.ts'
import { findLogged } from '../../peer/status/report/logged-versions.ts'
import { isGone, isPlacedElsewhere } from '../../peer/status/report/peer-status.ts'
import type { LoggedUpgrade, Status } from '../../peer/status/report/status.ts'
import { listOpen } from '../../peer/status/rollout/upgrade-end.ts'
import { findPeer } from '../named-peer.ts'
import { intervalOption, settleOption, waitOption } from '../options.ts'
import type { AcceptOptions } from './accept.ts'
import type { FinishOptions } from './finish.ts'
import type { SkipOptions } from './hasten-skips.ts'
import type { RemoveOptions } from './remove.ts'
import { neededBy, retirementNotes } from './retirement-warnings.ts'
import {
  type AskStatus,
  type Content,
  defineStatement,
  findEntryHash,
  type Making,
  makeStatement,
  type StatementOptions,
  sendStatement
} from './statement.ts'

interface RetryOptions extends StatementOptions {
  host?: string
  discardFuture?: boolean
}

interface RetireOptions extends StatementOptions {
  callers?: boolean
  force?: boolean
}

/**
 * Builds a `retire` statement, but refuses to cut off known callers (SPEC R6). The check has to happen here, because peers obey
 * every valid statement.
 */
async function buildRetirement(
  upgrade: string,
  options: RetireOptions,
  status: AskStatus,
  making: Making
): Promise<Content> {
  const { callers, force, peer } = options
  const target = await findEntryHash(upgrade, status)
  const need = force === true ? undefined : neededBy(target, await status())
  if (need !== undefined) throw new Refusal('StillNeeded', `${need}, or retire it with --force`)
  // With --force and a full hash the statement can be written to a file without asking a peer.
  if (peer !== undefined) for (const note of retirementNotes(target, await status())) making.note(note)
  return { what: 'retire', target, callers: callers ?? false }
}

/** Refuses to delete a bundle that a known peer has yet to install (SPEC B6). */
async function buildDeletion(upgrade: string, force: boolean | undefined, status: AskStatus): Promise<Content> {
  const target = await findEntryHash(upgrade, status)
  if (force === true) return { what: 'forget', target }
  const { version, objects } = await listAffectedObjects(target, status)
  const behind = objects.find((one) => one.version > 0 && one.version < version)
  if (behind === undefined) return { what: 'forget', target }
  const problem = `${behind.peer} runs version ${behind.version} and still needs the bundle of version ${version}`
  throw new Refusal('StillNeeded', problem, {
    fix: 'wait until it has upgraded, or delete the bundle anyway with --force'
  })
}

/** Returns the version of an upgrade, and the objects that it affects on all known peers that are still in the fleet. */
async function listAffectedObjects(target: string, status: AskStatus) {
  const { log, peers } = await status()
  const entry = log.find((one) => one.hash === target)
  const names = new Set(entry?.classes.map((one) => one.object))
  const objects = peers
    .filter((one) => !isGone(one))
    .flatMap(({ peer, objects: hosted }) =>
      Object.entries(hosted).flatMap(([object, shown]) => (names.has(object) ? [{ peer, ...shown }] : []))
    )
  return { version: entry?.version ?? 0, objects }
}

type Affected = Awaited<ReturnType<typeof listAffectedObjects>>['objects']
/** What a command changes for the currently known peers, or why it changes nothing for them. */
type Effect = { follows: string } | { idle: string }

const peersIn = (objects: Affected): number => new Set(objects.map(({ peer }) => peer)).size
const peers = (count: number, one: string, several: string): string =>
  formatCount(count, `peer ${one}`, `peers ${several}`)

const EFFECTS = {
  approve: (version, objects) => {
    // A peer that is waiting for `any` of several conditions does not report what they are. One of them may be an approval.
    const waiting = objects.filter(
      ({ why, target }) => (why?.kind === 'manual' || why?.kind === 'any') && target === version
    )
    const idle = `no known peer is waiting for approval of version ${version}; the approval applies later if a schedule requires it with manual()`
    const who = peers(
      peersIn(waiting),
      'is waiting for this approval, and starts',
      'are waiting for this approval, and start'
    )
    return waiting.length === 0 ? { idle } : { follows: `${who} when the rest of the schedule allows it` }
  },
  hasten: (version, objects) => {
    const count = peersIn(objects.filter((one) => one.version < version))
    const idle = `every known peer already runs version ${version}; the command applies to peers that join later`
    const follows = `${peers(count, 'has', 'have')} yet to install version ${version}, and may start without waiting for its conditions`
    return count === 0 && objects.length > 0 ? { idle } : { follows }
  },
  abort: (version, objects) => {
    const idle = `every known peer already runs version ${version} and keeps it; no version that builds on it is installed unless it replaces version ${version}`
    if (objects.length > 0 && objects.every((one) => one.version >= version)) return { idle }
    const kept = peersIn(objects.filter((one) => one.version >= version))
    const those = kept === 0 ? '' : `${peers(kept, 'runs it and keeps', 'run it and keep')} it, `
    return { follows: `${those}${peers(peersIn(objects) - kept, 'stays', 'stay')} at an earlier version` }
  },
  retry: (version, objects) => {
    const failing = objects.filter(({ failed }) => failed.some((one) => one.version === version))
    const count = peersIn(failing.filter((one) => one.version !== version))
    // A failure of the version that runs is the kill of the previous server.
    if (count === 0 && failing.length > 0)
      return { follows: `the roll-out of version ${version} continues, and halts again if another server is killed` }
    if (count === 0) return { follows: `version ${version} is tried again when its schedule allows it` }
    return { follows: `${peers(count, 'tries', 'try')} version ${version} again when its schedule allows it` }
  }
} satisfies Record<string, (version: number, objects: Affected) => Effect>

type Decision = { what: keyof typeof EFFECTS; target: string; peer?: string | null }

/** A failed smoke test shows in no record, because its host keeps serving the version. */
function describeEffectOnTest(what: Decision['what'], upgrade: LoggedUpgrade | undefined): Effect | undefined {
  if (upgrade?.smokeTest?.state !== 'failed') return undefined
  if (what === 'retry') return { follows: `the smoke test of version ${upgrade.version} runs again` }
  if (what !== 'hasten') return undefined
  return {
    follows: `version ${upgrade.version} goes on without its smoke test, and without waiting for its conditions`
  }
}

/** Names the later versions that an abort stops too, and the later releases of its application that it does not stop (SPEC L11). */
function noteReach(status: Status, version: number, making: Making): void {
  const aborted = status.log[version - 1]!
  const later = listOpen(status).filter((one) => one.version > version)
  const stopped = later.filter((one) => doesAbortReach(aborted, status.log.slice(version, one.version)))
  const numbers = formatSome(stopped.map((one) => String(one.version)))
  if (stopped.length > 0)
    making.note(
      `this abort also stops ${stopped.length === 1 ? 'version' : 'versions'} ${numbers}. No further peer installs a stopped version, and no rollback returns to it`
    )
  for (const one of later.filter((own) => sharesService(aborted, own) && !stopped.includes(own)))
    making.note(`this abort does not stop version ${one.version} of ${one.classes[0]!.name}, to which peers skip`, [
      option('proceed', 'if it is faulty too', step('stop it', upstart`abort ${one.version}`))
    ])
}

/** Extends the output with the effect that a command will have, or with a note that it currently has no effect. */
async function describeEffect({ what, target, peer }: Decision, status: AskStatus, making: Making): Promise<void> {
  const { version, objects: all } = await listAffectedObjects(target, status)
  if (version === 0) {
    if (what === 'abort')
      making.note('the peer does not have this upgrade; the abort takes effect as soon as the upgrade arrives')
    return
  }
  if (what === 'abort') noteReach(await status(), version, making)
  const objects = all.filter((one) => one.peer === (peer ?? one.peer) && !isPlacedElsewhere(one))
  const ofTest = describeEffectOnTest(what, findLogged(await status(), version))
  const effect: Effect = ofTest ?? EFFECTS[what](version, objects)
  if ('idle' in effect) {
    const { log, ...known } = await status()
    const after = { ...known, log: log.map((one) => (one.hash === target ? { ...one, aborted: true } : one)) }
    making.note(effect.idle, what === 'abort' ? leaveVersion(after, version, null) : undefined)
  } else if (objects.length > 0) making.follows(effect.follows)
}

export const acceptCommand = defineStatement<AcceptOptions>({
  name: 'accept',
  summary: 'accept the findings that halt a version',
  description:
    'accept the findings of a rehearsal or of a comparison of the data on every host, and let the roll-out continue',
  examples: {
    'accept 2 --only Shop:response:GET:/cart --wait': 'accept one intended difference, and wait for the roll-out',
    'accept 2 --sign operator': 'accept the present findings about version 2; a further loss of data still halts it'
  },
  answer: { 'accepted?': 'the ids of the accepted findings', 'wait?': 'with `--wait`, the result of `wait`' },
  options: (command) =>
    command
      .argument('<upgrade>', 'version or entry hash')
      .option('--only <id...>', 'accept only these findings, so that any other finding still halts the version')
      .option('--wait', 'then wait for the roll-out, with the exit codes of "upstart wait"')
      .addOption(waitOption())
      .addOption(intervalOption())
      .addOption(settleOption()),
  run: async (options, [upgrade], { connect, terminal }) =>
    (await import('./accept.ts')).accept(connect, upgrade!, options, terminal)
})

export const retryCommand = defineStatement<RetryOptions>({
  name: 'retry',
  summary: 'try a failed upgrade again',
  description: 'retry an upgrade on the peers on which it failed, or let it go on although a route fails',
  examples: {
    'retry 2 --sign operator': 'retry on every peer on which it failed',
    'retry 2 --host SCVe2Xo --sign operator': 'retry on one peer'
  },
  options: (command) =>
    command
      .argument('<upgrade>', 'version or entry hash')
      .option(
        '--host <name>',
        'only this peer, by its name or the end of its id (default: every peer on which it failed)'
      )
      .option(
        '--discard-future',
        'delete the state of future adapters that missed calls, and rebuild it from the current data'
      ),
  run: sendStatement(async (options, [upgrade], status, making) => {
    const { host, discardFuture } = options
    const target = await findEntryHash(upgrade!, status)
    const peer = host === undefined ? null : await findPeer(host, status)
    const said = { what: 'retry', target, peer } as const
    if (discardFuture === true) return { ...said, discardFuture }
    if (options.peer !== undefined) await describeEffect(said, status, making)
    return said
  })
})

export const migrateAgainCommand = defineStatement<StatementOptions & { host?: string }>({
  name: 'migrate-again',
  summary: 'run "migrateOnce" again',
  description:
    'run the "migrateOnce" of a release again, after it has failed or its outcome is unknown; check first that no migration is running in the database',
  examples: {
    'migrate-again 2 --sign operator': 'run it on the same host, or on another one if that host cannot be reached',
    'migrate-again 2 --host web-2 --sign operator': 'run it on web-2'
  },
  options: (command) =>
    command
      .argument('<upgrade>', 'version or entry hash')
      .option('--host <name>', 'the peer that runs it, by its name or the end of its id'),
  run: sendStatement(async ({ host }, [upgrade], status, making) =>
    (await import('../applications/migration-orders.ts')).orderRun(upgrade!, host, status, making)
  )
})

export const stopMigrationCommand = defineStatement({
  name: 'stop-migration',
  summary: 'end a running "migrateOnce"',
  description: 'end the running "migrateOnce" of a release, which may leave the database half migrated',
  examples: { 'stop-migration 2 --sign operator': 'send SIGTERM to the command, and kill it after "stopsWithin"' },
  options: (command) => command.argument('<upgrade>', 'version or entry hash'),
  run: sendStatement(async (_, [upgrade], status, making) =>
    (await import('../applications/migration-orders.ts')).orderStop(upgrade!, status, making)
  )
})

export const retireCommand = defineStatement<RetireOptions>({
  name: 'retire',
  summary: 'stop serving old versions',
  description: 'stop serving this version and older ones: their adapters are stopped, and calls to these versions fail',
  examples: {
    'retire 1 --sign operator': 'retire version 1; this is refused while a known service calls it or a peer runs it'
  },
  options: (command) =>
    command
      .argument('<upgrade>', 'version or entry hash')
      .option('--callers', 'let peers keep the adapters of these versions for their own outgoing calls')
      .option(
        '--force',
        'retire the version even if it is still called by a known service, run by a known peer, or used by the clients of a listener'
      ),
  run: sendStatement((options, [upgrade], status, making) => buildRetirement(upgrade!, options, status, making))
})

export const forgetCommand = defineStatement<StatementOptions & { force?: boolean }>({
  name: 'forget',
  summary: 'delete the bundle of an upgrade',
  description: 'delete the bundle of an upgrade on all peers that do not need it themselves',
  examples: {
    'forget 1 --sign operator':
      'delete the bundle of version 1; this is refused while a known peer has yet to install it'
  },
  options: (command) =>
    command
      .argument('<upgrade>', 'version or entry hash')
      .option('--force', 'delete the bundle even if a known peer has yet to install the upgrade'),
  run: sendStatement(({ force }, [upgrade], status) => buildDeletion(upgrade!, force, status))
})

export const removeCommand = defineStatement<RemoveOptions>({
  name: 'remove',
  summary: 'end a service on all peers, or on one',
  description:
    'end a service permanently on all peers, or on one host; its data and its name stay. Exit codes: 0 done, 5 a peer needs an update, 6 time is over',
  examples: {
    'remove Cart --sign operator': 'end Cart; this is refused while another service or a client uses it',
    'remove Cart --host web-1 --sign operator': 'take Cart off web-1, on which it does not belong'
  },
  answer: {
    object: 'the service',
    'outcome?': '`done`, `waits for you` or `time is over`',
    'pending?': 'the peers that have yet to end the service'
  },
  options: (command) =>
    command
      .argument('<service>', 'name of the service')
      .option('--host <name>', 'only on this peer, by its name or the end of its id')
      .option(
        '--force',
        'remove the service even if another service calls it, a listener has had a client within a day, or it is needed on that host'
      )
      .addOption(waitOption('10m'))
      .addOption(intervalOption()),
  run: async (options, [service], { connect, terminal }) =>
    options.host === undefined
      ? (await import('./remove.ts')).remove(connect, service!, options, terminal)
      : (await import('./remove-from-host.ts')).removeFromHost(connect, service!, options.host, options, terminal)
})

export const finishCommand = defineStatement<FinishOptions>({
  name: 'finish',
  summary: 'finish the upgrade of a server',
  description: 'make a server upgrade final: every member runs its "finish" hook, and a rollback is no longer possible',
  examples: {
    'finish --sign operator --wait': 'give up the rollback, and wait until every member has run its "finish" hook'
  },
  answer: {
    version: '',
    'outcome?': 'with `--wait`: `done`, `waits for you` or `time is over`',
    'done?': 'number of members that have run the hook',
    'of?': 'number of members',
    'reason?': ''
  },
  options: (command) =>
    command
      .argument('[upgrade]', 'version or entry hash (default: the version that is waiting to be finished)')
      .option('--wait', 'wait until every member has run the hook. Exit codes: 0 done, 5 waits for you, 6 time is over')
      .addOption(waitOption().implies({ wait: true }))
      .addOption(intervalOption()),
  run: async (options, [upgrade], { connect, terminal }) =>
    (await import('./finish.ts')).finish(connect, upgrade, options, terminal)
})

const decide = (what: 'approve' | 'abort') =>
  sendStatement(async (options, [upgrade], status, making) => {
    const target = await findEntryHash(upgrade!, status)
    if (options.peer !== undefined) await describeEffect({ what, target }, status, making)
    return { what, target }
  })

export const approveCommand = defineStatement({
  name: 'approve',
  summary: 'approve a waiting upgrade',
  description: 'approve an upgrade whose schedule requires manual() approval',
  examples: {
    'approve 2 --sign operator': 'approve version 2, whose schedule contains manual()'
  },
  options: (command) => command.argument('<upgrade>', 'version or entry hash'),
  run: decide('approve')
})

export const hastenCommand = defineStatement<SkipOptions>({
  name: 'hasten',
  summary: 'skip the conditions of a schedule',
  description:
    'skip the conditions in the schedule of an upgrade, its rehearsal, its smoke test, and the turns that a rollback takes in place of a scheduling function; its constraints and pauses still apply, each host still compares its data, and no further host gets the service',
  examples: {
    'hasten 2 --sign operator': 'roll out an urgent fix without canaries, delays or rehearsals'
  },
  options: (command) =>
    command
      .argument('<upgrade>', 'version or entry hash')
      .option('--skip-data-comparison', 'also let the hosts commit without comparing their data, which may lose data')
      .option('--skip-database-rehearsal', 'also run "migrateOnce" without rehearsing it on a copy of the database'),
  run: async (options, [upgrade], { connect }) => {
    const { noteDatabaseRehearsal, skipTests } = await import('./hasten-skips.ts')
    const skipped = await skipTests(connect, upgrade!, options)
    const answer = await makeStatement(connect, options, async (status, making) => {
      const said = { what: 'hasten', target: await findEntryHash(upgrade!, status) } as const
      if (options.peer === undefined) return said
      await describeEffect(said, status, making)
      if (!options.skipDatabaseRehearsal) noteDatabaseRehearsal(await status(), said.target, making)
      return said
    })
    return skipped ? { ...answer, text: `${skipped.text}\n${answer.text}` } : answer
  }
})

export const abortCommand = defineStatement({
  name: 'abort',
  summary: 'stop an upgrade permanently',
  description:
    'stop an upgrade and its successors permanently, except for those of other applications; peers that have already committed the upgrade are not affected',
  examples: {
    'abort 2 --sign operator':
      'stop any further peers from installing version 2; peers that already run it are not affected'
  },
  options: (command) => command.argument('<upgrade>', 'version or entry hash'),
  run: decide('abort')
})
