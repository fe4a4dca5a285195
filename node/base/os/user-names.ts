/** Looks up the names of users with the `id` command, because a user may exist only in a directory service such as LDAP. */
import { execFileSync } from 'node:child_process'

/** Returns the name of a user, or the numeric ID if there is none. A container's user may have no name on the host. */
export function nameOfUser(uid: number): string {
  try {
    return execFileSync('id', ['-un', '--', String(uid)], { encoding: 'utf8', stdio: 'pipe' }).trim()
  } catch {
    return String(uid)
  }
}
