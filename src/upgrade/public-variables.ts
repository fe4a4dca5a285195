/** Keeps real secrets out of the variables that are part of a bundle, which every peer gets and keeps (SPEC U31). */
import { listUrlPasswords } from '../url-passwords.ts'

const SECRET_NAME = /(?:PASSWORD|SECRET|TOKEN|(?:SECRET|API|ACCESS|PRIVATE|MASTER)_KEY|SECRET_KEY_BASE)$/i
const IN_CONNECTION_STRING = /(?<=\b(?:password|pwd)=)[^\s&;]+/gi
/** A made-up password has to say so, because it cannot be told from a real one. A switch may have a name such as SEND_TOKEN. */
const HARMLESS = /rehearsal|^(?:true|false|yes|no|on|off|\d?)$/i

function mayBeSecret(name: string, value: string): boolean {
  const inside = [...listUrlPasswords(value), ...(value.match(IN_CONNECTION_STRING) ?? [])]
  const candidates = SECRET_NAME.test(name) ? [value, ...inside] : inside
  return candidates.some((one) => !HARMLESS.test(one))
}

/** Returns the names of the variables that may hold a secret, except those that the author has marked as public. */
export function listSecretVariables(variables: Readonly<Record<string, string>>, marked: readonly string[]): string[] {
  return Object.keys(variables).filter((name) => !marked.includes(name) && mayBeSecret(name, variables[name]!))
}
