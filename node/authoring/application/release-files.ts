/** The files of a release, as the checks see them: with the facts about their contents, and without those contents (SPEC U31). */

import type { Secret } from '../pack/checks/secrets.ts'
import type { FoundFile } from '../pack/programs/file-trees.ts'

/** Everything that the checks of a release conclude from the contents of one file. */
export interface FileFacts {
  bytes: number
  sha256: string
  /** The id under which git would store the contents. It is computed only for a committed file. */
  blob?: string | undefined
  secret?: Secret | undefined
  /** The platform of a native program or library. */
  platform?: string | undefined
  isDatabase?: true | undefined
  isLfsPointer?: true | undefined
  isCrlfScript?: true | undefined
}

/** Only a regular file has `facts` and `read`. */
export interface ReleaseFile extends FoundFile {
  facts?: FileFacts
  /** @throws Refusal FileChanged after the last chunk if the contents are not those that were examined */
  read?(): Iterable<Uint8Array>
}

export const readWhole = ({ read }: Pick<ReleaseFile, 'read'>): Buffer => Buffer.concat([...(read?.() ?? [])])
