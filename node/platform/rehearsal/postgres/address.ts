/**
 * Reads the address of a PostgreSQL database, and rewrites it for the private copy. Drivers accept more than libpq does, such as
 * `postgresql+psycopg://`, Prisma's `?schema=`, and passwords with unescaped characters.
 */
import { existsSync } from 'node:fs'
import { formatKeywords, formatNpgsql, type Parameter, parseKeywords, parseNpgsql } from './connection-strings.ts'

export interface Address {
  /** The scheme of a URL, or one of the names in `STRINGS`. */
  scheme: string
  user: string | undefined
  password: string | undefined
  /** These two are lists with commas, and may be empty. */
  hosts: string
  ports: string
  database: string
  /** The parameters of the query, as they were written. */
  parameters: string[]
}

const HOST = String.raw`(?:\[[^\]]*\]|[^:/?#@,]*)(?::\d*)?`
const withCredentials = (credentials: string): RegExp =>
  new RegExp(
    String.raw`^([a-z][\w+:.-]*)://(?:(${credentials})@)?(${HOST}(?:,${HOST})*)(?:/([^?@]*))?(?:\?(.*))?$`,
    'is'
  )
/** The second form is tried only if the first fails, because an "@" may also be part of the query. */
const FORMS = [withCredentials('[^/?]*'), withCredentials('.*')]

/** The parameters that say how to reach the server, with the variables from which libpq reads them. */
const VARIABLES: Readonly<Record<string, string>> = {
  host: 'PGHOST',
  hostaddr: 'PGHOSTADDR',
  port: 'PGPORT',
  dbname: 'PGDATABASE',
  user: 'PGUSER',
  password: 'PGPASSWORD',
  passfile: 'PGPASSFILE',
  sslmode: 'PGSSLMODE',
  sslrootcert: 'PGSSLROOTCERT',
  sslcert: 'PGSSLCERT',
  sslkey: 'PGSSLKEY',
  sslcrl: 'PGSSLCRL',
  sslnegotiation: 'PGSSLNEGOTIATION',
  channel_binding: 'PGCHANNELBINDING',
  require_auth: 'PGREQUIREAUTH',
  gssencmode: 'PGGSSENCMODE',
  target_session_attrs: 'PGTARGETSESSIONATTRS'
}

/** A "%" that begins no escape is part of the value. */
const decode = (text: string): string =>
  text.replaceAll(/(%[\da-f]{2})+/gi, (escapes) => Buffer.from(escapes.replaceAll('%', ''), 'hex').toString())

function splitAt(text: string, separator: string): [string, string | undefined] {
  const at = text.indexOf(separator)
  return at < 0 ? [text, undefined] : [text.slice(0, at), text.slice(at + 1)]
}

/** The writers of the forms that are no URL. No scheme has a space. */
const STRINGS: Readonly<Record<string, (parameters: readonly Parameter[]) => string>> = {
  'libpq keywords': formatKeywords,
  'Npgsql settings': formatNpgsql
}

const isJdbc = (scheme: string): boolean => scheme.startsWith('jdbc:')
const encodeParameter = ([name, value]: Parameter): string => `${name}=${encodeURIComponent(value)}`

function parseConnectionString(text: string): Address | undefined {
  const isNpgsql = /^[\w ]+=[^;=]*;/.test(text) && !/^\w+='/.test(text)
  const parameters = isNpgsql ? parseNpgsql(text) : parseKeywords(text)
  if (parameters === undefined || !parameters.some(([name]) => Object.hasOwn(VARIABLES, name))) return undefined
  const empty = { user: undefined, password: undefined, hosts: '', ports: '', database: '' }
  return {
    ...empty,
    scheme: isNpgsql ? 'Npgsql settings' : 'libpq keywords',
    parameters: parameters.map(encodeParameter)
  }
}

/** Returns undefined if the string is neither a URL nor a connection string. */
export function parseAddress(text: string): Address | undefined {
  const match = FORMS.map((form) => form.exec(text.trim())).find((one) => one !== null)
  if (match === undefined) return parseConnectionString(text.trim())
  const [, scheme, credentials = '', list, database = '', written = ''] = match
  // Java reads a "+" as a space.
  const query = isJdbc(scheme!) ? written.replaceAll('+', '%20') : written
  const [user, password] = splitAt(credentials, ':')
  const places = list!.split(',').map((place) => /^\[?(.*?)\]?(?::(\d*))?$/.exec(place)!)
  return {
    scheme: scheme!,
    user: user === '' ? undefined : decode(user),
    password: password && decode(password),
    hosts: places.map(([, host]) => decode(host!)).join(),
    ports: places.map(([, , port = '']) => port).join(),
    database: decode(database),
    parameters: query.split('&').filter((one) => one !== '')
  }
}

/**
 * Returns the variables with which libpq reaches an address. Unlike a command line, they are hidden from the host's other users.
 * @param inherited the service's own variables, which fill the gaps of the address
 */
export function toVariables(address: Address, inherited: Readonly<Record<string, string>>): Record<string, string> {
  const variables: Record<string, string> = {}
  const set = (name: string | undefined, value: string | undefined): void => {
    if (name !== undefined && value !== undefined && value !== '') variables[name] = value
  }
  for (const name of Object.values(VARIABLES)) set(name, inherited[name])
  set('PGHOST', address.hosts)
  set('PGPORT', address.ports)
  set('PGDATABASE', address.database)
  set('PGUSER', address.user)
  set('PGPASSWORD', address.password)
  for (const [name, value = ''] of address.parameters.map((one) => splitAt(one, '='))) {
    if (name === 'ssl' && ['true', '1', 'require'].includes(value)) variables['PGSSLMODE'] ??= 'require'
    else if (Object.hasOwn(VARIABLES, name)) set(VARIABLES[name], decode(value))
  }
  // Only the driver for Node.js has this mode.
  if (variables['PGSSLMODE'] === 'no-verify') variables['PGSSLMODE'] = 'require'
  return variables
}

/** Where the distributions keep their certificate authorities. */
const SYSTEM_ROOTS = ['/etc/ssl/certs/ca-certificates.crt', '/etc/pki/tls/certs/ca-bundle.crt', '/etc/ssl/cert.pem']

/**
 * Lets libpq verify a server as most other drivers do. It knows the system's certificates only since PostgreSQL 16, and only if it is
 * told to use them.
 */
export function withSystemRoots(variables: Record<string, string>, inherited: Readonly<Record<string, string>>) {
  const { PGSSLROOTCERT: roots, PGSSLMODE: mode = roots === 'system' ? 'verify-full' : '' } = variables
  if (!mode.startsWith('verify-') || (roots ?? 'system') !== 'system') return variables
  const file = inherited['SSL_CERT_FILE'] ?? SYSTEM_ROOTS.find((path) => existsSync(path))
  return file === undefined ? variables : { ...variables, PGSSLMODE: mode, PGSSLROOTCERT: file }
}

/** Where a sandboxed process finds the copy. */
export interface CopyPlace {
  user: string
  database: string
  port: number
}

const COPY_HOST = '127.0.0.1'
/** The copy asks for no password, but some drivers insist on having one. */
const COPY_PASSWORD = 'rehearsal'

/** Returns the address of the copy in the form of the live one, with the parameters that tell a driver how to behave. */
export function formatCopyAddress({ scheme, parameters }: Address, { user, database, port }: CopyPlace): string {
  const kept = parameters.flatMap((parameter) => {
    const [name] = splitAt(parameter, '=')
    if (name === 'sslmode') return 'sslmode=disable'
    return Object.hasOwn(VARIABLES, name) || name.startsWith('ssl') ? [] : parameter
  })
  const login = Object.entries({ user, password: COPY_PASSWORD })
  if (Object.hasOwn(STRINGS, scheme)) {
    const place = Object.entries({ host: COPY_HOST, port: String(port), dbname: database })
    const others = kept.map((one) => splitAt(one, '=')).map(([name, value = '']): Parameter => [name, decode(value)])
    return STRINGS[scheme]!([...place, ...login, ...others])
  }
  const path = `${COPY_HOST}:${port}/${encodeURIComponent(database)}`
  // The driver for Java would take a login for a part of the host's name.
  if (isJdbc(scheme)) return `${scheme}://${path}?${[...login.map(encodeParameter), ...kept].join('&')}`
  return `${scheme}://${encodeURIComponent(user)}:${COPY_PASSWORD}@${path}${kept.length === 0 ? '' : `?${kept.join('&')}`}`
}

/** Returns new values for those of libpq's variables that the service sets. An undefined value removes its variable. */
export function redirectVariables(
  own: Readonly<Record<string, string>>,
  { user, database, port }: CopyPlace
): Record<string, string | undefined> {
  const values: Record<string, string> = {
    PGHOST: COPY_HOST,
    PGPORT: String(port),
    PGDATABASE: database,
    PGUSER: user,
    PGPASSWORD: COPY_PASSWORD
  }
  const set = Object.values(VARIABLES).filter((name) => own[name] !== undefined)
  return Object.fromEntries(set.map((name) => [name, values[name]]))
}
