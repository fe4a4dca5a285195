/**
 * What must not travel with a bundle, which every peer of the fleet gets (SPEC U9, Y20): private keys, known by their contents whatever
 * the file is called, and files that usually hold secrets, known by their names.
 */

import { createPrivateKey } from 'node:crypto'
import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { basename, join, normalize } from 'node:path'
import type { Metafile } from 'esbuild'
import { hasCode } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import { type FoundFile, packageOf } from './file-trees.ts'

/** `key`: a private key, which is certain. `secret`: a file of a kind that usually has passwords or tokens. */
export interface Secret {
  kind: 'key' | 'secret'
  /** With an article: 'a private key (PEM)'. */
  what: string
}

/** Keys in forms without a marker are small, and nothing else is parsed. */
const MAX_KEY_BYTES = 64 * 1024

/** First lines of keys (PEM) as Kubernetes has them, without the last bytes, which depend on what follows. */
const ENCODED = ['', 'RSA ', 'EC ', 'ENCRYPTED ', 'OPENSSH ']
  .map((kind) => Buffer.from(`-----BEGIN ${kind}PRIVATE KEY-----`))
  .map((line) => line.toString('base64', 0, line.length - (line.length % 3)))

/** Beginnings of keys that can be anywhere in a file, such as in JSON, YAML or program code. */
const MARKERS: readonly [text: string, key: RegExp, what: string][] = [
  // Code that reads or writes keys has the first line only, and documentation dots in place of the rest.
  [
    '-----BEGIN ',
    /^-----BEGIN (?:[A-Z0-9]+ )*PRIVATE KEY(?: BLOCK)?-----(?:\\[rn]|[\s"'`+,]|[A-Za-z-]+: [^\n\\]*(?:\n|\\[rn]))+[A-Za-z0-9+/=]{20}/,
    'a private key'
  ],
  ['LS0tLS1CRUdJTi', new RegExp(`^(?:${ENCODED.join('|')})[A-Za-z0-9+/]{40}`), 'a private key (Base64)'],
  ['---- BEGIN SSH2 ', /^---- BEGIN SSH2 ENCRYPTED PRIVATE KEY ----/, 'a private key of SSH'],
  ['AGE-SECRET-KEY-', /^AGE-SECRET-KEY-(?:PQ-)?1[0-9A-Z]{50}/, 'a private key of age'],
  ['"upstart-key-1"', /^"upstart-key-1"/, 'a private key of upstart']
]
const LONGEST_BEGINNING = 1000

/** A field of a JWK: in JSON, in a text that holds JSON, or in code, whose compiler drops quotes. */
const field = (name: string, value: string): RegExp =>
  new RegExp(String.raw`\b${name}\\?["']?\s*:\s*\\?["'\x60](?:${value})\\?["'\x60]`)
const [KEY_TYPE, PRIVATE_PART] = [field('kty', 'RSA|EC|OKP'), field('d', String.raw`[\w-]{40,}`)]
const LONGEST_TYPE = 32
/** Bytes of a key of RSA with 8,192 bits, and its certificate. */
const LONGEST_JWK = 16 * 1024

/** Looks at the object around each `kty` only: a file may be longer than a text can be. */
function hasJwk(contents: Buffer): boolean {
  for (let at = contents.indexOf('kty'); at >= 0; at = contents.indexOf('kty', at + 1)) {
    if (!KEY_TYPE.test(contents.toString('latin1', at, at + LONGEST_TYPE))) continue
    const before = contents.toString('latin1', Math.max(0, at - LONGEST_JWK), at).split(/[{}]/)
    const [after] = contents.toString('latin1', at, at + LONGEST_JWK).split(/[{}]/, 1)
    if (PRIVATE_PART.test(before.at(-1)! + after)) return true
  }
  return false
}

/** Keys that are the whole file, or settings in a small one. */
const SMALL: readonly [key: RegExp, what: string][] = [
  [/^PuTTY-User-Key-File-\d+: /, 'a private key of PuTTY'],
  [/^\s*PrivateKey\s*=\s*[A-Za-z0-9+/]{43}=\s*$/m, 'a private key of WireGuard']
]
/** A Java key store: this number, its version, the number of entries, and the kind of the first one. */
const JAVA_STORE = 0xfeedfeed
const [JAVA_KIND_AT, JAVA_KEY] = [12, 1]
const DER_SEQUENCE = 0x30
/** In PKCS#12: the identifiers of a key and of an encrypted key. Files that have certificates only have neither. */
const KEY_BAGS = ['\x01', '\x02'].map((kind) => `\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01${kind}`)
/** The key of a peer: 32 bytes in hex. */
const PEER_KEY = /^[0-9a-f]{64}\s*$/

/** What kind of private key a file has; undefined if it has none, or none that can be recognised for certain. */
function privateKeyIn(path: string, contents: Buffer): string | undefined {
  for (const [marker, key, what] of MARKERS)
    for (let at = contents.indexOf(marker); at >= 0; at = contents.indexOf(marker, at + 1))
      if (key.test(contents.toString('latin1', at, at + LONGEST_BEGINNING))) return what
  if (hasJwk(contents)) return 'a private key (JWK)'
  if (contents.length > MAX_KEY_BYTES) return undefined
  const text = contents.toString('latin1')
  if (basename(path) === 'peer.key' && PEER_KEY.test(text)) return 'the key of a peer'
  if (contents.length >= JAVA_KIND_AT + 4 && contents.readUInt32BE(0) === JAVA_STORE)
    return contents.readUInt32BE(JAVA_KIND_AT) === JAVA_KEY ? 'a private key (Java key store)' : undefined
  if (contents[0] !== DER_SEQUENCE) return SMALL.find(([key]) => key.test(text))?.[1]
  if (KEY_BAGS.some((bag) => text.includes(bag))) return 'a private key (PKCS#12)'
  return isDerKey(contents) ? 'a private key (DER)' : undefined
}

/** PKCS#8, encrypted or not, and the older forms of RSA and elliptic curves. */
const isDerKey = (key: Buffer): boolean =>
  (['pkcs8', 'pkcs1'] as const).some((type) => {
    try {
      createPrivateKey({ key, format: 'der', type })
      return true
    } catch (error) {
      return hasCode(error, 'ERR_MISSING_PASSPHRASE')
    }
  })

/** Templates of such files have no secrets. */
const TEMPLATE = /[._-](example|sample|template|dist|defaults?)$/i
const BY_NAME: readonly [name: RegExp, what: string][] = [
  [/^\.env(rc|\..+)?$|.\.env$/i, 'an environment file'],
  [
    /^[._]netrc$|^\.(pgpass|my\.cnf|pypirc|git-credentials|htpasswd|vault-token|dockercfg|s3cfg)$/,
    'a file of passwords'
  ],
  [/^(secrets?|credentials)(\.(json|ya?ml|toml|ini|properties|txt))?$|^client_secret.*\.json$/i, 'a file of secrets'],
  [/^\..+_history$/, 'a history of commands'],
  [/\.(p12|pfx|jks|keystore|kdbx|key)$/i, 'a file of keys']
]
/** Settings of users, which have passwords, tokens and keys. */
const DIRECTORIES = /(^|\/)\.(ssh|gnupg|aws|azure|kube|docker|password-store)\//
/** Settings of package managers, which mostly have none. */
const REGISTRIES = /^(\.npmrc|\.yarnrc(\.yml)?|pip\.conf|auth\.json)$/
const TOKEN =
  /(_authToken|_auth|_password|npmAuthToken|npmAuthIdent)["']?\s*[=:]\s*["']?[^\s"'$]|:\/\/[^\s/:@$]*:[^\s/@$]+@|"(http-basic|github-oauth)"/
/** Public keys and certificates are often called `.key`, too. */
const PUBLIC = /^-----BEGIN (PUBLIC KEY|CERTIFICATE)-----/

/** A file of `upstart-peer --record-requests`, whatever it is called: it has what clients sent, such as passwords. */
const RECORD = /^\{"id":"[0-9a-f]+-\d+","class":"/

function secretByName(path: string, contents: Buffer): string | undefined {
  const name = basename(path)
  if (RECORD.test(contents.toString('latin1', 0, 100))) return 'recorded requests of clients'
  if (DIRECTORIES.test(path)) return 'a file of private settings'
  if (REGISTRIES.test(name) && TOKEN.test(contents.toString('latin1', 0, MAX_KEY_BYTES))) return 'settings with a token'
  if (TEMPLATE.test(name) || PUBLIC.test(contents.toString('latin1', 0, 100))) return undefined
  return BY_NAME.find(([pattern]) => pattern.test(name))?.[1]
}

export function secretIn(path: string, contents: Uint8Array): Secret | undefined {
  const bytes = Buffer.from(contents.buffer, contents.byteOffset, contents.byteLength)
  const key = privateKeyIn(path, bytes)
  if (key !== undefined) return { kind: 'key', what: key }
  const what = secretByName(path, bytes)
  return what === undefined ? undefined : { kind: 'secret', what }
}

/** Installed packages are published with their files, so that the keys of their tests are no secrets. */
export const isPublished = (path: string): boolean => packageOf(path)?.startsWith('.') === false

/** Code that runs has keys only by mistake, also in packages: a company's own are not published. */
const CODE = /\.([cm]?[jt]sx?|json)$/
export const isInstalledCode = (path: string): boolean => CODE.test(path) && isPublished(path)
const PROGRAM = /\.([cm]?[jt]sx?|py|rb|pl|php|sh)$/

/** A link may give another name to a file elsewhere, such as the settings of this host. */
async function secretOf(directory: string, { path, outside }: FoundFile): Promise<Secret | undefined> {
  const contents = await readFile(join(directory, path))
  const secret = secretIn(path, contents) ?? (outside === undefined ? undefined : secretIn(outside, contents))
  return secret?.kind === 'key' || !isPublished(path) ? secret : undefined
}

/** Files of a program that its author names one by one. */
export interface NamedFiles {
  /** They travel whatever they hold. */
  listed: ReadonlySet<string>
  /** They are words of its commands. A program that runs is no key. */
  run: ReadonlySet<string>
}

/**
 * Leaves files out that usually hold secrets.
 *
 * @param directory of `upgrade.ts`
 * @param left gets what is left out, with the reason
 * @throws Refusal that names all private keys
 */
export async function withoutSecrets(
  directory: string,
  files: readonly FoundFile[],
  { listed, run }: NamedFiles,
  left: Map<string, string>
): Promise<FoundFile[]> {
  const kept: FoundFile[] = []
  const keys = new Map<string, string>()
  for (const one of files) {
    const { path, type } = one
    const isMeant = listed.has(path) || (run.has(path) && !PROGRAM.test(path))
    const isLooked = type === 'file' && !isMeant && (!isPublished(path) || isInstalledCode(path))
    const secret = isLooked ? await secretOf(directory, one) : undefined
    if (secret?.kind === 'key') keys.set(path, secret.what)
    else if (secret !== undefined) left.set(path, secret.what)
    else kept.push(one)
  }
  if (keys.size === 0) return kept
  const paths = [...keys.keys()]
  throw new Refusal('Usage', `every peer of the fleet would get ${described(keys)}`, {
    fix: `delete it, or leave it out with exclude: ${listOf(paths)} beside "command" in upgrade.ts; if all peers are to have it, ${EXAMPLE}, name it there: files: ${listOf(paths.map(asWritten))}`
  })
}

const EXAMPLE = 'like the test key of a published package'

const described = (keys: Iterable<[path: string, what: string]>): string =>
  [...keys].map(([path, what]) => `${path} (${what})`).join(', ')
/** As `upgrade.ts` names a file. */
const asWritten = (path: string): string => (path.startsWith('../') ? path : `./${path}`)
const listOf = (paths: readonly string[]): string =>
  `[${paths.map((path) => `'${path.replace(/['\\]/g, '\\$&')}'`).join(', ')}]`

/**
 * Finds the private keys that built modules have.
 *
 * @param outputs the built modules, by their paths in the bundle
 * @param files the bundle
 * @param programs sources of programs, which are looked through as files
 * @returns source → what it has
 */
export async function keysInModules(
  directory: string,
  outputs: ReadonlyMap<string, Metafile['outputs'][string]>,
  files: ReadonlyMap<string, Uint8Array>,
  programs: ReadonlySet<string>
): Promise<Map<string, string>> {
  const keys = new Map<string, string>()
  const known = new Map<string, Secret | undefined>()
  for (const [built, { inputs }] of outputs)
    for (const [input, { bytesInOutput }] of Object.entries(inputs)) {
      // Generated modules have names like `program:./x.js`, and so may files.
      const isFile = !input.includes(':') || existsSync(join(directory, input))
      if (bytesInOutput === 0 || !isFile || programs.has(input)) continue
      if (!known.has(input)) known.set(input, secretIn(input, await readFile(join(directory, input))))
      const secret = known.get(input)
      if (secret?.kind !== 'key') continue
      // Comments and unused parts of code do not travel.
      if (PROGRAM.test(input) && secretIn(built, files.get(built)!)?.kind !== 'key') continue
      keys.set(input, secret.what)
    }
  return keys
}

/**
 * @param shared modules that the author names, since all peers are to have their keys
 * @param files those of programs, which travel whatever they hold
 * @returns a note on each of `shared` that has none
 * @throws Refusal that names the others
 */
export function checkKeys(
  keys: ReadonlyMap<string, string>,
  shared: readonly string[],
  files: readonly string[]
): string[] {
  const named = new Set([...shared, ...files].map((path) => normalize(path)))
  const refused = [...keys].filter(([path]) => !named.has(path))
  if (refused.length === 0)
    return shared
      .filter((path) => !keys.has(normalize(path)))
      .map((path) => `"sharedKeys" names ${path}, and no private key of it would travel; remove it there`)
  const wanted = listOf([...shared, ...refused.map(([path]) => asWritten(path))])
  throw new Refusal('Usage', `every peer of the fleet would get ${described(refused)} with the code that imports it`, {
    fix: `keep it in a file on each host: needs: { files: ['/etc/…'] }; if all peers are to have it, ${EXAMPLE}, name it beside "classes" in upgrade.ts: sharedKeys: ${wanted}`
  })
}
