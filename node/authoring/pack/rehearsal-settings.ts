/** Adds the settings for rehearsals to a bundle (SPEC Q20). */
import { Refusal } from '../../../src/errors.ts'
import { mayMigrate } from '../../../src/upgrade/application/application-paths.ts'
import type { ClassUpgrade } from '../../../src/upgrade/manifest.ts'
import {
  encodeRehearsalSettings,
  type RehearsalSettings,
  SETTINGS_FILE
} from '../../../src/upgrade/rehearsal-settings.ts'
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import type { BuiltUpgrade } from './modules/built-upgrade.ts'

/**
 * Adds the file if peers are to rehearse, or if the author has declared something that `upstart rehearse` needs to know.
 * @param isRehearsed whether peers rehearse the classes for which the author has not chosen
 */
export function addRehearsalSettings(
  built: BuiltUpgrade,
  upgrades: readonly ClassUpgrade[],
  isRehearsed: boolean
): void {
  const settings: Record<string, RehearsalSettings> = {}
  for (const [at, one] of built.classes.entries()) {
    const { from, to, object, changes = [], loses = [], rehearse, application } = one
    if (from === null || decodeVersion(upgrades[at]!).server !== undefined) continue
    const { form, replicated } = built.declared.get(object)!.statics
    const isNewForm = built.former.has(from)
    // A form routes a method through the new class in order to change its behaviour.
    const changed = [...changes, ...(isNewForm ? Object.keys(form!.through) : [])]
    const chosen = rehearse ?? (isRehearsed ? { peers: 'canaries' as const } : undefined)
    if (chosen === undefined && changed.length + loses.length === 0 && application === undefined) continue
    const hasForm = isNewForm || (replicated?.forms.length ?? 0) > 1
    const hasMigration = built.migratedByHand.has(to) || (application !== undefined && mayMigrate(application))
    settings[to] = { ...chosen, hasForm, hasMigration, changes: changed, loses: [...loses] }
    const repeatedReads = built.repeatedReads?.get(to) ?? {}
    if (Object.keys(repeatedReads).length > 0) settings[to].repeatedReads = repeatedReads
    if (application !== undefined)
      settings[to].release = {
        data: application.data,
        ...(application.scratchTables && { scratchTables: application.scratchTables }),
        strict: application.strict,
        hasAdapter: decodeVersion(upgrades[at]!).isTranslating
      }
  }
  if (Object.keys(settings).length === 0) return
  if (built.modules.has(SETTINGS_FILE))
    throw new Refusal('Malformed', `the name ${SETTINGS_FILE} is reserved in a bundle`, { fix: 'rename that file' })
  built.modules.set(SETTINGS_FILE, encodeRehearsalSettings(settings))
}
