/** Keeps `undo` from starting other code than that of the newest earlier release which has run and is not faulty (SPEC U41). */

import { UsageRefusal } from '../../../../src/errors.ts'
import { option, type RemedyOption, step, upstart } from '../../../../src/remedy.ts'
import { findRestoredBy, hasNeverRun } from '../../../operator/applications/served-releases.ts'
import { replaceVersion } from '../../../operator/remedies/version-remedies.ts'
import { findOpenAbort } from '../../../operator/rollout/upgrade-end.ts'
import { findWrongRollback } from '../../../operator/status/logged-standing.ts'
import type { LoggedUpgrade, Status } from '../../../operator/status/status.ts'

function deployAgain({ version }: LoggedUpgrade): RemedyOption {
  const text = `check out the commit of version ${version} and deploy it, which reverses no migration`
  return option('replace', null, step(text, upstart`deploy --force`))
}

function findLastRun(status: Status, unserved: LoggedUpgrade): LoggedUpgrade {
  const earlier = findRestoredBy(status, unserved)
  if (earlier === undefined) return unserved
  return earlier.aborted || hasNeverRun(status, earlier) ? findLastRun(status, earlier) : earlier
}

/**
 * A rollback replaces only the version that it undoes, so the abort of an earlier one stops it for good (L11). A class is exempt,
 * because `init` builds the replacement of the aborted version from such a rollback.
 * @throws Refusal NoRollback
 */
export function checkEarlierAborts(status: Status, undone: LoggedUpgrade): void {
  if (undone.application === undefined) return
  const aborted = findOpenAbort(status, { classes: undone.classes, application: 'rollback' })
  if (aborted === undefined || aborted.version >= undone.version) return
  const earlier = findLastRun(status, aborted)
  const problem = `nothing was sent, because the abort of version ${aborted.version} would stop the rollback of version ${undone.version} too`
  throw new UsageRefusal('NoRollback', problem, {
    fix: [replaceVersion(status, undone.version, null), ...(earlier === aborted ? [] : [deployAgain(earlier)])]
  })
}

/** @throws Refusal NoRollback */
export function checkRestoredCode(status: Status, undone: LoggedUpgrade, isForced: boolean): void {
  checkEarlierAborts(status, undone)
  const wrong = findWrongRollback(status, undone)
  if (wrong === undefined) return
  const { restored } = wrong
  const fact = `nothing was sent, because the rollback of version ${undone.version} has the code of version ${restored.version}`
  if (wrong.cause === 'never run') {
    const abort = option('roll-back', 'since no host runs it yet', step('stop it', upstart`abort ${undone.version}`))
    const fix = hasNeverRun(status, undone) ? abort : deployAgain(findLastRun(status, restored))
    throw new UsageRefusal('NoRollback', `${fact}, which no known host has ever run`, { fix: [fix] })
  }
  if (isForced) return
  const force = step('roll back', upstart`undo ${undone.classes[0]!.name} --force`)
  if (wrong.cause !== 'passes')
    throw new UsageRefusal('NoRollback', `${fact}, which has become faulty since`, {
      fix: [
        replaceVersion(status, undone.version, null),
        option('force', `to return to version ${restored.version} anyway`, force)
      ]
    })
  const { passed } = wrong
  throw new UsageRefusal('NoRollback', `${fact}, but hosts have since served version ${passed.version}`, {
    fix: [deployAgain(passed), option('force', `to take back version ${passed.version} too`, force)]
  })
}
