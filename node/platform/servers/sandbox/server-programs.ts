/**
 * Checks that the programs of a recipe and their interpreters exist (SPEC X2). Otherwise a wrong path would only be noticed after
 * the old version has stopped.
 */
import { isAbsolute, join } from 'node:path'
import type { HookName, ServerProgram } from '../../../../src/upgrade/server-recipe.ts'
import { findObstacle, isCreatable } from '../../../base/os/program-lookup.ts'
import { findNeededPrograms } from '../../../base/os/shell-line.ts'
import { commandWords } from './hook.ts'
import type { StagedFiles } from './server-files.ts'

export type CommandField = 'command' | HookName

export interface ProgramPlaces extends StagedFiles {
  /** The server's directory, or null if a migration has yet to fill it. */
  directory: string | null
  /** The value of PATH. */
  path: string
}

/** @throws Error if one of the commands certainly cannot run */
export function checkPrograms(recipe: ServerProgram, fields: readonly CommandField[], places: ProgramPlaces): void {
  const { unpacked, kept, removed, directory, path } = places
  const locate = (file: string): string[] => {
    if (isAbsolute(file)) return [file]
    const roots = [kept.includes(join(file)) ? null : unpacked, removed.includes(join(file)) ? null : directory]
    return roots.flatMap((root) => (root === null ? [] : [join(root, file)]))
  }
  for (const field of fields) {
    const command = recipe[field]
    if (command === undefined) continue
    for (const { name, isInLine, isAfterOthers } of findNeededPrograms(commandWords(command))) {
      // The server may create what a hook's shell line runs, such as a Python environment.
      const isLater = directory === null || isAfterOthers || (isInLine && field !== 'command')
      const mayAppear = (file: string): boolean => isLater && isCreatable(file)
      const obstacle = findObstacle(name, { path, locate, mayAppear })
      if (obstacle !== undefined) throw new Error(`"${field}" runs ${name}, ${obstacle}`)
    }
  }
}
