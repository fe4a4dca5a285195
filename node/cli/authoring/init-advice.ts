/** Adapts the advice that `init` prints for fleets with a context file, where a single `deploy` replaces `check`, `pack` and `inject`. */
import { formatCommand, upstart } from '../../../src/remedy.ts'
import type { Answer } from '../command-output.ts'

const DEPLOYED = ['check', 'pack', 'inject'].map((name) => `upstart ${name} `)

export function adviseDeploy(answer: Answer): Answer {
  const { json, next = [] } = answer
  const isReplaced = (command: string): boolean => DEPLOYED.some((prefix) => command.startsWith(prefix))
  const last = next.findLastIndex(isReplaced)
  if (last < 0) return answer
  // The commands that prepare the hosts come between `pack` and `inject`. `deploy` takes the place of `inject`, so that those
  // commands still run before the version is injected.
  const advised = next
    .with(last, formatCommand(upstart`deploy ${String(json['directory'])}`))
    .filter((command) => !isReplaced(command))
  return { ...answer, json: { ...json, next: advised }, next: advised }
}
