/**
 * Hands over the lines that a version has logged while its successor was already running (SPEC Y38). The successor's log began as a
 * copy of the old one, so the late lines are those after the last line that both still have in common.
 */
import { constants } from 'node:fs'
import { type FileHandle, open } from 'node:fs/promises'
import { dirname } from 'node:path'
import { bytePath, systemPath } from '../../../base/files/byte-paths.ts'
import { syncNow } from '../../../base/files/file-sync.ts'
import { removeFile } from '../../../base/files/removed-trees.ts'
import { parentsOf, statusOf } from '../../../library/program/installation-record.ts'

const CHUNK_BYTES = 2 ** 20
const NEWLINE = 0x0a

async function readChunk(file: FileHandle, position: number): Promise<Buffer> {
  const { buffer, bytesRead } = await file.read(Buffer.allocUnsafe(CHUNK_BYTES), 0, CHUNK_BYTES, position)
  return buffer.subarray(0, bytesRead)
}

/** Returns the start of the first line in which the files differ, or the size of the shorter one if the other continues it. */
async function findFirstLate(old: FileHandle, next: FileHandle): Promise<number> {
  let lineStart = 0
  for (let position = 0; ; position += CHUNK_BYTES) {
    const own = await readChunk(old, position)
    const other = (await readChunk(next, position)).subarray(0, own.length)
    const common = own.subarray(0, other.length).equals(other)
      ? other.length
      : other.findIndex((byte, at) => byte !== own[at])
    const newline = own.subarray(0, common).lastIndexOf(NEWLINE)
    if (newline >= 0) lineStart = position + newline + 1
    if (common < other.length) return lineStart
    if (common < CHUNK_BYTES) return position + common
  }
}

/**
 * Appends the late lines durably, and then removes the old log, so that another search does not append them again.
 * @param path the byte path of the log in both directories
 * @returns false if the successor has no place for the log
 */
export async function handOverLog(directory: string, successor: string, path: string): Promise<boolean> {
  const at = (root: string, below: string) => systemPath(`${bytePath(root)}/${below}`)
  const status = statusOf(at(directory, path))!
  // A symlink has no lines. Its target is handed over by itself.
  if (!status.isFile()) return true
  const hasDirectory = ['.', ...parentsOf(path)].every((parent) => statusOf(at(successor, parent))?.isDirectory())
  if (!hasDirectory || statusOf(at(successor, path))?.isFile() === false) return false
  await using old = await open(at(directory, path))
  await using next = await open(
    at(successor, path),
    constants.O_RDWR | constants.O_APPEND | constants.O_CREAT,
    status.mode
  )
  const start = await findFirstLate(old, next)
  for await (const chunk of old.createReadStream({ start, highWaterMark: CHUNK_BYTES, autoClose: false }))
    await next.appendFile(chunk)
  await next.sync()
  syncNow(at(successor, dirname(path)))
  removeFile(at(directory, path))
  return true
}
