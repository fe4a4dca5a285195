/** Reads the author's settings for rehearsals from an unpacked bundle. */
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { onCode } from '../../../src/error-codes.ts'
import {
  parseRehearsalSettings,
  type RehearsalSettings,
  SETTINGS_FILE
} from '../../../src/upgrade/rehearsal-settings.ts'

/**
 * Reads the settings of one class. A bundle without a readable file has no settings, so peers do not rehearse it, and
 * `upstart rehearse` applies today's rules.
 * @param bundle the directory of the unpacked bundle
 */
export async function readRehearsalSettings(bundle: string, className: string): Promise<RehearsalSettings> {
  const text = await readFile(join(bundle, SETTINGS_FILE), 'utf8').catch(onCode('', 'ENOENT', 'EISDIR'))
  return parseRehearsalSettings(text, className)
}
