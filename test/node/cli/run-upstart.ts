/** Runs `upstart` inside the test process, and returns the output and the exit code. */
import { run } from '../../../node/cli/command-line.ts'
import type { Terminal } from '../../../node/cli/command-output.ts'
import type { Connect } from '../../../node/cli/connection.ts'

interface Surroundings {
  release?: string
  columns?: () => number | undefined
  progress?: (text: string, share?: number) => void
  ask?: Terminal['ask']
}

export interface Ended {
  code: number
  out: string
  error: string
}

/** @param connect How the command reaches a fleet. By default, every connection fails. */
export async function runUpstart(
  args: readonly string[],
  connect: Connect = () => Promise.reject(new Error('this command needs no peer')),
  { release = '1.2.3', columns = () => undefined, progress = () => {}, ask }: Surroundings = {}
): Promise<Ended> {
  const said = { out: '', error: '' }
  const terminal = {
    out: (text: string) => {
      said.out += text
    },
    error: (text: string) => {
      said.error += text
    },
    columns,
    progress,
    ...(ask && { ask })
  }
  return { code: await run(args, { connect, release, terminal }), ...said }
}
