/**
 * Cleans up the values of environment variables. When a container runtime or supervisor reads an environment file, it
 * may keep quotes that a shell would remove, or the carriage return of a Windows line ending. If such characters ended up in
 * the data directory's path, the peer would silently start in a new directory with a new identity.
 */
import { existsSync } from 'node:fs'

/** Matches our variables, except passphrases, which are used exactly as given. */
const OURS = /^UPSTART_(?!PASSPHRASE)/

/** Removes one pair of quotes that encloses the whole string. */
export const withoutQuotes = (text: string): string => text.replace(/^(["'])((?:(?!\1).)*)\1$/s, '$2')

/**
 * Returns a copy of the environment in which our variables have no surrounding quotes or whitespace. A value that is the path
 * of an existing file is left unchanged.
 */
export function plainVariables(environment: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  const plain = { ...environment }
  for (const [name, text = ''] of Object.entries(environment)) {
    if (!OURS.test(name)) continue
    const meant = withoutQuotes(text.trim())
    if (meant !== text && !existsSync(text)) plain[name] = meant
  }
  return plain
}
