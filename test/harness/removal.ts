import { rmSync } from 'node:fs'

/** Removes a directory if it exists. Killed processes may still create files in the directory for a moment. */
export function removeDirectory(path: string): void {
  rmSync(path, { recursive: true, force: true, maxRetries: 20, retryDelay: 100 })
}
