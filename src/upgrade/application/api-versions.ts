/** Reads from the manifests which versions of an application have the same API (SPEC U41). */
import type { ClassUpgrade } from '../manifest.ts'
import { decodeVersion } from '../version-facts.ts'

/**
 * Maps each version to the release that has introduced its API, or to 0 if no breaking change is in force.
 * @param versions the versions of one service, oldest first. Releases without an adapter may be missing.
 */
export function listApis(versions: readonly { version: number; upgrade: ClassUpgrade }[]): Map<number, number> {
  const apis = new Map<number, number>()
  let api = 0
  /** The API to which a release with `--old-api` returns. */
  let oldApi = 0
  for (const { version, upgrade } of versions) {
    const { kind, repeats, past, isTranslating } = decodeVersion(upgrade)
    if (kind === 'rollback') {
      api = apis.get(repeats!) ?? 0
      oldApi = api
    } else if (past === 'superseding-passing') {
      api = oldApi
    } else if (isTranslating) {
      // A superseding adapter takes the place of the faulty one before it, so it serves the same old clients.
      if (past !== 'superseding') oldApi = api
      api = version
    }
    apis.set(version, api)
  }
  return apis
}
