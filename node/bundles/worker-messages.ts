/** Messages between the bundle store and its worker threads (SPEC D12). */
import type { ErrorFields } from '../../src/errors.ts'
import type { BundleTable } from '../../src/upgrade/manifest.ts'

/** Where the bytes of a piece are: in a file of its own, or in the unpacked files of a bundle. */
export type PieceSource = { file: string } | { root: string; bundle: string; offset: number; length: number }

export type Work =
  /** Verify `bytes` and write them durably to `file`. Result: whether their hash is right. */
  | { kind: 'store'; file: string; bytes: Uint8Array; sha256: string }
  /** Verify pieces and give them another name, or copy them. Result: for each, whether it is durable under that name. */
  | { kind: 'reuse'; pieces: { from: PieceSource; file: string; sha256: string }[] }
  /** Read a piece. Result: its bytes, or null if it is missing or its hash is wrong. */
  | { kind: 'read'; from: PieceSource; sha256: string }
  /** Result: for each piece, whether it is there with the right hash. */
  | { kind: 'verify'; pieces: { from: PieceSource; sha256: string }[] }
  /** Verify a bundle and unpack it to `root`/⟨hash⟩ from its pieces, which are in order, `withLayout` if they will be deleted. */
  | { kind: 'unpack'; root: string; table: BundleTable; pieces: PieceSource[]; withLayout: boolean }
  /** Compare an unpacked bundle with its record. Result: the first difference, or null. */
  | { kind: 'inspect'; root: string; bundle: string }
  | { kind: 'record'; root: string; bundle: string }

export interface WorkResult {
  store: boolean
  reuse: boolean[]
  read: Uint8Array | null
  verify: boolean[]
  unpack: null
  inspect: string | null
  record: UnpackRecord
}

/** What a thread is started with. */
export interface ThreadData {
  /** Unpacked bundles are its first work. */
  isForUnpacked: boolean
}

export type Request = { id: number; work: Work }
export type Answer =
  | { id: number; ok: true; result: WorkResult[Work['kind']] }
  | { id: number; ok: false; error: ErrorFields }

/** A record of the unpacked files beside their directory, by which damage is found and repaired. */
export interface UnpackRecord {
  format: 1
  table: BundleTable
  /** Relative path → sha-256. */
  files: Record<string, string>
}

export const recordName = (bundle: string): string => `${bundle}.files`
export const piecesName = (bundle: string): string => `${bundle}.pieces`
export const layoutName = (bundle: string): string => `${bundle}.layout`
/** The directory that a repaired one replaces, until that has its name. */
export const formerName = (bundle: string): string => `${bundle}.former`
/** Suffix of incomplete files, which are removed when the store is opened. */
export const DRAFT = '.draft'
/** How pieces and records are written. */
export const PRIVATE_FILE = { mode: 0o600, suffix: DRAFT } as const
