/** The commands that `deploy` runs. If the fleet has a context file, `init` suggests a single `deploy` instead of these commands. */
import type { Answer } from './command-output.ts'

const DEPLOYED = ['check', 'pack', 'inject'].map((name) => `upstart ${name} `)

export function adviseDeploy(answer: Answer): Answer {
  const { directory, next } = answer.json as { directory?: string; next?: string[] }
  const isReplaced = (command: string): boolean => DEPLOYED.some((prefix) => command.startsWith(prefix))
  const last = next?.findLastIndex(isReplaced) ?? -1
  if (next === undefined || last < 0) return answer
  // Commands that prepare the hosts come between `pack` and `inject`. `deploy` takes the position of `inject`, so that they
  // still run first.
  const advised = next.with(last, `upstart deploy ${directory}`).filter((command) => !isReplaced(command))
  const asLines = (commands: readonly string[]): string => commands.map((command) => `next: ${command}`).join('\n')
  return {
    ...answer,
    json: { ...answer.json, next: advised },
    text: answer.text.replace(asLines(next), () => asLines(advised))
  }
}
