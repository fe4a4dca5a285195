/** What an export says of itself, and what the peer remembers of it (SPEC Z12, Z15). */
import { join } from 'node:path'
import { z } from 'zod'
import { Refusal } from '../../../src/errors.ts'
import { removeFile } from '../../files/removed-trees.ts'
import { lacksSpace, obstacle } from '../../os/system-errors.ts'
import { asPeer, readJson, writeJson } from '../adoption/adoption-directory.ts'

const ABOUT = 'export.json'
/** In the data directory of the peer. Earlier releases do not look at it. */
const MARK = 'exported.json'

const aboutSchema = z.looseObject({
  format: z.literal(1),
  /** When the peer had left. */
  at: z.iso.datetime(),
  peer: z.string(),
  fleet: z.string(),
  /** That in which it left. In a later one its objects may have written what the export lacks. */
  incarnation: z.int().min(0),
  objects: z.record(
    z.string(),
    z.looseObject({
      class: z.string(),
      version: z.int().min(1),
      attempt: z.int().min(0),
      /** Path of its data in the export. */
      data: z.string(),
      /** File of its unit; null: it is no program. */
      unit: z.string().nullable(),
      server: z.literal(true).optional(),
      /** For a class: the digest of its author's code, by which another fleet recognizes the format. Earlier releases lack it. */
      code: z.string().optional()
    })
  )
})

export type About = z.infer<typeof aboutSchema>

/** The services of an export may write to their data from now on, which the peer does not know. */
export interface Mark {
  format: 1
  at: string
  to: string
  /** Their classes. */
  services: string[]
  /** Those of them that are servers. */
  servers?: string[]
  /** A copy from `to` into the peer has begun and not ended: the peer has parts of both. */
  isHalfReturned?: boolean
}

export const writeAbout = (directory: string, about: About): void => writeJson(join(directory, ABOUT), about)

/** @throws Refusal */
export function readAbout(directory: string): About {
  const parsed = aboutSchema.safeParse(readJson(join(directory, ABOUT)))
  if (parsed.success) return parsed.data
  throw new Refusal('Usage', `${directory} is no directory that "upstart leave --export" of this release wrote`, {
    fix: 'correct the path'
  })
}

/** @throws Refusal NoSpace, which names the disk of the peer: that of an export is often another one */
export function mark(data: string, services: Mark): void {
  try {
    asPeer(data, (at) => writeJson(join(at, MARK), services))
  } catch (cause) {
    if (!lacksSpace(cause)) throw cause
    throw new Refusal('NoSpace', `${join(data, MARK)}: ${obstacle(cause)}`, {
      fix: `free some space in ${data}`,
      cause
    })
  }
}

export const readMark = (data: string): Mark | undefined => asPeer(data, (at) => readJson<Mark>(join(at, MARK)))

export const removeMark = (data: string): void => asPeer(data, (at) => removeFile(join(at, MARK)))

/** @throws Refusal if the data of the peer is a mixture, since `return --from` was interrupted */
export function checkWhole(data: string): void {
  const found = readMark(data)
  if (found?.isHalfReturned !== true) return
  throw new Refusal('Usage', `${data} has only a part of ${found.to}, since its copy was interrupted`, {
    fix: `complete it: upstart return --data ${data} --from ${found.to}`
  })
}

/** @throws Refusal if the peer returns to data that a service may have changed elsewhere */
export function checkUnchanged(data: string): void {
  const { to, at, services, servers = [] } = readMark(data) ?? { services: [] }
  if (services.length === 0) return
  throw new Refusal('Usage', `${services.join(', ')} may have written to ${to} since the export of ${at}`, {
    fix: `add --from ${to}; or --discard-changes, to go on with the data as it was then${servers.length === 0 ? '' : ', which is unsafe for a member of a consensus cluster'}`
  })
}
