/** The entry point of a hosted process (SPEC H4). It attaches the platform to the code that serves the daemon's requests. */
import { extname } from 'node:path'
import type { ApplicationSetting } from '../peer/process-protocol/host.ts'
import type { IpcChannel } from '../peer/process-protocol/ipc.ts'
import { serveDaemon } from '../peer/runtime/daemon-requests.ts'
import { APPLICATION_STEPS } from './applications/sandbox/application-steps.ts'

/** The daemon names this module by its path, and no other module of the process imports it. */
const INSPECTION = `./rehearsal/state/inspection${extname(import.meta.filename)}`

/** Lets the modules of an application run the peer's code, which other objects need not load. */
async function offerRuntime(setting: ApplicationSetting, daemon: IpcChannel, onKilled: () => void): Promise<void> {
  const { application, program, mark, volumeTargets, overrides, databaseCopy, seals } = setting
  if (application === undefined) return
  if (databaseCopy !== undefined) await (await import('./rehearsal/sandbox/database-relay.ts')).offerCopy(databaseCopy)
  if (overrides !== undefined) (await import('../library/program/host-variables.ts')).overrideVariables(overrides)
  const runtime = await import('./applications/sandbox/peer-runtime.ts')
  const { findOrphans } = await import('../peer/runtime/marked-orphans.ts')
  const report = (seal: unknown): void => daemon.notify('sealed', seal)
  const hooks = { onKilled, findOrphans: () => findOrphans(mark) }
  runtime.offerRuntime(application, program, hooks, seals && { ...seals, report }, volumeTargets)
}

serveDaemon({
  applications: APPLICATION_STEPS,
  beforeImport: offerRuntime,
  startCommand: async (request, daemon) =>
    (await import('./applications/sandbox/tasks-and-workers/command-runner.ts')).startCommand(request, daemon),
  compile: () =>
    Promise.all([
      import('./applications/sandbox/peer-runtime.ts'),
      import('./applications/sandbox/stale-files.ts'),
      import('./applications/sandbox/tasks-and-workers/command-runner.ts'),
      import('./applications/sandbox/unsaved-files.ts'),
      import('./applications/sandbox/lasting-strays.ts'),
      import('./applications/sandbox/application-restore.ts'),
      import('./applications/sandbox/reverted-writes.ts'),
      import('./rehearsal/sandbox/database-relay.ts'),
      import(INSPECTION)
    ])
})
