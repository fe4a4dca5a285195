/**
 * Decides which code the clients of older versions run after an upgrade (SPEC V16). The past adapter of a form, and that of a
 * replicated class, runs the old class, with its bugs. If a version changes neither the data nor a signature, the adapter
 * forwards its calls to the new class instead. Whatever cannot be shown to be unchanged counts as changed. The class has to ask
 * for this, because sources that were written for release 0.4.0 may rely on their old clients keeping the old code.
 */
import { isDeepStrictEqual } from 'node:util'
import { Refusal } from '../../../../src/errors.ts'
import { formatSome } from '../../../../src/format.ts'
import type { ClassDefinition } from '../../../../src/upgrade/define.ts'
import type { Interface, Simulation } from '../../../../src/upgrade/manifest.ts'
import { decodeModule, type ModuleRole } from '../../../../src/upgrade/module-names.ts'
import { hasFormMethods, listOwnMethods } from '../../../../src/versions/form-methods.ts'
import { packedStatics, readSameAs } from '../checks/earlier-versions.ts'
import { isSameSignature, type Signatures } from '../checks/signatures.ts'
import type { ClassInForce } from '../rollback/former-code.ts'
import type { Statics } from './module-exports.ts'

export interface ComparedClass {
  interface: Interface
  statics: Statics
  signatures: Signatures
}

export interface ClassChange {
  /** The definition as the author wrote it. */
  definition: ClassDefinition
  old: ComparedClass
  next: ComparedClass
  /** The methods of the new class whose types are not fully declared. */
  untyped: readonly string[]
}

function changesData({ definition, old, next }: ClassChange): boolean {
  if (definition.transform !== null) return true
  const { form, replicated, code } = next.statics
  const keysOf = (facts: Statics['replicated']) => facts?.forms.map(({ key }) => key)
  if (replicated !== undefined) return !isDeepStrictEqual(keysOf(replicated), keysOf(old.statics.replicated))
  // A new `valid` method exists to restrict what the old class writes.
  const isValidator = !Object.hasOwn(next.interface.methods, 'valid')
  return form!.prefixes.length > 0 || (isValidator && code?.['valid'] !== old.statics.code?.['valid'])
}

function findMethodChange({ old, next, untyped }: ClassChange, method: string): string | undefined {
  if (!Object.hasOwn(next.interface.methods, method)) return `this version has no ${method}()`
  const changed = `the signature of ${method}() has changed`
  if (!isDeepStrictEqual(old.interface.methods[method], next.interface.methods[method])) return changed
  const before = old.signatures.get(method)
  const after = next.signatures.get(method)
  if (before !== undefined && after !== undefined && !untyped.includes(method))
    return isSameSignature(before, after) ? undefined : changed
  if (old.statics.code?.[method] === next.statics.code?.[method]) return undefined
  return `${method}() was edited, and its types are not known. If its signature is the same, write past: 'subtype'`
}

/** Returns why the clients of the previous version cannot run the new class, or undefined if they can. */
export function findObstacle(change: ClassChange): string | undefined {
  if (changesData(change)) return 'this version changes the data'
  const changed = listOwnMethods(change.old.interface.methods).flatMap((one) => findMethodChange(change, one) ?? [])
  if (changed.length > 0) return changed[0]
  return change.next.statics.servesOldClients ? undefined : 'the class does not set "static servesOldClients = true"'
}

/** Whether a hand-written adapter is the old replicated class itself, as `init` generates it. */
export const runsReplicatedClass = (past: Statics, { statics, interface: { methods } }: ComparedClass): boolean =>
  past.replicated !== undefined && listOwnMethods(methods).every((one) => past.code?.[one] === statics.code?.[one])

/** Returns the source of an adapter that forwards some methods, and leaves the others to the adapter in `module`. */
export const forwardingText = (module: string, methods: readonly string[]): string =>
  `import Past from '${module}'\nimport { forwarding } from 'upstart-peer/forms/linked'\nexport default forwarding(Past, ${JSON.stringify(methods)})\n`

/** What a past adapter does with calls: it passes them on, runs the class of its version, or translates them. */
type Handling = 'forwards' | 'runs its class' | 'translates'

/** One older version, and the past adapter that serves it. */
export interface ServedVersion {
  version: number
  past: Pick<Simulation, 'module' | 'interface'> | 'subtype' | null
  /** The interface of the next version. */
  delegate: Interface
  readStatics(module: string): Promise<Statics>
  /** Returns the earlier versions that the class of the next version restores or corrects. */
  readSameAs(): Promise<readonly number[]>
}

const FORWARDING_ROLES: ReadonlySet<ModuleRole | undefined> = new Set(['passingPast', 'forwardingPast'])

async function findHandling({ past, readStatics }: ServedVersion): Promise<Handling> {
  if (past === null) return 'translates'
  if (past === 'subtype' || FORWARDING_ROLES.has(decodeModule(past.module).role)) return 'forwards'
  const { methods } = past.interface
  const isReplicated = 'replicaVote' in methods && (await readStatics(past.module)).replicated !== undefined
  return hasFormMethods(methods) || isReplicated ? 'runs its class' : 'translates'
}

/** The adapter of a rolled-back version cannot forward the methods that this version had added. */
const keepsSomeMethods = ({ past, delegate }: ServedVersion): boolean =>
  typeof past === 'object' &&
  past !== null &&
  decodeModule(past.module).role === 'forwardingPast' &&
  listOwnMethods(past.interface.methods).some((method) => !Object.hasOwn(delegate.methods, method))

/** Lists the versions before the previous one, newest first. @param lineage the earlier versions of the class, newest first */
export const listOlderVersions = (
  lineage: readonly ClassInForce[],
  paths: readonly string[],
  retired: number
): ServedVersion[] =>
  lineage.map((next, at) => ({
    version: lineage[at + 1]?.entry.content.version ?? next.entry.content.version - 1,
    past: next.upgrade.past,
    delegate: next.upgrade.interface,
    readStatics: (module) => packedStatics(module, next, paths),
    readSameAs: async () => (await readSameAs(lineage.slice(at), paths, retired)).versions
  }))

/**
 * Lists the versions whose clients do not get past an adapter that runs its own class. The clients of a corrected or restored
 * version bypass that adapter.
 * @param served the version of that adapter, followed by the older versions
 */
async function listLeftBehind(served: readonly ServedVersion[]): Promise<number[]> {
  const bypassing = await served[0]!.readSameAs()
  return served.map(({ version }) => version).filter((version) => !bypassing.includes(version))
}

/** Each version is read from its bundle, which must not slow down the packing of a long history. */
const MAX_REPEATED_VERSIONS = 8

/**
 * Lists the versions whose calls reach an old class with their arguments unchanged. A hand-written adapter ends the list. It runs the
 * new class anyway, and the arguments that it translates may have the same types and another meaning.
 * @param older the older versions, newest first
 */
export async function listServedByOldClass(older: readonly ServedVersion[], retired: number): Promise<number[]> {
  const versions: number[] = []
  for (const one of older.slice(0, MAX_REPEATED_VERSIONS)) {
    if (one.version <= retired) break
    // A version whose bundle is missing cannot be classified.
    const handling = await findHandling(one).catch((error: unknown): Handling => {
      if (error instanceof Refusal) return 'translates'
      throw error
    })
    if (handling === 'translates') break
    if (handling === 'runs its class' || versions.length > 0) versions.push(one.version)
  }
  return versions
}

/**
 * Names the versions whose clients do not reach the new class. Returns undefined if there are none.
 * @param older the older versions, newest first
 * @param obstacle why the clients of the previous version cannot run the new class, if that is known
 */
export async function describeOldClients(
  className: string,
  older: readonly ServedVersion[],
  { retired, obstacle }: { retired: number; obstacle: string | undefined }
): Promise<string | undefined> {
  const end = older.findIndex(({ version, past }) => past === null || version <= retired)
  const served = end < 0 ? older : older.slice(0, end)
  const kept: number[] = []
  for (const [at, one] of served.entries()) {
    const handling = await findHandling(one)
    if (handling === 'runs its class') kept.push(...(await listLeftBehind(served.slice(at))))
    if (handling !== 'forwards') break
    if (!keepsSomeMethods(one)) continue
    // The next version is the rollback, and the one after it may be the correction.
    const corrected = (await served[at - 1]?.readSameAs()) ?? []
    if (!corrected.includes(one.version)) kept.push(one.version)
  }
  if (kept.length === 0) return undefined
  const versions = `${kept.length === 1 ? 'version' : 'versions'} ${formatSome(kept.toReversed().map(String), 8)}`
  const why = kept[0] === served[0]!.version && obstacle !== undefined ? `, because ${obstacle}` : ''
  return `the clients of ${versions} of ${className} keep the old code${why}`
}
