/**
 * Reads the address of a PostgreSQL database, and rewrites it for the private copy. Drivers accept more than libpq does, such as
 * `postgresql+psycopg://`, Prisma's `?schema=`, and passwords with unescaped characters.
 */

export interface Address {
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

/** Returns undefined if the string is not a URL. */
export function parseAddress(text: string): Address | undefined {
  const match = FORMS.map((form) => form.exec(text.trim())).find((one) => one !== null)
  if (match === undefined) return undefined
  const [, scheme, credentials = '', list, database = '', query = ''] = match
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

/** Where a sandboxed process finds the copy. */
export interface CopyPlace {
  user: string
  database: string
  port: number
}

const COPY_HOST = '127.0.0.1'
/** The copy asks for no password, but some drivers insist on having one. */
const COPY_PASSWORD = 'rehearsal'

/** Returns the address of the copy, with the scheme and the parameters that tell a driver how to behave. */
export function formatCopyAddress({ scheme, parameters }: Address, { user, database, port }: CopyPlace): string {
  const kept = parameters.flatMap((parameter) => {
    const [name] = splitAt(parameter, '=')
    if (name === 'sslmode') return 'sslmode=disable'
    return Object.hasOwn(VARIABLES, name) || name.startsWith('ssl') ? [] : parameter
  })
  const path = `${COPY_HOST}:${port}/${encodeURIComponent(database)}`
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
