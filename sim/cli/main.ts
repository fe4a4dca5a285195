/** The entry point of the simulator. All I/O happens in the command-line code; a simulation run itself performs none (SPEC M1). */
import { convertProcessSignalToExitCode } from 'node:util'
import { simulate } from './command-line.ts'

// Ignore EPIPE, so that `upstart sim … | head` still exits with the result of the runs.
let failure: NodeJS.ErrnoException | undefined
process.stdout.on('error', (error: NodeJS.ErrnoException) => {
  if (error.code !== 'EPIPE') failure ??= error
})
process.stderr.on('error', () => undefined)
// The launcher cannot forward SIGKILL, and an orphan would compete with the task that is run again.
const launcher = process.ppid
function exitIfOrphaned(): void {
  if (process.ppid !== launcher) process.exit(1)
}
setInterval(exitIfOrphaned, 100).unref()

const interruption = new AbortController()
/** The handlers stay, because Ctrl-C arrives twice: from the terminal and from the launcher. */
function catchInterruption(): AbortSignal {
  for (const signal of ['SIGINT', 'SIGTERM'] as const)
    process.on(signal, () => interruption.abort(convertProcessSignalToExitCode(signal)))
  return interruption.signal
}

const code = await simulate(process.argv.slice(2), {
  out: (text) => process.stdout.write(text),
  error: (text) => process.stderr.write(text),
  screen: process.stderr,
  environment: process.env,
  onProgress: exitIfOrphaned,
  catchInterruption
})
await new Promise<void>((resolve) => process.stdout.write('', () => setImmediate(resolve)))
if (failure !== undefined)
  process.stderr.write(
    `upstart: ${failure.code}: the output could not be written; free up disk space, or redirect the output elsewhere\n`
  )
process.exitCode = interruption.signal.reason ?? (failure === undefined ? code : code || 1)
