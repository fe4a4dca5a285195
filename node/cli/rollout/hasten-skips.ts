/** Lets `hasten` skip the tests that protect data, which it does only with a flag for each (SPEC L54, L55). */

import { Refusal } from '../../../src/errors.ts'
import { advise, upstart } from '../../../src/remedy.ts'
import { uncomparedDataId, unrehearsedDatabaseId } from '../../../src/upgrade/peer-rehearsal.ts'
import type { LoggedUpgrade, Status } from '../../peer/status/report/status.ts'
import type { Answer } from '../command-output.ts'
import type { Connect } from '../connection.ts'
import { conflict } from '../options.ts'
import { findEntryHash, type Making, makeStatement, type StatementOptions } from './statement.ts'

export interface SkipOptions extends StatementOptions {
  skipDatabaseRehearsal?: true
  skipDataComparison?: true
}

const findUpgrade = ({ log }: Status, target: string): LoggedUpgrade | undefined =>
  log.find(({ hash }) => hash === target)

export function noteDatabaseRehearsal(status: Status, target: string, making: Making): void {
  const upgrade = findUpgrade(status, target)
  if (upgrade?.rehearsesDatabase !== true || upgrade.migrateOnce?.state !== 'pending') return
  const skip = advise('force', 'to skip that too, run', upstart`hasten ${upgrade.version} --skip-database-rehearsal`)
  making.note('"migrateOnce" is still rehearsed on a copy of the database, because it cannot be taken back', skip)
}

/**
 * Accepts in advance that these tests have not run, and resolves with undefined if no flag asks for that. A loss that has been found
 * already still halts the version.
 */
export async function skipTests(connect: Connect, name: string, options: SkipOptions): Promise<Answer | undefined> {
  const { skipDatabaseRehearsal: skipsDatabase = false, skipDataComparison: skipsData = false } = options
  if (!skipsDatabase && !skipsData) return undefined
  const flag = skipsData ? '--skip-data-comparison' : '--skip-database-rehearsal'
  if (options.out !== undefined) throw conflict(`${flag} signs a second document, but --out writes only one`)
  return await makeStatement(connect, options, async (ask, making) => {
    const target = await findEntryHash(name, ask)
    const upgrade = findUpgrade(await ask(), target)
    if (upgrade === undefined)
      throw new Refusal('Usage', `the peer does not know version ${name}`, {
        fix: advise('inspect', 'list the versions that it knows', upstart`history`)
      })
    if (skipsDatabase && upgrade.rehearsesDatabase !== true)
      throw new Refusal('Usage', `version ${name} rehearses no database`, { fix: 'omit --skip-database-rehearsal' })
    const { version, classes } = upgrade
    const ids: string[] = []
    const effects: string[] = []
    if (skipsDatabase) {
      ids.push(unrehearsedDatabaseId(classes[0]!.object))
      effects.push(`"migrateOnce" of version ${version} may run without a rehearsal`)
    }
    if (skipsData) {
      ids.push(...classes.map(({ object }) => uncomparedDataId(object)))
      effects.push(`the hosts install version ${version} without comparing their data, so a loss goes unnoticed`)
    }
    making.describe(effects.join('\n'))
    return { what: 'accept', target, ids }
  })
}
