/** Adds the commands that the user should run next to the result of a command. */
import { formatCommand, option, type Remedy, type RemedyStep, step, upstart } from '../../../src/remedy.ts'
import type { Answer } from '../command-output.ts'

/** Adds a remedy to the JSON, and its commands as `next` lines. */
export function withNextSteps<Given extends Answer>(answer: Given, remedy: Remedy): Given {
  const next = remedy.flatMap(({ steps }) =>
    steps.flatMap(({ command }) => (command === null ? [] : formatCommand(command)))
  )
  return { ...answer, json: { ...answer.json, next, remedy }, next }
}

export const adviseSigning = (path: string, ...then: RemedyStep[]): Remedy => [
  option('proceed', null, step('add the missing signatures', upstart`sign ${path} --key KEYFILE`), ...then)
]
