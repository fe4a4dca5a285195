/** Keeps real secrets out of `rehearse.variables`, whose values every peer gets and keeps (SPEC U31). */
import type { z } from 'zod'
import { isNamedPassword, listPasswords } from '../../peer/processes/secret-parts.ts'

/** A made-up password has to say so, because it cannot be told from a real one. A switch may have a name such as BYPASS_CACHE. */
const HARMLESS = /rehearsal|^(?:true|false|yes|no|on|off|\d?)$/i

function listSecrets(name: string, value: string): string[] {
  const inside = listPasswords(value)
  return isNamedPassword(name, value) ? [value, ...inside] : inside
}

/** The message does not quote the value, because it often ends up in the log of a CI job. */
export function checkPlaceholders(variables: Record<string, string>, context: z.core.$RefinementCtx): void {
  const message =
    'this may be a real secret, which every peer would get; remove it, or make up one that contains the word "rehearsal"'
  for (const [name, value] of Object.entries(variables))
    if (!listSecrets(name, value).every((one) => HARMLESS.test(one)))
      context.addIssue({ code: 'custom', path: [name], message })
}
