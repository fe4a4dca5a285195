/**
 * Provides the parents of a version in a numbered directory. Only the few versions whose code `pack` reads are downloaded. The
 * signed entry stands in for every other version, whose bundle the peers may have deleted (SPEC B1).
 */
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { Refusal, toRefusal } from '../../../src/errors.ts'
import type { Envelope } from '../../../src/trust/signed-metadata.ts'
import type { Manifest } from '../../../src/upgrade/manifest.ts'
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import type { LineageVersion, Schema } from '../../../src/upgrade/version-schema.ts'
import { buildLog } from '../../authoring/pack/parent-files.ts'
import { unwritable } from '../../base/os/system-errors.ts'
import { ENTRY_SUFFIX, readEntry } from '../../peer/bundles/upgrade-file.ts'
import type { Connection } from '../connection.ts'
import { upgradePath } from './fleet-upgrades.ts'

const ENTRIES_IN_FLIGHT = 16

/** Downloads signed entries, without their bundles, and returns them in the given order. */
export async function fetchEntries(
  connection: Connection,
  heads: readonly { hash: string }[]
): Promise<Envelope<Manifest>[]> {
  const entries: Envelope<Manifest>[] = []
  const left = heads.entries()
  // A connection opens its stream with its first request, and simultaneous first requests would each open one.
  if (left.next().done !== true) entries.push((await connection.upgrade(heads[0]!.hash)).envelope)
  const download = async (): Promise<void> => {
    for (const [at, { hash }] of left) entries[at] = (await connection.upgrade(hash)).envelope
  }
  await Promise.all(Array.from({ length: ENTRIES_IN_FLIGHT }, download))
  return entries
}

/** Returns the versions of one class whose code the next version may build on. */
function listRead(schema: Schema, versions: readonly LineageVersion[], firstRevised: number): LineageVersion[] {
  const standing = versions.findLast((one) => one.version < firstRevised && !schema.replaced.has(one.entry.hash))
  // The check runs every version of a class that is still served, but never a program or a server.
  const isClass = ({ upgrade }: LineageVersion): boolean => decodeVersion(upgrade).isClass
  const read = new Set(versions.filter((one) => one.version >= (standing?.version ?? 0) || isClass(one)))
  for (const { upgrade } of read) {
    const { downgradeTo, repeats } = decodeVersion(upgrade)
    const origin = downgradeTo ?? repeats
    const restored = versions.find(({ version }) => version === origin)
    if (restored !== undefined) read.add(restored)
  }
  const shared = [...read].flatMap(({ upgrade }) => decodeVersion(upgrade).sharedCode.files)
  return versions.filter((one) => read.has(one) || shared.includes(one.entry.hash))
}

export interface ParentRequest {
  /** The entries from version 1 to the parent. */
  chain: readonly Envelope<Manifest>[]
  /** The directory that may hold upgrade files already. */
  service: string
  /** The directory for the files that hold only an entry. */
  entryDirectory: string
  /** The first version that the new version replaces or repeats. */
  firstRevised: number
  /** The classes that the new version changes. @default any class may be changed */
  changed?: readonly string[]
  /** The removed services. Their code is needed only to replace an earlier version of another service. @default none */
  removed?: readonly string[]
  /** Whether the new version can do without the code of the last parent, because it replaces that version. @default false */
  replacesLost?: boolean
  /** Provides an upgrade file, if possible at its usual path, and returns its path. */
  provide(hash: string, usual: string): Promise<string | Refusal>
  note(text: string): void
}

/** Returns the hashes of the entries whose bundles are needed. */
export function listNeededParents(
  request: Pick<ParentRequest, 'chain' | 'firstRevised' | 'changed' | 'removed'>
): Set<string> {
  const { chain, firstRevised, changed, removed = [] } = request
  const { schema } = buildLog(chain[0]?.content.fleet ?? '', chain)
  const inUse = [...schema.lineages.keys()].filter((object) => !removed.includes(object))
  const firstRevisedInUse = Math.min(...inUse.flatMap((object) => schema.next(object, firstRevised - 1)?.version ?? []))
  const needed = [...schema.lineages].flatMap(([object, versions]) => {
    const { className, upgrade, version } = versions.at(-1)!
    if (removed.includes(object) && version < firstRevisedInUse) return []
    const isOther = changed?.includes(className) === false && version < firstRevised
    return isOther && !decodeVersion(upgrade).isClass ? [] : listRead(schema, versions, firstRevised)
  })
  return new Set(needed.map(({ entry }) => entry.hash))
}

/** Returns a file for each parent. @throws Refusal if the code of the last parent is needed, and no peer can provide it */
export async function provideParents(request: ParentRequest): Promise<string[]> {
  const { chain, service, entryDirectory, provide, note } = request
  const needed = listNeededParents(request)
  if (request.replacesLost === true) needed.delete(chain.at(-1)!.hash)
  const paths: string[] = []
  for (const { hash, bytes, content } of chain) {
    const usual = upgradePath(service, content.version)
    const found = needed.has(hash) ? await provide(hash, usual) : await findAtHand(hash, usual)
    if (found instanceof Refusal && hash === chain.at(-1)!.hash) throw found
    if (found instanceof Refusal) note(`version ${content.version} is skipped, because ${found.problem}`)
    const path = typeof found === 'string' ? found : join(entryDirectory, `v${content.version}${ENTRY_SUFFIX}`)
    if (path !== found) await writeFile(path, bytes).catch(unwritable(path))
    paths.push(path)
  }
  return paths
}

async function findAtHand(hash: string, path: string): Promise<string | undefined> {
  const entry = await readEntry(path).catch(toRefusal)
  return entry instanceof Refusal || entry.hash !== hash ? undefined : path
}
