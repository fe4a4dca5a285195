/** Loads each step of an application on demand, because the processes of other objects need none of them. */
import type { ApplicationSteps } from '../../../peer/runtime/extension.ts'

export const APPLICATION_STEPS: ApplicationSteps = {
  holdsData: async (attemptDirectory, state) => (await import('./statefulness.ts')).holdsData(attemptDirectory, state),
  loadCleanUp: async () => (await import('./stale-files.ts')).removeStaleFiles,
  findCode: async (directory) => {
    const split = (await import('./parked-state.ts')).CodeSplit.ofInstalled(directory)
    return split && { code: split.code, record: JSON.stringify(split.toRecord()) }
  },
  restoreOf: async (...restore) => (await import('./application-restore.ts')).restoreOf(...restore)
}
