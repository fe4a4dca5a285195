/** Looks for the program of an object or a migration, and for its interpreter, while the old version is still serving. */
import { isAbsolute, join } from 'node:path'
import type { TransformProgram } from '../../../src/upgrade/program.ts'
import { findObstacle, findObstacleIn, isCreatable, type Lookup } from '../../base/os/program-lookup.ts'
import { findNeededPrograms } from '../../base/os/shell-line.ts'
import type { WithVariables } from './host-variables.ts'
import { variablesWithNode } from './named-node.ts'
import { PATH } from './process.ts'

/**
 * Files in an archive are not examined, because they are unpacked only when the program starts.
 * @throws Error if the program certainly cannot start on this host
 */
export function checkEarly(program: TransformProgram & WithVariables, bundle: string): void {
  const { command, files } = program
  const lookup: Lookup = {
    path: variablesWithNode(program, '.')['PATH'] ?? PATH,
    locate: (path) => (isAbsolute(path) ? [path] : []),
    mayAppear: isCreatable
  }
  for (const { name } of findNeededPrograms(command)) {
    const isBundled = name.includes('/') && files.includes(join(name))
    const obstacle = isBundled ? findObstacleIn(join(bundle, name), lookup) : findObstacle(name, lookup)
    if (obstacle !== undefined) throw new Error(`the command runs ${name}, ${obstacle}`)
  }
}
