/** Finds a source file in another checkout, which may have the folders of an earlier release. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'

/** The folders that the rigs use in other checkouts, each with the name that it had up to upstart-peer 0.10.0. */
export const FORMER_FOLDERS: Readonly<Record<string, string>> = {
  'node/base/startup/': 'node/startup/',
  'test/rigs/bench/': 'scripts/src/bench/'
}

/** @param path the file's path in this checkout @throws Error if the other checkout has no such file */
export function findInCheckout(checkout: string, path: string): string {
  const former = Object.entries(FORMER_FOLDERS).map(([folder, before]) => path.replace(folder, before))
  const found = [path, ...former].map((one) => join(checkout, one)).find(existsSync)
  if (found === undefined) throw new Error(`the checkout ${checkout} has no ${path}`)
  return found
}
