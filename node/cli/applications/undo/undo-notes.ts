/** What `undo` says about the rollback of an application after it has signed it (SPEC U41, L45). */
import { formatSome } from '../../../../src/format.ts'
import { formatRemedy } from '../../../../src/remedy.ts'
import type { ChosenRollback } from '../../../../src/upgrade/standing/rollback-target.ts'
import { nameRelease } from '../../../peer/status/remedies/rollback-choice.ts'
import { findMembers } from '../../../peer/status/remedies/server-rollback.ts'
import { nameOf } from '../../../peer/status/report/peer-status.ts'
import type { LoggedUpgrade, Status } from '../../../peer/status/report/status.ts'
import { originOf } from '../../../peer/status/report/status-evidence.ts'
import { describeServing, offerFurtherBack } from './undo-target.ts'

/** @param restored the rollback takes back the versions after this one */
export function describeKeptSchema({ log }: Status, object: string, restored: number): string[] {
  const runs = log.flatMap(({ version, migrateOnce: run }) => (version > restored && run?.object === object ? run : []))
  if (runs.length === 0) return []
  const running = runs.find(({ state }) => state === 'running')
  const going = running === undefined ? '' : `, and the run of version ${running.version} goes on`
  return [`the database keeps its schema, because a rollback does not reverse "migrateOnce"${going}`]
}

/** After a hotfix that has never started, the operator probably wants to get rid of the code that the rollback restores. */
function describeSameCode(status: Status, object: string, { target }: ChosenRollback): string[] {
  const hosts = findMembers(status, object)
  if (hosts.some((host) => originOf(status, host.objects[object]!.version) !== target.origin)) return []
  const fact = `no host changes its code, because ${describeServing(status, object)}`
  const further = offerFurtherBack(status, object, target.version)
  return [further.length === 0 ? fact : `${fact}; ${formatRemedy(further)}`]
}

function describeBehind(status: Status, object: string, { target, behind }: ChosenRollback): string[] {
  const hosts = findMembers(status, object).filter((host) => behind.includes(host.objects[object]!.version))
  if (hosts.length === 0) return []
  return [`this moves ${formatSome(hosts.map(nameOf).sort())} forward to ${nameRelease(status, target.version)}`]
}

export function describeChoice(status: Status, undone: LoggedUpgrade, choice: ChosenRollback): string[] {
  const { object } = undone.classes[0]!
  const keepsData = !choice.isPacked && choice.untried.length > 0
  return [
    ...describeSameCode(status, object, choice),
    ...describeBehind(status, object, choice),
    ...(keepsData
      ? [
          'the data stays as it is: "revert" and --restore-data work only for the rollback that was packed with a release'
        ]
      : []),
    ...describeKeptSchema(status, object, choice.target.version)
  ]
}
