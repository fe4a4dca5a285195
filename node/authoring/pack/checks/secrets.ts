/**
 * Keeps secrets out of bundles, which are sent to every peer of the fleet (SPEC U9). Private keys are recognized by their
 * contents, whatever the file is called. Files that usually hold secrets are recognized by their names.
 *
 * A private key makes packing fail, and any other secret is left out with a warning. The author can include either kind by
 * listing the file in upgrade.ts.
 */

import { createPrivateKey } from 'node:crypto'
import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { basename, join, normalize } from 'node:path'
import type { Metafile } from 'esbuild'
import { hasCode } from '../../../../src/error-codes.ts'
import { Refusal } from '../../../../src/errors.ts'
import { listUrlPasswords } from '../../../../src/url-passwords.ts'
import { type FoundFile, packageOf } from '../programs/file-trees.ts'

/**
 * A detected secret. The kind `key` means that the file definitely contains a private key. The kind `secret` means that files
 * of this type usually contain passwords or tokens.
 */
export interface Secret {
  kind: 'key' | 'secret'
  /** A description for messages, including the article, such as 'a private key (DER)'. */
  what: string
}

/** Keys in formats without a text marker are always small, so larger files are not checked for those formats. */
const MAX_KEY_BYTES = 64 * 1024

/**
 * The first lines of PEM keys, encoded in Base64 as in Kubernetes secrets. The last bytes are omitted, because their encoding
 * depends on the bytes that follow.
 */
const ENCODED = ['', 'RSA ', 'EC ', 'ENCRYPTED ', 'OPENSSH ']
  .map((kind) => Buffer.from(`-----BEGIN ${kind}PRIVATE KEY-----`))
  .map((line) => line.toString('base64', 0, line.length - (line.length % 3)))

/** The prefixes of keys that can appear anywhere in a file, for example in JSON, YAML or source code. */
const MARKERS: readonly [text: string, key: RegExp, what: string][] = [
  // Require key data after the header. The header also appears on its own in code that parses keys, and in documentation that
  // replaces the data with dots.
  [
    '-----BEGIN ',
    /^-----BEGIN (?:[A-Z0-9]+ )*PRIVATE KEY(?: BLOCK)?-----(?:\\[rn]|[\s"'`+,]|[A-Za-z-]+: [^\n\\]*(?:\n|\\[rn]))+[A-Za-z0-9+/=]{20}/,
    'a private key'
  ],
  ['LS0tLS1CRUdJTi', new RegExp(`^(?:${ENCODED.join('|')})[A-Za-z0-9+/]{40}`), 'a private key (Base64)'],
  ['---- BEGIN SSH2 ', /^---- BEGIN SSH2 ENCRYPTED PRIVATE KEY ----/, 'an SSH private key'],
  ['AGE-SECRET-KEY-', /^AGE-SECRET-KEY-(?:PQ-)?1[0-9A-Z]{50}/, 'an age private key'],
  ['"upstart-key-1"', /^"upstart-key-1"/, 'an upstart private key']
]
const MAX_PREFIX_BYTES = 1000

/** Matches a field of a JWK in JSON, in a string that contains JSON, or in built code, where property names have no quotes. */
const field = (name: string, value: string): RegExp =>
  new RegExp(String.raw`\b${name}\\?["']?\s*:\s*\\?["'\x60](?:${value})\\?["'\x60]`)
const KEY_TYPE = field('kty', 'RSA|EC|OKP')
const PRIVATE_PART = field('d', String.raw`[\w-]{40,}`)
const LONGEST_TYPE = 32
/** Enough bytes for an 8,192-bit RSA key and its certificate. */
const LONGEST_JWK = 16 * 1024

/**
 * Returns whether a file contains a private JWK. Only the object around each `kty` is decoded, because the file may exceed the
 * maximum string length.
 */
function hasJwk(contents: Buffer): boolean {
  for (let at = contents.indexOf('kty'); at >= 0; at = contents.indexOf('kty', at + 1)) {
    if (!KEY_TYPE.test(contents.toString('latin1', at, at + LONGEST_TYPE))) continue
    const before = contents.toString('latin1', Math.max(0, at - LONGEST_JWK), at).split(/[{}]/)
    const [after] = contents.toString('latin1', at, at + LONGEST_JWK).split(/[{}]/, 1)
    if (PRIVATE_PART.test(before.at(-1)! + after)) return true
  }
  return false
}

/** Keys that make up a whole file, or that are a setting in a small file. Searching for the text is far faster than the pattern. */
const SMALL: readonly [text: string, key: RegExp, what: string][] = [
  ['PuTTY', /^PuTTY-User-Key-File-\d+: /, 'a PuTTY private key'],
  ['PrivateKey', /^\s*PrivateKey\s*=\s*[A-Za-z0-9+/]{43}=\s*$/m, 'a WireGuard private key']
]
/** The magic number of a Java key store. It is followed by the version, the number of entries, and the type of the first entry. */
const JAVA_STORE = 0xfeedfeed
const JAVA_KIND_AT = 12
const JAVA_KEY = 1
const DER_SEQUENCE = 0x30
const DER_INTEGER = 0x02
const DER_LONG_LENGTH = 0x80
/** The PKCS#12 object identifiers for a key and for an encrypted key. A file with only certificates contains neither. */
const KEY_BAGS = ['\x01', '\x02'].map((kind) => `\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01${kind}`)
/** A peer's key is 32 bytes in hex. */
const PEER_KEY = /^[0-9a-f]{64}\s*$/

/** Describes the private key in a file. Returns undefined if no key can be recognized with certainty. */
function privateKeyIn(path: string, contents: Buffer): string | undefined {
  for (const [marker, key, what] of MARKERS)
    for (let at = contents.indexOf(marker); at >= 0; at = contents.indexOf(marker, at + 1))
      if (key.test(contents.toString('latin1', at, at + MAX_PREFIX_BYTES))) return what
  if (hasJwk(contents)) return 'a private key (JWK)'
  if (contents.length > MAX_KEY_BYTES) return undefined
  const text = contents.toString('latin1')
  if (basename(path) === 'peer.key' && PEER_KEY.test(text)) return "a peer's private key"
  if (contents.length >= JAVA_KIND_AT + 4 && contents.readUInt32BE(0) === JAVA_STORE)
    return contents.readUInt32BE(JAVA_KIND_AT) === JAVA_KEY ? 'a private key (Java key store)' : undefined
  if (contents[0] !== DER_SEQUENCE) return SMALL.find(([marker, key]) => text.includes(marker) && key.test(text))?.[2]
  if (KEY_BAGS.some((bag) => text.includes(bag))) return 'a private key (PKCS#12)'
  return mayBeDerKey(contents) && isDerKey(contents) ? 'a private key (DER)' : undefined
}

/**
 * A cheap filter, because OpenSSL is slow to reject bytes that are not a key. The outer DER sequence of a key has a long-form length,
 * or begins with an integer or another sequence.
 */
const mayBeDerKey = ([, length = 0, first]: Buffer): boolean =>
  length >= DER_LONG_LENGTH || first === DER_INTEGER || first === DER_SEQUENCE

/** Returns whether the bytes are a DER private key: PKCS#8, encrypted or not, or one of the older RSA and elliptic curve formats. */
const isDerKey = (key: Buffer): boolean =>
  (['pkcs8', 'pkcs1'] as const).some((type) => {
    try {
      createPrivateKey({ key, format: 'der', type })
      return true
    } catch (error) {
      return hasCode(error, 'ERR_MISSING_PASSPHRASE')
    }
  })

/** Templates such as `.env.example` contain no secrets. */
const TEMPLATE = /[._-](example|sample|template|dist|defaults?)$/i
export const isTemplate = (path: string): boolean => TEMPLATE.test(path)
const ENVIRONMENT = /^\.env(rc|\..+)?$|.\.env$/i
/** The copies that editors make of an environment file, and names such as `.env-production`. */
const ENVIRONMENT_VARIANT = /^#?\.env(rc)?[-_~#]|^#\.env\.|\.env~$/i
export const isEnvironmentFile = (path: string): boolean =>
  [ENVIRONMENT, ENVIRONMENT_VARIANT].some((name) => name.test(basename(path))) && !TEMPLATE.test(basename(path))
const BY_NAME: readonly [name: RegExp, what: string][] = [
  [ENVIRONMENT, 'an environment file'],
  [/^[._]netrc$|^\.(pgpass|my\.cnf|pypirc|git-credentials|htpasswd|vault-token|dockercfg|s3cfg)$/, 'a password file'],
  [/^(secrets?|credentials)(\.(json|ya?ml|toml|ini|properties|txt))?$|^client_secret.*\.json$/i, 'a secrets file'],
  [/^\..+_history$/, 'a command history'],
  [/\.(p12|pfx|jks|keystore|kdbx|key)$/i, 'a key file']
]
/** Per-user configuration directories that contain passwords, tokens or keys. */
const DIRECTORIES = /(^|\/)\.(ssh|gnupg|aws|azure|kube|docker|password-store)\//
/** Configuration files of package managers. They count as secret only if they contain a token. */
const REGISTRIES = /^(\.npmrc|\.yarnrc(\.yml)?|pip\.conf|auth\.json)$/
const TOKEN =
  /(_authToken|_auth|_password|npmAuthToken|npmAuthIdent)["']?\s*[=:]\s*["']?[^\s"'$]|"(http-basic|github-oauth)"/
const hasToken = (text: string): boolean => TOKEN.test(text) || listUrlPasswords(text).some((one) => !one.includes('$'))
/** Public keys and certificates often have the extension `.key` too. */
const PUBLIC = /^-----BEGIN (PUBLIC KEY|CERTIFICATE)-----/

/** Matches the output of `upstart-peer --record-requests`, which may contain passwords that clients sent. */
const RECORD = /^\{"id":"[0-9a-f]+-\d+","class":"/

function secretByName(path: string, contents: Buffer): string | undefined {
  const name = basename(path)
  if (RECORD.test(contents.toString('latin1', 0, 100))) return 'recorded client requests'
  if (DIRECTORIES.test(path)) return 'a private configuration file'
  if (REGISTRIES.test(name) && hasToken(contents.toString('latin1', 0, MAX_KEY_BYTES)))
    return 'a configuration file with a token'
  if (TEMPLATE.test(name) || PUBLIC.test(contents.toString('latin1', 0, 100))) return undefined
  return BY_NAME.find(([pattern]) => pattern.test(name))?.[1]
}

/**
 * If a large file is searched in parts, each part must begin with this many bytes of the previous one. That is more than any key
 * has, and keeps a part from being taken for a small file.
 */
export const KEY_CONTEXT_BYTES = 2 * MAX_KEY_BYTES

export function keyIn(path: string, contents: Buffer): Secret | undefined {
  const what = privateKeyIn(path, contents)
  return what === undefined ? undefined : { kind: 'key', what }
}

export function secretIn(path: string, contents: Uint8Array): Secret | undefined {
  const bytes = Buffer.from(contents.buffer, contents.byteOffset, contents.byteLength)
  const key = keyIn(path, bytes)
  if (key !== undefined) return key
  const what = secretByName(path, bytes)
  return what === undefined ? undefined : { kind: 'secret', what }
}

/** Returns whether a file belongs to an installed package. Packages are normally public, so their test keys are not secret. */
export const isPublished = (path: string): boolean => packageOf(path)?.startsWith('.') === false

/** Code files are scanned even inside packages. A key in code is a mistake, and a company's private packages are not public. */
const CODE = /\.([cm]?[jt]sx?|json)$/
export const isInstalledCode = (path: string): boolean => CODE.test(path) && isPublished(path)
export const PROGRAM = /\.([cm]?[jt]sx?|py|rb|pl|php|sh)$/

/**
 * Checks a file for secrets. If the file is a symlink that points outside the tree, the target's name is checked too, because
 * the target may be one of this host's configuration files.
 */
async function scanFile(directory: string, { path, outside }: FoundFile): Promise<Secret | undefined> {
  const contents = await readFile(join(directory, path))
  const secret = secretIn(path, contents) ?? (outside === undefined ? undefined : secretIn(outside, contents))
  return secret?.kind === 'key' || !isPublished(path) ? secret : undefined
}

/** The files of a program that the author names explicitly. */
export interface NamedFiles {
  /** The files listed under `files`. They are included regardless of their contents. */
  listed: ReadonlySet<string>
  /** The files that appear in the program's commands. They are included without a scan, unless they are source code. */
  run: ReadonlySet<string>
}

/**
 * Filters out the files that usually hold secrets.
 * @param directory the directory that contains `upgrade.ts`
 * @param left receives the omitted files, each with the reason
 * @throws Refusal that lists all private keys that were found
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
    const isScanned = type === 'file' && !isMeant && (!isPublished(path) || isInstalledCode(path))
    const secret = isScanned ? await scanFile(directory, one) : undefined
    if (secret?.kind === 'key') keys.set(path, secret.what)
    else if (secret !== undefined) left.set(path, secret.what)
    else kept.push(one)
  }
  if (keys.size === 0) return kept
  const paths = [...keys.keys()]
  throw new Refusal('Usage', `every peer of the fleet would get ${describeFiles(keys)}`, {
    fix: `delete the key, or omit it with exclude: ${formatList(paths)} next to "command" in upgrade.ts. If all peers should have the key (${EXAMPLE}), include it explicitly with files: ${formatList(paths.map(asWritten))}`
  })
}

const EXAMPLE = 'for example, because it is the test key of a published package'

/** Formats a list of files, each with what it contains or why it is omitted. */
export const describeFiles = (files: Iterable<[path: string, what: string]>): string =>
  [...files].map(([path, what]) => `${path} (${what})`).join(', ')
/** Formats a path as it would be written in `upgrade.ts`. */
const asWritten = (path: string): string => (path.startsWith('../') ? path : `./${path}`)
const formatList = (paths: readonly string[]): string =>
  `[${paths.map((path) => `'${path.replace(/['\\]/g, '\\$&')}'`).join(', ')}]`

/**
 * Finds the private keys in built modules.
 * @param outputs the built modules, by their paths in the bundle
 * @param files the contents of the bundle
 * @param programs the sources of programs, which are skipped because `withoutSecrets` scans them
 * @returns a description of the key in each affected source file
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
      // Generated modules have names like `program:./x.js`, but a real file name may contain a colon too.
      const isFile = !input.includes(':') || existsSync(join(directory, input))
      if (bytesInOutput === 0 || !isFile || programs.has(input)) continue
      if (!known.has(input)) known.set(input, secretIn(input, await readFile(join(directory, input))))
      const secret = known.get(input)
      if (secret?.kind !== 'key') continue
      // A key in a comment or in unused code is dropped by the bundler, so check that it reached the built module.
      if (PROGRAM.test(input) && secretIn(built, files.get(built)!)?.kind !== 'key') continue
      keys.set(input, secret.what)
    }
  return keys
}

/**
 * Checks that the author has explicitly allowed every private key in the modules.
 * @param shared the modules under `sharedKeys`, whose keys are meant for all peers
 * @param files the files that programs list, which are included regardless of their contents
 * @returns a note for each module in `shared` that contains no key
 * @throws Refusal that lists the keys that are not allowed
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
      .map(
        (path) => `"sharedKeys" lists ${path}, but the bundle contains no private key from that file; remove the entry`
      )
  const wanted = formatList([...shared, ...refused.map(([path]) => asWritten(path))])
  throw new Refusal(
    'Usage',
    `every peer of the fleet would get ${describeFiles(refused)} together with the code that imports it`,
    {
      fix: `keep the key in a file on each host, and declare that file with needs: { files: ['/etc/…'] }. If all peers should have the key (${EXAMPLE}), add sharedKeys: ${wanted} next to "classes" in upgrade.ts`
    }
  )
}
