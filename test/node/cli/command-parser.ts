/** Gives commands to the real command line parser, without running them. */
import assert from 'node:assert/strict'
import type { Command } from 'commander'
import { programOf } from '../../../node/cli/command-line.ts'
import type { Remedy } from '../../../src/remedy.ts'

const withSubcommands = (command: Command): Command[] => [command, ...command.commands.flatMap(withSubcommands)]

function createParser(isOnHost: boolean): Command {
  const program = programOf()
  // The hooks would read the context file and the peer's configuration, which supply these two options.
  Object.assign(program, { _lifeCycleHooks: {} })
  const supplied = isOnHost ? ['root', 'data'] : ['root']
  for (const command of withSubcommands(program)) {
    command.configureOutput({ writeOut: () => undefined })
    if (command.commands.length === 0) command.action(() => undefined)
    for (const one of command.options)
      if (one.mandatory && one.envVar !== undefined && supplied.includes(one.name()))
        command.setOptionValue(one.name(), 'given')
  }
  return program
}

const PARSERS = { operator: createParser(false), host: createParser(true) }

/** Returns why the parser refuses the arguments of `upstart`, or undefined if it accepts them. */
export function findParseError(args: readonly string[], at: keyof typeof PARSERS): string | undefined {
  try {
    PARSERS[at].parse(args, { from: 'user' })
    return undefined
  } catch (error) {
    return (error as { exitCode?: number }).exitCode === 0 ? undefined : (error as Error).message
  }
}

/** The values that no status contains. */
const UNKNOWN = new Set(['ROOTKEY', 'TICKETFILE', 'COMMAND', 'HOST', 'OLDHOST', 'DESTINATION', 'DIR', 'UNIT', 'DOMAIN'])

/** Asserts that each command of a remedy is complete at its place, and has no blank whose value the status knows. */
export function assertRunnable(remedy: Remedy): void {
  for (const { command, place } of remedy.flatMap(({ steps }) => steps)) {
    if (command === null) continue
    const line = command.argv.join(' ')
    assert.doesNotMatch(line, /\b(undefined|null|NaN)\b|\[object/)
    assert.deepEqual(
      command.blanks.filter((one) => !UNKNOWN.has(one)),
      [],
      line
    )
    if (command.argv[0] === 'upstart') assert.equal(findParseError(command.argv.slice(1), place.at), undefined, line)
  }
}
