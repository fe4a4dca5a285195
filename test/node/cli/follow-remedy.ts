/** Follows the remedies of `upstart status --json` as an operator would, without reading any of their words. */
import assert from 'node:assert/strict'
import type { Remedy, RemedyAction, RemedyOption } from '../../../src/remedy.ts'

/** Returns the first option that any problem offers for an action. @param actions the acceptable actions, with the preferred one first */
export function findOption(
  { fleetProblems = [] }: { fleetProblems?: readonly { remedy?: Remedy }[] },
  actions: readonly RemedyAction[]
): RemedyOption | undefined {
  const options = fleetProblems.flatMap(({ remedy = [] }) => remedy)
  return actions.flatMap((action) => options.filter((one) => one.action === action))[0]
}

export interface Follower {
  /** Runs `upstart` with these arguments and `--json`, and returns the parsed output. */
  run(args: string[]): Promise<any>
  /** Removes the fault from the sources that `init` has generated. */
  correct(directory: string): Promise<void>
}

/**
 * Takes the steps of an option, all of which must be complete commands for the operator's machine. A command may report an
 * outcome such as a halted roll-out, but it must not be refused.
 */
export async function followOption({ action, steps }: RemedyOption, { run, correct }: Follower): Promise<void> {
  for (const { text, command, place } of steps) {
    assert.ok(command !== null, `"${text}" has no command`)
    const [program, ...args] = command.argv
    assert.deepEqual([program, command.blanks, place.at], ['upstart', [], 'operator'], text)
    const { error, directory } = await run(args)
    assert.equal(error?.message, undefined, `upstart ${args.join(' ')} is refused: ${error?.message}`)
    if (args[0] === 'init' && action === 'replace') await correct(directory)
  }
}
