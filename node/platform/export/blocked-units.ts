/**
 * Keeps the units of an export from starting after its peer has rejoined the fleet (SPEC Z15). Otherwise such a unit would take
 * the service's port at the next boot, and clients would write to a stale copy of the data.
 *
 * Each unit starts only if a marker file is absent from the export. The block therefore also covers copies of the unit and
 * units that are enabled later, but does not affect a unit of the same name in a later export.
 */
import { existsSync, readFileSync, realpathSync } from 'node:fs'
import { join } from 'node:path'
import { errorMessage, hasCode } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import { writeAtomically, writeWhole } from '../../base/files/whole-file.ts'
import { runProgram } from '../../base/os/processes.ts'
import { showUnit } from '../../base/os/systemd-unit.ts'

const RETURNED = 'returned.txt'

/** Returns the line in a unit file that checks for the marker. @param directory the directory of the export */
export const formatCondition = (directory: string): string =>
  `ConditionPathExists=!${join(directory, RETURNED).replaceAll('%', '%%')}`

/** Durably blocks the units of an export. @param units the names of their files in the export @returns notes for the operator */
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

/** Adds the condition to a unit that lacks it, because an earlier release wrote the unit or the export was moved. */
async function addCondition(file: string, directory: string): Promise<void> {
  const text = existsSync(file) ? readFileSync(file, 'utf8') : undefined
  if (text === undefined || text.split('\n').includes(formatCondition(directory))) return
  await writeWhole(file, Buffer.from(`${text}\n[Unit]\n${formatCondition(directory)}\n`))
}

/** Stops and disables a unit of this export, which also frees its name for the next export. */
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
    // Stop the unit first, because it may be waiting for an automatic restart.
    await runProgram('systemctl', ['stop', '--', unit])
    await runProgram('systemctl', ['disable', '--', unit])
    await runProgram('sync')
    return [`${unit} is disabled and can no longer start`]
  } catch (error) {
    const cause = errorMessage(error).trim().split('\n').at(-1)
    return [`${unit} could not be disabled (${cause}). Run "systemctl disable ${unit}" as root`]
  }
}
