/** Implements `recover --out`, which copies the data of an earlier state to the operator's machine (SPEC L57). */
import { appendFileSync, mkdtempSync, readdirSync, utimesSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { unlessCode } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import { formatCount, sayBytes } from '../../../src/format.ts'
import { makeDirectories, move } from '../../base/files/directories.ts'
import { removeTree } from '../../base/files/removed-trees.ts'
import { unwritable } from '../../base/os/system-errors.ts'
import { downloadPartSchema, type HostStates } from '../../peer/status/applications/recovery-report.ts'
import { type Answer, type Terminal, withNotes } from '../command-output.ts'
import type { KeptState, RecoveryHost } from './recovery-host.ts'

export async function download(
  host: RecoveryHost,
  { at }: HostStates,
  state: KeptState,
  out: string,
  terminal: Terminal
): Promise<Answer> {
  // The order names this connection, so nobody can add a signature later.
  if (!host.hasReleaseKeys)
    throw new Refusal('UnderThreshold', 'a download needs enough release keys at once', {
      fix: 'pass each with --sign KEYFILE'
    })
  const path = resolve(out)
  const draft = await createDraft(path).catch(unwritable(out))
  try {
    const { bytes, hash } = host.sign('download', { state: state.name, client: host.client }, at)
    await host.control.injectDirective(bytes)
    const { files, size, skipped } = await receive(host, hash, draft, terminal).catch(unwritable(out))
    // An interrupted download must not look complete.
    move(draft, path)
    const text = `wrote the data of version ${state.version} to ${out}: ${formatCount(files, 'file')}, ${sayBytes(size)}`
    return withNotes(
      { json: { path, hash, files }, text },
      skipped.map((one) => `not downloaded: ${one}`)
    )
  } finally {
    await removeTree(draft)
  }
}

async function createDraft(path: string): Promise<string> {
  if (unlessCode(() => readdirSync(path), [], 'ENOENT').length > 0)
    throw new Refusal('Usage', `${path} is not empty`, { fix: 'pass a new directory to --out' })
  makeDirectories(dirname(path))
  return mkdtempSync(`${path}.partial-`)
}

async function receive(host: RecoveryHost, hash: string, draft: string, terminal: Terminal) {
  const paths = new Set<string>()
  let size = 0
  for (;;) {
    const part = await host.control.download(hash)
    if (part === null) continue
    const { chunks, skipped } = downloadPartSchema.parse(part)
    for (const { path, bytes, mtimeMs } of chunks) {
      const file = join(draft, path)
      makeDirectories(dirname(file))
      // Two names may be one file where the case of letters is ignored.
      appendFileSync(file, bytes, { flag: paths.has(path) ? 'a' : 'ax' })
      utimesSync(file, new Date(mtimeMs), new Date(mtimeMs))
      paths.add(path)
      size += bytes.length
    }
    terminal.progress?.(`downloaded ${sayBytes(size)}`)
    if (skipped !== undefined) return { files: paths.size, size, skipped }
  }
}
