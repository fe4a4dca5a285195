/** Reads the options of a peer that another program embeds. They have the names of the settings, and no flags. */

import { resolve } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import { toAddressString } from '../../base/encoding/libp2p-values.ts'
import { type Configuration, configurationSchema, FIELDS } from './settings.ts'

const ADDRESS_LISTS = ['listen', 'announce', 'bootstrap']
const PATHS = ['data', 'root', 'ticket', 'recordRequests'] as const

/**
 * Returns the configuration with absolute paths, because the program may change its directory while the peer still needs them.
 * @param caller the function that was given the options
 * @param directory what relative paths refer to
 * @throws Refusal Usage
 */
export function parseOptions(
  caller: string,
  options: { root: Uint8Array | string },
  directory = process.cwd()
): Configuration {
  const given: Record<string, unknown> = { http: 'off', ...options }
  if (options.root instanceof Uint8Array) given['root'] = 'given as bytes'
  for (const name of ADDRESS_LISTS) if (Array.isArray(given[name])) given[name] = given[name].map(toAddressString)
  const { data: configuration, error } = configurationSchema.safeParse(given)
  if (configuration === undefined) {
    const [issue] = error.issues
    throw new Refusal('Usage', [caller, issue?.path.join('.'), issue?.message].filter(Boolean).join(': '))
  }
  for (const name of PATHS) configuration[name] &&= resolve(directory, configuration[name])
  return configuration
}

/** Commands keep their flags. A message quotes them, or puts them between a colon and a semicolon. */
const QUOTE_OR_FLAG = /"[^"]*"|: upstart [^;]*|(?<=^|[\s(])--([a-z-]+)(?: FILE\b)?/g

function nameOptions(text: string): string {
  return text.replaceAll(QUOTE_OR_FLAG, (found, flag) => {
    const field = FIELDS.find((one) => one.flag === flag)
    return field === undefined ? found : `the option ${field.name}`
  })
}

/** Returns a refusal that names options wherever the given one names flags of `upstart-peer`. Other errors stay as they are. */
export function withOptionNames(error: unknown): unknown {
  if (!(error instanceof Refusal) || nameOptions(error.message) === error.message) return error
  const fix = error.fix === undefined ? undefined : nameOptions(error.fix)
  return new Refusal(error.code, nameOptions(error.problem), { fix, cause: error.cause })
}
