/**
 * The mark that tells a peer to run a module on a read-only root file system (SPEC H9). `pack` puts it at the start of every
 * module that it builds. Earlier releases ran all code on a writable root, so code that they packed may depend on that, and has
 * no mark.
 */
import { open } from 'node:fs/promises'
import { onCode } from '../../../src/error-codes.ts'

export const ROOT_MARK = '/* upstart-peer: read-only root */ '
const MARK = Buffer.from(ROOT_MARK)

export const hasRootMark = (module: Uint8Array): boolean => MARK.equals(module.subarray(0, MARK.length))

/** Overwrites the mark with spaces, so that the size of the module and its source map stay valid. */
export const withoutRootMark = (module: Uint8Array): Uint8Array =>
  hasRootMark(module) ? Buffer.from(module).fill(' ', 0, MARK.length) : module

/** Reads the mark without running the module. A missing module has no mark, and is reported by the process that imports it. */
export async function readRootMark(module: string): Promise<boolean> {
  await using file = await open(module).catch(onCode(null, 'ENOENT'))
  if (file === null) return false
  const { buffer } = await file.read(Buffer.alloc(MARK.length), 0, MARK.length, 0)
  return hasRootMark(buffer)
}
