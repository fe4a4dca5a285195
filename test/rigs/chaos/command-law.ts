/** Judges law 5: no command prints a stack trace or a secret, hangs, or has an exit code that contradicts its text. */
import type { Breach } from './breach.ts'

export interface CommandResult {
  args: readonly string[]
  /** The exit code. A command `hangs` if it outlasts all of its time limits, and is `killed` only by the operator. */
  code: number | 'hangs' | 'killed'
  /** Both output streams. */
  output: string
  /** What `--json` prints, unless the command was refused. */
  json?: Record<string, unknown> | undefined
}

/** The exit codes that the manual promises. They are repeated here, so that a change of the product's table is noticed. */
const CODES: Readonly<Record<string, number>> = {
  ...{ done: 0, failed: 1, 'rolled back': 3, undone: 3, aborted: 4 },
  ...{ 'waits for you': 5, undoing: 5, 'needs signatures': 5, 'time is over': 6, continues: 6 }
}
/** The applications have this secret, and print it when they fail. */
export const SECRET = 'correct-horse-battery'
const STACK_FRAME = /^\s+at .*:\d+:\d+\)?$/m
const FAILURE = /^upstart: ([A-Z]\w+): /m
/** The command line prints the errors of its own code in one line, like a refusal. */
const DEFECT = /^((Type|Range|Reference|Syntax|Assertion)?Error|ERR_\w+)$/

/** Returns the code of the error with which a command was refused. */
export const refusalOf = (output: string): string | undefined => FAILURE.exec(output)?.[1]

function findFault({ args, code, output, json }: CommandResult): string | undefined {
  if (code === 'hangs') return 'hangs'
  // These two commands show the output of a service, whose stack traces are wanted.
  if (STACK_FRAME.test(output) && args[0] !== 'logs' && args[0] !== 'findings') return 'prints a stack trace'
  if (output.includes(SECRET) && args[0] !== 'logs') return 'prints a secret'
  if (code === 'killed') return undefined
  const failure = refusalOf(output)
  if (failure !== undefined && DEFECT.test(failure)) return `fails with an internal ${failure}`
  if (failure !== undefined) return code === 1 || code === 2 ? undefined : `prints an error, but exits with ${code}`
  if (code !== 0 && output.trim() === '') return `exits with ${code}, but prints nothing`
  const outcome: string | undefined = Object(json).outcome ?? Object(json).wait?.outcome
  if (outcome !== undefined && outcome in CODES && CODES[outcome] !== code)
    return `has the outcome "${outcome}", but exits with ${code}`
  const said = Object.keys(CODES).filter((one) => new RegExp(`^${one}:`, 'm').test(output))
  if (said.length > 0 && said.includes('done') !== (code === 0)) return `says "${said[0]}", but exits with ${code}`
  return json?.['injected'] === true && outcome === undefined && code !== 0
    ? `has taken effect, but exits with ${code}`
    : undefined
}

export function judgeCommand(result: CommandResult): Breach | undefined {
  const fault = findFault(result)
  if (fault === undefined) return undefined
  return { law: 5, kind: `${result.args[0]} ${fault}`, text: `"upstart ${result.args.join(' ')}" ${fault}` }
}
