/** The entry point of the simulator. All I/O happens in the command-line code; a simulation run itself performs none (SPEC M1). */
import { simulate } from './command-line.ts'

// Ignore EPIPE, so that `upstart sim … | head` still exits with the result of the runs.
let failure: NodeJS.ErrnoException | undefined
process.stdout.on('error', (error: NodeJS.ErrnoException) => {
  if (error.code !== 'EPIPE') failure ??= error
})
process.stderr.on('error', () => undefined)
// The launcher cannot forward SIGKILL, and an orphan would compete with the task that is run again.
const launcher = process.ppid
setInterval(() => {
  if (process.ppid !== launcher) process.exit(1)
}, 100).unref()
const code = await simulate(process.argv.slice(2), {
  out: (text) => process.stdout.write(text),
  error: (text) => process.stderr.write(text),
  screen: process.stderr,
  environment: process.env
})
await new Promise<void>((resolve) => process.stdout.write('', () => setImmediate(resolve)))
if (failure !== undefined)
  process.stderr.write(
    `upstart: ${failure.code}: the output could not be written; free up disk space, or redirect the output elsewhere\n`
  )
process.exitCode = failure === undefined ? code : code || 1
