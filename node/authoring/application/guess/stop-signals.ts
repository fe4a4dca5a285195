/** Finds the commands whose programs drop their work on SIGTERM, and gives each the signal that lets it finish. */
import { isAbsolute } from 'node:path'
import type { StopSignal } from '../../../../src/upgrade/stop-signals.ts'
import type { Guess } from './findings.ts'
import type { Project } from './project.ts'

const SIGNALS: readonly [tool: RegExp, signal: StopSignal][] = [
  [/\b(huey_consumer|run_huey)\b/, 'SIGINT'],
  [/\bresque(:work| work|-pool)\b/, 'SIGQUIT'],
  [/(^|[\s/])unicorn(_rails)?(\s|$)/, 'SIGQUIT'],
  [/(^|[\s/])shoryuken(\s|$)/, 'SIGUSR1']
]

/** Matches the words that may name a shell script. */
const SCRIPT = /^([\w./-]+\.(ba)?sh|[\w./-]+\/[\w-]+)$/
const BACKGROUND_JOB = /(?<![&>|])&(?![&>])/

export interface SignalledWorker {
  command: string
  stopSignal: StopSignal
}

/** A guess as it is written to the service file. */
export type WrittenGuess = Omit<Guess, 'value'> & { value: Guess['value'] | Record<string, string | SignalledWorker> }

/** Returns a line together with the project's scripts that it names. */
function withScripts(project: Project, line: string): string {
  const paths = line.split(/[\s;&|'"]+/).filter((word) => SCRIPT.test(word) && !isAbsolute(word))
  return [line, ...paths.map((path) => project.readScript(path))].join('\n').replaceAll(/(^|\s)#.*/g, '')
}

function findSignal(project: Project, line: string): StopSignal | undefined {
  const text = withScripts(project, line)
  const [tool, signal] = SIGNALS.find(([pattern]) => pattern.test(text)) ?? []
  if (tool === undefined || !BACKGROUND_JOB.test(text)) return signal
  // The signal would also reach the other programs, for which it may mean the opposite.
  const name = tool.exec(text)![0].replace('/', '').trim()
  project.notes.add(
    `${name} finishes its work only after ${signal}, but "${line}" starts background jobs. Give each program its own command, and this one "stopSignal: ${signal}"`
  )
  return undefined
}

export function withStopSignals(project: Project, guesses: readonly Guess[]): WrittenGuess[] {
  const toWorker = (command: string): string | SignalledWorker => {
    const stopSignal = findSignal(project, command)
    return stopSignal === undefined ? command : { command, stopSignal }
  }
  return guesses.flatMap((guess): WrittenGuess[] => {
    if (guess.key === 'workers') {
      const workers = Object.entries(guess.value).map(([name, line]) => [name, toWorker(String(line))])
      return [{ ...guess, value: Object.fromEntries(workers) }]
    }
    const value = guess.key === 'command' ? findSignal(project, String(guess.value)) : undefined
    return value === undefined ? [guess] : [guess, { ...guess, key: 'stopSignal', value }]
  })
}
