/** Directories for objects that run in memory, in tests and in `upstart check`. Each upgrade of an object gets a directory of its own. */
import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import type { NodeFiles } from '../../../src/spec/stages/memory-stage.ts'
import { makeDirectories } from './directories.ts'
import { copyInto } from './mirror.ts'

/** @param findRoot called only when a directory is needed, because most objects keep no files */
export function upgradeDirectories(findRoot: () => string): Required<NodeFiles> {
  const at = (upgrades: number, space: string): string => join(findRoot(), String(upgrades), space)
  return {
    directory: (upgrades, space) => {
      makeDirectories(at(upgrades, space))
      return at(upgrades, space)
    },
    carry: (upgrades, space, from = upgrades - 1) => void copyInto(at(from, space), at(upgrades, space)),
    has: (upgrades, space) => existsSync(at(upgrades, space)) && readdirSync(at(upgrades, space)).length > 0
  }
}
