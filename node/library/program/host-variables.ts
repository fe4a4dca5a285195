/**
 * Variables of a program that are no part of its bundle, since every peer gets that: each host has a file with their values (SPEC Y2).
 * Its format is that of systemd's `EnvironmentFile`.
 */

import { readFileSync } from 'node:fs'
import { hasCode } from '../../../src/error-codes.ts'
import type { TransformProgram } from '../../../src/upgrade/program.ts'

/** A name, values in quotes, which may have several lines, and the rest of the line, where a backslash escapes. */
const ASSIGNMENT =
  /^[ \t]*(?:export[ \t]+)?([A-Za-z_]\w*)[ \t]*=((?:[ \t]*(?:'[^']*'|"(?:\\[\s\S]|[^"\\])*"))*)[ \t]*((?:\\[\s\S]|[^\\\n])*)$/gm
const QUOTED = /'([^']*)'|"((?:\\[\s\S]|[^"\\])*)"/g

export function parseVariables(text: string): Record<string, string> {
  const found: Record<string, string> = {}
  for (const [, name, quoted = '', rest = ''] of text.matchAll(ASSIGNMENT)) {
    const parts = [...quoted.matchAll(QUOTED)].map(
      ([, plain, escaped = '']) => plain ?? escaped.replace(/\\([\\"$`])|\\\n/g, '$1')
    )
    found[name!] = parts.join('') + rest.trimEnd().replace(/\\([\s\S])/g, (_, one) => (one === '\n' ? '' : one))
  }
  return found
}

/** @throws Error that names the file and what is missing */
export function hostVariables(environment: TransformProgram['environment']): Record<string, string> {
  if (environment === undefined) return {}
  const { file, names } = environment
  let text: string
  try {
    text = readFileSync(file, 'utf8')
  } catch (cause) {
    const [why, fix] = hasCode(cause, 'ENOENT')
      ? ['is missing on this host', `write it, with ${names.join(', ') || 'the variables of the program'}`]
      : [`cannot be read (${(cause as Error).message})`, 'let the user of the peer read it']
    throw new Error(`${file} ${why}; ${fix}`, { cause })
  }
  const found = parseVariables(text)
  const missing = names.filter((name) => found[name] === undefined)
  if (missing.length > 0) throw new Error(`${file} does not set ${missing.join(', ')} on this host; add that`)
  return found
}
