/** Reads the signature of a method from the fleet, for `upstart call`. Only the start of the class's bundle is downloaded. */

import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import type { CallRequest } from '../../../src/versions/author-api.ts'
import { signatureGraphsIn } from '../../base/types/type-graph.ts'
import { typesFile } from '../../base/types/types-file.ts'
import { readBundledFile } from '../../peer/bundles/remote-upgrade.ts'
import type { Status } from '../../peer/status/report/status.ts'
import type { Connection } from '../connection.ts'
import type { DeclaredMethod } from './call-arguments.ts'

/**
 * Returns undefined if the method has no declared types, or does not exist, which the call itself reports.
 * @throws Refusal if the peer cannot provide the bundle
 */
export async function findDeclaredMethod(
  source: Pick<Connection, 'upgrade'>,
  { log }: Pick<Status, 'log'>,
  called: Pick<CallRequest, 'class' | 'version' | 'method'>
): Promise<DeclaredMethod | undefined> {
  const { class: className, version, method } = called
  const logged = log.find((one) => one.version === version && one.classes.some(({ name }) => name === className))
  if (logged === undefined) return undefined
  const remote = await source.upgrade(logged.hash)
  const upgrade = remote.envelope.content.classes.find(({ to }) => to === className)
  if (upgrade === undefined || decodeVersion(upgrade).isProgram || !Object.hasOwn(upgrade.interface.methods, method))
    return undefined
  // A rollback has the types of the version that it restores.
  const restored = decodeVersion(upgrade).repeats ?? version
  if (restored < version) return await findDeclaredMethod(source, { log }, { ...called, version: restored })
  const types = await readBundledFile(remote, typesFile(className))
  const signatures = types === undefined ? {} : signatureGraphsIn(types, className)
  if (!Object.hasOwn(signatures, method)) return undefined
  const isObserver = upgrade.interface.methods[method]!.kind === 'observer'
  return { ...signatures[method]!, title: `${className}.${method}`, isObserver }
}
