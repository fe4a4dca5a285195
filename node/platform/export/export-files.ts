/** Reads and writes the metadata of an export, and the marker by which the peer remembers the export (SPEC Z12, Z15). */

import { join } from 'node:path'
import { z } from 'zod'
import { Refusal } from '../../../src/errors.ts'
import { advise, upstart } from '../../../src/remedy.ts'
import { removeFile } from '../../base/files/removed-trees.ts'
import { lacksSpace, obstacle } from '../../base/os/system-errors.ts'
import { asPeer, readJson, writeJson } from '../../peer/store/adoption-directory.ts'

const ABOUT = 'export.json'
/** The marker file in the peer's data directory. */
const MARK = 'exported.json'

const aboutSchema = z.looseObject({
  format: z.literal(1),
  /** When the export was completed, after the peer had left. */
  at: z.iso.datetime(),
  peer: z.string(),
  fleet: z.string(),
  /** The incarnation in which the peer left. In a later incarnation, the peer's objects may have written data that the export lacks. */
  incarnation: z.int().min(0),
  objects: z.record(
    z.string(),
    z.looseObject({
      class: z.string(),
      version: z.int().min(1),
      attempt: z.int().min(0),
      /** The path of the object's data within the export. */
      data: z.string(),
      /** The name of its unit file, or null if the object is neither a program nor a server. */
      unit: z.string().nullable(),
      /** The names of the unit files of an application's workers. */
      workers: z.array(z.string()).optional(),
      server: z.literal(true).optional(),
      /**
       * For a class, a digest of the code that its author wrote. Another fleet uses the digest to recognize the data format.
       * Earlier releases did not write it.
       */
      code: z.string().optional()
    })
  )
})

export type ExportMetadata = z.infer<typeof aboutSchema>

/** Records that the exported services may be changing their copy of the data without the peer's knowledge. */
export interface Mark {
  format: 1
  at: string
  to: string
  /** The class names of the exported services. */
  services: string[]
  /** The services that are servers. */
  servers?: string[]
  /** Whether a copy from `to` back into the peer is unfinished, so that the peer's data is a mixture of old and new. */
  isHalfReturned?: boolean
}

export const writeExportMetadata = (directory: string, about: ExportMetadata): void =>
  writeJson(join(directory, ABOUT), about)

/** @throws Refusal */
export function readExportMetadata(directory: string): ExportMetadata {
  const parsed = aboutSchema.safeParse(readJson(join(directory, ABOUT)))
  if (parsed.success) return parsed.data
  throw new Refusal('Usage', `${directory} is not an export that this release can read`, {
    fix: 'specify a directory that "upstart leave --export" created'
  })
}

/** Writes the marker. @throws Refusal NoSpace, which names the peer's disk because the export is often on a different disk */
export function mark(data: string, services: Mark): void {
  try {
    asPeer(data, (at) => writeJson(join(at, MARK), services))
  } catch (cause) {
    if (!lacksSpace(cause)) throw cause
    throw new Refusal('NoSpace', `${join(data, MARK)}: ${obstacle(cause)}`, {
      fix: `free up some space in ${data}`,
      cause
    })
  }
}

export const readMark = (data: string): Mark | undefined => asPeer(data, (at) => readJson<Mark>(join(at, MARK)))

export const removeMark = (data: string): void => asPeer(data, (at) => removeFile(join(at, MARK)))

/** @throws Refusal if an interrupted `return --from` has left the peer's data half copied */
export function checkWhole(data: string): void {
  const found = readMark(data)
  if (found?.isHalfReturned !== true) return
  throw new Refusal('Usage', `${data} has only part of the data from ${found.to}, because the copy was interrupted`, {
    fix: advise('repair', 'complete the copy', upstart`return --data ${data} --from ${found.to}`)
  })
}

/** @throws Refusal if an exported service may have changed its copy of the data, so that the peer's data may be stale */
export function checkUnchanged(data: string): void {
  const { to, at, services, servers = [] } = readMark(data) ?? { services: [] }
  if (services.length === 0) return
  throw new Refusal('Usage', `${services.join(', ')} may have written to ${to} since the export at ${at}`, {
    fix: `add --from ${to} to keep those changes, or --discard-changes to continue with the data from before the export${servers.length === 0 ? '' : '. Discarding changes is unsafe for a member of a consensus cluster'}`
  })
}
