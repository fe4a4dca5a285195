/** Finds the passwords of the URLs in a text, for everything that hides such a password or must not ship it (SPEC Y46). */

export interface UrlPassword {
  start: number
  end: number
}

/** What follows the scheme of a URL, up to the next URL or the next string of a JSON document. */
const ADDRESS = /(?<=:\/\/)(?:(?!:\/\/|",")\S)+/g
const PARAMETER = /(?<=[?&;]\w{0,32}(?:password|passwd|pwd|secret|token)=)(?!\[secret)[^&;"'<>]+/gi

/** Parses a URL without its scheme, which may be one that `URL` rejects, such as `jdbc:postgresql`. */
export const parseWithoutScheme = (address: string): URL | null => URL.parse(`scheme://${address}`)

/** `URL` escapes what it returns, so the position comes from its rule: the password lies between the first ":" and the last "@". */
function locateLogin(authority: string): UrlPassword | undefined {
  const start = authority.indexOf(':') + 1
  const end = authority.lastIndexOf('@')
  return start > 0 && start < end ? { start, end } : undefined
}

function findLogin(address: string): UrlPassword | undefined {
  const upTo = (end: RegExp): string => address.split(end, 1)[0]!
  // `URL` would take the start of an unescaped password for a port or a host, as in "shop:#secret@db" and "shop:p@ss#word@db".
  const login = locateLogin(upTo(/\/|\?[\w-]+=/))
  if (login !== undefined || parseWithoutScheme(address) !== null) return login
  // An unescaped password may also have a slash.
  return locateLogin(upTo(/["'<>]/))
}

/** Returns the positions in ascending order. They do not overlap. */
export function findUrlPasswords(text: string): UrlPassword[] {
  if (!text.includes('://')) return []
  return [...text.matchAll(ADDRESS)].flatMap(({ 0: address, index: offset }) => {
    const login = findLogin(address)
    const parameters = [...address.matchAll(PARAMETER)]
      .map(({ 0: value, index }) => ({ start: index, end: index + value.length }))
      .filter(({ start }) => start > (login?.end ?? 0))
    const found = login === undefined ? parameters : [login, ...parameters]
    return found.map(({ start, end }) => ({ start: offset + start, end: offset + end }))
  })
}

export const listUrlPasswords = (text: string): string[] =>
  findUrlPasswords(text).map(({ start, end }) => text.slice(start, end))

export function hideUrlPasswords(text: string): string {
  let hidden = ''
  let position = 0
  for (const { start, end } of findUrlPasswords(text)) {
    hidden += `${text.slice(position, start)}[secret]`
    position = end
  }
  return hidden + text.slice(position)
}
