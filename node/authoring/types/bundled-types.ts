/** Generates the type declarations of the classes for a bundle, and reports missing type annotations (SPEC U20). */

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { ClassDefinition } from '../../../src/upgrade/define.ts'
import type { Interface } from '../../../src/upgrade/manifest.ts'
import { typesFile } from '../../base/types/types-file.ts'
import { methodsForClients } from './client-plan.ts'
import { extractDeclarations } from './declarations.ts'

export interface BundledTypes {
  /** The contents of each declaration file, by its path in the bundle. */
  files: Map<string, Uint8Array>
  /** The methods whose types are not fully declared, by class. */
  untyped: Map<string, string[]>
  notes: string[]
}

/**
 * Generates one declaration file for each class.
 * @param directory the directory that contains `upgrade.ts`
 * @param interfaceOf returns the interface that a module declares
 */
export function bundledTypes(
  directory: string,
  classes: readonly ClassDefinition[],
  interfaceOf: (module: string) => Interface | undefined
): BundledTypes {
  const files = new Map<string, Uint8Array>()
  const untyped = new Map<string, string[]>()
  const notes: string[] = []
  for (const { to, object, access } of classes) {
    const declared = interfaceOf(object)
    const path = join(directory, object)
    // Programs have no declarations, and generated modules use the declarations of the sources that they wrap.
    if (declared === undefined || !existsSync(path)) continue
    // The check and the choice of a past adapter also need the types of the methods that an access list reserves for classes.
    const methods = methodsForClients(declared, undefined).map(({ name }) => name)
    const { text, unknown } = extractDeclarations(path, to, methods)
    files.set(typesFile(to), new TextEncoder().encode(text))
    untyped.set(
      to,
      unknown.map(({ method }) => method)
    )
    const open = new Set(methodsForClients(declared, access).map(({ name }) => name))
    const noticed = unknown.filter(({ method }) => open.has(method))
    if (noticed.length === 0 || !/\.[cm]?ts$/.test(path)) continue
    const causes = [...Map.groupBy(noticed, ({ why }) => why)].map(
      ([why, some]) => `${some.map(({ method }) => method).join(', ')} (${why})`
    )
    notes.push(
      `${to}: clients get "unknown" for types that pack cannot determine: ${causes.join(', ')}. Declare these types in ${object}`
    )
  }
  return { files, untyped, notes }
}
