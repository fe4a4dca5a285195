/** Where a context file describes the fleet, `init` advises one `deploy` in place of the commands that `deploy` consists of. */
import type { Answer } from './command-output.ts'

const DEPLOYED = ['check', 'pack', 'inject'].map((name) => `upstart ${name} `)

export function adviseDeploy(answer: Answer): Answer {
  const { directory, next } = answer.json as { directory?: string; next?: string[] }
  const isReplaced = (command: string): boolean => DEPLOYED.some((prefix) => command.startsWith(prefix))
  const last = next?.findLastIndex(isReplaced) ?? -1
  if (next === undefined || last < 0) return answer
  // Commands that prepare the hosts stand between `pack` and `inject`, and have to come before the deployment.
  const advised = next.with(last, `upstart deploy ${directory}`).filter((command) => !isReplaced(command))
  const asLines = (commands: readonly string[]): string => commands.map((command) => `next: ${command}`).join('\n')
  return {
    ...answer,
    json: { ...answer.json, next: advised },
    text: answer.text.replace(asLines(next), () => asLines(advised))
  }
}
