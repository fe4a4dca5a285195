/** The hosted process's side of a command that runs in the environment of an application's version (SPEC Y37). */

import { tmpdir } from 'node:os'
import { errorMessage } from '../../../../../src/error-codes.ts'
import { Refusal } from '../../../../../src/errors.ts'
import { spaceOf } from '../../../../../src/versions/state-store.ts'
import { explainUnrunnable } from '../../../../base/os/program-lookup.ts'
import { filesOf } from '../../../../base/sqlite/object-state.ts'
import { DamagedArchive } from '../../../../library/program/archived-files.ts'
import { checkNodeVersion } from '../../../../library/program/named-node.ts'
import { basicEnvironment, nameLoopback, ProgramProcess } from '../../../../library/program/process.ts'
import type { CommandExit } from '../../../../peer/process-protocol/command.ts'
import type { IpcChannel } from '../../../../peer/process-protocol/ipc.ts'
import { enterStablePaths } from '../../../../peer/process-protocol/stable-paths.ts'
import type { CommandRequest, RunningCommand } from '../../../../peer/runtime/extension.ts'
import { findOrphans } from '../../../../peer/runtime/marked-orphans.ts'
import { importDefault } from '../../../../peer/runtime/object-runtime.ts'
import { codeOf, installCode } from '../application.ts'
import { commandEnvironment } from '../application-commands.ts'
import { removeStaleFiles } from '../stale-files.ts'
import { linkVolumes } from '../volume-links.ts'
import { AttachedProcess } from './attached-process.ts'
import { listenOnLoopback } from './loopback-listener.ts'

/** @throws Error if the secrets or the program are missing */
export async function startCommand(request: CommandRequest, daemon: IpcChannel): Promise<RunningCommand> {
  const { object, words, streams, mark } = request
  const code = codeOf(await importDefault(request.module))
  if (code === undefined) throw new Error(`version ${request.version} of ${object} is not from a service file`)
  const directory = filesOf(enterStablePaths(request, request.attemptDirectory), spaceOf('current', 0))
  const environment = commandEnvironment(code, { ...request, directory })
  if (request.staleSince !== undefined)
    await removeStaleFiles(directory, (message) => daemon.log(message, {}), request.staleSince)
  const start = (): Promise<RunningCommand> => startLogged(request, directory, environment, daemon)
  const link = (): void => linkVolumes(directory, request.volumeTargets)
  const install = async (): Promise<void> => {
    await installCode(code, directory)
    await checkNodeVersion(code, directory)
    link()
  }
  if (request.installs === true) return startAfter(install(), start)
  link()
  if (streams === undefined) return await start()

  const env = { ...basicEnvironment(directory, tmpdir()), ...environment }
  const obstacle = explainUnrunnable(words[0]!, directory, env['PATH']!)
  if (obstacle !== undefined) throw refuseProgram(words[0]!, obstacle)
  nameLoopback()
  const listener = request.role === 'smoke' ? await listenOnLoopback() : undefined
  const running = await AttachedProcess.start({
    words,
    cwd: directory,
    env: { ...env, ...(listener && { UPSTART_URL: listener.url }) },
    attachment: { ...streams, output: (name, bytes) => daemon.request('output', name, bytes) },
    findOrphans: () => findOrphans(mark)
  })
  return {
    accept: listener?.accept,
    wait: () => running.ended,
    stop: (graceMs, signal) => running.stop(graceMs, signal),
    write: (bytes) => running.write(bytes),
    endInput: () => running.endInput(),
    resize: (size) => running.resize(size),
    signal: (name) => running.signal(name)
  }
}

/** ssh would pass a quoted line to a shell, so users expect that here too. */
function refuseProgram(program: string, obstacle: string): Refusal {
  if (!program.includes(' ')) return new Refusal('NotRunnable', `the command runs ${program}, ${obstacle}`)
  return new Refusal('NotRunnable', `"${program}" is not a program`, {
    fix: 'pass its words without the quotes, or put "sh -c" in front of a shell line'
  })
}

/** The daemon limits the time for a start, but a large application may take longer than that to install. */
function startAfter(installation: Promise<unknown>, start: () => Promise<RunningCommand>): RunningCommand {
  let isStopped = false
  const started = installation.then(() => (isStopped ? Promise.reject(new Error('it was stopped')) : start()))
  const exit = started.then(
    (running) => running.wait(),
    (error) => ({
      code: 1,
      signal: null,
      reason: `it could not start: ${errorMessage(error)}`,
      isInterrupted: false,
      lacksCode: error instanceof DamagedArchive
    })
  )
  const stop: RunningCommand['stop'] = (...args) => {
    isStopped = true
    return started.then(
      (running) => running.stop(...args),
      () => ({ isKilled: false })
    )
  }
  return { wait: () => exit, stop }
}

async function startLogged(
  { words: command, mark }: CommandRequest,
  directory: string,
  environment: Record<string, string>,
  daemon: IpcChannel
): Promise<RunningCommand> {
  const said = (line: string, stream: string): void => daemon.log(line, { stream })
  const running = await ProgramProcess.start({
    command,
    files: [],
    bundle: '',
    service: directory,
    environment,
    said,
    findOrphans: () => findOrphans(mark)
  })
  const wait = async (): Promise<CommandExit> => {
    const { code, killer, reason } = await running.ended
    return { code, signal: code === null ? killer : null, reason, isInterrupted: killer !== null, ranMs: running.ranMs }
  }
  return { wait, stop: (graceMs, signal) => running.stop(graceMs, signal) }
}
