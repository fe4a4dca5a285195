/** Lists the reads that a rehearsal may repeat at the new version (SPEC Q49). Peers do not parse types, so `pack` decides this. */
import { Refusal } from '../../../../src/errors.ts'
import { type Field, misfitOf, type Signature, type ValueType } from '../../../../src/spec/invisibility/value-types.ts'
import type { Interface } from '../../../../src/upgrade/manifest.ts'
import { listOwnMethods } from '../../../../src/versions/form-methods.ts'
import type { ClassInForce } from '../rollback/former-code.ts'
import { readSignatures, type Signatures } from './signatures.ts'

/** Whether every value of the type `given` is known to have the type `wanted`. An unknown type may stand for anything, so it never fits. */
function fits(given: ValueType, wanted: ValueType): boolean {
  if (given.kind === 'unknown' || wanted.kind === 'unknown') return false
  if (given.kind === 'union') return given.of.every((one) => fits(one, wanted))
  if (wanted.kind === 'union') return wanted.of.some((one) => fits(given, one))
  if (given.kind === 'literal') return misfitOf(given.value, wanted) === undefined
  if (given.kind === 'list' && wanted.kind === 'list') return fits(given.of, wanted.of)
  if (given.kind === 'tuple' && wanted.kind === 'tuple') return fitsInOrder(given.items, wanted.items)
  if (given.kind !== 'object' || wanted.kind !== 'object') return given.kind === wanted.kind
  const named = (name: string): Field | undefined => given.fields.find((one) => one.name === name)
  if (!wanted.fields.every((one) => fitsField(named(one.name), one))) return false
  const { others } = wanted
  if (others === undefined) return given.others === undefined
  return given.others !== undefined && fits(given.others, others)
}

function fitsField(given: Field | undefined, wanted: Field): boolean {
  if (given === undefined) return wanted.isOptional
  return (wanted.isOptional || !given.isOptional) && fits(given.type, wanted.type)
}

const fitsInOrder = (given: readonly Field[], wanted: readonly Field[]): boolean =>
  given.length <= wanted.length && wanted.every((one, at) => fitsField(given[at], one))

/** Whether a method accepts all arguments that the callers of an earlier version may pass. */
export function acceptsArguments(next: Signature | undefined, old: Signature | undefined): boolean {
  if (next === undefined || old === undefined) return false
  return (old.rest === undefined || next.rest !== undefined) && fitsInOrder(old.parameters, next.parameters)
}

/**
 * Returns, for each of these earlier versions, the observers whose calls the new version accepts too.
 * @param lineage the earlier versions of the class, newest first
 * @param paths their upgrade files. A version whose bundle is missing is left out.
 */
export async function listRepeatedReads(
  next: { interface: Interface; signatures: Signatures },
  versions: readonly number[],
  lineage: readonly ClassInForce[],
  paths: readonly string[]
): Promise<Record<string, string[]>> {
  const isObserver = ({ methods }: Interface, method: string): boolean => methods[method]?.kind === 'observer'
  const observers = listOwnMethods(next.interface.methods).filter((one) => isObserver(next.interface, one))
  const typed = observers.filter((one) => next.signatures.has(one))
  const repeated: Record<string, string[]> = {}
  for (const packed of lineage.filter(({ entry }) => versions.includes(entry.content.version))) {
    const shared = typed.filter((one) => isObserver(packed.upgrade.interface, one))
    if (shared.length === 0) continue
    const old = await readSignatures(packed, lineage, paths).catch((error: unknown) => {
      if (!(error instanceof Refusal)) throw error
    })
    const accepted = shared.filter((one) => acceptsArguments(next.signatures.get(one), old?.get(one)))
    if (accepted.length > 0) repeated[packed.entry.content.version] = accepted
  }
  return repeated
}
