/**
 * Implements `inject`, which sends upgrade files, statements and roots to a fleet, and `fetch`, which
 * downloads an upgrade file.
 */

import { attempt, Refusal, toRefusal } from '../../../src/errors.ts'
import { renewRoot } from '../../../src/overlay/protocol/alarms.ts'
import { advise, upstart } from '../../../src/remedy.ts'
import { isKnownKind } from '../../../src/statements/statement.ts'
import { OldStatusRefusal, refuseOldHosts } from '../../../src/supported-releases.ts'
import { isRoot, parseRoot } from '../../../src/trust/root.ts'
import { COMMAND_PARSERS, documentKind, type Envelope } from '../../../src/trust/signed-metadata.ts'
import { openTrust, type Trust } from '../../../src/trust/trust.ts'
import { type Entry, MAX_ENTRY_BYTES, type Manifest } from '../../../src/upgrade/manifest.ts'
import { checkKnownKinds } from '../../../src/upgrade/schedule-checks.ts'
import { readBounded } from '../../base/files/bounded-file.ts'
import { ofFile } from '../../base/os/system-errors.ts'
import { openUpgradeFile, type UpgradeFile, writeUpgradeFile } from '../../peer/bundles/upgrade-file.ts'
import type { Status } from '../../peer/status/report/status.ts'
import type { Obstacle } from '../../peer/status/rollout/peer-obstacles.ts'
import { defineCommand } from '../command.ts'
import { type Answer, type Terminal, withNotes } from '../command-output.ts'
import {
  type Connect,
  type Connection,
  type ConnectionOptions,
  checkDocument,
  connected,
  INJECTORS,
  openAnnexDocument,
  refuseLapsed,
  toUnreachable,
  withConnection
} from '../connection.ts'
import { isDocument, outOption, readRoot, waitOption, withFleet } from '../options.ts'
import type { Content } from './command-effect.ts'
import type { Injection } from './second-copy.ts'
import { findEntryHash } from './statement.ts'

/** Validates an upgrade locally, so that the command never sends a file which every peer would reject. */
function openEntry(trust: Trust, path: string, { envelope: { bytes } }: UpgradeFile): Entry {
  const entry = ofFile(path, () => trust.openEntry(bytes))
  ofFile(path, () => checkKnownKinds(entry.manifest))
  ofFile(path, () => refuseLapsed(trust, 'entry', bytes))
  if (!trust.expired(bytes, Date.now())) return entry
  const { version, expires } = trust.root
  if (expires > Date.now())
    throw new Refusal('Expired', `${path}: the upgrade has expired, so it can no longer be injected`, {
      fix: 'pack and sign it again with a later --expires'
    })
  throw new Refusal('Expired', `${path}: root ${version} of the fleet has expired, so no upgrade can be injected`, {
    fix: renewRoot(version)
  })
}

/** An upgrade that is in the upgrade log only brings back its bundle, so it may have expired since. */
async function openForFleet(connection: Connection, trust: Trust, path: string, file: UpgradeFile): Promise<Entry> {
  const entry = attempt(() => openEntry(trust, path, file))
  if (!(entry instanceof Refusal)) return entry
  if (entry.code !== 'Expired' || (await connection.upgrade(file.envelope.hash).catch(toRefusal)) instanceof Refusal)
    throw entry
  return trust.openEntry(file.envelope.bytes)
}

/**
 * Runs a check against the local root file before connecting. Unknown keys, thresholds and expiry are ignored here, because
 * the fleet may have a newer root.
 * @returns a function that fetches the fleet's roots. If no peer provides them, it reports a missing signature first.
 */
function checkOffline(check: () => unknown): (connection: Connection) => Promise<Trust> {
  const result = attempt(check)
  const refusal = result instanceof Refusal ? result : undefined
  if (refusal !== undefined && !['UnknownKey', 'UnderThreshold', 'Expired'].includes(refusal.code)) throw refusal
  const lacking = refusal?.code === 'UnderThreshold' ? refusal : undefined
  return (connection) => connection.trust().catch((cause: unknown) => Promise.reject(lacking ?? cause))
}

function describeFinality({ envelope: { hash, content } }: UpgradeFile, status: Status | Refusal): string[] {
  const logged = status instanceof Refusal ? undefined : status.log.find((one) => one.hash === hash)
  const isFinal = logged?.rollback === false && !logged.aborted && content.classes.some(({ from }) => from !== null)
  return isFinal ? [`version ${logged.version} has no rollback, so "upstart undo" will be refused`] : []
}

/** Whether an entry is neither in the upgrade log nor a rollback. */
async function isNewVersion({ hash, content }: Envelope<Manifest>, { log }: Status): Promise<boolean> {
  if (log.some((one) => one.hash === hash)) return false
  const { decodeVersion } = await import('../../../src/upgrade/version-facts.ts')
  const facts = content.classes.map((one) => decodeVersion(one))
  return !facts.every(({ kind, repeats, downgradeTo }) => kind === 'rollback' || (repeats ?? downgradeTo) !== undefined)
}

/** The number of peers that may fail during one upload. */
const MAX_RECEIVERS = 3

/** Uploads an upgrade. If the peer fails meanwhile, the connection turns to another peer of its last status. */
async function upload(connection: Connection, file: UpgradeFile, terminal: Terminal): Promise<string> {
  const { version } = file.envelope.content
  const send = () =>
    connection.injectUpgrade(file, (done, of) => terminal.progress?.(`sending version ${version}`, done / of))
  for (let receivers = 1; receivers < MAX_RECEIVERS; receivers++) {
    const answer = await send().catch(toUnreachable)
    if (!(answer instanceof Refusal)) return answer
  }
  return await send()
}

/**
 * Sends an upgrade file.
 * @param isFresh whether this command has just written the file. Only the peer then verifies its bundle.
 * @returns The result of `inject` without the obstacles, and the obstacles. `injection` is undefined if no peer shows its status.
 */
export async function injectUpgrade(
  connect: Connect,
  path: string,
  options: ConnectionOptions,
  terminal: Terminal,
  isFresh = false
): Promise<{ sent: Answer; obstacles: Obstacle[]; injection: Injection | undefined }> {
  const { findUpgradeObstacles } = await import('./obstacles.ts')
  const rootBytes = await readRoot(options.root)
  await using file = await openUpgradeFile(path)
  const fetchTrust = checkOffline(() => openEntry(openTrust(rootBytes), path, file))
  if (!isFresh) await file.verify()
  return await connected(connect, rootBytes, options.peer, async (connection) => {
    const { version, hash } = await openForFleet(connection, await fetchTrust(connection), path, file)
    // The connection learns the addresses of the other peers from this status.
    const before = await connection.status().catch(toRefusal)
    if (before instanceof OldStatusRefusal) throw refuseOldHosts([before.host], `version ${version} was not sent`)
    if (!(before instanceof Refusal) && (await isNewVersion(file.envelope, before))) {
      const { checkReleases } = await import('../fleet/old-hosts.ts')
      await checkReleases({ connect, options }, before, `version ${version} was not sent`)
    }
    const answer = await upload(connection, file, terminal)
    const status = await connection.status().catch(toRefusal)
    // This module loads the decoder of versions, which the commands that only read a status do not need.
    const { describeServers } = await import('./server-summary.ts')
    const notes = [...describeServers(file.envelope.content), ...describeFinality(file, status)]
    const sent = withNotes({ json: { kind: 'entry', version, hash, answer }, text: `${answer}; entry ${hash}` }, notes)
    const obstacles = await findUpgradeObstacles(connection, file.envelope, status)
    if (before instanceof Refusal) return { sent, obstacles, injection: undefined }
    const given = (options.peer ?? []).filter((address) => address !== '')
    const sending = { connect, root: rootBytes, given, path, version, hash, receiver: before.peer }
    return { sent, obstacles, injection: { ...sending, status: status instanceof Refusal ? before : status } }
  })
}

async function injectRoot(
  connect: Connect,
  path: string,
  bytes: Uint8Array,
  options: ConnectionOptions
): Promise<Answer> {
  const { findObstacles, withObstacles } = await import('./obstacles.ts')
  const { version, hash } = ofFile(path, () => parseRoot(bytes))
  return await withConnection(connect, options, async (connection) => {
    const trust = await connection.trust()
    ofFile(path, () => trust.withRoot(bytes))
    const obstacles = await findObstacles(connection, { what: 'root' }, await connection.status().catch(toRefusal))
    const answer = await connection.injectRoot(bytes)
    return withObstacles({ json: { kind: 'root', version, hash, answer }, text: `${answer}; root ${hash}` }, obstacles)
  })
}

type InjectOptions = ConnectionOptions & { force?: boolean; wait: boolean; for: number }

async function injectAndWait(
  connect: Connect,
  path: string,
  options: InjectOptions,
  terminal: Terminal
): Promise<Answer> {
  const { withObstacles } = await import('./obstacles.ts')
  const { awaitSecondCopy } = await import('./second-copy.ts')
  const { sent, obstacles, injection } = await injectUpgrade(connect, path, options, terminal)
  if (injection === undefined) return withObstacles(sent, obstacles)
  if (options.wait) terminal.progress?.(`waiting until a second peer has the code of version ${injection.version}`)
  const { holders, lines } = await awaitSecondCopy(injection, terminal, { forMs: options.wait ? options.for : 0 })
  return withObstacles({ json: { ...sent.json, holders }, text: [sent.text, ...lines].join('\n') }, obstacles)
}

async function injectDocument(connect: Connect, path: string, options: InjectOptions): Promise<Answer> {
  const { findFinished, predictEffect, settledAnswer } = await import('./command-effect.ts')
  const { findObstacles, withObstacles } = await import('./obstacles.ts')
  const rootBytes = await readRoot(options.root)
  const bytes = await readBounded(path, MAX_ENTRY_BYTES, 'specify an upgrade file, a statement or the next root')
  if (isRoot(bytes)) return await injectRoot(connect, path, bytes, options)
  if (ofFile(path, () => documentKind(bytes)) === 'entry')
    throw new Refusal('Usage', `${path}: this is a log entry without its bundle`, {
      fix: 'specify the upgrade file instead'
    })
  const found = documentKind(bytes)
  const kind = found === 'acceptance' || found === 'directive' ? found : 'statement'
  const open = (trust: Trust) =>
    kind === 'statement' ? trust.openStatement(bytes) : openAnnexDocument(trust, kind, bytes)
  const fetchTrust = checkOffline(() => ofFile(path, () => open(openTrust(rootBytes))))
  const { hash, content: body } = COMMAND_PARSERS[kind](bytes)
  // Nothing can be predicted about a directive that only a later release knows.
  const content = kind !== 'directive' || isKnownKind(body.what) ? (body as Content) : undefined
  return await connected(connect, rootBytes, options.peer, async (connection) => {
    const trust = await fetchTrust(connection)
    ofFile(path, () => checkDocument(trust, kind, bytes))
    const status = await connection.status().catch(toRefusal)
    const send = async () => {
      const known = await connection.signed().catch(toRefusal)
      const wasKnown = !(known instanceof Refusal) && known.some((one) => one.hash === hash)
      const answer = await connection[INJECTORS[kind]](bytes)
      return { kind, what: body.what, hash, answer, ...(wasKnown && { already: true }) }
    }
    if (content === undefined) {
      const json = await send()
      return withNotes({ json, text: json.answer }, [`this release does not know the kind "${body.what}"`])
    }
    const settled = status instanceof Refusal ? undefined : settledAnswer(content, predictEffect(content, status))
    if (settled !== undefined) {
      const { statement: _, ...json } = settled.json
      const unsent = { ...settled, json: { kind, hash, answer: settled.text, ...json } }
      return json['already'] === true ? withObstacles(unsent, await findObstacles(connection, content, status)) : unsent
    }
    if (content.what === 'roster' && options.force !== true && !(status instanceof Refusal))
      await (await import('../members/roster-change.ts')).checkRoster(connection, status, content)
    if (content.what === 'remove') {
      if (status instanceof Refusal) throw status
      const { checkRemoval } = await import('./remove.ts')
      checkRemoval(status, content.object, options.force === true)
    }
    if (content.what === 'remove-from') {
      if (status instanceof Refusal) throw status
      const { checkHostRemoval } = await import('./remove-from-host.ts')
      checkHostRemoval(status, content.object, content.peer, options.force === true)
    }
    const json = await send()
    const finished = status instanceof Refusal ? undefined : findFinished(content, status)
    const sent = {
      json,
      text: `${json.answer}${finished === undefined ? '' : `; it finishes version ${finished.version}`}; ${kind} ${hash}`
    }
    return withObstacles(sent, await findObstacles(connection, content, status))
  })
}

export type FetchedUpgrade = Awaited<ReturnType<Connection['upgrade']>>

/** Downloads the pieces of a bundle one at a time, and shows the progress. */
export async function* streamBundle(
  { envelope, piece }: FetchedUpgrade,
  terminal: Terminal
): AsyncGenerator<Uint8Array> {
  const { version, bundle } = envelope.content
  for (const index of bundle.pieces.keys()) {
    terminal.progress?.(`fetching version ${version}`, index / bundle.pieces.length)
    yield await piece(index)
  }
}

/** Returns the entry of an upgrade file. @throws Refusal if the bundle in the file does not match the entry. */
export async function verifyUpgradeFile(path: string): Promise<Envelope<Manifest>> {
  await using file = await openUpgradeFile(path)
  await file.verify()
  return file.envelope
}

/** Downloads one upgrade to a file, and verifies its signatures and pieces in the same way as a peer. */
export async function fetchUpgrade(
  connection: Connection,
  hash: string,
  path: string,
  terminal: Terminal
): Promise<void> {
  const upgrade = await connection.upgrade(hash)
  const { bytes, content } = upgrade.envelope
  const trust = await connection.trust()
  trust.openEntry(bytes)
  // This is loaded on demand, because only downloads need it.
  const { withUnfinishedFile } = await import('../../base/files/temporary-directories.ts')
  const bundle = streamBundle(upgrade, terminal)
  await withUnfinishedFile(`${path}.partial`, () => writeUpgradeFile(path, bytes, bundle, content.bundle.length))
  await verifyUpgradeFile(path)
}

interface FetchOptions extends ConnectionOptions {
  out?: string
}

async function fetchToFile(
  connect: Connect,
  upgrade: string | undefined,
  options: FetchOptions,
  terminal: Terminal
): Promise<Answer> {
  return await withConnection(connect, options, async (connection) => {
    const status = await connection.status()
    const { head, log } = status
    if (head.version === 0)
      throw new Refusal('Usage', 'the fleet has no upgrade yet', {
        fix: advise('repair', 'write the first one', upstart`init DIRECTORY`)
      })
    const hash = upgrade === undefined ? head.hash : await findEntryHash(upgrade, async () => status)
    const version = log.find((one) => one.hash === hash)?.version
    const path = options.out ?? `v${version ?? hash.slice(0, 8)}.upgrade`
    await fetchUpgrade(connection, hash, path, terminal)
    return { json: { path, version: version ?? null, hash }, text: `${path}: version ${version ?? '?'}; entry ${hash}` }
  })
}

export const injectCommand = defineCommand<InjectOptions>({
  name: 'inject',
  summary: 'send a signed file to the fleet',
  description: 'send an upgrade file, a statement or the next root to one peer, which forwards it to all others',
  examples: { 'inject v2.upgrade': 'send the upgrade to one peer, which forwards it to all others' },
  answer: {
    kind: '`entry`, `statement` or `root`',
    hash: '',
    'version?': '',
    'what?': 'kind of a statement',
    answer: '',
    'holders?':
      'the peers that were seen to have all the code of an upgrade. With two, the roll-out no longer depends on one host',
    'already?': 'true if the peer already had the statement, or if it changes nothing',
    'injected?': 'false if the statement was not sent because it would have no effect',
    'notes?': 'anything that prevents peers from installing it, such as a label in the schedule that no known peer has',
    'obstacles?': '',
    'remedy?': ''
  },
  changesFleet: true,
  options: (command) =>
    withFleet(command)
      .argument('<file>')
      .option(
        '--force',
        'send a roster even if a replicated class may then stop serving or lose writes, or a removal even if the service is in use'
      )
      .addOption(waitOption('1m', 'maximum time to wait until a second peer has all the code of an upgrade'))
      .option('--no-wait', 'exit as soon as one peer has the upgrade'),
  run: async (options, [file], { connect, terminal }) => {
    if (await isDocument(file!)) return await injectDocument(connect, file!, options)
    return await injectAndWait(connect, file!, options, terminal)
  }
})

export const fetchCommand = defineCommand<FetchOptions>({
  name: 'fetch',
  summary: 'download an upgrade file from the fleet',
  description: 'download an upgrade file from the fleet, with its signatures',
  examples: { 'fetch 2 -o v2.upgrade': 'download version 2, to use as --parent of the next version' },
  answer: { path: '', version: '', hash: '' },
  options: (command) =>
    withFleet(command)
      .argument('[upgrade]', 'version or entry hash (default: the newest)')
      .addOption(outOption('upgrade file to write (default: vN.upgrade)')),
  run: (options, [upgrade], { connect, terminal }) => fetchToFile(connect, upgrade, options, terminal)
})
