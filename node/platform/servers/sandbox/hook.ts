/** Runs one hook of a server (SPEC X2) inside its hosted process and reports how the hook exited. */
import type { HookName, ServerCommand } from '../../../../src/upgrade/server-recipe.ts'
import { classifyFailedStart, type Exit } from '../../../base/os/exit.ts'
import { Command } from '../../../library/program/command.ts'
import { OutputTail } from './output-tail.ts'

/** What the rules for probes need to know about a hook's exit. */
export interface HookResult {
  /** The probe was not due, so its success says nothing about the server. */
  isSkipped?: true
  /** The exit code, or null if the hook was killed or could not be started. */
  code: number | null
  /** False if the host could not start the command or killed it. In that case the result says nothing about the server. */
  hasRun: boolean
  /** Why the hook has exited. It is absent if the host did not get as far as the hook. */
  cause?: Exit['cause']
  /** A description of how the hook exited, followed by its last lines of output. */
  text: string
}

export type HookExit = Pick<Exit, 'cause' | 'code'> & Pick<HookResult, 'text'>

/** The variables that the peer sets for one run of a hook. */
export type HookFacts = Readonly<Record<`UPSTART_${string}`, string>>

export interface HookInit {
  name: HookName
  command: ServerCommand
  cwd: string
  /** Returns the hook's variables. If it throws, the hook counts as not started. */
  environment(): Record<string, string>
  timeoutMs: number
  said?(line: string): void
}

export function commandWords(command: ServerCommand): string[] {
  return typeof command === 'string' ? ['/bin/sh', '-c', command] : command
}

export async function runHook({ name, command, cwd, environment, timeoutMs, ...init }: HookInit): Promise<HookExit> {
  const tail = new OutputTail()
  const said = (line: string): void => {
    tail.add(line)
    init.said?.(line)
  }
  const run = async () => await Command.run({ words: commandWords(command), cwd, env: environment(), timeoutMs, said })
  const { cause, code, how } = await run().catch(classifyFailedStart)
  const setting = cause === 'timeout' ? ` (to allow more time, set "timeouts.${name}" in the recipe)` : ''
  return { cause, code, text: tail.after(`the "${name}" hook ${how}${setting}`) }
}
