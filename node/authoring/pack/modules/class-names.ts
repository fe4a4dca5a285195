/**
 * Gives classes their own names back. Every version of a class has the same name, so esbuild numbers them, and stack traces and
 * messages would say `Notes3`. Its option `keepNames` would also slow down the creation of every closure.
 */
import { SourceMap, type SourceMapping } from 'node:module'

const TOP_LEVEL_CLASS = /^var ([\w$]+) = class( _[\w$]+)?( extends .*)? \{$/
const NAME_COLUMN = 'var '.length

/** Returns a built module in which the author's renamed classes set their `name`. The source map stays valid. */
export function restoreClassNames(module: Uint8Array, sourceMap: Uint8Array): Uint8Array {
  const decoder = new TextDecoder()
  let map: SourceMap | undefined
  const restore = (line: string, at: number): string => {
    const [, variable, inner] = TOP_LEVEL_CLASS.exec(line) ?? []
    if (variable === undefined) return line
    if (inner === undefined && !/\d$/.test(variable)) return line
    map ??= new SourceMap(JSON.parse(decoder.decode(sourceMap)))
    const entry = map.findEntry(at, NAME_COLUMN) as Partial<SourceMapping> & { name?: string }
    // A line inside a template literal has no entry of its own.
    if (entry.generatedLine !== at || entry.generatedColumn !== NAME_COLUMN) return line
    const { originalSource, name = variable } = entry
    if (originalSource?.includes('upstart-peer:') !== false) return line
    if (inner === undefined && name === variable) return line
    return `${line} static { Object.defineProperty(this, "name", { value: ${JSON.stringify(name)} }); }`
  }
  const lines = decoder.decode(module).split('\n').map(restore)
  return map === undefined ? module : Buffer.from(lines.join('\n'))
}
