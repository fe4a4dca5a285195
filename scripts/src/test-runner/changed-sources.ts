/** Explains failures that were caused by editing or updating the checkout during a run. */
import { globSync, statSync } from 'node:fs'

/**
 * A peer exits when it finds that its own files were replaced (SPEC J14). In a test nothing restarts that peer, so every later
 * step waits for it in vain.
 * @returns a notice if a source of the product has changed since `sinceMs`, otherwise undefined
 */
export function describeChangedSources(sinceMs: number): string | undefined {
  const changed = globSync('{node,src}/**/*.{ts,js}').find(
    (file) => (statSync(file, { throwIfNoEntry: false })?.mtimeMs ?? Infinity) > sinceMs
  )
  if (changed === undefined) return undefined
  return `${changed} changed during this run. A running peer exits when its files change, which may have caused these failures. Run the tests in a checkout that nobody edits.`
}
