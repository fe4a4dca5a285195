/** Reads advice from the text that a command prints, as a person does. The testers thus see only the conditions that a person sees. */
import { remedyLines } from '../../../node/cli/remedy-text.ts'
import type { RemedyOption, RemedyStep } from '../../../src/remedy.ts'

export interface PrintedStep {
  /** What precedes the command, without a label such as `next:`. */
  words: string
  /** The arguments of `upstart`. */
  args: string[]
}

/** A command ends its line. One that is merely mentioned is in quotes. */
const STEP = /^\s*(?:(?:next|fix): )?(|.*(?:: |, |then ))upstart ([^"]+)$/
const WORD = /'([^']*)'|\S+/g

function readStep(line: string): PrintedStep | undefined {
  const [, words, command] = STEP.exec(line) ?? []
  if (words === undefined) return undefined
  return { words, args: [...command!.matchAll(WORD)].map(([word, quoted]) => quoted ?? word) }
}

export const readSteps = (text: string): PrintedStep[] => text.split('\n').flatMap((line) => readStep(line) ?? [])

/** Groups the steps into options. A note has its steps on one line, and a step that begins with "then" continues an option. */
export function readOptions(text: string): PrintedStep[][] {
  const options: PrintedStep[][] = []
  for (const step of readSteps(text.replaceAll(/(?<=upstart [^;"\n]*); /g, '\n')))
    if (step.words.startsWith('then ') && options.length > 0) options.at(-1)!.push(step)
    else options.push([step])
  return options
}

/** Returns the step in the last line, which is the one that a person in a hurry takes. */
export const readLastStep = (text: string): PrintedStep | undefined => readStep(text.trimEnd().split('\n').at(-1)!)

/** Prints an option as `status` does, and returns the `upstart` commands in that text. */
export const printAndRead = (option: RemedyOption): PrintedStep[] =>
  readSteps(remedyLines([option], Number.POSITIVE_INFINITY, '  fix: ').join('\n'))

/** Whether a step tells its reader to change the code before deploying it. */
export const asksForNewCode = ({ words, args }: PrintedStep): boolean =>
  args[0] === 'deploy' && /\bcorrect it\b|\bthe next release\b/.test(words)

/** Returns the steps of an option, with each `upstart` command as it is printed. A step that is done by hand stays as it is. */
export function withPrintedCommands(option: RemedyOption): RemedyStep[] {
  const printed = printAndRead(option)
  return option.steps.map((step) => {
    if (step.command?.argv[0] !== 'upstart') return step
    return { ...step, command: { ...step.command, argv: ['upstart', ...printed.shift()!.args] } }
  })
}
