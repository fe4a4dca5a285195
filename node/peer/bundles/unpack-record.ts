/** Reads the record of an unpacked bundle's files, and checks the files against that record (SPEC D10). */
import { lstatSync, readFileSync } from 'node:fs'
import { join, relative } from 'node:path'
import { z } from 'zod'
import { errorMessage, hasCode } from '../../../src/error-codes.ts'
import { hashSchema, pathSchema } from '../../../src/names.ts'
import { bundleSchema } from '../../../src/upgrade/manifest.ts'
import { shownPath } from '../../base/files/byte-paths.ts'
import { sha256OfFile } from '../../base/files/file-contents.ts'
import { walk } from '../../base/files/held-directory.ts'
import { recordName } from './worker-messages.ts'

/** A list of a bundle's unpacked files, stored next to their directory. It is used to detect and repair damage. */
const recordSchema = z.strictObject({
  format: z.literal(1),
  table: bundleSchema,
  /** Maps each file's relative path to its SHA-256. */
  files: z.record(pathSchema, hashSchema)
})
export type UnpackRecord = z.infer<typeof recordSchema>

/** Describes the first difference between an unpacked bundle and its record, or returns null if they match. */
export function inspect(root: string, bundle: string): string | null {
  try {
    return findDifference(root, bundle)
  } catch (error) {
    // A file system with checksums reports damage as an I/O error.
    if (!hasCode(error, 'ENOENT', 'EIO')) throw error
    return `${join(root, bundle)} cannot be read: ${errorMessage(error)}`
  }
}

function findDifference(root: string, bundle: string): string | null {
  const directory = join(root, bundle)
  const files = filesRecorded(root, bundle)
  if (files === null) return `the file list for ${directory} is damaged`
  const found = new Set<string>()
  for (const { path, status } of walk(directory))
    if (!status.isDirectory()) found.add(relative(directory, shownPath(path)))
  for (const [path, sha256] of Object.entries(files)) {
    const file = join(directory, path)
    if (!found.delete(path)) return `${file} is missing`
    if (!lstatSync(file).isFile() || sha256OfFile(file) !== sha256) return `${file} was changed`
  }
  const [added] = found
  return added === undefined ? null : `${join(directory, added)} was added`
}

export function readRecord(root: string, bundle: string): UnpackRecord {
  return recordSchema.parse(JSON.parse(readFileSync(join(root, recordName(bundle)), 'utf8')))
}

/** Returns null if the record is damaged. */
export function filesRecorded(root: string, bundle: string): Record<string, string> | null {
  try {
    return readRecord(root, bundle).files
  } catch (error) {
    if (error instanceof SyntaxError || error instanceof z.ZodError) return null
    throw error
  }
}
