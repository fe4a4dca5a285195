/**
 * Examines the files of a release (SPEC U31). Every later read of a file is compared with the hash from the examination, so the
 * bytes that were checked are the bytes that are signed.
 */
import { createHash } from 'node:crypto'
import { fstatSync, statSync } from 'node:fs'
import { isSystemError } from '../../../src/error-codes.ts'
import { Refusal, UsageRefusal } from '../../../src/errors.ts'
import { advise, upstart } from '../../../src/remedy.ts'
import { PartsHash, partsOf, readFully, readPart } from '../../base/files/file-contents.ts'
import { HeldFile } from '../../base/files/held-directory.ts'
import { hasCrlfShebang } from '../../base/os/program-lookup.ts'
import { obstacle } from '../../base/os/system-errors.ts'
import { KEY_CONTEXT_BYTES, keyIn, secretIn } from '../pack/checks/secrets.ts'
import type { FoundFile } from '../pack/programs/file-trees.ts'
import { stampFile } from './file-selection.ts'
import { beginBlob } from './git.ts'
import { readLfsPointer } from './lfs-pointers.ts'
import { platformOf } from './native-code.ts'
import type { FileFacts } from './release-files.ts'
import type { ServiceFile } from './service-file.ts'

type Named = Pick<FoundFile, 'path' | 'outside'>
type Place = Pick<ServiceFile, 'directory' | 'path'>

const SQLITE_HEADER = 'SQLite format 3\0'
const WINDOW_BYTES = 4 * 2 ** 20

/** Returns the facts that the beginning of a file decides. */
function examineHead({ path, outside }: Named, head: Buffer): Omit<FileFacts, 'bytes' | 'sha256'> {
  return {
    secret: secretIn(path, head) ?? (outside === undefined ? undefined : secretIn(outside, head)),
    platform: platformOf(path, head),
    isDatabase: head.toString('latin1', 0, SQLITE_HEADER.length) === SQLITE_HEADER || undefined,
    isLfsPointer: readLfsPointer(head) !== undefined || undefined,
    isCrlfScript: hasCrlfShebang(head) || undefined
  }
}

/** Makes a file of the release from contents that are not in the work tree. */
export function withContents<File extends Named>(file: File, contents: Buffer) {
  const sha256 = createHash('sha256').update(contents).digest('hex')
  const facts: FileFacts = { ...examineHead(file, contents), bytes: contents.length, sha256 }
  return { ...file, bytes: contents.length, facts, read: (): Iterable<Uint8Array> => [contents] }
}

function refuseUnreadable(service: Place, path: string, cause: unknown): never {
  if (!isSystemError(cause)) throw cause
  throw new UsageRefusal('CannotShip', `${path} cannot be shipped: ${obstacle(cause)}`, {
    fix: `make it readable, or add it to "exclude" in ${service.path}`,
    cause
  })
}

const refuseChanged = (path: string): Refusal =>
  new Refusal('FileChanged', `${path} has changed while the release was being packed, so nothing was sent`, {
    fix: advise('repair', 'stop the program that writes it, or add it to "exclude", and deploy again', upstart`deploy`)
  })

let window: Buffer | undefined

/**
 * Reads a file once.
 * @param committedId the id of its contents in the commit, if it is committed
 * @param keep is shown the contents of a file that fits into one window, which are valid only during the call
 */
export function examineFile(
  service: Place,
  file: Named,
  committedId: string | undefined,
  keep?: (contents: Buffer) => void
): FileFacts {
  try {
    using opened = new HeldFile(`${service.directory}/${file.path}`)
    const { size } = fstatSync(opened.descriptor)
    const digest = new PartsHash(size)
    const blob = committedId && beginBlob(size, committedId)
    window ??= Buffer.allocUnsafe(WINDOW_BYTES)
    let facts = undefined as ReturnType<typeof examineHead> | undefined
    for (let at = 0, kept = 0; facts === undefined || at < size;) {
      const fresh = window.subarray(kept, Math.min(WINDOW_BYTES, kept + size - at))
      if (readFully(opened.descriptor, fresh, at) < fresh.length) throw refuseChanged(file.path)
      at += fresh.length
      digest.add(fresh)
      if (fresh.length === size) keep?.(fresh)
      if (blob) blob.update(fresh)
      const seen = window.subarray(0, kept + fresh.length)
      if (facts === undefined) facts = examineHead(file, seen)
      else if (facts.secret?.kind !== 'key') facts.secret = keyIn(file.path, seen) ?? facts.secret
      // A key may lie across the end of the window.
      if (at < size) kept = seen.copy(window, 0, seen.length - KEY_CONTEXT_BYTES)
    }
    return { ...facts, bytes: size, sha256: digest.finish(), blob: blob ? blob.digest('hex') : undefined }
  } catch (cause) {
    refuseUnreadable(service, file.path, cause)
  }
}

/** Whether a file still has the stamp with which it was found. */
export function isUnchanged(service: Place, { path, stamp }: FoundFile): boolean {
  try {
    return stamp !== undefined && stamp === stampFile(statSync(`${service.directory}/${path}`))
  } catch (cause) {
    refuseUnreadable(service, path, cause)
  }
}

/** @param onChanged is told before the refusal is thrown */
export function* readExamined(
  service: Place,
  path: string,
  { bytes, sha256 }: FileFacts,
  onChanged: () => void
): Generator<Uint8Array> {
  const digest = new PartsHash(bytes)
  try {
    using opened = new HeldFile(`${service.directory}/${path}`)
    for (const part of partsOf(bytes))
      yield digest.add(readPart(opened.descriptor, part, Buffer.allocUnsafe(part.end - part.at)))
  } catch (cause) {
    refuseUnreadable(service, path, cause)
  }
  if (digest.finish() === sha256) return
  onChanged()
  throw refuseChanged(path)
}
