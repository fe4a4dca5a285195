/** Runs the `build` command of a service file on the deploying machine. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { Refusal } from '../../../src/errors.ts'
import { withProcesses } from '../../base/files/temporary-directories.ts'
import { eachLine } from '../../base/os/lines.ts'
import { killGroup } from '../../base/os/processes.ts'

/** The exit code with which a shell reports that it has not found a program. */
const NOT_FOUND = 127
const KEPT_LINES = 20

/** The build runs the scripts of third-party packages, which have no use for the variables that name the fleet's keys. */
function buildEnvironment(line: string, path: string): NodeJS.ProcessEnv {
  const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith('UPSTART_'))
  // Without this setting, pip leaves the packages in its target as they are, although the requirements have changed.
  const pip = line.includes('--target') ? { PIP_UPGRADE: '1' } : {}
  return { ...pip, ...Object.fromEntries(inherited), PATH: path }
}

export interface BuildOutput {
  /** Announces a step that follows the build. */
  begin?(step: string): void
  /** Receives each line while the command runs. */
  progress(line: string): void
  /** Receives the last lines if the command has failed. */
  failure(lines: readonly string[]): void
}

/**
 * @param path the value of PATH
 * @throws Refusal CheckFailed if the command fails
 */
export async function runBuild(line: string, directory: string, path: string, output: BuildOutput): Promise<void> {
  const last: string[] = []
  const keep = (text: string): void => {
    output.progress(text)
    last.push(text)
    if (last.length > KEPT_LINES) last.shift()
  }
  // The command gets a process group, so that an interrupted deployment leaves nothing running.
  const child = spawn('/bin/sh', ['-e', '-c', line], {
    cwd: directory,
    env: buildEnvironment(line, path),
    stdio: ['ignore', 'pipe', 'pipe'],
    detached: true
  })
  eachLine(child.stdout, keep)
  eachLine(child.stderr, keep)
  await once(child, 'spawn')
  const kill = (): void => killGroup(child.pid!)
  // A process that the command leaves behind would keep the pipes open, and could change files while they are collected.
  child.once('exit', kill)
  const [code, signal] = await withProcesses(kill, () => once(child, 'close'))
  if (code === 0) return
  output.failure(last)
  const how = code === null ? `was killed by ${signal}` : `exited with code ${code}`
  const said = last.findLast((text) => text.trim() !== '')?.trim()
  throw new Refusal('CheckFailed', `nothing was deployed, because "build" ${how}${said ? `: ${said}` : ''}`, {
    fix:
      code === NOT_FOUND
        ? 'install the missing program on this machine, or correct "build" in the service file'
        : 'correct the cause, and deploy again'
  })
}
