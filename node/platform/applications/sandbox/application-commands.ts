/** Runs an application's own `migrate` or `revert` command in its directory (SPEC Y31, Y32). */

import type { Application } from '../../../../src/upgrade/application/application.ts'
import { ApplicationPaths } from '../../../../src/upgrade/application/application-paths.ts'
import type { TransformProgram } from '../../../../src/upgrade/program.ts'
import type { ObjectContext } from '../../../../src/versions/author-api.ts'
import { TICK_MS } from '../../../base/files/copied-files.ts'
import { checkEarly } from '../../../library/program/early-check.ts'
import { variablesWithNode } from '../../../library/program/named-node.ts'
import { endBy, ProgramProcess } from '../../../library/program/process.ts'
import type { Period } from './application-record.ts'
import { ChangeWatch } from './change-watch.ts'
import { clearStandIn, createStandIns, findHidden } from './volume-links.ts'

/** What a version says about its data, and the secrets that its commands get. */
export interface ApplicationCommands {
  application: Application
  environment?: TransformProgram['environment']
}

export interface CommandContext extends Pick<ObjectContext, 'peer' | 'group' | 'version' | 'directory' | 'log'> {
  /** Additional environment variables. */
  variables?: Record<string, string>
}

export interface CommandOutcome {
  isDataChanged: boolean
  /** It is undefined if no command has run. */
  period?: Period
}

export const NOT_RUN: CommandOutcome = { isDataChanged: false }

/** Returns the variables of every command other than the web process. @throws Error if the host lacks a secret or the named Node.js */
export const commandEnvironment = (
  commands: ApplicationCommands,
  { peer, group, version, directory, variables }: Omit<CommandContext, 'log'>
): Record<string, string> => ({
  ...variablesWithNode(commands, directory),
  ...variables,
  UPSTART_STATE: directory,
  UPSTART_PEER: peer,
  UPSTART_GROUP: group ?? '',
  UPSTART_VERSION: String(version)
})

/** @throws Error if `migrate` certainly cannot start on this host */
export function checkMigrate({ application, environment }: ApplicationCommands, bundle: string): void {
  if (application.migrate !== undefined)
    checkEarly({ command: application.migrate, files: [], environment, application }, bundle)
}

/**
 * Runs the command, if the application has it, without a time limit. Whatever the command has written to the data is durable
 * afterwards.
 * @throws Error if the command fails. The message includes its last output.
 */
export async function runDataCommand(
  name: 'migrate' | 'revert',
  commands: ApplicationCommands,
  context: CommandContext
): Promise<CommandOutcome> {
  const { directory, log } = context
  const command = commands.application[name]
  if (command === undefined) return NOT_RUN
  const { volumes = {} } = commands.application
  createStandIns(directory, volumes)
  // Adopted files are not the command's, and are left to the start, which refuses to hide them.
  const standIns = Object.keys(volumes).filter((path) => findHidden(directory, path) === undefined)
  const watch = await ChangeWatch.begin(directory, commands.application, log)
  // The watch has waited for a tick, so its checkpoints have an earlier timestamp, and the command's writes get a later one.
  const began = Date.now() - TICK_MS
  const environment = commandEnvironment(commands, context)
  const said = (line: string, stream: string): void => log(line, { stream })
  const running = await ProgramProcess.start({ command, files: [], bundle: '', service: directory, environment, said })
  const { code, killer, reason } = await running.ended
  if (killer !== null) await endBy(killer, reason)
  if (code !== 0) throw new Error(`"${name}" failed: ${reason}`)
  for (const path of standIns) await clearStandIn(directory, path, new ApplicationPaths(commands.application), name)
  const isChanged = await watch.end()
  log(isChanged ? `"${name}" has changed the data` : `"${name}" has changed nothing`)
  return { isDataChanged: isChanged, period: [began, Date.now()] }
}
