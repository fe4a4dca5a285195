/**
 * Keeps the client's spelling of the fields of a query or a form (SPEC Y33). `URLSearchParams` encodes all fields again once one
 * has changed, and destroys those that are not in UTF-8.
 */

/** @param text a query without its question mark, or the bytes of a form as a Latin-1 string */
export function parseFields(text: string): URLSearchParams {
  const escaped = text.replaceAll(/[\x80-\xff]/g, (byte) => `%${byte.charCodeAt(0).toString(16)}`)
  return new URLSearchParams(`?${escaped}`)
}

const valueIn = (field: string): string => field.replace(/^[^=]*=?/, '')

/** Gives each field of `edited` its original spelling, and a renamed field that of its value. */
export function restoreFields(original: string, edited: string): string {
  const sent = original.split('&').flatMap((text) => (text === '' ? [] : { text, normal: String(parseFields(text)) }))
  const byField = Map.groupBy(sent.toReversed(), ({ normal }) => normal)
  const fields = edited.split('&')
  const kept = fields.map((field) => byField.get(field)?.pop()?.text)
  const dropped = Map.groupBy([...byField.values()].flat(), ({ normal }) => valueIn(normal))
  const restoreValue = (field: string): string => {
    const value = valueIn(field)
    const found = dropped.get(value)?.pop()
    return found === undefined ? field : field.slice(0, field.length - value.length) + valueIn(found.text)
  }
  return fields.map((field, at) => kept[at] ?? restoreValue(field)).join('&')
}
