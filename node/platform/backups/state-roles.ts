/**
 * Tells the data in a service's state from its code (SPEC D34). The service can write to the records that say which is which, so
 * they are read like any other input. All paths are byte paths, relative to the directory of an attempt.
 */

import { fstatSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { z } from 'zod'
import { unlessCode } from '../../../src/error-codes.ts'
import { tryParseJson } from '../../../src/text-decoding.ts'
import { ApplicationPaths } from '../../../src/upgrade/application/application-paths.ts'
import { fromBytePath, isWithin, shownPath } from '../../base/files/byte-paths.ts'
import { openReadable } from '../../base/files/held-directory.ts'
import { packagesIn } from '../../base/files/state-files.ts'
import { SAVED } from '../../library/program/installation-plan.ts'
import { RECORD, statusOf } from '../../library/program/installation-record.ts'
import { MIGRATION_RECORD } from '../applications/sandbox/application-record.ts'
import { MAX_RECORD_BYTES } from '../applications/sandbox/file-stamps.ts'
import { hasContents } from '../applications/sandbox/stray-files.ts'

/** The service's own directory. */
export const OWN = 'files/object'
const PACKAGES = packagesIn('')

const migrationSchema = z.object({ data: z.array(z.string()) })
const installationSchema = z.object({
  files: z.record(z.string(), z.string()),
  directories: z.record(z.string(), z.number().nullable()).default({})
})

/** Returns undefined unless the record is valid. Every file then counts as data, which is the safe choice. */
export function readOwnRecord<Value>(state: string, name: string, schema: z.ZodType<Value>): Value | undefined {
  if (['files', OWN].some((path) => statusOf(join(state, path))?.isDirectory() !== true)) return undefined
  using file = unlessCode(() => openReadable(join(state, OWN, name)), undefined, 'ENOENT', 'ELOOP', 'ENXIO')
  if (file === undefined) return undefined
  const status = fstatSync(file.descriptor)
  if (!status.isFile() || status.size > MAX_RECORD_BYTES) return undefined
  return schema.safeParse(tryParseJson(readFileSync(file.descriptor, 'utf8'))).data
}

/** Returns a path as the service knows it, or undefined if it is outside of the service's directory. */
export function toOwnPath(path: string): string | undefined {
  if (!path.startsWith(`${OWN}/`)) return undefined
  const bytes = path.slice(OWN.length + 1)
  return fromBytePath(bytes) ?? shownPath(bytes)
}

export class StateRoles {
  /** The paths that the service declares, if it is an application. */
  readonly application: ApplicationPaths | undefined
  readonly #state: string
  readonly #installed: z.infer<typeof installationSchema> | undefined

  /** @param scratch the patterns of an application's service file */
  constructor(state: string, scratch: readonly string[] = []) {
    this.#state = state
    this.#installed = readOwnRecord(state, RECORD, installationSchema)
    const migration = this.#installed && readOwnRecord(state, MIGRATION_RECORD, migrationSchema)
    this.application = migration && new ApplicationPaths({ data: migration.data, scratch })
  }

  /** Whether the name of an entry allows that it is code, or a cache of code. */
  mayBeCode(path: string): boolean {
    const own = toOwnPath(path)
    if (own === undefined) return isWithin(path, PACKAGES)
    if (this.application !== undefined) return !this.application.isData(own)
    return this.isShipped(path)
  }

  /** Whether the installer has put an entry with this name into the service's directory. */
  isShipped(path: string): boolean {
    const own = toOwnPath(path) ?? ''
    const { files = {}, directories = {} } = this.#installed ?? {}
    return own === RECORD || [files, directories].some((shipped) => Object.hasOwn(shipped, own))
  }

  /** Whether the next release of an application would drop the entry, or generate it again. */
  isDisposable(path: string): boolean {
    const own = toOwnPath(path)
    if (own === undefined || this.application === undefined) return false
    return this.application.isScratch(own) || this.application.isGenerated(own)
  }

  /** Returns the entry of an application's `data` to which a file belongs. */
  findEntry(path: string): string | undefined {
    const own = toOwnPath(path) ?? ''
    return this.application?.data.find((entry) => isWithin(own, entry))
  }

  /** Data is whatever the service has written and may still need, even if its service file forgets to list it. */
  isData(path: string): boolean {
    const isSetAside = this.application !== undefined && isWithin(path, `${OWN}/${SAVED}`)
    return !isSetAside && !this.isCode(path)
  }

  /** Whether a file is as it was shipped, or is disposable. @param hash that of its contents, which are read otherwise */
  isCode(path: string, hash?: string): boolean {
    if (!this.mayBeCode(path)) return false
    const own = toOwnPath(path)
    if (own === undefined || own === RECORD) return true
    if (this.isDisposable(path)) return true
    const { files = {} } = this.#installed ?? {}
    if (!Object.hasOwn(files, own)) return false
    return hash === undefined ? hasContents(join(this.#state, OWN, own), files[own]) : files[own]!.endsWith(hash)
  }
}
