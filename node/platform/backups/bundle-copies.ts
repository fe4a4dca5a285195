/**
 * Brings the unpacked bundles into a backup (SPEC D34). A bundle never changes, so its copy is final once it has been verified. It
 * then stays in the backup even if the peer removes the bundle meanwhile, because an application's code may be nowhere else.
 */

import { existsSync, readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { unlessMissing } from '../../../src/error-codes.ts'
import { bytePath } from '../../base/files/byte-paths.ts'
import { removeTree } from '../../base/files/removed-trees.ts'
import { writeAtomically } from '../../base/files/whole-file.ts'
import { statusOf } from '../../library/program/installation-record.ts'
import { rebuildLayout } from '../../peer/bundles/rebuilt-layout.ts'
import { filesRecorded, inspect, readRecord } from '../../peer/bundles/unpack-record.ts'
import { layoutName, piecesName, recordName } from '../../peer/bundles/worker-messages.ts'
import { BUNDLE } from './contents.ts'
import type { EarlierBackups } from './earlier-backups.ts'

/** A peer keeps a small bundle twice, as files and as pieces. Up to this size, so does a backup. */
const KEPT_PIECES_BYTES = 256 * 1024

/** All files of a bundle have names that begin with its hash. @param path relative to the data directory */
export function bundleAt(path: string): string | undefined {
  const [top, name] = path.split('/', 2)
  return top === 'bundles' ? name?.split('.', 1)[0] : undefined
}

const listUnpacked = (root: string): string[] =>
  unlessMissing(() => readdirSync(root), []).filter(
    (name) => BUNDLE.test(name) && statusOf(join(root, recordName(name)))?.isFile() === true
  )

export class BundleCopies {
  /** The bundles whose copies match their records. */
  readonly verified = new Set<string>()
  readonly #data: string
  readonly #draft: string
  /** The byte paths of the files that come from earlier backups. */
  readonly #shared = new Set<string>()

  constructor(data: string, draft: string) {
    this.#data = data
    this.#draft = draft
  }

  /** Whether the copier has to leave a path of the draft alone. */
  isFinal(path: string): boolean {
    return this.#shared.has(path) || this.verified.has(bundleAt(path) ?? '')
  }

  /** Called before the first copy, so that a file which an earlier backup has is never written. */
  async share(earlier: EarlierBackups, spare: ReadonlySet<string>): Promise<void> {
    const root = join(this.#data, 'bundles')
    for (const bundle of listUnpacked(root).filter((one) => !spare.has(one)))
      for (const name of Object.keys(unlessMissing(() => filesRecorded(root, bundle), null) ?? {})) {
        const path = join('bundles', bundle, name)
        if (await earlier.share(path, join(this.#data, path))) this.#shared.add(bytePath(path))
      }
  }

  /** Called after the first copy. A damaged bundle is backed up as it is, with the pieces from which a peer can repair it. */
  async verify(): Promise<void> {
    const root = join(this.#draft, 'bundles')
    this.#shared.clear()
    for (const bundle of listUnpacked(root).filter((one) => !this.verified.has(one))) {
      if (statusOf(join(root, bundle))?.isDirectory() !== true || inspect(root, bundle) !== null) continue
      this.verified.add(bundle)
      await dropPieces(root, bundle)
    }
  }
}

/** Gives a bundle the form in which a peer stores a large one. */
async function dropPieces(root: string, bundle: string): Promise<void> {
  const file = join(root, layoutName(bundle))
  if (existsSync(file) || readRecord(root, bundle).table.length <= KEPT_PIECES_BYTES) return
  const layout = await rebuildLayout(root, bundle)
  if (layout === undefined) return
  writeAtomically(file, layout, { mode: 0o600, owner: statSync(root) })
  await removeTree(join(root, piecesName(bundle)))
}
