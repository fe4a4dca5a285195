/** Finds the git commit of this checkout. Failure reports include it, so that they can be reproduced. */
import { execFileSync } from 'node:child_process'

/** Returns the short commit hash, `none` outside a repository (as in an installed package), or `no git` if git cannot be run. */
export function readCommit(): string {
  try {
    const git = ['rev-parse', '--short', 'HEAD']
    const text = execFileSync('git', git, {
      cwd: import.meta.dirname,
      encoding: 'utf8',
      stdio: ['ignore', 'pipe', 'ignore']
    })
    return text.trim()
  } catch (error) {
    return error instanceof Error && 'status' in error ? 'none' : 'no git'
  }
}
