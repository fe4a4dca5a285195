/** Runs `upstart` or `upstart-peer` inside the test process, and returns the output and the exit code. */
import { pino } from 'pino'
// esbuild starts its service in the directory in which it was loaded. If a command loaded it first, that would be a
// temporary directory, and later test files in the same process could not build after its removal.
import 'esbuild'
import { RELEASE } from '../../../node/base/startup/package.ts'
import type { Terminal } from '../../../node/cli/command-output.ts'
import type { Connect } from '../../../node/cli/connection.ts'
import { type StartupStage, startupErrorOf } from '../../../node/cli/upstart-peer/process.ts'
import { createClient } from '../../../node/client.ts'
import { readConfiguration } from '../../../node/peer/config/configuration-loader.ts'
import type { Configuration } from '../../../node/peer/config/settings.ts'
import { startConfigured } from '../../../node/platform/daemon.ts'
import { type Ended, runUpstart } from './run-upstart.ts'

export type { Ended } from './run-upstart.ts'

export type ProgramName = 'upstart' | 'upstart-peer'

/**
 * @param connect how `upstart` reaches a fleet. @default over libp2p
 * @param ask responds to the questions of `upstart`. @default there is no terminal
 */
export async function inProcess(
  directory: string,
  args: readonly string[],
  program: ProgramName,
  connect: Connect = (root, peers, credentials) => createClient({ root, peers, credentials }),
  ask?: Terminal['ask']
): Promise<Ended> {
  const before = process.cwd()
  process.chdir(directory)
  try {
    return await (program === 'upstart' ? runUpstart(args, connect, { release: RELEASE, ask }) : upstartPeer(args))
  } finally {
    process.chdir(before)
  }
}

/** Starts a peer, and closes it again if it starts successfully. */
async function upstartPeer(args: readonly string[]): Promise<Ended> {
  let stage: StartupStage = 'configuration'
  try {
    const { configuration } = (await readConfiguration([...args])) as { configuration: Configuration }
    stage = 'host'
    const running = await startConfigured(configuration, { log: pino({ level: 'silent' }) })
    await running.close()
    return { code: 0, out: 'it started', error: '' }
  } catch (error) {
    const { text, code } = startupErrorOf(error, stage)
    return { code, out: '', error: text }
  }
}
