/** Finds the class that an object runs in a copy of its peer's store, so that the peer itself need not run. */
import { entryKey } from '../../../src/overlay/protocol/snapshot.ts'
import { parseEntry } from '../../../src/trust/signed-metadata.ts'
import type { Entry } from '../../../src/upgrade/manifest.ts'
import { type LineageVersion, Schema } from '../../../src/upgrade/version-schema.ts'

/**
 * The object runs one of the branches of a fork, so its class is found from its own entry backwards.
 * @returns undefined if the store lacks an entry
 */
export function findStoredClass(
  snapshot: ReadonlyMap<string, unknown>,
  object: string,
  { version, entry }: { version: number; entry: string }
): LineageVersion | undefined {
  const chain: Entry[] = []
  for (let [hash, at] = [entry, version]; at > 0; at--) {
    const bytes = snapshot.get(entryKey({ version: at, hash })) as Uint8Array | undefined
    if (bytes === undefined) return undefined
    const { content } = parseEntry(bytes)
    chain.unshift({ version: at, hash, parent: content.parent, manifest: content, bytes })
    hash = content.parent
  }
  return chain.reduce((schema, one) => schema.after(one), new Schema()).at(object, version)
}
