/**
 * Parses, verifies and signs `root.json`, the TUF root metadata that lists the keys of each role (SPEC T1 to T3, T13, A1).
 *
 * There are three roles in addition to those of TUF. `operator` signs statements, `control` may only pause, resume and approve,
 * and `admission` signs tickets. Roots form a chain: every root after the first names its parent, and must meet the signature
 * thresholds of both itself and its parent.
 */

import { type Metadata, MetadataKind, type Root } from '@tufjs/models'
import { z } from 'zod'
import { memoize } from '../caches.ts'
import { canonicalHash, encode } from '../canonical-json.ts'
import { PlacedRefusal, Refusal } from '../errors.ts'
import { hashSchema } from '../names.ts'
import { advise, option, step, upstart } from '../remedy.ts'
import { checkRequired, type UnknownFields } from '../unknown-fields.ts'
import { keyIdOf, type PublicKey, publicKeyFromRaw, type Signer, verifyEd25519 } from './keys.ts'
import {
  byKeyId,
  expiresSchema,
  formatTime,
  MAX_SIGNATURES,
  readMetadata,
  SPECIFICATION,
  type StoredEntry,
  signaturesSchema,
  signedWith
} from './signed-metadata.ts'

export const MAX_ROOT_BYTES = 64 * 1024
export const ROTATION_FIELD = 'x-upstart-rotation'
/** This field marks the root of an open fleet, which admits peers without tickets. */
const OPEN_FIELD = 'x-upstart-open'
/**
 * The maximum number of entries that one root can vouch for. The same limit applies to statements. Both lists, together with
 * the keys and roles, must fit into 64 KiB.
 */
export const MAX_VOUCHED = 384
const MAX_ROOT_VERSION = 1_000_000

const publicKeySchema = z.strictObject({
  keytype: z.literal('ed25519', 'only Ed25519 keys are supported'),
  scheme: z.literal('ed25519'),
  keyval: z.strictObject({
    public: z.string().regex(/^[0-9a-f]{64}$/, 'a public key must be 64 lower-case hex digits')
  })
})

const roleSchema = z
  .strictObject({
    keyids: z
      .array(hashSchema)
      .min(1)
      .max(MAX_SIGNATURES)
      .refine((ids) => new Set(ids).size === ids.length, 'a key is listed more than once'),
    threshold: z.int().min(1)
  })
  .refine((role) => role.threshold <= role.keyids.length, 'the threshold exceeds the number of keys')

const rolesSchema = z
  .object({ root: roleSchema, targets: roleSchema, snapshot: roleSchema, timestamp: roleSchema, operator: roleSchema })
  .catchall(roleSchema)
  .refine((roles) => Object.keys(roles).length <= 16, 'at most 16 roles')

const vouched = z
  .array(hashSchema)
  .max(MAX_VOUCHED)
  .refine((hashes) => new Set(hashes).size === hashes.length, 'a hash is listed more than once')

/** Links a root to its parent, and lists the hashes of the older entries and statements that remain valid. */
const rotationSchema = z.strictObject({ fleet: hashSchema, parent: hashSchema, entries: vouched, statements: vouched })
export type Rotation = z.infer<typeof rotationSchema>

const rootSchema = z.strictObject({
  signatures: signaturesSchema,
  signed: z
    .strictObject({
      _type: z.literal(MetadataKind.Root),
      spec_version: z
        .string()
        .regex(/^1\.\d{1,3}(\.\d{1,3})?$/, 'only version 1.x of the TUF specification is supported'),
      version: z.int().min(1).max(MAX_ROOT_VERSION),
      expires: expiresSchema,
      consistent_snapshot: z.boolean(),
      keys: z
        .record(hashSchema, publicKeySchema)
        .refine((keys) => Object.keys(keys).length <= 4 * MAX_SIGNATURES, 'too many keys')
        .refine(
          (keys) => Object.entries(keys).every(([id, key]) => keyIdOf(key) === id),
          'a key id must be the SHA-256 hash of its key'
        ),
      roles: rolesSchema,
      [ROTATION_FIELD]: rotationSchema.optional(),
      [OPEN_FIELD]: z.literal(true).optional()
    })
    .refine(
      (root) => Object.hasOwn(root.roles, 'admission') !== (root[OPEN_FIELD] === true),
      `it must have either an "admission" role (private fleet) or "${OPEN_FIELD}": true (open fleet)`
    )
    .refine(
      (root) => Object.values(root.roles).every((role) => role.keyids.every((id) => Object.hasOwn(root.keys, id))),
      'a role names a key that is not listed'
    )
    .refine(
      (root) => (root.version === 1) === (root[ROTATION_FIELD] === undefined),
      `every root but the first needs "${ROTATION_FIELD}", and the first must not have it`
    )
})

export type RoleName = 'root' | 'targets' | 'operator' | 'control' | 'admission'

/** A root that matches the schema. Its signatures are verified separately, by `openRoot` and `checkNext`. */
export interface ParsedRoot {
  readonly fleet: string
  readonly version: number
  /** The hash of the signed part in canonical form, which excludes the signatures. The hash of the first root identifies the fleet. */
  readonly hash: string
  readonly metadata: Metadata<Root>
  /**
   * The expiry time, in Unix milliseconds. Once the newest root has expired, new upgrades are refused, but running objects are
   * not affected.
   */
  readonly expires: number
  /** Whether peers and clients need a ticket. */
  readonly isPrivate: boolean
  /** The link to the parent root. The first root has none. */
  readonly rotation: Rotation | undefined
  readonly bytes: Uint8Array
  readonly unknown?: UnknownFields | undefined
}

export type Verifiable = Metadata<any>

/** Whether the bytes look like a root, even a damaged or incomplete one. `parseRoot` then reports what is wrong with it. */
export function isRoot(bytes: Uint8Array): boolean {
  return /"_type"\s*:\s*"root"/.test(new TextDecoder().decode(bytes)) && bytes[0] !== '['.charCodeAt(0)
}

/** Validates the structure and encoding of a root, but not its signatures. */
export function parseRoot(bytes: Uint8Array): ParsedRoot {
  const format = { kind: MetadataKind.Root, schema: rootSchema, maxBytes: MAX_ROOT_BYTES, what: 'root.json' } as const
  const { known, signed, metadata, unknown } = readMetadata(format, bytes)
  const signatures = known.signatures.toSorted(byKeyId)
  const hash = canonicalHash(signed)
  const rotation = known.signed[ROTATION_FIELD]
  return {
    fleet: rotation?.fleet ?? hash,
    version: known.signed.version,
    hash,
    metadata,
    expires: Date.parse(signed.expires),
    isPrivate: signed[OPEN_FIELD] !== true,
    rotation,
    bytes: encode({ signatures, signed }),
    ...(unknown && { unknown })
  }
}

export const hasRole = (root: ParsedRoot, role: RoleName, keyid: string): boolean =>
  root.metadata.signed.roles[role]?.keyIDs.includes(keyid) === true

/** @throws Refusal if a signature is invalid, or if its key does not have the role in any of these roots. */
export function checkSignatures(
  roots: readonly ParsedRoot[],
  role: RoleName,
  metadata: Verifiable,
  what: string
): void {
  for (const keyid of Object.keys(metadata.signatures)) {
    const short = `${keyid.slice(0, 16)}…`
    const root = roots.find((one) => hasRole(one, role, keyid))
    const key = root?.metadata.signed.keys[keyid]
    if (key === undefined) {
      const isKnown = roots.some(({ metadata: { signed } }) => Object.hasOwn(signed.keys, keyid))
      const newer = isKnown ? [] : [option('repair', 'if the fleet has newer roots', ...EXPORT_ROOTS)]
      const text = `key ${short} does not have the role "${role}" in ${formatRoots(roots)}`
      throw new PlacedRefusal(isKnown ? 'WrongSignature' : 'UnknownKey', what, text, {
        fix: [...advise('repair', 'sign with a key that has this role'), ...newer]
      })
    }
    try {
      key.verifySignature(metadata)
    } catch (cause) {
      const text = `the signature of key ${short} does not verify, since the content was changed after signing`
      throw new PlacedRefusal('WrongSignature', what, text, { fix: 'sign it again', cause })
    }
  }
}

const SIGN = upstart`sign FILE --key KEYFILE`
const EXPORT_ROOTS = [step('export them', upstart`root show --out roots.json`), step('pass that file with --root')]

const formatRoots = (roots: readonly ParsedRoot[]): string => `root ${roots.map((one) => one.version).join(' or ')}`

/** Counts the signatures made by keys of the role, and returns the count with the role's threshold. The signatures are not verified. */
export function countSignatures(
  root: ParsedRoot,
  role: RoleName,
  metadata: Verifiable
): { present: number; threshold: number } {
  const holders = root.metadata.signed.roles[role]
  const present = holders?.keyIDs.filter((keyid) => metadata.signatures[keyid] !== undefined).length ?? 0
  return { present, threshold: holders?.threshold ?? Number.POSITIVE_INFINITY }
}

/**
 * Checks that enough keys of the role have signed, and that no other key has signed. If the number of signatures equals the
 * threshold, meeting the threshold already proves that every signature is valid, so the signatures are not verified a second
 * time.
 */
export function checkThreshold(root: ParsedRoot, role: RoleName, metadata: Verifiable, what: string): void {
  const found = Object.keys(metadata.signatures).length
  const { threshold } = countSignatures(root, role, metadata)
  if (found === 0)
    throw new PlacedRefusal('Unsigned', what, `it has no signatures, but needs ${threshold}`, {
      fix: advise('repair', 'sign it', SIGN)
    })
  try {
    root.metadata.verifyDelegate(role, metadata)
  } catch (cause) {
    checkSignatures([root], role, metadata, what)
    throw underThreshold(root, role, metadata, what, cause)
  }
  if (found !== threshold) checkSignatures([root], role, metadata, what)
}

const importKey = memoize((key: Root['keys'][string]) => publicKeyFromRaw(Buffer.from(key.keyVal['public']!, 'hex')))

/** Whether `checkThreshold` would pass for a signed part that consists of exactly these bytes. */
export function acceptsSignatures(root: ParsedRoot, role: RoleName, entry: StoredEntry): boolean {
  const { keys } = root.metadata.signed
  const { signatures, message } = entry
  if (!acceptsSigners(root, role, entry)) return false
  return signatures.every(({ keyid, sig }) => verifyEd25519(importKey(keys[keyid]!), message, Buffer.from(sig, 'hex')))
}

/** Whether the keys that an entry names would satisfy a role. Their signatures are not verified. */
export function acceptsSigners(root: ParsedRoot, role: RoleName, { signatures }: StoredEntry): boolean {
  const threshold = root.metadata.signed.roles[role]?.threshold ?? Number.POSITIVE_INFINITY
  return signatures.length >= threshold && signatures.every(({ keyid }) => hasRole(root, role, keyid))
}

function underThreshold(root: ParsedRoot, role: RoleName, metadata: Verifiable, what: string, cause: unknown): Refusal {
  const { present, threshold } = countSignatures(root, role, metadata)
  const text = `it has ${present} of the ${threshold} signatures that the role "${role}" requires in root ${root.version}`
  return new PlacedRefusal('UnderThreshold', what, text, {
    fix: advise('repair', 'have the other key holders sign it', SIGN),
    cause
  })
}

/** Parses the first root of a fleet, and verifies that it meets its own signature threshold. */
export function openRoot(bytes: Uint8Array): ParsedRoot {
  const root = parseRoot(bytes)
  if (root.version !== 1) {
    const text = `this is root ${root.version}, but the chain of trust must begin with root 1`
    throw new PlacedRefusal('StaleParent', 'root.json', text, {
      fix: `provide the fleet's first root.json, or the file with all roots that "upstart root show --out" writes`
    })
  }
  checkThreshold(root, 'root', root.metadata, 'root.json')
  return root
}

/** @throws Refusal unless `next` directly follows `before`, and meets the signature thresholds of both roots. */
export function checkNext(before: ParsedRoot, next: ParsedRoot): void {
  const what = `root ${next.version}`
  if (next.rotation?.parent !== before.hash || next.version !== before.version + 1) {
    const text = `its parent is ${next.rotation?.parent.slice(0, 12)}, but the known root ${before.version} is ${before.hash.slice(0, 12)}`
    throw new PlacedRefusal('StaleParent', what, text, { fix: 'create it again from the root that this peer has' })
  }
  const { metadata } = next
  if (Object.keys(metadata.signatures).length === 0)
    throw new PlacedRefusal(
      'Unsigned',
      what,
      `it has no signature, and must be signed with both its own root keys and the root keys of root ${before.version}`,
      { fix: advise('repair', 'sign it', SIGN) }
    )
  checkSignatures([before, next], 'root', metadata, what)
  for (const root of [before, next]) {
    try {
      root.metadata.verifyDelegate('root', metadata)
    } catch (cause) {
      throw underThreshold(root, 'root', metadata, what, cause)
    }
  }
}

export interface Holders {
  keys: PublicKey[]
  threshold: number
}

export interface RootInit {
  /** The keys of each role, and how many of them must sign. Without `admission` the fleet is open. */
  roles: Record<'root' | 'targets' | 'operator', Holders> & { [role in RoleName]?: Holders }
  expiresMs: number
  /** The parent root, and the hashes that the new root vouches for. Leave it out for the first root of a new fleet. */
  after?: { root: ParsedRoot; entries: readonly string[]; statements: readonly string[] }
}

/** Creates a root and signs it with `signers`. More signatures can be added later to reach the threshold. */
export function signRoot(init: RootInit, signers: readonly Signer[]): Uint8Array {
  const { roles, after } = init
  // The next root would silently lack the field.
  checkRequired('the previous root', after?.root.unknown)
  const keys = Object.fromEntries(
    Object.values(roles).flatMap((role) => role.keys.map((key) => [keyIdOf(key), key] as const))
  )
  const listed = Object.entries(roles).map(([name, { keys: of, threshold }]) => [
    name,
    { keyids: of.map(keyIdOf), threshold }
  ])
  const listedRoles = Object.fromEntries(listed)
  const signed = {
    _type: MetadataKind.Root,
    spec_version: SPECIFICATION,
    version: (after?.root.version ?? 0) + 1,
    expires: formatTime(init.expiresMs),
    consistent_snapshot: true,
    keys,
    roles: { ...listedRoles, snapshot: listedRoles['root'], timestamp: listedRoles['root'] },
    ...(roles.admission === undefined ? { [OPEN_FIELD]: true } : {}),
    ...(after === undefined ? {} : { [ROTATION_FIELD]: buildRotation(after) })
  }
  return addRootSignatures(encode({ signatures: [], signed }), signers)
}

function buildRotation({ root, entries, statements }: NonNullable<RootInit['after']>): Rotation {
  for (const [what, hashes] of Object.entries({ entries, statements })) {
    if (hashes.length <= MAX_VOUCHED) continue
    const text = `a root can vouch for at most ${MAX_VOUCHED} ${what}, not ${hashes.length}`
    throw new Refusal('Oversize', text, {
      fix: 'create several consecutive roots, and change the keys only in the last root'
    })
  }
  return { fleet: root.fleet, parent: root.hash, entries: [...entries].sort(), statements: [...statements].sort() }
}

/** Adds signatures to a root, and keeps the existing ones. */
export function addRootSignatures(bytes: Uint8Array, signers: readonly Signer[]): Uint8Array {
  // Parsing the result again ensures that only a valid root is written.
  return parseRoot(signedWith(parseRoot(bytes), signers)).bytes
}

/** Returns the keys and threshold of each role, in the form that `signRoot` accepts. */
export function holdersByRole(root: ParsedRoot): RootInit['roles'] {
  const { roles, keys } = root.metadata.signed.toJSON() as unknown as {
    roles: Record<string, { keyids: string[]; threshold: number }>
    keys: Record<string, PublicKey>
  }
  const ours = Object.entries(roles).filter(([name]) => name !== 'snapshot' && name !== 'timestamp')
  return Object.fromEntries(
    ours.map(([name, { keyids, threshold }]) => [name, { keys: keyids.map((id) => keys[id]!), threshold }])
  ) as RootInit['roles']
}
