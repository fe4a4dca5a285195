/** Divides the value of a secret into what must stay hidden even if it is printed alone, and what an operator needs to see (SPEC Y46). */
import { unescape as decodePercents } from 'node:querystring'
import { tryParseJson } from '../../../src/text-decoding.ts'
import { listUrlPasswords, parseWithoutScheme } from '../../../src/url-passwords.ts'
import { LONG_RUN_LENGTH, RUN_LENGTH, type SecretPart } from './secret-runs.ts'

const CONFIDENTIAL_NAME = /PASS|PWD|SECRET|TOKEN|KEY|PIN$/i
/** A short value of a variable with such a name is an authentication method, such as "basic". */
const LOGIN_NAME = /(?:AUTH|AUTHORIZATION|CREDENTIAL)$/i

export const isNamedPassword = (name: string, value: string): boolean =>
  CONFIDENTIAL_NAME.test(name) || (LOGIN_NAME.test(name) && value.length >= RUN_LENGTH)

/** These match the password of a login, greedily because people do not always escape it, and passwords in a query or a connection string. */
const PASSWORDS = [
  /^(?![[{])(?:[\w+.:-]+:\/\/)?[^\s:/]*:(?!\/\/)(.+)@/g,
  /(?:password|pwd|secret|token|key)=([^\s&;]+)/gi,
  /[?&;](?:auth|pass)=([^\s&;]{8,})/gi
]

/** The parameters are split off first, because an "@" in one of them belongs to it, as in the passwords of JDBC. */
const WITH_SCHEME = /^(?<scheme>[\w+.:-]+):\/\/(?<address>.*?)(?<parameters>(?:[;?&]\w+=|:password=).*)?$/s
/** Matches the name of a parameter, together with its value if that is known to be no secret. */
const PARAMETER =
  /(?:^|[?&;\s])(?:(?:host|server|data source|dbname|database(?:name)?|initial catalog|user(?:name| id)?)=[\w.,:/-]*|[a-z_]+=)|@(?:tcp|unix)\(.*?\)\/[\w-]*/i
const NEXT_URL = /[,;\s]+(?=[\w+.:-]+:\/\/)/
const CONNECTION_STRING = /@(?:tcp|unix)\(|\b(?:host|server|data source|dbname)=/i
/** These two match paths, and lists of host names, modules or email addresses. Their substrings also occur in ordinary output. */
const PATH = /^(?:\/[a-z\d._-]+){2,}\/?$/
const DOTTED_NAMES = /^[a-z\d.,:@ _-]+\.[a-z_]+(?::\d+)?$/
/** A word of a name that a person has chosen, such as that of a database. */
const CHOSEN_WORD = /^(?:[A-Z]?[a-z]{1,15}(?:[A-Z][a-z]{2,15})*|[A-Z]{1,7})?\d{0,4}$/
/** The path of such a URL names a database, a queue or a file, however odd that name is. */
const STORAGE_SCHEME = /sql|postg|maria|mongo|redis|amqp|jdbc|^(?:file|unix|s3)$/
/** Every value below such a key of a JSON document is a password. */
const PASSWORD_LIST = /(?:password|secret|token|credential)s$/i
const MAX_JSON_DEPTH = 16

const looksGenerated = (text: string): boolean =>
  text.length >= RUN_LENGTH && !text.split(/[^A-Za-z\d]/).every((word) => CHOSEN_WORD.test(word))

const isToken = (scheme: string, segment: string): boolean => !STORAGE_SCHEME.test(scheme) && looksGenerated(segment)

function parseUrl(value: string): { scheme: string; url: URL; rest: string } | undefined {
  const { scheme, address = '', parameters = '' } = WITH_SCHEME.exec(value)?.groups ?? {}
  if (scheme === undefined) return undefined
  // `URL` takes a list of hosts for one name if only the last has a port. It fails on some passwords that are not escaped.
  const plain = address.replaceAll(/:\d+(?=,)/g, '')
  const url = parseWithoutScheme(plain) ?? parseWithoutScheme(`:unescaped@${plain.slice(plain.lastIndexOf('@') + 1)}`)
  return url === null ? undefined : { scheme, url, rest: url.search + url.hash + parameters }
}

/** A token may be a segment of the path, or take the place of the user. */
function listTokens(value: string): string[] {
  const parsed = parseUrl(value)
  if (parsed === undefined) return []
  const { scheme, url } = parsed
  const inPath = url.pathname.split('/').filter((one) => isToken(scheme, one))
  return url.password === '' && looksGenerated(url.username) ? [url.username, ...inPath] : inPath
}

/** @param key that of the value, or of the list that it belongs to */
function listInJson(value: unknown, key: string, depth: number): string[] {
  const isNamed = (text: string): boolean => isNamedPassword(key, text) || PASSWORD_LIST.test(key)
  // A shorter number is a setting, such as the lifetime of a token.
  if (typeof value === 'number') return [String(value)].filter((one) => one.length >= RUN_LENGTH && isNamed(one))
  if (typeof value === 'string') {
    const isPassword = !value.includes('://') && (isNamed(value) || looksGenerated(value))
    // A login may begin with a user or a method, as in "shop:PASSWORD" and "Bearer TOKEN".
    const ends = LOGIN_NAME.test(key) ? [value.replace(/^[^\s:]*[\s:]/, '')] : []
    return isPassword ? [value, ...ends] : listPasswords(value)
  }
  if (typeof value !== 'object' || value === null || depth === MAX_JSON_DEPTH) return []
  const isList = Array.isArray(value) || PASSWORD_LIST.test(key)
  return Object.entries(value).flatMap(([own, inner]) => listInJson(inner, isList ? key : own, depth + 1))
}

/** Lists the passwords and tokens within a value. */
export function listPasswords(value: string): string[] {
  const matched = PASSWORDS.flatMap((one) => [...value.matchAll(one)].map((match) => match[1]!))
  const inJson = /^\s*[[{]/.test(value) ? listInJson(tryParseJson(value), '', 0) : []
  return [...matched, ...listUrlPasswords(value), ...value.split(NEXT_URL).flatMap(listTokens), ...inJson]
}

interface DividedValue {
  /** No long substring of these parts may appear in the output. */
  parts: SecretPart[]
  /** What an operator needs to see of a URL. */
  address?: string
}

function divideOne(name: string, value: string): DividedValue {
  const toParts = (minLength: number, texts: readonly string[]): SecretPart[] =>
    [...new Set(texts.flatMap((one) => [one, decodePercents(one)]))].map((text) => ({ name, text, minLength }))
  const passwords = toParts(RUN_LENGTH, listPasswords(value))
  const withLongRuns = (texts: readonly string[]): SecretPart[] => {
    const unusual = texts.filter((one) => !PATH.test(one) && !DOTTED_NAMES.test(one))
    return [...passwords, ...toParts(LONG_RUN_LENGTH, unusual)]
  }
  const parsed = parseUrl(value)
  if (parsed !== undefined) {
    const { scheme, url, rest } = parsed
    // Without a password, the user or the path of a webhook is the credential, even if it looks like a name.
    const hasPassword = url.password !== ''
    const isWebhook = !hasPassword && /^(?:http|ws)s?$/.test(scheme)
    const tokens = toParts(LONG_RUN_LENGTH, [hasPassword ? '' : url.username, isWebhook ? url.pathname + rest : ''])
    const path = isWebhook ? [] : url.pathname.split('/').filter((one) => !isToken(scheme, one))
    return {
      parts: [...tokens, ...withLongRuns(rest.split(PARAMETER))],
      address: `${scheme}://${url.host}${path.join('/')}`
    }
  }
  if (CONNECTION_STRING.test(value) || PATH.test(value)) return { parts: withLongRuns(value.split(PARAMETER)) }
  if (isNamedPassword(name, value)) return { parts: toParts(RUN_LENGTH, [value]) }
  return { parts: withLongRuns([value]) }
}

/** A value may be a list of URLs. */
export const divideValue = (name: string, value: string): DividedValue[] =>
  value.split(NEXT_URL).map((one) => divideOne(name, one))
