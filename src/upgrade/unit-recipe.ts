/** The recipe of a server that stays under its own systemd unit (SPEC X30). */
import { z } from 'zod'
import { MAX_PACKAGES, packagesSchema, unitNameSchema } from '../schedule/markers.ts'
import { commandSchema } from './program-fields.ts'
import { checkRecipe, type ServerRecipe, sharedRecipeSchema } from './server-recipe.ts'

/**
 * How a peer upgrades a server that systemd runs (docs/tasks/servers.md). The unit decides how the server is stopped and reloaded.
 * Hooks run as the account that the host's owner has chosen, in the installed `directory` if the version has one.
 */
export interface UnitRecipe extends Omit<ServerRecipe, 'command' | 'stop' | 'reload'> {
  /** The name of the unit, like 'redis-server.service'. Each host has to allow it (`upstart host add --manage`). */
  unit: string
  /** The exact version of each apt package, like `{ 'redis-server': '5:7.0.15-1~deb12u10' }`. @default no package is changed */
  packages?: Record<string, string>
  /**
   * Replaces the unit's `ExecStart`. Words that start with "./" refer to files in `directory`. No variables are expanded.
   * @default the command of the unit
   */
  command?: string[]
}

const leftToUnit = (settings: string) =>
  z.never(`systemd runs this server; set ${settings} in its unit, and remove this field`).optional()

/** A recipe as a bundle holds it. The peer validates it again, because it learns the recipe from a process that runs bundled code. */
export const unitProgramSchema = sharedRecipeSchema
  .extend({
    unit: unitNameSchema,
    packages: packagesSchema
      .refine((packages) => Object.keys(packages).length <= MAX_PACKAGES, `at most ${MAX_PACKAGES} packages`)
      .optional(),
    command: commandSchema.optional(),
    stop: leftToUnit('KillSignal= and TimeoutStopSec='),
    reload: leftToUnit('ExecReload=')
  })
  .superRefine((recipe, context) => {
    checkRecipe(recipe, context)
    const { command, directory, packages } = recipe
    const refuse = (message: string): void => context.addIssue({ code: 'custom', message, path: ['command'] })
    if (command === undefined) return
    if (directory === undefined) refuse('a command needs a "directory"; without one, the unit keeps its own command')
    else if (packages !== undefined) refuse('a version comes either from "packages" or from a command in "directory"')
    else if (!/^\.?\/[\w./+@-]+$/.test(command[0] ?? ''))
      refuse('the program must be a file in "directory", like "./server", or an absolute path')
    else if (command.some((word) => /\p{Cc}/u.test(word)))
      refuse('the command cannot contain line breaks or other control characters')
  })

export type UnitProgram = z.infer<typeof unitProgramSchema>
