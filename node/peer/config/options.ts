/** Reads the options of a peer that another program embeds. They have the names of the settings, and no flags. */

import { Refusal } from '../../../src/errors.ts'
import { type Configuration, configurationSchema, FIELDS } from './settings.ts'

/** @param caller the function that was given the options @throws Refusal Usage */
export function parseOptions(caller: string, options: { root: Uint8Array | string }): Configuration {
  const root = options.root instanceof Uint8Array ? 'given as bytes' : options.root
  const parsed = configurationSchema.safeParse({ http: 'off', ...options, root })
  if (parsed.success) return parsed.data
  const [issue] = parsed.error.issues
  throw new Refusal('Usage', [caller, issue?.path.join('.'), issue?.message].filter(Boolean).join(': '))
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
