/** Finds the position of a syntax error in JSON. `JSON.parse` names it only for some errors, and quotes the text for the others. */

const STRING = String.raw`"(?:[^"\\\p{Cc}]|\\["\\/bfnrt]|\\u[0-9a-fA-F]{4})*"`
const NUMBER = String.raw`-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?`
const KEY = new RegExp(STRING, 'uy')
const SCALAR = new RegExp(`${STRING}|${NUMBER}|true|false|null`, 'uy')
const SPACE = /[ \t\r\n]*/y

/** Returns the line and the column of the first token that does not fit. */
export function locateSyntaxError(text: string): string {
  let at = 0
  const skip = (pattern: RegExp): boolean => {
    pattern.lastIndex = at
    const isFound = pattern.test(text)
    if (isFound) at = pattern.lastIndex
    return isFound
  }
  const take = (pattern: RegExp): boolean => skip(SPACE) && skip(pattern)
  const takeList = (takeItem: () => boolean, end: RegExp): boolean => {
    if (take(end)) return true
    while (takeItem()) if (!take(/,/y)) return take(end)
    return false
  }
  const takeField = (): boolean => take(KEY) && take(/:/y) && takeValue()
  const takeValue = (): boolean => {
    if (take(/\{/y)) return takeList(takeField, /\}/y)
    return take(/\[/y) ? takeList(takeValue, /\]/y) : take(SCALAR)
  }
  if (takeValue()) skip(SPACE)
  const lines = text.slice(0, at).split('\n')
  return `line ${lines.length}, column ${lines.at(-1)!.length + 1}`
}
