/** Refuses a release whose variables may hold a secret (SPEC U31). Commands that ship nothing still accept the service file. */
import { Refusal } from '../../../src/errors.ts'
import { listSecretVariables } from '../../../src/upgrade/public-variables.ts'
import { type ServiceFile, writtenNameOf } from './service-file.ts'

const FIXES = {
  variables: 'move each secret to "secrets"',
  rehearsalVariables: 'remove each secret, or make up one that contains the word "rehearsal"'
}

/** The message quotes no value, because it often ends up in the log of a CI job. */
export function refuseSecretVariables({ settings, publicVariables, placeOf }: ServiceFile): void {
  for (const key of ['variables', 'rehearsalVariables'] as const) {
    const names = listSecretVariables(settings[key] ?? {}, publicVariables).join(', ')
    if (names === '') continue
    const problem = `${placeOf(key)}: ${writtenNameOf(key)}: every peer would get what may be a secret in ${names}`
    const fix = `${FIXES[key]}. If anybody may read the values, add "publicVariables: [${names}]"`
    throw new Refusal('Malformed', problem, { fix })
  }
}
