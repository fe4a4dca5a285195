/** Says from its manifest whether a version has a smoke test (SPEC L53), so that peers without its bundle decide alike. */
import type { ClassUpgrade } from '../manifest.ts'
import { decodeVersion } from '../version-facts.ts'
import { featureOf } from './application.ts'

/** A rollback requires the features of the code that it restores, but does not run its test. */
export function hasSmokeTest(upgrade: ClassUpgrade): boolean {
  const { kind, requiredFeatures } = decodeVersion(upgrade)
  return kind !== 'rollback' && requiredFeatures.includes(featureOf('smokeTest').name)
}
