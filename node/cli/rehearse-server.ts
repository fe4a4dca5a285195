/** Formats the parts of the `upstart rehearse` report that are specific to servers (SPEC X14). */
import type { Rehearsal } from '../authoring/rehearse/rehearse.ts'
import type { RehearsedServer } from '../authoring/rehearse/server-rehearsal.ts'

/** Returns the lines that replace the usual migration and start lines in the report. */
export function describeServerSteps({ from, ok, transformMs }: Rehearsal, server: RehearsedServer): string[] {
  const seconds = (transformMs / 1000).toFixed(1)
  const timed = transformMs === 0 && !ok ? 'did not complete' : `${seconds} s, including copying the state`
  const check = server.checked ? 'passed' : ok ? 'the recipe has no "check" hook' : 'did not pass'
  return [
    ...(from === 0 ? [] : [`  migration   ${server.migrated ? timed : 'none; the data stays in place'}`]),
    `  check       ${check}`,
    `  not tried   ${server.untried.join(', ')}`
  ]
}

export const SERVER_VERDICT =
  'no step failed; the server was not started, so this does not show that it can open the data or join its cluster'
