/**
 * Writes the declared parameter types into a Python client as data, called shapes (SPEC U21). Python has only one integer type
 * and one None, so the client needs the shapes to choose between number and bigint, and between null and undefined. The
 * client's `_typed` function reads them.
 */
import { type Field, resolveType, type ValueType } from '../../../src/spec/invisibility/value-types.ts'
import type { Parameter } from './client-types.ts'
import { pythonString } from './python-types.ts'

const UNDEFINED: ValueType = { kind: 'void' }

/**
 * Sorts bigint and undefined last in a union. The client picks the first member that fits, so an int is sent as a number if
 * possible, and None as null.
 */
const rankOf = (shape: string): number => Number(shape === "'bigint'" || shape === "'undefined'")

/** Collects the entries of the client's `_SHAPES` table: one for each method, and one for each object type or recursive type. */
export class PythonShapes {
  /** Object types and recursive types are written only once, and are referred to by these numbers. */
  readonly #numbers = new Map<ValueType, number>()
  readonly #lines: string[] = []

  get text(): string {
    return `_SHAPES: dict[Any, Any] = {\n${this.#lines.join('')}}\n`
  }

  add(method: string, parameters: readonly Parameter[]): void {
    const rest = parameters.find(({ isRest }) => isRest)?.type
    const fixed = [...parameters.filter(({ isRest }) => !isRest), ...(rest?.kind === 'tuple' ? rest.items : [])]
    const shape = this.#list(fixed, rest?.kind === 'list' ? this.#shape(rest.of) : "'any'")
    this.#lines.push(`    '${method}()': ${shape},\n`)
  }

  /** Whether a caller may leave the parameter out. */
  isOmittable({ isOptional, type }: Parameter): boolean {
    return isOptional || (type.kind === 'union' && type.of.some((one) => this.#inline(one) === "'undefined'"))
  }

  #list(first: readonly Field[], others: string): string {
    return `('list', [${first.map((one) => this.#field(one)).join(', ')}], ${others})`
  }

  #field({ type, isOptional }: Field): string {
    return this.#shape(isOptional ? { kind: 'union', of: [type, UNDEFINED] } : type)
  }

  #shape(given: ValueType): string {
    const type = resolveType(given)
    if (type === given && type.kind !== 'object') return this.#inline(type)
    if (!this.#numbers.has(type)) {
      const number = this.#numbers.size
      this.#numbers.set(type, number)
      const shape = this.#inline(type)
      this.#lines.push(`    ${number}: ${shape},\n`)
    }
    return `('named', ${this.#numbers.get(type)})`
  }

  #inline(type: ValueType): string {
    switch (type.kind) {
      case 'unknown':
      case 'reference':
        return "'any'"
      case 'void':
        return "'undefined'"
      case 'literal':
        return literalShape(type.value)
      case 'list':
        return this.#list([], this.#shape(type.of))
      case 'tuple':
        return this.#list(type.items, "'any'")
      case 'object': {
        const fields = type.fields.map((one) => `${pythonString(one.name)}: ${this.#field(one)}`)
        return `('object', {${fields.join(', ')}}, ${type.others === undefined ? "'any'" : this.#shape(type.others)})`
      }
      case 'union': {
        const members = [...new Set(membersOf(type).map((one) => this.#shape(one)))]
        return `('union', ${members.sort((a, b) => rankOf(a) - rankOf(b)).join(', ')})`
      }
      default:
        return `'${type.kind}'`
    }
  }
}

const membersOf = (type: ValueType): ValueType[] => (type.kind === 'union' ? type.of.flatMap(membersOf) : [type])

function literalShape(value: string | number | boolean | null | undefined): string {
  if (value === null || value === undefined) return `'${value}'`
  if (typeof value === 'number') return Number.isSafeInteger(value) ? `('literal', ${value})` : "'number'"
  return `('literal', ${typeof value === 'string' ? pythonString(value) : value ? 'True' : 'False'})`
}
