/** What `undo` says about a shared database, whose schema no rollback restores (SPEC L45). */
import { Refusal } from '../../../../src/errors.ts'
import { option, step, upstart } from '../../../../src/remedy.ts'
import { findBrokenPredecessor } from '../../../operator/applications/migration-runs.ts'
import { replaceVersion } from '../../../operator/remedies/version-remedies.ts'
import type { LoggedUpgrade, Status } from '../../../operator/status/status.ts'

/** @throws Refusal OldCodeFails unless the rollback is forced */
export function checkOldCode(status: Status, undone: LoggedUpgrade, isForced: boolean): void {
  const restored = findBrokenPredecessor(status, undone)
  if (restored === undefined || isForced) return
  const { name } = undone.classes[0]!
  throw new Refusal(
    'OldCodeFails',
    `the rollback would restore the code of version ${restored}, but the old code has failed on the new schema, which the database keeps`,
    {
      fix: [
        replaceVersion(status, undone.version, 'to get code that works on the new schema'),
        option('force', 'if you restore the old schema yourself', step('roll back', upstart`undo ${name} --force`))
      ]
    }
  )
}

/** @param restored the rollback takes back the versions after this one */
export function describeKeptSchema({ log }: Status, object: string, restored: number): string[] {
  const runs = log.flatMap(({ version, migrateOnce: run }) => (version > restored && run?.object === object ? run : []))
  if (runs.length === 0) return []
  const running = runs.find(({ state }) => state === 'running')
  const going = running === undefined ? '' : `, and the run of version ${running.version} goes on`
  return [`the database keeps its schema, because a rollback does not reverse "migrateOnce"${going}`]
}
