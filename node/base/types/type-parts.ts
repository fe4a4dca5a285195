/** Lists what a type of the graph in `type-graph.ts` can contain. */
import { memoize } from '../../../src/caches.ts'
import { resolveType, UNKNOWN, type ValueType } from '../../../src/spec/invisibility/value-types.ts'

export const HIDDEN_BIGINT = 'a hidden bigint'

function typesWithin(type: ValueType): readonly ValueType[] {
  switch (type.kind) {
    case 'reference':
      return [resolveType(type)]
    case 'list':
      return [type.of]
    case 'union':
      return type.of
    case 'tuple':
      return type.items.map((item) => item.type)
    case 'object':
      return [...type.fields.map((field) => field.type), type.others ?? UNKNOWN]
    default:
      return []
  }
}

function listReachable(start: readonly ValueType[], next: (type: ValueType) => readonly ValueType[]): ValueType[] {
  const all = new Set(start)
  for (const type of all) for (const inner of next(type)) all.add(inner)
  return [...all]
}

const hiddenIn = (type: ValueType): readonly ValueType[] => (type.kind === 'unknown' ? (type.hidden ?? []) : [])
const ownParts = (type: ValueType): readonly string[] => (type.kind === 'unknown' ? (type.mentions ?? []) : [type.kind])

/** Lists the kinds of all types that are nested in a type, including those that the source text of an unreadable type mentions. */
export const partsOf = memoize((type: ValueType): ReadonlySet<string> => {
  const visible = listReachable([type], typesWithin)
  const hidden = listReachable(visible.flatMap(hiddenIn), (one) => [...typesWithin(one), ...hiddenIn(one)])
  const hiddenParts = hidden.flatMap(ownParts).map((part) => (part === 'bigint' ? HIDDEN_BIGINT : part))
  return new Set([...visible.flatMap(ownParts), ...hiddenParts])
})
