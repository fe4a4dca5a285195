/** Compares the declared signatures of two versions of a class, as their bundles record them (SPEC U20). */

import { isDeepStrictEqual } from 'node:util'
import type { Signature, ValueType } from '../../../../src/spec/invisibility/value-types.ts'
import { signaturesIn } from '../../../base/types/method-types.ts'
import { typesFile } from '../../../base/types/types-file.ts'
import { type ClassInForce, formerCode } from '../rollback/former-code.ts'
import { findRestored } from '../rollback/restored-class.ts'

export type Signatures = ReadonlyMap<string, Signature>

/** @param types the declarations of the class, or undefined if its bundle has none */
export const parseSignatures = (types: Uint8Array | undefined, className: string): Signatures =>
  new Map(types === undefined ? [] : Object.entries(signaturesIn(new TextDecoder().decode(types), className)))

/**
 * Reads the signatures of a packed class. A rollback has those of the version that it restores.
 * @param lineage the versions of the class whose upgrade files are given
 */
export async function readSignatures(
  packed: ClassInForce,
  lineage: readonly ClassInForce[],
  paths: readonly string[]
): Promise<Signatures> {
  const restored = findRestored(
    packed,
    lineage.map(({ entry }) => entry)
  )
  if (restored !== undefined) return await readSignatures(restored, lineage, paths)
  const { upgrade, entry } = packed
  const file = typesFile(upgrade.to)
  const files = await formerCode({ upgrade: { ...upgrade, object: file }, entry }, paths)
  return parseSignatures(files.get(file), upgrade.to)
}

/** Sorts the alternatives and the fields of a type, whose order does not matter. */
function normalize(type: ValueType): unknown {
  const sorted = (parts: readonly unknown[]) => parts.map((one) => JSON.stringify(one)).sort()
  if (type.kind === 'union') return { anyOf: sorted(type.of.map(normalize)) }
  if (type.kind === 'list') return { listOf: normalize(type.of) }
  if (type.kind === 'tuple') return { items: type.items.map((one) => [normalize(one.type), one.isOptional]) }
  if (type.kind !== 'object') return type
  const fields = type.fields.map((one) => [one.name, normalize(one.type), one.isOptional])
  return { fields: sorted(fields), others: type.others && normalize(type.others) }
}

/** The names of parameters do not matter to callers. */
export function isSameSignature(one: Signature, other: Signature): boolean {
  const typesOf = ({ parameters, rest, result }: Signature) => ({
    parameters: normalize({ kind: 'tuple', items: parameters }),
    hasRest: rest !== undefined,
    result: normalize(result)
  })
  return isDeepStrictEqual(typesOf(one), typesOf(other))
}
