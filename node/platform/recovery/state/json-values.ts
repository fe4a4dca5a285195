/** Reads and writes the JSON of files and columns, without changing the digits of a number. */
import { isUtf8 } from 'node:buffer'
import type { DatabaseSync } from 'node:sqlite'
import { Lacks } from './lacks.ts'
import { type Decide, mergeValues } from './merged-values.ts'

export interface Json {
  value: unknown
  text: string
}

/** Returns undefined unless the bytes are a JSON object or list. */
export function parseJson(bytes: Uint8Array): Json | undefined {
  if (!isUtf8(bytes)) return undefined
  const text = new TextDecoder().decode(bytes)
  if (!/^\s*[[{]/.test(text)) return undefined
  const keepDigits = (_: string, value: unknown, { source = '' }: { source?: string } = {}): unknown =>
    typeof value === 'number' ? JSON.rawJSON(source) : value
  try {
    return { value: JSON.parse(text, keepDigits), text }
  } catch (error) {
    if (error instanceof SyntaxError) return undefined
    throw error
  }
}

export function formatLike({ text }: Json, value: unknown): string {
  const indentation = /^[ \t]+(?=\S)/m.exec(text)?.[0]
  return JSON.stringify(value, null, indentation) + text.slice(text.trimEnd().length)
}

/** Returns the SQL for a present JSON value with its blank fields filled from an earlier one. It is NULL if there are none. */
export const filled = (was: string, now: string): string =>
  `iif(typeof(${now}) = 'text' AND ltrim(${now}) GLOB '[[{]*', filled(CAST(${was} AS BLOB), CAST(${now} AS BLOB)), NULL)`

export function defineFilled(database: DatabaseSync): void {
  const everything = new Lacks({ only: [] })
  const decide: Decide = ({ kind, stays }) => kind !== 'differing' && stays === undefined
  database.function('filled', (earlier, present) => {
    const [was, now] = [earlier, present].map((one) => parseJson(one as Uint8Array))
    if (was === undefined || now === undefined) return null
    const merged = mergeValues({ was: was.value, now: now.value, since: now.value }, everything, { names: [] }, decide)
    return merged === now.value ? null : formatLike(now, merged)
  })
}
