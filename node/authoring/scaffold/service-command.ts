/** Formats the command of an existing service as a shell command line, replacing passwords in its arguments with variables. */

import { quoted } from '../../../src/shell-words.ts'
import { findUrlPasswords } from '../../../src/url-passwords.ts'

/** Escapes a string for use inside double quotes. Dollar signs are not escaped. */
const inQuotes = (text: string): string => text.replace(/[\\"`]/g, String.raw`\$&`)

export interface Command {
  text: string
  /** The variables that replace passwords and tokens in the command, with their values. */
  secrets: Record<string, string>
}

/** Options whose values are secret. */
const SECRET_OPTION =
  /^-+([\w-]*(?:password|passwd|passphrase|requirepass|masterauth|secret|token|api-?key|credential)[\w-]*)(?:=(.*))?$/is

/**
 * Formats a command for the shell.
 * @param hasVariables whether the words use systemd's syntax for variables: `$NAME`, `${NAME}` and `$$`
 */
export function formatCommand(words: readonly string[], hasVariables = true): Command {
  const secrets: Record<string, string> = {}
  const hide = (name: string, value: string): string => {
    const own = name.replace(/\W/g, '_').toUpperCase()
    let variable = own
    for (let at = 2; secrets[variable] !== undefined && secrets[variable] !== value; at++) variable = `${own}_${at}`
    secrets[variable] = value
    return `"\${${variable}}"`
  }
  // A value that refers to a variable does not put the secret into the command, so it does not have to be replaced.
  const isHidden = (value: string): boolean => !hasVariables || !value.includes('$')
  const quote = hasVariables ? withVariables : quoted
  const formatWord = (word: string): string => {
    let text = ''
    let position = 0
    for (const { start, end } of findUrlPasswords(word).filter(({ start, end }) => isHidden(word.slice(start, end)))) {
      text += quote(word.slice(position, start)) + hide('LOGIN_PASSWORD', word.slice(start, end))
      position = end
    }
    return position > 0 && position === word.length ? text : text + quote(word.slice(position))
  }
  let option: string | undefined
  const text = words.map((word) => {
    const [, name, value] = SECRET_OPTION.exec(word) ?? []
    const previous = option
    option = value === undefined ? name : undefined
    if (previous !== undefined && !word.startsWith('-') && isHidden(word)) {
      option = undefined
      return hide(previous, word)
    }
    if (name !== undefined && value !== undefined && isHidden(value))
      return `${word.slice(0, word.indexOf('='))}=${hide(name, value)}`
    return formatWord(word)
  })
  return { text: text.join(' '), secrets }
}

/**
 * Quotes a word that may contain variables. A word that is just `$NAME` stays unquoted, because systemd also splits its value
 * at spaces.
 */
function withVariables(word: string): string {
  if (!word.includes('$') || /^\$[A-Za-z_]\w*$/.test(word)) return word.includes('$') ? word : quoted(word)
  const parts = word.split(/(\$\$|\$\{\w+\})/)
  const text = parts.map((part, at) => {
    if (at % 2 === 0) return inQuotes(part).replaceAll('$', String.raw`\$`)
    return part === '$$' ? String.raw`\$` : part
  })
  return `"${text.join('')}"`
}
