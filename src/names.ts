/** Validation schemas for class and method names, hashes, paths, versions, counters, labels, peers, groups and kept states. */
import { z } from 'zod'

export const MAX_VERSION = 1_000_000
const MAX_PATH_LENGTH = 200
export const MAX_GROUP_MEMBERS = 64
export const MAX_LABELS = 16

const RESERVED = new Set(['constructor', 'prototype', 'then', 'toString', 'valueOf', 'hasOwnProperty'])

/** A class or method name. Every valid name is also safe to use as a property name. */
export const nameSchema = z
  .string()
  .regex(/^[A-Za-z][A-Za-z0-9_]{0,63}$/, 'a name must be a letter followed by at most 63 letters, digits or _')
  .refine((name) => !RESERVED.has(name), 'this name is reserved in JavaScript')

export const hashSchema = z.string().regex(/^[0-9a-f]{64}$/, 'a hash must be 64 lower-case hex digits')

/** A relative POSIX path. It must not contain empty, `.` or `..` segments, or any control or reserved characters. */
export const pathSchema = z
  .string()
  .max(MAX_PATH_LENGTH)
  .regex(
    /^(?!__proto__$)(?!.*(^|\/)\.{1,2}(\/|$))[A-Za-z0-9_@.+-]+(\/[A-Za-z0-9_@.+-]+)*$/,
    'a path must be relative, and consist of plain names separated by /'
  )

export const versionSchema = z.int().min(1).max(MAX_VERSION)

export const countSchema = z.int().min(0).max(Number.MAX_SAFE_INTEGER)

export const labelsSchema = z
  .record(z.string().max(64), z.string().max(64))
  .refine((labels) => Object.keys(labels).length <= MAX_LABELS, `at most ${MAX_LABELS} labels`)

export const peerIdSchema = z.string().regex(/^[A-Za-z0-9]{8,64}$/, 'a peer id must be 8 to 64 letters or digits')
export const groupSchema = z
  .string()
  .regex(/^[A-Za-z0-9_.-]{1,64}$/, 'a group name must be 1 to 64 letters, digits, _ . or -')

export const MAX_WORKERS = 16

/** The name of an application's worker, which appears in the names of systemd units too. */
export const workerNameSchema = z
  .string()
  .regex(
    /^[A-Za-z][\w-]{0,31}$/,
    'this is not the name of a worker; write a letter, and up to 31 letters, digits, "-" or "_"'
  )

/**
 * The name by which operators refer to a peer. It appears in tables, on command lines and in other peers' logs, so it must not
 * need quoting or escaping.
 */
export const peerNameSchema = z
  .string()
  .regex(
    /^(?![A-Za-z0-9]{40})[A-Za-z0-9][A-Za-z0-9_.-]{0,63}$/,
    'a peer name must be 1 to 64 letters, digits, _ . or -, must begin with a letter or digit, and must not look like a peer id'
  )

const MAX_CACHED = 256
const cache = new Map<string, string>()

/**
 * Returns the first 16 digits of an entry's hash, as used in records and the census. The result is cached so that all records
 * share one string.
 */
export function shortHash(hash: string): string {
  let found = cache.get(hash)
  if (found !== undefined) return found
  found = hash.slice(0, 16)
  if (cache.size >= MAX_CACHED) cache.clear()
  cache.set(hash, found)
  return found
}

/** The name of a state that a peer keeps after a migration. It contains the version that wrote the state, and a time. */
export const KEPT_COPY = /^version-(\d+)-until-(\d+)$/

/** One label with its value, by which a service file selects hosts. */
export const hostLabelSchema = z
  .string()
  .regex(/^[^=\s,]{1,64}=[^=\s,]{1,64}$/, 'this is not a label; write one name and one value, such as role=till')
