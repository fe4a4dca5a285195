/** Messages between the bundle store and its worker threads. */
import type { ErrorFields } from '../../../src/errors.ts'
import type { BundleTable } from '../../../src/upgrade/manifest.ts'

/** The location of a piece: either its own file or a range within an unpacked bundle. */
export type PieceSource = { file: string } | { root: string; bundle: string; offset: number; length: number }

export type Work =
  /** Verifies `bytes` and writes them durably to `file`. Returns whether the hash matched. */
  | { kind: 'store'; file: string; bytes: Uint8Array; sha256: string }
  /** Verifies pieces and hard-links or copies each to `file`. Returns whether each piece is now durable there. */
  | { kind: 'reuse'; pieces: { from: PieceSource; file: string; sha256: string }[] }
  /** Reads a piece. Returns its bytes, or null if it is missing or its hash is wrong. */
  | { kind: 'read'; from: PieceSource; sha256: string }
  /** Returns whether each piece exists and has the expected hash. */
  | { kind: 'verify'; pieces: { from: PieceSource; sha256: string }[] }
  /** Verifies a bundle and unpacks it to `root`/⟨hash⟩. `pieces` must be in order. Set `withLayout` if the piece files will be deleted. */
  | { kind: 'unpack'; root: string; table: BundleTable; pieces: PieceSource[]; withLayout: boolean }
  /** Checks an unpacked bundle against its record. Returns the first difference, or null if there is none. */
  | { kind: 'inspect'; root: string; bundle: string }
  | { kind: 'record'; root: string; bundle: string }

export interface WorkResult {
  store: boolean
  reuse: boolean[]
  read: Uint8Array | null
  verify: boolean[]
  unpack: null
  inspect: string | null
  record: { table: BundleTable }
}

/** The startup data of a worker thread. */
export interface ThreadData {
  /** Whether the thread should preload the code for unpacked bundles, because its first job will need it. */
  isForUnpacked: boolean
}

export type Request = { id: number; work: Work }
export type Answer =
  { id: number; ok: true; result: WorkResult[Work['kind']] } | { id: number; ok: false; error: ErrorFields }

export const recordName = (bundle: string): string => `${bundle}.files`
export const piecesName = (bundle: string): string => `${bundle}.pieces`
export const layoutName = (bundle: string): string => `${bundle}.layout`
/** The temporary name of a damaged directory while its repaired copy is being moved into place. */
export const formerName = (bundle: string): string => `${bundle}.former`
/** Suffix of incomplete files, which are removed when the store is opened. */
export const DRAFT = '.draft'
/** The options for writing pieces and records. */
export const PRIVATE_FILE = { mode: 0o600, suffix: DRAFT } as const
