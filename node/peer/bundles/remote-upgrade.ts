/** Reads the bundle of an upgrade that a peer has, piece by piece and only as far as needed. */
import { pipe } from 'it-pipe'
import type { Envelope } from '../../../src/trust/signed-metadata.ts'
import type { Manifest } from '../../../src/upgrade/manifest.ts'
import { findText, toEntries } from './archive-stages.ts'

/** An upgrade of the fleet, whose pieces are verified when they are read. */
export interface RemoteUpgrade {
  envelope: Envelope<Manifest>
  piece(index: number): Promise<Uint8Array>
  /** Whether no reachable peer has the bundle. @default false */
  isLost?(): Promise<boolean>
}

export async function* download({ envelope, piece }: RemoteUpgrade): AsyncGenerator<Uint8Array> {
  for (const index of envelope.content.bundle.pieces.keys()) yield await piece(index)
}

/** Reads one file of a bundle, and downloads the bundle only up to that file. */
export const readBundledFile = (upgrade: RemoteUpgrade, name: string): Promise<string | undefined> =>
  pipe(download(upgrade), toEntries, findText(name))
