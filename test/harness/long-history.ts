/** Gives a fleet the history of years in a few seconds, by signing its entries and writing them into the store of a stopped peer. */
import { readSigners } from '../../node/cli/options.ts'
import { changeCopy, readCopy } from '../../node/peer/store/store.ts'
import { sha256 } from '../../src/canonical-json.ts'
import { CLEARED, RELEASE_HASH_LENGTH } from '../../src/overlay/protocol/release-facts.ts'
import { entryKey, keptBytes, RELEASE_FACTS, statementKey } from '../../src/overlay/protocol/snapshot.ts'
import { RUN_FACTS } from '../../src/overlay/rollout/applications/migration-runs.ts'
import type { Signer } from '../../src/trust/keys.ts'
import {
  type Envelope,
  parseEntry,
  parseStatement,
  signDirective,
  signEntry,
  signStatement
} from '../../src/trust/signed-metadata.ts'
import { runIdOf } from '../../src/upgrade/application/migrate-once.ts'
import type { ClassUpgrade, Manifest } from '../../src/upgrade/manifest.ts'
import { decodeVersion } from '../../src/upgrade/version-facts.ts'
import { until } from './fleet.ts'
import { type ReleaseFleet, SERVICE } from './release-fleet.ts'

type Signed = Envelope<Manifest>

export interface HistorySize {
  releases: number
  /** How many of the releases are aborted, and then replaced by a correction. */
  aborts: number
}

/** The newest releases have the code of the template. Each older one has a bundle of its own, which the peers have deleted. */
const WITH_CODE = 8
/** A peer remembers of this many releases that they were served. */
const REMEMBERED = 4
/** The host that runs `migrateOnce` restarts after this many releases, which changes their schedules. */
const RELEASES_PER_START = 30

function renameStart({ schedule, ...upgrade }: ClassUpgrade, version: number): ClassUpgrade {
  const startId = sha256(`start ${Math.floor(version / RELEASES_PER_START)}`).slice(0, 8)
  const constraints = schedule.constraints.map((one) => (one.kind === 'migrateOnce' ? { ...one, startId } : one))
  return { ...upgrade, schedule: { ...schedule, constraints } }
}

/** @param faulty how many of the last entries the release replaces */
function describeNext(chain: readonly Signed[], faulty: number, hasCode: boolean): Manifest {
  const template = chain[0]!.content
  const parent = chain.at(-1)!
  const version = parent.content.version + 1
  const name = sha256(`release ${version}`)
  const pieces = template.bundle.pieces.map((piece) => sha256(piece + name))
  const upgrade = renameStart(template.classes[0]!, version)
  const ways = chain.slice(-faulty - 1, -1).map(({ hash }) => ({ entry: hash, transform: upgrade.transform }))
  // As in real commit messages, some descriptions have characters that JSON escapes.
  const subject = version % 20 === 0 ? 'Revert "Round the total of an order"' : 'Round the total of an order'
  return {
    ...template,
    version,
    parent: parent.hash,
    description: `${name.slice(0, 7)} ${subject} (#${version})`,
    bundle: hasCode ? template.bundle : { ...template.bundle, sha256: name, pieces },
    classes: [faulty === 0 ? upgrade : { ...upgrade, ways }],
    ...(faulty > 0 && { replaces: chain.slice(-faulty).map(({ hash }) => hash) })
  }
}

function signAbort({ hash, content, expires }: Signed, signers: readonly Signer[]): Uint8Array {
  const { fleet, version } = content
  return signStatement({ format: 1, fleet, sequence: version, note: '', what: 'abort', target: hash }, expires, signers)
}

function signHistory(template: Signed, size: HistorySize, signers: readonly Signer[]) {
  const chain = [template]
  const aborts: Uint8Array[] = []
  const interval = Math.floor((size.releases - WITH_CODE) / size.aborts)
  for (let count = 1; count <= size.releases; count++) {
    const isCorrection = count % interval === 0 && aborts.length < size.aborts
    // Every other abort comes only after a further release.
    const faulty = isCorrection ? 1 + (aborts.length % 2) : 0
    if (isCorrection) aborts.push(signAbort(chain.at(-faulty)!, signers))
    const manifest = describeNext(chain, faulty, size.releases - count < WITH_CODE)
    chain.push(parseEntry(signEntry(manifest, template.expires, signers)))
  }
  return { entries: chain.slice(1), aborts }
}

/**
 * Appends releases that resemble the newest one, and waits until the fleet's only peer runs the last of them.
 * @returns their entries
 */
export async function appendHistory(fleet: ReleaseFleet, size: HistorySize): Promise<Signed[]> {
  await fleet.stop(fleet.first)
  const data = fleet.path('first')
  const stored = readCopy(data)
  const template = parseEntry(keptBytes(stored, 'entry/').at(-1)!)
  const { entries, aborts } = signHistory(template, size, await readSigners({ sign: [fleet.path('me')] }))
  const put: [string, unknown][] = []
  for (const { hash, content, bytes } of entries) put.push([entryKey({ hash, version: content.version }), bytes])
  for (const bytes of aborts) put.push([statementKey(parseStatement(bytes).hash), bytes])
  const last = entries.at(-1)!
  if (decodeVersion(last.content.classes[0]!).runHost !== undefined) {
    const success = { run: runIdOf(last), state: 'succeeded', at: Math.floor(Date.now() / 1000) }
    put.push([RUN_FACTS, { ...(stored.get(RUN_FACTS) as object), facts: [success] }])
  }
  const served = entries.slice(-REMEMBERED).reverse()
  const facts = served.map(({ content, hash }) => [content.version, hash.slice(0, RELEASE_HASH_LENGTH), CLEARED])
  put.push([RELEASE_FACTS, { facts: { [SERVICE]: facts }, soaks: {} }])
  changeCopy(data, { put, delete: [] })
  fleet.first = await fleet.startHost('first')
  // The peer is busy while it skips all of those versions, so it may not accept the first connection in time.
  const wait = () => fleet.upstart(['wait', String(last.content.version)], fleet.directory, [0, 1])
  await until('the last release is installed', async () => (await wait()).outcome === 'done', 600_000)
  return entries
}

/** Sends the orders of `migrate-again` for some of the releases. A later run has settled each of them. */
export async function injectOrders(fleet: ReleaseFleet, entries: readonly Signed[], count: number): Promise<void> {
  const signers = await readSigners({ sign: [fleet.path('me')] })
  const client = await fleet.live.client(fleet.first.addresses)
  for (let at = 0; at < count; at++) {
    const entry = entries[Math.floor((at * (entries.length - 1)) / count)]!
    const { peer, startId } = decodeVersion(entry.content.classes[0]!).runHost!
    const common = { format: 1, fleet: entry.content.fleet, sequence: at + 1, note: '', role: 'operator' } as const
    const order = { what: 'migrate-again', target: entry.hash, peer, startId, overrides: [runIdOf(entry)] }
    await client.injectDirective(signDirective({ ...common, ...order }, entry.expires, signers))
  }
  await client.close()
}
