/** Says from its manifest whether a version has a smoke test (SPEC L53), so that peers without its bundle decide alike. */
import type { ClassUpgrade } from '../manifest.ts'
import { decodeVersion } from '../version-facts.ts'
import { featureOf } from './application.ts'

/** A clause about a test that has lacked what a reverse proxy would send. */
export const ONLY_HTTPS_REDIRECTS =
  'it has met only redirects to HTTPS, so let it send the header X-Forwarded-Proto:https'

/** A rollback requires the features of the code that it restores, but does not run its test. */
export function hasSmokeTest(upgrade: ClassUpgrade): boolean {
  const { kind, requiredFeatures } = decodeVersion(upgrade)
  return kind !== 'rollback' && requiredFeatures.includes(featureOf('smokeTest').name)
}
