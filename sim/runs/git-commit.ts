/** Finds the git commit of this checkout. Failure reports include it, so that they can be reproduced. */
import { execFileSync } from 'node:child_process'

/** Returns the short commit hash, `none` outside a repository (as in an installed package), or `no git` if git cannot be run. */
export function readCommit(): string {
  // A package may be installed inside the user's repository, whose commit says nothing about this code.
  if (import.meta.url.includes('/node_modules/')) return 'none'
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

export const isKnownCommit = (commit: string | undefined): boolean => /^[0-9a-f]+$/.test(commit ?? '')
