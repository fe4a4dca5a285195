/** Runs one hook of a server (SPEC X2) inside its hosted process and reports how the hook exited. */
import { spawn } from 'node:child_process'
import { exactDuration } from '../../../src/schedule/duration.ts'
import type { HookName, ServerCommand } from '../../../src/upgrade/server-recipe.ts'
import { killGroup } from '../../os/processes.ts'
import { isAtLimit } from '../../os/system-errors.ts'
import { OutputTail } from './output-tail.ts'

export interface HookResult {
  /** The exit code, or null if the hook was killed or could not be started. */
  code: number | null
  /** False if the host could not start the command or killed it. In that case the result says nothing about the server. */
  hasRun: boolean
  /** A description of how the hook exited, followed by its last lines of output. */
  text: string
}

export interface HookInit {
  name: HookName
  command: ServerCommand
  cwd: string
  env: Record<string, string>
  timeoutMs: number
  said?(line: string): void
}

/** A shell exits with these codes if a command is missing or cannot be executed. */
const NOT_EXECUTED: ReadonlySet<unknown> = new Set([126, 127])
/** How long to wait for the remaining output after the hook has exited, in milliseconds. */
const OUTPUT_MS = 200

export function commandWords(command: ServerCommand): string[] {
  return typeof command === 'string' ? ['/bin/sh', '-c', command] : command
}

export function runHook({ name, command, cwd, env, timeoutMs, said }: HookInit): Promise<HookResult> {
  const [program, ...args] = commandWords(command)
  const tail = new OutputTail()
  return new Promise((resolve) => {
    // The hook gets its own process group, so that a hanging pipeline can be killed as a whole.
    const child = spawn(program!, args, { cwd, env, stdio: ['ignore', 'pipe', 'pipe'], detached: true })
    let isLate = false
    let timer = setTimeout(() => {
      isLate = true
      killGroup(child.pid!)
    }, timeoutMs)
    const end = (code: number | null, hasRun: boolean, how: string): void => {
      clearTimeout(timer)
      resolve({ code, hasRun, text: tail.after(`the "${name}" hook ${how}`) })
    }
    child.once('error', (error) =>
      end(
        null,
        false,
        `could not be started${isAtLimit(error) ? ' because the host has reached a resource limit' : ''}: ${error.message}`
      )
    )
    if (child.pid === undefined) return
    for (const stream of [child.stdout, child.stderr]) tail.read(stream, said)
    child.once('exit', (code, signal) => {
      clearTimeout(timer)
      killGroup(child.pid!)
      const report = (): void => {
        if (isLate) end(null, true, `did not exit within ${exactDuration(timeoutMs)}`)
        else if (code === null) end(null, signal !== 'SIGKILL', `was killed by ${signal}`)
        else end(code, !NOT_EXECUTED.has(code), `exited with ${code}`)
      }
      timer = setTimeout(report, OUTPUT_MS)
      child.once('close', report)
    })
  })
}
