/** Runs the hooks of a unit for the peer, under the account that root's file names (SPEC X32). */
import { homedir } from 'node:os'
import type { Duplex } from 'node:stream'
import { quoteWords } from '../../../../src/shell-words.ts'
import type { HookName, ServerCommand } from '../../../../src/upgrade/server-recipe.ts'
import { hostVariables } from '../../../library/program/host-variables.ts'
import { readMessages, writeMessage } from '../root-agent/requests.ts'
import { commandWords, type HookExit, runHook } from '../sandbox/hook.ts'
import { PROBES } from '../sandbox/server-facts.ts'

export interface HookRequest {
  name: HookName
  command: ServerCommand
  cwd: string
  timeoutMs: number
  /** The recipe's variables, which the environment file overrides. */
  variables: Record<string, string>
  environment: { file: string; names: string[] } | undefined
  /** The variables that the peer sets. */
  identity: Record<string, string>
}

const PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin'

/** `check` sees the host read-only and has no network. An empty /run hides the Unix sockets of servers. */
const ISOLATION = [
  ...['bwrap', '--unshare-all', '--die-with-parent', '--ro-bind', '/', '/'],
  ...['--dev', '/dev', '--proc', '/proc', '--tmpfs', '/run', '--tmpfs', '/tmp']
]

/** Resolves when the connection has closed. @param greeted the id of the request that has started this runner */
export function serveHooks(connection: Duplex, greeted: number): Promise<unknown> {
  readMessages(connection, ({ id, ...request }) => {
    void run(request as unknown as HookRequest, (line) => writeMessage(connection, { id, line })).then(
      (result) => writeMessage(connection, { id, result }),
      (error: Error) => writeMessage(connection, { id, error: error.message })
    )
  })
  writeMessage(connection, { id: greeted, result: null })
  return new Promise((resolve) => connection.on('error', resolve).on('end', resolve).on('close', resolve))
}

async function run(request: HookRequest, said: (line: string) => void): Promise<HookExit> {
  const { name, command, cwd, timeoutMs, variables, environment, identity } = request
  const basic = { PATH, HOME: homedir(), LANG: 'C.UTF-8' }
  const all = () => ({ ...basic, ...variables, ...hostVariables(environment), ...identity })
  const common = { name, cwd, timeoutMs, ...(PROBES.has(name) ? {} : { said }) }
  if (name !== 'check') return await runHook({ ...common, command, environment: all })
  // A variable such as PATH or LD_PRELOAD must not apply to bubblewrap itself, and a secret must not appear in its arguments.
  const exported = () => `export ${quoteWords(Object.entries(all()).map(([key, value]) => `${key}=${value}`))}`
  const inside = ['/bin/sh', '-c', 'eval "$UPSTART_EXPORT"; unset UPSTART_EXPORT; exec "$@"', 'check']
  return await runHook({
    ...common,
    command: [...ISOLATION, '--chdir', cwd, '--', ...inside, ...commandWords(command)],
    environment: () => ({ ...basic, UPSTART_EXPORT: exported() })
  })
}
