/** Reads an earlier state for `upstart recover --out`, in the layout of an export (SPEC L57). */
import { mkdtempSync } from 'node:fs'
import { join } from 'node:path'
import { readFully } from '../../../base/files/file-contents.ts'
import { HeldFile } from '../../../base/files/held-directory.ts'
import { copyInto } from '../../../base/files/mirror.ts'
import { STATE_FILE } from '../../../base/sqlite/object-state.ts'
import { statusOf } from '../../../library/program/installation-record.ts'
import type { DownloadPart } from '../../../peer/status/applications/recovery-report.ts'
import { readMigration } from '../../applications/sandbox/application-record.ts'
import { writeEntries } from '../../export/entry-files.ts'
import type { ClassCode } from '../../export/replicated-values.ts'
import { listJournals, objectFiles } from '../../rehearsal/state/inventory.ts'
import { listDataFiles } from './lacking-files.ts'

const PART_BYTES = 1024 * 1024
const PART_FILES = 256
const ENTRIES = 'entries.jsonl'

export interface DownloadPlan {
  state: string
  version: number
  code: ClassCode
  /** A directory for copies. */
  work: string
}

/** Returns the file with the entries of a class, or undefined if it has none. Opening a store writes to it, so this opens a copy. */
function exportEntries({ state, version, code, work }: DownloadPlan): string | undefined {
  const copy = mkdtempSync(join(work, 'entries-'))
  const store = join(state, STATE_FILE)
  for (const suffix of ['', ...listJournals(store)]) copyInto(store + suffix, join(copy, STATE_FILE + suffix))
  const to = { entries: join(copy, ENTRIES), others: join(copy, 'others') }
  return writeEntries(copy, { version, code }, to).entries === 0 ? undefined : to.entries
}

export function* readParts(plan: DownloadPlan): Generator<DownloadPart, DownloadPart> {
  const root = objectFiles(plan.state)
  const entries = readMigration(root) === undefined ? exportEntries(plan) : undefined
  const { files, skipped } = listDataFiles(plan.state)
  const sources = [...files.keys()].map((file) => [entries === undefined ? file : `files/${file}`, join(root, file)])
  if (entries !== undefined) sources.push([ENTRIES, entries])
  let chunks: DownloadPart['chunks'] = []
  let room = PART_BYTES
  for (const [path, source] of sources as [string, string][]) {
    const { size, mtimeMs } = statusOf(source)!
    using file = new HeldFile(source)
    for (let at = 0, isFirst = true; isFirst || at < size; isFirst = false) {
      const bytes = new Uint8Array(Math.min(room, size - at))
      if (readFully(file.descriptor, bytes, at) < bytes.length) throw new Error('a file of the state has shrunk')
      chunks.push({ path, bytes, mtimeMs })
      at += bytes.length
      room -= bytes.length
      if (room > 0 && chunks.length < PART_FILES) continue
      yield { chunks }
      chunks = []
      room = PART_BYTES
    }
  }
  return { chunks, skipped: skipped.slice(0, PART_FILES).map(([file, { reason }]) => `${file}, because ${reason}`) }
}
