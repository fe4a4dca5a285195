/** The entry point of the `upstart` command (SPEC C). */

import { plainVariables } from '../config/environment.ts'
import { takePassphrase } from '../keys/passphrase.ts'
import { StandardOutput } from '../os/standard-output.ts'
import { RELEASE } from '../startup/package.ts'
import { run } from './command-line.ts'
import { processTerminal } from './command-output.ts'
import type { Connect } from './connection.ts'

/** libp2p takes 0.3 s to load, so only commands that connect to a fleet load it. */
const connect: Connect = async (root, peers, credentials) => {
  const { createClient } = await import('../client.ts')
  return createClient({ root, peers, credentials })
}

takePassphrase()
Object.assign(process.env, plainVariables(process.env))
const output = new StandardOutput()
const code = await run(process.argv.slice(2), {
  connect,
  release: RELEASE,
  terminal: { ...processTerminal, closed: output.closed }
})
process.exitCode = await output.finish('upstart', code)
