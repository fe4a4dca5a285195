/** Describes the JSON notation of declared types for the OpenAPI document of a gateway. */
import { resolveType, type ValueType } from '../../../src/spec/invisibility/value-types.ts'

type JsonSchema = Readonly<Record<string, unknown>>

const PLAIN_SCHEMAS: Readonly<Partial<Record<ValueType['kind'], JsonSchema>>> = {
  string: { type: 'string' },
  number: { type: 'number' },
  bigint: { type: 'integer' },
  boolean: { type: 'boolean' },
  date: { type: 'string', format: 'date-time' },
  bytes: { type: 'object', required: ['base64'], properties: { base64: { type: 'string', contentEncoding: 'base64' } } }
}

/** The schemas of one document. A named or recursive type is described once, among the document's components. */
export class JsonSchemas {
  readonly components: Record<string, JsonSchema>
  readonly #names = new Map<ValueType, string>()

  constructor(components: Readonly<Record<string, JsonSchema>> = {}) {
    this.components = { ...components }
  }

  of(given: ValueType): JsonSchema {
    const type = resolveType(given)
    if (type === given && type.name === undefined) return this.#inline(type)
    return { $ref: `#/components/schemas/${this.#names.get(type) ?? this.#define(type)}` }
  }

  #define(type: ValueType): string {
    // OpenAPI allows only these characters in the name of a component.
    const wanted = (type.name ?? 'Type').replace(/[^\w.]/g, '_')
    const name = wanted in this.components ? `${wanted}-${this.#names.size}` : wanted
    this.#names.set(type, name)
    this.components[name] = {}
    this.components[name] = this.#inline(type)
    return name
  }

  #inline(type: ValueType): JsonSchema {
    switch (type.kind) {
      case 'literal':
        return { const: type.value ?? null }
      case 'list':
        return { type: 'array', items: this.of(type.of) }
      case 'tuple':
        return {
          type: 'array',
          ...(type.items.length > 0 && { prefixItems: type.items.map((one) => this.of(one.type)) })
        }
      case 'union':
        return { anyOf: type.of.map((one) => this.of(one)) }
      case 'object': {
        const properties = Object.fromEntries(type.fields.map((one) => [one.name, this.of(one.type)]))
        return { type: 'object', properties, ...(type.others && { additionalProperties: this.of(type.others) }) }
      }
      default:
        return PLAIN_SCHEMAS[type.kind] ?? {}
    }
  }
}
