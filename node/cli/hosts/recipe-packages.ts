/** Finds the packages that `host patch` leaves to the recipes. */
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import type { Client } from '../../client.ts'

/** Returns `UNIT=PACKAGE` for each package that a recipe names, in every version that a peer runs or may still install. */
export async function readRecipePackages(connection: Pick<Client, 'status' | 'upgrade'>): Promise<string[]> {
  const { log, peers } = await connection.status()
  const running = peers.flatMap(({ objects }) => Object.values(objects).map(({ version }) => version))
  const names = new Set<string>()
  const superseded = new Set<string>()
  for (const { hash, version, aborted } of log.toReversed())
    for (const one of (await connection.upgrade(hash)).envelope.content.classes) {
      const { unit } = decodeVersion(one)
      if (running.includes(version) || !(aborted || superseded.has(one.to)))
        for (const name of Object.keys(unit?.packages ?? {})) names.add(`${unit!.name}=${name}`)
      if (running.includes(version)) superseded.add(one.to)
    }
  return [...names]
}
