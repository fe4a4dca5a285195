/** The checks that keep an upgrade or a restart from stopping a server that nothing could replace (SPEC X2). */

import { NotStarted } from '../../../base/os/not-started.ts'
import type { ObjectProcess } from '../../../peer/process-protocol/host.ts'
import type { HookResult } from '../sandbox/hook.ts'
import type { StartVariables } from '../sandbox/server-runtime.ts'
import { openInspection, type ServerVersion } from './server-channel.ts'
import { ServerProcess } from './server-process.ts'

/** Returns the values that a running server read from its environment file, for the hooks that talk to that server. */
export const variablesOf = (process: ObjectProcess): StartVariables | undefined =>
  process instanceof ServerProcess ? process.variables : undefined

/**
 * Checks the next version just before the running version stops, since the host may have changed while the member was waiting.
 * @throws Error if the next version could not start
 */
export async function checkNextStart(next: ObjectProcess | undefined): Promise<void> {
  if (next instanceof ServerProcess) await next.verifyStart()
}

/**
 * Checks that a ready server could start again, which it has to do if the migration fails. A server that is not ready is not
 * checked, because the upgrade may be its repair.
 * @throws NotStarted, so that the upgrade is postponed and the next version is not blamed
 */
export async function checkRestart(running: ObjectProcess): Promise<void> {
  if (!(running instanceof ServerProcess) || !running.isReady) return
  await running.verifyStart().catch((cause: Error) => {
    throw new NotStarted(`the running version could not start again if the migration failed: ${cause.message}`, {
      cause
    })
  })
}

/**
 * Tests the installed version with the host's present settings, in a new sandbox. Returns the result of its `check` hook.
 * @throws Error if its environment file or its program is missing
 */
export async function checkSettings(installed: ServerVersion): Promise<Pick<HookResult, 'code' | 'text'>> {
  const channel = await openInspection(installed, 'check', { unpacked: null, kept: [], removed: [] })
  try {
    await channel.verify('restart')
    return channel.facts.hooks.includes('check') ? await channel.run('check') : { code: 0, text: '' }
  } finally {
    await channel.hosted.halt('the check has finished')
  }
}
