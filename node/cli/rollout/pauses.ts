/**
 * Implements `pause` and `resume`, and `hold` and `unhold`. A hold is a pause that is limited to one peer
 * or label.
 */

import { Refusal } from '../../../src/errors.ts'
import { shortHash } from '../../../src/names.ts'
import { advise, formatRemedy, type Remedy, upstart } from '../../../src/remedy.ts'
import { describePauseEnd, describePauseScope, isHold, noteOfHold } from '../../../src/statements/describe.ts'
import { oneLine } from '../../base/os/text-layout.ts'
import { NO_NAMES, signersText } from '../../peer/keys/key-names.ts'
import type { PauseStatus, PeerStatus } from '../../peer/status/report/status.ts'
import { isHeldBy, liftCommand, listInstallations } from '../../peer/status/rollout/installations.ts'
import { findPeer } from '../named-peer.ts'
import { collect, expiry, readLabels } from '../options.ts'
import type { Command } from './command-effect.ts'
import {
  type AskStatus,
  type Content,
  defineStatement,
  findEntryHash,
  type Making,
  type Settled,
  type StatementOptions,
  sendStatement
} from './statement.ts'

/** The part of the fleet that a pause is limited to. */
type Scope = NonNullable<PauseStatus['of']>

interface ForceOptions extends StatementOptions {
  force?: boolean
}

interface PauseOptions extends ForceOptions {
  host?: string
  label?: string[]
  service?: string
}

/** Resolves the upgrade that a pause applies to. Returns null for `all`, which means every upgrade. */
const findTarget = async (name: string, status: AskStatus): Promise<string | null> =>
  name === 'all' ? null : await findEntryHash(name, status)

async function readScope({ host, label, service }: PauseOptions, status: AskStatus): Promise<Scope | undefined> {
  if (host === undefined && label === undefined && service === undefined) return undefined
  return {
    ...(host === undefined ? {} : { peer: await findPeer(host, status) }),
    ...(label === undefined ? {} : { labels: readLabels(label) }),
    ...(service === undefined ? {} : { class: service })
  }
}

/** Parses the argument of `hold` and `unhold`, which is either a label or a peer. */
const scopeNamed = async (name: string, status: AskStatus): Promise<Scope> =>
  name.includes('=') ? { labels: readLabels([name]) } : { peer: await findPeer(name, status) }

/**
 * Rejects an unknown class or label, because peers would accept a misspelled name and pause nothing. The check is skipped if
 * there is no peer to ask.
 */
async function checkScope(scope: Scope, { force, peer }: ForceOptions, status: AskStatus): Promise<void> {
  if (force === true || peer === undefined) return
  const { peers, log } = await status()
  const classes = new Set(log.flatMap((one) => one.classes.map(({ name }) => name)))
  const labels = Object.entries(scope.labels ?? {})
  const isUnknown = scope.class !== undefined && !classes.has(scope.class)
  const matches = (one: PeerStatus): boolean => labels.every(([name, value]) => one.labels[name] === value)
  if (!isUnknown && (labels.length === 0 || peers.some(matches))) return
  const names = labels.map(([name]) => name)
  const values = peers.flatMap((one) => Object.entries(one.labels).filter(([name]) => names.includes(name)))
  const [wrong, known] = isUnknown
    ? [`service ${scope.class}`, classes]
    : [labels.map((pair) => pair.join('=')).join(' and '), new Set(values.map((pair) => pair.join('=')))]
  throw new Refusal(
    'Usage',
    `no known peer has ${wrong} (known: ${[...known].sort().slice(0, 20).join(', ') || 'none'})`,
    { fix: 'correct the name, or use --force to pause anyway' }
  )
}

const scopeText = ({ peer, class: className, labels }: Scope): string =>
  JSON.stringify([peer, className, Object.entries(labels ?? {}).sort()])

type Known = Awaited<ReturnType<AskStatus>>

/** Lists the active pauses that have exactly this scope. */
const listAlike = ({ pauses }: Known, scope: Scope | undefined): PauseStatus[] =>
  pauses.filter(({ of }) => (of === null ? scope === undefined : scope && scopeText(of) === scopeText(scope)))

/** Describes a pause: its target and scope, its note, and who signed it. */
function describePause({ target, of, note, keys }: PauseStatus, { log, keyNames = NO_NAMES }: Known): string {
  const version = log.find((one) => one.hash === target)?.version
  const upgrade = version === undefined ? `upgrade ${shortHash(target ?? '')}` : `version ${version}`
  const by = `by ${signersText(keys, keyNames)}`
  const why = note === '' ? by : `${oneLine(note)}, ${by}`
  return `${target === null ? 'every upgrade' : upgrade}${describePauseScope(of ?? undefined)} (${why})`
}

/** Returns one option for each pause, with the command that lifts it. */
const liftEach = (pauses: readonly PauseStatus[], known: Known): Remedy =>
  pauses.flatMap((one) =>
    advise(
      'proceed',
      `lift the ${isHold(one) ? 'hold' : 'pause'} of ${describePause(one, known)}`,
      liftCommand(one, known)
    )
  )

const SEE_STATUS = advise('inspect', 'see what the peers wait for', upstart`status`)

/**
 * Returns the hash of the only hold on this peer or label. If there is no hold, it falls back to the only ordinary pause with
 * exactly that scope.
 */
async function findHold(name: string, status: AskStatus): Promise<string> {
  const scope = await scopeNamed(name, status)
  const known = await status()
  const { pauses } = known
  const alike = listAlike(known, scope)
  const holds = alike.filter(isHold)
  const found = holds.length > 0 ? holds : alike
  if (found.length === 1) return found[0]!.hash
  if (found.length > 1)
    throw new Refusal('Usage', `${found.length} statements hold ${name}`, { fix: liftEach(found, known) })
  if (pauses.length === 0)
    throw new Refusal('Usage', `no hold or pause is active, so ${name} is not held`, { fix: SEE_STATUS })
  throw new Refusal('Usage', `no hold applies to exactly ${name}`, { fix: liftEach(pauses, known) })
}

/**
 * Returns the hash of a pause, selected by its hash, a hash prefix, or the paused version. Without a name, it selects the only
 * active pause. A hold can be selected only by its hash.
 * @param scope limits the choice to the pauses that have exactly this scope
 */
async function findPause(name: string | undefined, scope: Scope | undefined, status: AskStatus): Promise<string> {
  if (scope === undefined && /^[0-9a-f]{64}$/.test(name ?? '')) return name!
  const known = await status()
  const { pauses } = known
  const candidates = scope === undefined ? pauses : listAlike(known, scope)
  const named = candidates.filter((one) => name !== undefined && name.length >= 8 && one.hash.startsWith(name))
  if (named.length === 1) return named[0]!.hash
  const target = known.log.find((one) => String(one.version) === name)?.hash
  const found = candidates.filter((one) => !isHold(one) && (name === undefined || one.target === target))
  if (found.length === 1) return found[0]!.hash
  if (pauses.length === 0)
    throw new Refusal('Usage', 'no pause is active, so there is nothing to lift', { fix: SEE_STATUS })
  if (found.length > 1)
    throw new Refusal('Usage', `${found.length} pauses are active`, { fix: liftEach(pauses, known) })
  const wanted = scope === undefined ? name : 'exactly these options'
  const what = wanted === undefined ? 'there are active holds, but no pauses' : `no active pause matches ${wanted}`
  throw new Refusal('Usage', what, { fix: liftEach(pauses, known) })
}

/** A new pause counts as a duplicate if it would outlast an existing pause by no more than this fraction of the new pause's duration. */
const SAME_END = 0.1

/**
 * Checks the scope of a new pause, and returns that pause unless it is a duplicate: an active pause has the same target, scope
 * and signers, and lasts about as long or longer.
 */
async function checkPause(
  said: Command<'pause'>,
  options: ForceOptions,
  status: AskStatus,
  making: Making
): Promise<Content | Settled> {
  const { note = options.note, ...statement } = said
  const { target, of } = statement
  const { keys, now } = making
  if (of !== undefined) await checkScope(of, options, status)
  // A statement that is written to a file is meant for others to sign, so it is never treated as a duplicate.
  if (options.peer === undefined || options.out !== undefined || keys.length === 0) return said
  const known = await status()
  // A hold and a pause are never duplicates of each other, because `resume` lifts only the pause.
  const same = listAlike(known, of).filter(
    (one) => one.target === target && isHold(one) === isHold({ of, note }) && `${[...one.keys].sort()}` === `${keys}`
  )
  const endsMs = expiry(options.expires, now)
  const enough = same.find((one) => Date.parse(one.expires) >= endsMs - SAME_END * (endsMs - now))
  if (enough !== undefined) {
    const remedy = liftEach([enough], known)
    const until = describePauseEnd(enough.expires)
    const text = `already ${isHold(enough) ? 'on hold' : 'paused'} ${until}; ${formatRemedy(remedy)}`
    return { settled: { json: { what: 'pause', hash: enough.hash, statement, already: true, remedy }, text } }
  }
  for (const one of same)
    making.note(
      'an identical pause that expires sooner also stays active',
      advise('proceed', 'lift it', upstart`resume ${shortHash(one.hash)}`)
    )
  return said
}

/** Extends the output with the pause that was lifted and the pauses that remain active. */
function describeLifted(lifts: string, known: Known, { note, follows }: Making): void {
  const { pauses } = known
  const lifted = pauses.find(({ hash }) => hash === lifts)
  if (lifted === undefined) return
  // The pauses that hold the same upgrades are reported as obstacles.
  const pending = listInstallations(
    known,
    known.log.filter(({ hash }) => (lifted.target ?? hash) === hash)
  )
  const others = pauses.filter((one) => one !== lifted && !pending.some((each) => isHeldBy(one, each)))
  follows(`it was for ${describePause(lifted, known)}`)
  if (others.length > 0) note('other pauses are still active', liftEach(others, known))
}

const FORCE = ['--force', 'sign the pause even if no known peer has the label or service'] as const

export const pauseCommand = defineStatement<PauseOptions>({
  name: 'pause',
  isPause: true,
  summary: 'stop peers from starting upgrades',
  description: 'keep peers from starting an upgrade until the pause is lifted',
  examples: {
    'pause --sign operator --note "sale until Monday"': 'pause all upgrades on all peers',
    'pause 2 --label region=eu --expires 2h --sign operator': 'pause version 2 in one region for two hours'
  },
  options: (command) =>
    command
      .argument('[upgrade]', 'version or entry hash', 'all')
      .option('--host <name>', 'pause only this peer, by its name or the end of its id')
      .option(
        '--label <k=v>',
        'pause only peers with this label (repeatable; a peer must have all the labels)',
        collect
      )
      .option('--service <name>', 'pause only this service')
      .option(...FORCE),
  run: sendStatement(async (options, [upgrade = 'all'], status, making) => {
    const target = await findTarget(upgrade, status)
    const of = await readScope(options, status)
    return await checkPause({ what: 'pause', target, ...(of && { of }) }, options, status, making)
  })
})

export const resumeCommand = defineStatement<PauseOptions>({
  name: 'resume',
  summary: 'lift a pause',
  description: 'lift a pause; "upstart unhold" ends holds',
  examples: {
    'resume --sign operator': 'lift the only active pause; holds are not affected',
    'resume 2 --sign operator': 'lift the pause of version 2'
  },
  options: (command) =>
    command
      .argument(
        '[pause]',
        'the paused version, or the hash of the pause, which may be shortened to 8 or more characters (default: the only active pause)'
      )
      .option('--host <name>', 'lift the pause that was limited to this peer')
      .option('--label <k=v>', 'lift the pause that was limited to this label (repeatable)', collect)
      .option('--service <name>', 'lift the pause that was limited to this service'),
  run: sendStatement(async (options, [pause], status, making) => {
    const lifts = await findPause(pause, await readScope(options, status), status)
    if (options.peer !== undefined) describeLifted(lifts, await status(), making)
    return { what: 'resume', lifts }
  })
})

export const holdCommand = defineStatement<ForceOptions & { upgrade: string }>({
  name: 'hold',
  isPause: true,
  summary: 'pause upgrades on one peer, or on all peers with a label',
  description: 'keep one peer, or all peers with a label, from starting upgrades until "upstart unhold"',
  examples: {
    'hold SCVe2Xo --sign operator': 'hold one peer, given by the end of its id',
    'hold region=eu --sign operator': 'hold all peers with this label'
  },
  options: (command) =>
    command
      .argument('<whom>', 'a label like region=eu, or a peer, by its name or the end of its id')
      .option('--upgrade <upgrade>', 'hold only this upgrade: version or entry hash', 'all')
      .option(...FORCE),
  run: sendStatement(async (options, [whom], status, making) => {
    const target = await findTarget(options.upgrade, status)
    const of = await scopeNamed(whom!, status)
    return await checkPause({ what: 'pause', target, of, note: noteOfHold(options.note) }, options, status, making)
  })
})

export const unholdCommand = defineStatement({
  name: 'unhold',
  summary: 'end a hold',
  description: 'end a hold',
  examples: { 'unhold SCVe2Xo --sign operator': 'end the hold on this peer' },
  options: (command) => command.argument('<whom>', 'the label or peer that was passed to "upstart hold"'),
  run: sendStatement(async (_, [whom], status, making) => {
    const lifts = await findHold(whom!, status)
    describeLifted(lifts, await status(), making)
    return { what: 'resume', lifts }
  })
})
