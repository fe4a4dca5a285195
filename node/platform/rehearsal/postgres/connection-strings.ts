/** Reads and writes the two forms of an address that are no URL: that of libpq, and that of Npgsql. */

export type Parameter = [name: string, value: string]

const KEYWORD = /\s*(\w+)\s*=\s*(?:'((?:\\.|[^'\\])*)'|((?:\\.|[^\s'\\])+|$))\s*/gsy
const SETTING = /\s*([a-z][\w ]*?)\s*=\s*(?:"((?:""|[^"])*)"|'((?:''|[^'])*)'|([^;]*?))\s*(?:;|$)/giy

/** The names that libpq has for the settings of Npgsql, whose own names ignore case and spaces. */
const LIBPQ_NAMES: ReadonlyMap<string, string> = new Map([
  ...['host', 'port', 'password', 'passfile', 'sslmode', 'sslkey'].map((name) => [name, name] as const),
  ...['username', 'userid', 'user', 'uid'].map((name) => [name, 'user'] as const),
  ['server', 'host'],
  ['database', 'dbname'],
  ['db', 'dbname'],
  ['pwd', 'password'],
  ['rootcertificate', 'sslrootcert'],
  ['sslcertificate', 'sslcert']
])
const NPGSQL_NAMES: Readonly<Record<string, string>> = { dbname: 'Database', user: 'Username' }

/** Returns undefined unless the pattern covers the whole string. */
function matchWhole(text: string, pattern: RegExp): RegExpExecArray[] | undefined {
  const matches = [...text.matchAll(pattern)]
  return matches.map(([whole]) => whole).join('') === text ? matches : undefined
}

/** Parses `host=db dbname=shop password='a b'`. */
export function parseKeywords(text: string): Parameter[] | undefined {
  return matchWhole(text, KEYWORD)?.map(([, name, quoted, plain]) => [
    name!,
    (quoted ?? plain!).replaceAll(/\\(.)/gs, '$1')
  ])
}

export const formatKeywords = (parameters: readonly Parameter[]): string =>
  parameters.map(([name, value]) => `${name}='${value.replaceAll(/['\\]/g, '\\$&')}'`).join(' ')

/** Parses `Host=db;Database=shop;SSL Mode=VerifyFull`, and gives the settings the names and values that libpq knows. */
export function parseNpgsql(text: string): Parameter[] | undefined {
  return matchWhole(text, SETTING)?.flatMap(([, written, double, single, plain]): Parameter[] => {
    const name = LIBPQ_NAMES.get(written!.toLowerCase().replaceAll(' ', '')) ?? written!
    const value = double?.replaceAll('""', '"') ?? single?.replaceAll("''", "'") ?? plain!
    if (name === 'sslmode') return [[name, value.toLowerCase().replace(/^verify-?/, 'verify-')]]
    const [, host, port] = (name === 'host' && /^([^:,]+):(\d+)$/.exec(value)) || []
    if (port === undefined) return [[name, value]]
    return [
      ['host', host!],
      ['port', port]
    ]
  })
}

export const formatNpgsql = (parameters: readonly Parameter[]): string =>
  parameters.map(([name, value]) => `${NPGSQL_NAMES[name] ?? name}="${value.replaceAll('"', '""')}"`).join(';')
