/** Stores the seals with which hosted processes vouch for the code that they have installed (SPEC Y43). */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { z } from 'zod'
import { unlessCode } from '../../../src/error-codes.ts'
import { hashSchema } from '../../../src/names.ts'
import { makeDirectories } from '../../base/files/directories.ts'
import { type Seal, sealFileOf } from '../process-protocol/code-seals.ts'
import type { Handlers } from '../process-protocol/ipc.ts'

const sealSchema = z.strictObject({
  inode: z.number().min(0),
  createdAt: z.number(),
  sha256: hashSchema,
  bytes: z.int()
})

/** Returns the directory of the seals. @param host the private directory of a host */
export const sealsIn = (host: string): string => join(host, 'seals')

/** Without its seal, a directory is only slower to reuse. A write that fails leaves no valid seal. */
export function storeSeal(seals: string, seal: Seal): void {
  const write = (): void => {
    makeDirectories(seals)
    writeFileSync(sealFileOf(seals, seal.inode), JSON.stringify(seal))
  }
  unlessCode(write, undefined, 'ENOSPC', 'EDQUOT')
}

/** Returns the handler for the reports of one process. Only its first report comes before any command of the application. */
export function sealHandlers(seals: string): Handlers {
  let isOpen = true
  return {
    sealed: ([reported]) => {
      const isSeal = isOpen && reported !== null
      isOpen = false
      if (isSeal) storeSeal(seals, sealSchema.parse(reported))
    }
  }
}
