/**
 * Reads `init --service`, which names a service (SPEC C82). In earlier releases it meant what `--code` means now, so a value
 * remains a directory in every command line that worked without questions.
 */
import { existsSync, readdirSync, statSync } from 'node:fs'
import { printMessage, type Terminal } from '../command-output.ts'
import type { InitOptions } from './init.ts'
import { isClassName, isOfService } from './init-service.ts'
import { findNewestVersion } from './service-directories.ts'

export interface WrittenOptions extends InitOptions {
  service?: string[]
}

/** No release has accepted a directory in `--service` together with one of these options. */
const WITH_NAMES = [
  'code',
  'app',
  'manage',
  'client',
  'again',
  'undo',
  'repack',
  'migration',
  'latest',
  'replicated'
] as const

function meansCode(value: string, options: InitOptions): boolean {
  if (value.includes('/')) return true
  const isDirectory = existsSync(value) && statSync(value).isDirectory()
  const expectsCode = isOfService(options) || [options.server, options.one, options.eachHost].includes(true)
  const writesNext = !expectsCode && (options.running ?? options.parent) !== undefined
  if (options.class !== undefined) return isDirectory || !writesNext
  if (!isClassName(value)) return isDirectory || expectsCode
  // Messages advise `init --running --service NAME`, which must not depend on the directories here.
  if (writesNext || !isDirectory) return false
  // The directory into which `init` writes the versions may well have the name of their service.
  return expectsCode || (findNewestVersion(value) === 0 && readdirSync(value).length > 0)
}

/** Returns the options with the names of the services in `class`, and the directory of an existing service in `code`. */
export function separateNames({ service: values = [], ...options }: WrittenOptions, terminal: Terminal): InitOptions {
  const takesOnlyNames = WITH_NAMES.some((name) => options[name] !== undefined)
  const directories = takesOnlyNames ? [] : values.filter((value) => meansCode(value, options))
  const names = [...(options.class ?? []), ...values.filter((value) => !directories.includes(value))]
  const code = directories.at(-1)
  const ambiguous = directories.find(isClassName)
  if (ambiguous !== undefined && names.length === 0)
    printMessage(
      terminal,
      `note: ${ambiguous} is a directory, so --service means --code here; for the service of that name, write --class ${ambiguous}`
    )
  return { ...options, ...(names.length > 0 && { class: names }), ...(code !== undefined && { code }) }
}
