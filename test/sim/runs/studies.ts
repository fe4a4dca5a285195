/** Runs the simulator's command line in this process, on a scenario whose runs take a few milliseconds. */
import { simulate } from '../../../sim/cli/command-line.ts'

export const TINY = `peers: 3
groups: { size: 0 }
calls: { perSecond: 0 }
writes: 0
upgrades: [{ at: 2s, bundle: 1kB, schedule: immediately }]
`

export async function sim(args: string[], environment: NodeJS.ProcessEnv = {}) {
  const said = { code: 0, out: '', error: '' }
  said.code = await simulate(args, {
    out: (text) => {
      said.out += text
    },
    error: (text) => {
      said.error += text
    },
    screen: process.stderr,
    environment
  })
  return said
}
