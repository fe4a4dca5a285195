/** Lets `hasten` skip the rehearsal of a shared database, which it does only with a flag of its own (SPEC L54). */

import { Refusal } from '../../../src/errors.ts'
import { advise, upstart } from '../../../src/remedy.ts'
import { unrehearsedDatabaseId } from '../../../src/upgrade/peer-rehearsal.ts'
import type { LoggedUpgrade, Status } from '../../peer/status/report/status.ts'
import type { Answer } from '../command-output.ts'
import type { Connect } from '../connection.ts'
import { conflict } from '../options.ts'
import { findEntryHash, type Making, makeStatement, type StatementOptions } from './statement.ts'

const findUpgrade = ({ log }: Status, target: string): LoggedUpgrade | undefined =>
  log.find(({ hash }) => hash === target)

export function noteDatabaseRehearsal(status: Status, target: string, making: Making): void {
  const upgrade = findUpgrade(status, target)
  if (upgrade?.rehearsesDatabase !== true || upgrade.migrateOnce?.state !== 'pending') return
  const skip = advise('force', 'to skip that too, run', upstart`hasten ${upgrade.version} --skip-database-rehearsal`)
  making.note('"migrateOnce" is still rehearsed on a copy of the database, because it cannot be taken back', skip)
}

/** Accepts in advance that the database has not been rehearsed. A finding that exists already still halts the release. */
export function skipDatabaseRehearsal(connect: Connect, name: string, options: StatementOptions): Promise<Answer> {
  if (options.out !== undefined)
    throw conflict('--skip-database-rehearsal signs a second document, but --out writes only one')
  return makeStatement(connect, options, async (ask, making) => {
    const target = await findEntryHash(name, ask)
    const status = await ask()
    const upgrade = findUpgrade(status, target)
    if (upgrade?.rehearsesDatabase !== true)
      throw new Refusal('Usage', `version ${name} rehearses no database`, { fix: 'omit --skip-database-rehearsal' })
    making.describe(`"migrateOnce" of version ${upgrade.version} may run without a rehearsal`)
    return { what: 'accept', target, ids: [unrehearsedDatabaseId(upgrade.classes[0]!.object)] }
  })
}
