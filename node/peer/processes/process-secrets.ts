/** Finds the secrets that a hosted process may know, so that its output can be masked (SPEC Y46). */

import { readFileSync, statSync } from 'node:fs'
import { isDeepStrictEqual } from 'node:util'
import { isSystemError, unlessCode } from '../../../src/error-codes.ts'
import { isManagedSecrets } from '../../../src/upgrade/managed-secrets.ts'
import type { Needs } from '../../../src/upgrade/permissions.ts'
import type { Value } from '../../../src/versions/author-api.ts'
import { obstacle } from '../../base/os/system-errors.ts'
import { locateSecrets, parseVariables } from '../../library/program/host-variables.ts'
import { createMask, looksConfidential, type Mask } from './secret-mask.ts'

/** Linux starts no program with a larger environment. */
const MAX_BYTES = 2 * 1024 * 1024
/** A hosted process has the peer's account, so it cannot read such a file either. */
const INACCESSIBLE = ['ENOENT', 'EACCES', 'ENOTDIR', 'ELOOP']

export const UNMASKED: Mask = (text) => text

/** A process reads its file at some moment after its start, and keeps those values. So a value is never forgotten once it was seen. */
class SeenSecrets {
  readonly #files: readonly string[]
  readonly #described: string | undefined
  readonly #stamps = new Map<string, string>()
  readonly #variables = new Map<string, [name: string, value: string]>()
  #mask = createMask([])
  #isFresh = false
  #obstacle: string | undefined

  constructor(files: readonly string[], described: string | undefined) {
    this.#described = described
    this.#files = files
    this.#refresh()
  }

  hide(text: string): string {
    if (!this.#isFresh) this.#refresh()
    if (this.#obstacle === undefined) return this.#mask(text)
    return `[withheld, because the secrets file cannot be read: ${this.#obstacle}]`
  }

  /** A burst of lines shares one look at the files. */
  #refresh(): void {
    this.#isFresh = true
    queueMicrotask(() => {
      this.#isFresh = false
    })
    try {
      for (const file of this.#files) unlessCode(() => this.#read(file), undefined, ...INACCESSIBLE)
      this.#obstacle = undefined
    } catch (error) {
      if (!isSystemError(error)) throw error
      this.#obstacle = obstacle(error)
    }
  }

  #read(file: string): void {
    const path = locateSecrets(file)
    const status = statSync(path)
    if (!status.isFile() || status.size > MAX_BYTES) return
    const stamp = `${status.ino} ${status.size} ${status.ctimeMs}`
    if (this.#stamps.get(path) === stamp) return
    // The environment file of a server mostly has names and addresses, which an operator needs to see.
    const isAllSecret = file === this.#described || isManagedSecrets(file)
    for (const [name, value] of Object.entries(parseVariables(readFileSync(path, 'utf8'))))
      if (isAllSecret || looksConfidential(name, value)) this.#variables.set(`${name}=${value}`, [name, value])
    this.#stamps.set(path, stamp)
    this.#mask = createMask(this.#variables.values())
  }
}

/** @param described the secrets file in the description of an application. Other bundles show such a file only by its name. */
export function openMask(needs: Needs | undefined, described?: string): Mask {
  const files = (needs?.files ?? []).filter((path) => path === described || path.endsWith('.env'))
  if (files.length === 0) return UNMASKED
  const seen = new SeenSecrets(files, described)
  return (text) => seen.hide(text)
}

interface Line {
  text: string
  fields: Record<string, Value>
}

/** Returns undefined if the line has no secret. The field `stream` is the peer's own, and readers compare it. */
export function maskLine(mask: Mask, { text, fields }: Line): Line | undefined {
  if (mask === UNMASKED) return undefined
  const masked = { text: mask(text), fields: { ...fields } }
  for (const [name, value] of Object.entries(fields))
    if (typeof value === 'string' && name !== 'stream') masked.fields[name] = mask(value)
  return isDeepStrictEqual(masked, { text, fields }) ? undefined : masked
}
