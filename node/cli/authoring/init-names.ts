/**
 * Reads `init --service`, which names a service (SPEC C82). In earlier releases it meant what `--code` means now, so a value
 * remains a directory wherever it could have been one.
 */
import { existsSync, statSync } from 'node:fs'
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

function isCodeDirectory(value: string): boolean {
  if (value.includes('/')) return true
  // A directory of numbered versions is what `init` has written, and it may well have the name of its service.
  return existsSync(value) && statSync(value).isDirectory() && findNewestVersion(value) === 0
}

/** Returns the options with the names of the services in `class`, and the directory of an existing service in `code`. */
export function separateNames({ service: values = [], ...options }: WrittenOptions, terminal: Terminal): InitOptions {
  const takesOnlyNames = WITH_NAMES.some((name) => options[name] !== undefined)
  // A word that cannot be a name is more likely a misspelled directory if the command describes an existing service.
  const expectsCode = options.server === true || isOfService(options)
  const isDirectory = (value: string): boolean => isCodeDirectory(value) || (expectsCode && !isClassName(value))
  const directories = takesOnlyNames ? [] : values.filter(isDirectory)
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
