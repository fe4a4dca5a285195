/**
 * Implements `upstart init --again N`. It copies the sources of a faulty version into a new version, where the author can fix
 * them. The faulty version must have been rolled back, unless no peer has installed it (SPEC C38).
 */

import { existsSync } from 'node:fs'
import { cp, readdir, readFile, writeFile } from 'node:fs/promises'
import { join, relative } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import { option, step, upstart } from '../../../src/remedy.ts'
import type { Envelope } from '../../../src/trust/signed-metadata.ts'
import type { Manifest } from '../../../src/upgrade/manifest.ts'
import { findUndoing } from '../../authoring/pack/rollback/restored-class.ts'
import { unwritable } from '../../base/os/system-errors.ts'

/**
 * Writes the new version.
 * @param service The parent directory of all versions.
 * @param upgrades All upgrades of the fleet, in ascending order.
 * @param isWithdrawn Whether `deploy` will send the rollback of the version, which then needs the next number.
 */
export async function beginAgain(
  service: string,
  upgrades: readonly Envelope<Manifest>[],
  again: number,
  isWithdrawn = false
) {
  const undone = isWithdrawn ? upgrades.at(-1)! : undoneVersion(service, upgrades, again)
  const source = join(service, `v${again}`)
  const version = upgrades.at(-1)!.content.version + (isWithdrawn ? 2 : 1)
  const directory = join(service, `v${version}`)
  if (!existsSync(source))
    throw new Refusal('Usage', `--again ${again}: the sources of version ${again} are not in ${source}`, {
      fix: 'copy them there, or use --running to start from the code that the fleet runs'
    })
  if (existsSync(directory))
    throw new Refusal('Usage', `${directory} exists`, { fix: 'keep working in that directory, or remove it' })
  const upgrade = ['upgrade.ts', 'upgrade.js'].find((name) => existsSync(join(source, name)))
  if (upgrade === undefined)
    throw new Refusal('Usage', `--again ${again}: there is no upgrade.ts in ${source}`, {
      fix: 'copy the sources there'
    })
  const undo = join(source, 'undo')
  // A complete hand-written rollback is not copied, because it refers to specific versions and contains copies of their files.
  const isWritten = ['upgrade.ts', 'upgrade.js'].some((name) => existsSync(join(undo, name)))
  const filter = (path: string): boolean => !isWritten || (path !== undo && !path.startsWith(`${undo}/`))
  await cp(source, directory, { recursive: true, verbatimSymlinks: true, filter }).catch(unwritable(directory))
  // Latin-1 keeps every byte, also in a file that is not valid UTF-8.
  const text = await readFile(join(source, upgrade), 'latin1')
  const next = corrected(text, again, version)
  await writeFile(join(directory, upgrade), next.text, 'latin1')
  const notes = [...next.notes]
  if (isWritten)
    notes.push(
      `${undo} is a complete rollback written for version ${again}, so it was not copied. "upstart pack" generates the rollback of version ${version}. If the state has to be converted back, write ${relative('.', join(directory, 'undo/transform.ts'))}`
    )
  const classes = undone.content.classes.map(({ to }) => to)
  if (isWithdrawn)
    notes.push(
      `no peer has installed version ${again}, so "upstart deploy" first withdraws it with version ${version - 1}`
    )
  const changed = isWithdrawn ? [] : changedSince(upgrades, undone)
  if (changed.length > 0)
    notes.push(
      `${changed.join(', ')} changed after the rollback: merge those changes, and update the migration and the adapters`
    )
  return { directory, version, classes, files: (await readdir(directory)).sort(), notes }
}

function undoneVersion(service: string, upgrades: readonly Envelope<Manifest>[], again: number): Envelope<Manifest> {
  const found = upgrades.find(({ content }) => content.version === again)
  if (found === undefined)
    throw new Refusal(
      'Usage',
      `--again ${again}: there is no version ${again} among the known versions (${upgrades.map(({ content }) => content.version).join(', ')})`,
      { fix: 'specify the version that was rolled back' }
    )
  if (findUndoing(found, upgrades) !== undefined) return found
  throw new Refusal('Usage', `--again ${again}: version ${again} was not rolled back`, {
    fix: [
      ...(found === upgrades.at(-1) && again > 1
        ? [option('roll-back', 'if it is faulty', step('roll it back first', upstart`undo`))]
        : []),
      option(
        'replace',
        'to build on the newest code',
        step('write the next version', upstart`init ${service} --running`)
      )
    ]
  })
}

/** Returns the classes in the rolled-back version that have been changed since the rollback. */
function changedSince(upgrades: readonly Envelope<Manifest>[], undone: Envelope<Manifest>): string[] {
  const rollback = upgrades.indexOf(findUndoing(undone, upgrades)!)
  const later = upgrades.slice(rollback + 1).flatMap((one) => one.content.classes.map(({ to }) => to))
  return [...new Set(later)].filter((name) => undone.content.classes.some(({ from }) => from === name))
}

/** Matches a description and its closing quote, unless it is already marked as corrected. */
const DESCRIPTION = /(\bdescription:\s*(['"`])(?:\\.|(?!\2)[^\\])*)(?<!, corrected)(\2)/

/** Rewrites the text of `upgrade.ts` for the new version. */
function corrected(text: string, again: number, version: number): { text: string; notes: string[] } {
  // The copied version may itself have been created with `--again`, so any existing `again` field is removed first.
  const first = text.replace(/\s*\bagain:\s*\d+,?/, '')
  const numbered = first.replace(new RegExp(`\\bversion:\\s*${again}\\b`), `version: ${version},\n  again: ${again}`)
  const notes = numbered === first ? [`write "version: ${version}, again: ${again}" in upgrade.ts`] : []
  if (/\b(replaces|ways):/.test(text))
    notes.push(`version ${again} replaced other versions, so remove "replaces" and "ways" from upgrade.ts`)
  return {
    text: numbered.replace(DESCRIPTION, '$1, corrected$3'),
    notes
  }
}
