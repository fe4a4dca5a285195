/**
 * Keeps the units of an export from starting once its peer has returned (SPEC Z15). Such a unit would take the port of the service at the next
 * boot, and clients would write to the old copy of the data.
 *
 * The block is a file in the export, whose absence is a condition of each unit. So it also holds for copies of a unit and for a unit that is
 * enabled later, and it does not affect the unit of the same name in a later export.
 */
import { execFile } from 'node:child_process'
import { existsSync, readFileSync, realpathSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { errorMessage, hasCode } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import { writeAtomically, writeWhole } from '../../files/whole-file.ts'
import { showUnit } from '../../os/systemd-unit.ts'

const run = promisify(execFile)
const RETURNED = 'returned.txt'

/** The line of a unit that the block relies on. @param directory of the export */
export const conditionOf = (directory: string): string =>
  `ConditionPathExists=!${join(directory, RETURNED).replaceAll('%', '%%')}`

/** The block is durable when this resolves. @param units the names of their files in the export @returns notes for the operator */
export async function blockUnits(directory: string, units: readonly string[]): Promise<string[]> {
  const notes: string[] = []
  try {
    const text =
      'The peer has returned to its fleet, so this copy is out of date. This file keeps its units from starting.\n'
    if (units.length > 0) writeAtomically(join(directory, RETURNED), text)
    for (const unit of units) await addCondition(join(directory, unit), directory)
  } catch (error) {
    if (!hasCode(error, 'EROFS')) throw error
    notes.push(`${directory} is read-only, so its units could not be blocked; do not start ${units.join(', ')} again`)
  }
  for (const unit of units) notes.push(...(await disable(unit, directory)))
  return notes
}

/** The units of earlier releases lack the condition, and so do those of an export that was moved. */
async function addCondition(file: string, directory: string): Promise<void> {
  const text = existsSync(file) ? readFileSync(file, 'utf8') : undefined
  if (text === undefined || text.split('\n').includes(conditionOf(directory))) return
  await writeWhole(file, Buffer.from(`${text}\n[Unit]\n${conditionOf(directory)}\n`))
}

/** Disabling also frees the name of the unit for the next export. */
async function disable(unit: string, directory: string): Promise<string[]> {
  const shown = await showUnit(unit, ['FragmentPath', 'WorkingDirectory']).catch((error: unknown) => {
    // There is no systemd here, or it does not know the unit.
    if (error instanceof Refusal) return undefined
    throw error
  })
  const { FragmentPath: file = '', WorkingDirectory: place = '' } = shown ?? {}
  if (!existsSync(place) || !realpathSync(place).startsWith(`${realpathSync(directory)}/`)) return []
  try {
    await addCondition(file, directory)
    // It may be waiting for a restart.
    await run('systemctl', ['stop', '--', unit])
    await run('systemctl', ['disable', '--', unit])
    await run('sync')
    return [`${unit} is disabled, and cannot start any more`]
  } catch (error) {
    const cause = errorMessage(error).trim().split('\n').at(-1)
    return [`${unit} could not be disabled (${cause}); as root, run: systemctl disable ${unit}`]
  }
}
