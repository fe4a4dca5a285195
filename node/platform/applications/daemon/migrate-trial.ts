/**
 * Tries an application's `migrate` on a copy while the old version serves, so that a command with nothing to do stays out of the
 * downtime (SPEC Y31). A trial never fails a release. Whatever goes wrong becomes the reason why the command runs as usual.
 */
import { stat } from 'node:fs/promises'
import { errorMessage } from '../../../../src/error-codes.ts'
import type { MigrateTrial } from '../../../../src/versions/in-place-transform.ts'
import { removeGradually } from '../../../base/files/gradual-removal.ts'
import { locateSecrets } from '../../../library/program/host-variables.ts'
import type { Host, TransformPlan } from '../../../peer/process-protocol/host.ts'
import type { Log } from '../../../peer/process-protocol/log-throttle.ts'

export interface MigrateTrialInit {
  host: Host
  /** The plan of the real migration. */
  plan: TransformPlan
  /** Ends the trial early. */
  signal: AbortSignal
  log: Log
  lendCode(directory: string): Promise<void>
  reclaimCode(directory: string): Promise<void>
}

/** Resolves once no process of the trial is left. */
export async function runMigrateTrial(init: MigrateTrialInit): Promise<MigrateTrial> {
  const { plan, signal, log } = init
  // The peer's cleaning takes this name for a part of the attempt, and so removes the directory after a crash.
  const directory = `${plan.newDirectory}.trial`
  const trial = await tryIn(directory, init).catch((error) => ({
    doubt: `its trial has failed: ${errorMessage(error)}`
  }))
  await init.reclaimCode(directory)
  await removeGradually(directory, { isUrgent: () => signal.aborted }).catch((error) =>
    log('the copy for the trial of "migrate" could not be removed', { reason: errorMessage(error) })
  )
  return trial
}

async function tryIn(
  newDirectory: string,
  { host, plan, signal, log, lendCode }: MigrateTrialInit
): Promise<MigrateTrial> {
  const files = plan.needs?.files ?? []
  // A read-only mount does not keep a process from using a socket, and one may appear in a directory at any time.
  for (const path of files)
    if (!(await stat(locateSecrets(path))).isFile())
      return { doubt: `a trial could reach other programs through ${path}, which is not a regular file` }
  await lendCode(newDirectory)
  const transform = await host.warmTransform({ ...plan, newDirectory, needs: { files }, isTrial: true }, log)
  const kill = (): void => void transform.kill()
  signal.addEventListener('abort', kill)
  try {
    signal.throwIfAborted()
    return (await transform.tryMigrate?.()) ?? { doubt: 'this peer cannot try it' }
  } finally {
    signal.removeEventListener('abort', kill)
    await transform.kill()
  }
}
