/** What the daemon and a hosted process both read from the module of a server. */

import type { ServerProgram } from '../../../src/upgrade/server-recipe.ts'
import type { PackedFiles } from '../../library/program/installation.ts'

/** The static `server` field of the module that `pack` generates. */
export interface PackedServer {
  recipe: ServerProgram & { packed?: PackedFiles }
  /** The base directory for the archive's relative path. */
  bundle: string
}
