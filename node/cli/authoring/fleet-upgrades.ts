/** Downloads the upgrade files that the next version builds on, including those of all branches of a fork (SPEC R3). */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { Refusal, toRefusal } from '../../../src/errors.ts'
import { shortHash } from '../../../src/names.ts'
import { option, type Remedy, step } from '../../../src/remedy.ts'
import type { Envelope } from '../../../src/trust/signed-metadata.ts'
import type { Head } from '../../../src/upgrade/log.ts'
import type { Manifest } from '../../../src/upgrade/manifest.ts'
import { moveDurably } from '../../base/files/directories.ts'
import { adviseOnLostCode } from '../../peer/status/remedies/lost-code.ts'
import type { Status } from '../../peer/status/report/status.ts'
import type { Terminal } from '../command-output.ts'
import { type Connection, dialAddresses } from '../connection.ts'
import { fetchUpgrade, verifyUpgradeFile } from '../rollout/inject.ts'

/** The maximum number of other peers to ask for a bundle if the first peer does not have that bundle. */
const MAX_ASKED = 8

/** An entry that is not on the undisputed chain. */
export type BranchEntry = Head & Pick<Manifest, 'parent' | 'classes'>

/** Lists the entries on the branches of an unresolved fork, in ascending order of version and then in order of arrival. */
export async function listDisputed(connection: Connection, { fork, head }: Status): Promise<BranchEntry[]> {
  if (fork.length === 0) return []
  const { items } = await connection.history()
  const later = items.flatMap((one) => (one.kind === 'entry' && one.version > head.version ? [one] : []))
  const disputed: BranchEntry[] = []
  for (const { version, hash } of later.sort((a, b) => a.version - b.version)) {
    const { parent, classes } = (await connection.upgrade(hash)).envelope.content
    if ([head, ...disputed].some((one) => one.hash === parent)) disputed.push({ version, hash, parent, classes })
  }
  return disputed
}

/** Divides the disputed entries into the branch that ends at `tip`, and the rest. */
export function splitFork(disputed: readonly BranchEntry[], tip: BranchEntry | undefined) {
  const branch: BranchEntry[] = []
  for (let one = tip; one !== undefined; one = disputed.find(({ hash }) => hash === branch[0]!.parent))
    branch.unshift(one)
  return { branch, rivals: disputed.filter((one) => !branch.includes(one)) }
}

export const upgradePath = (service: string, version: number): string => join(service, `v${version}.upgrade`)
export const rivalPath = (service: string, hash: string): string => join(service, `rival-${shortHash(hash)}.upgrade`)

/** Reads the signed manifest of an upgrade file. Returns undefined if the file is missing or damaged. */
export async function readIntactEntry(path: string): Promise<Envelope<Manifest> | undefined> {
  if (!existsSync(path)) return undefined
  const entry = await verifyUpgradeFile(path).catch(toRefusal)
  return entry instanceof Refusal ? undefined : entry
}

/**
 * Reads from the peer that the command was given, for which `addresses` is undefined, and then from the other peers that may have
 * a bundle. @returns The first result, or a refusal with the first failure.
 */
export async function readFromAnyPeer<Result>(
  { peers }: Status,
  { version, fix }: { version: number | string; fix: Remedy },
  read: (addresses: string[] | undefined) => Promise<Result>
): Promise<Result | Refusal> {
  const others = peers.filter(({ self, missed, gone, addresses }) => !self && !missed && !gone && addresses.length > 0)
  let first: Refusal | undefined
  for (const addresses of [undefined, ...others.slice(0, MAX_ASKED).map(dialAddresses)]) {
    const result = await read(addresses).catch(toRefusal)
    if (!(result instanceof Refusal)) return result
    first ??= result
  }
  const problem = `version ${version} cannot be fetched from the fleet`
  if (first!.code !== 'WrongBundle') return new Refusal(first!.code, `${problem}: ${first!.problem}`, { fix })
  return new Refusal('CodeUnavailable', `${problem}: none of the peers that were asked has all of its code`, {
    fix,
    cause: first
  })
}

export interface Downloads {
  status: Status
  terminal: Terminal
  /** Connects to a peer, or to the peer that the command was given if `addresses` is undefined. */
  connected(addresses: string[] | undefined, use: (connection: Connection) => Promise<void>): Promise<void>
  note(text: string): void
  onFetch?(): void
}

/** Makes sure that `path` holds an upgrade of the fleet. @returns A refusal if no peer can provide the upgrade. */
export async function provideUpgrade(hash: string, path: string, downloads: Downloads): Promise<Refusal | undefined> {
  const { status, terminal, connected, note, onFetch } = downloads
  if ((await readIntactEntry(path))?.hash === hash) return undefined
  if (existsSync(path)) {
    note(
      `${path} does not match the fleet's version, so it was renamed to ${path}.unused. Make sure that your sources of that version are those that the fleet has`
    )
    moveDurably(path, `${path}.unused`)
  }
  onFetch?.()
  const version = status.log.find((one) => one.hash === hash)?.version ?? shortHash(hash)
  const fix = [
    ...(typeof version === 'number' ? adviseOnLostCode(status, version) : []),
    option('repair', 'if somebody else has its upgrade file', step(`copy that file to ${path}`))
  ]
  const result = await readFromAnyPeer(status, { version, fix }, (addresses) =>
    connected(addresses, (connection) => fetchUpgrade(connection, hash, path, terminal))
  )
  return result instanceof Refusal ? result : undefined
}
