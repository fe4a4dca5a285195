/**
 * Implements `root new`, `rotate`, `show` and `verify` (SPEC C19), which manage the keys that hold each role in a fleet.
 *
 * When a rotation replaces keys, the upgrades and statements that those keys signed lapse unless the new root vouches for them.
 * `rotate` vouches for all of them, except for those that the operator drops with `--lapse` or `--lapse-all`.
 */

import { existsSync } from 'node:fs'
import type { Command } from 'commander'
import { Refusal } from '../../../src/errors.ts'
import { advise, formatCommand, upstart } from '../../../src/remedy.ts'
import { keyIdOf } from '../../../src/trust/keys.ts'
import {
  checkSignatures,
  countSignatures,
  type Holders,
  holdersByRole,
  MAX_VOUCHED,
  openRoot,
  type ParsedRoot,
  parseRoot,
  type RoleName,
  type RootInit,
  signRoot
} from '../../../src/trust/root.ts'
import {
  covers,
  isLeftOut,
  isMark,
  LAPSE_ALL,
  lapseMarkOf,
  replacedHolders,
  vouchedIn
} from '../../../src/trust/rotation.ts'
import { encodeRoots, MAX_ROOTS_BYTES, openTrust, type Trust } from '../../../src/trust/trust.ts'
import { readBounded } from '../../base/files/bounded-file.ts'
import { writeWhole } from '../../base/files/whole-file.ts'
import { ofFile } from '../../base/os/system-errors.ts'
import { type KeyNames, keyNamesFor } from '../../peer/keys/key-names.ts'
import type { SignedItem } from '../../peer/network/operator-protocol.ts'
import { defineCommand } from '../command.ts'
import type { Answer } from '../command-output.ts'
import { type Connect, type ConnectionOptions, withConnection } from '../connection.ts'
import {
  collect,
  conflict,
  expiry,
  outOption,
  peerOption,
  readHolders,
  readSigners,
  readTrust,
  rootOption,
  type SigningOptions,
  withFleet,
  withSigning
} from '../options.ts'

/** The option that sets the keys of each role, and what the role may do. */
const ROLES = [
  ['release', 'targets', 'release upgrades'],
  ['operator', 'operator', 'sign every kind of statement'],
  ['control', 'control', 'sign only pause, resume, hold, unhold, approve, accept and finish'],
  ['admission', 'admission', 'admit peers and operators']
] as const
const OPTIONAL_ROLES: ReadonlySet<RoleName> = new Set(['control'])

type RoleOptions = Partial<Record<(typeof ROLES)[number][0], string>> & { open?: true }

interface NewOptions extends RoleOptions, SigningOptions {
  root: string
  expires?: string
  out: string
}

const ROOT_LIFETIME = '365d'

export async function newRoot(options: NewOptions): Promise<Answer> {
  const root = await readHolders('--root', options.root)
  const roles = withoutEmpty({ root, targets: root, operator: root, admission: root, ...(await readRoles(options)) })
  const signers = await readSigners(options)
  const bytes = signRoot({ roles, expiresMs: expiry(options.expires ?? ROOT_LIFETIME, Date.now()) }, signers)
  signatureCounts(parseRoot(bytes))
  const signed = signers.length >= root.threshold
  // `openRoot` also validates the root before it is written.
  const fleet = signed ? openRoot(bytes).fleet : null
  // An existing root is never overwritten, because the peers of its fleet would not start with a different root.
  if (existsSync(options.out))
    throw new Refusal('Usage', `${options.out} exists, and may be the root of a fleet`, {
      fix: 'choose another name with --out'
    })
  await writeWhole(options.out, bytes)
  const state = signed
    ? `fleet ${fleet}`
    : `it has ${signers.length} of ${root.threshold} signatures; add the others with "${formatCommand(upstart`sign ${options.out} --key KEYFILE`)}"`
  return {
    json: { path: options.out, fleet, signatures: signers.length, threshold: root.threshold },
    text: `${options.out} written; ${state}`
  }
}

/** Reads the keys of the roles given in the options. A role that is being removed maps to undefined. */
async function readRoles(options: RoleOptions): Promise<Partial<RootInit['roles']>> {
  const changes: Partial<Record<RoleName, Holders | undefined>> = {}
  for (const [option, role] of ROLES) {
    const text = options[option]
    if (text === undefined) continue
    if (text !== 'none') changes[role] = await readHolders(`--${option}`, text)
    else if (OPTIONAL_ROLES.has(role)) changes[role] = undefined
    else
      throw new Refusal('Usage', `--${option} none: every fleet needs this role`, { fix: 'specify a public key file' })
  }
  if (options.open === true && options.admission !== undefined)
    throw conflict('--open and --admission cannot be used together: an open fleet admits every peer')
  if (options.open === true) changes.admission = undefined
  return changes as Partial<RootInit['roles']>
}

interface RotateOptions extends RoleOptions, SigningOptions, ConnectionOptions {
  holders?: string
  expires: string
  lapse?: string[]
  lapseAll?: boolean
  vouch?: boolean
  out?: string
}

async function rotate(connect: Connect, options: RotateOptions): Promise<Answer> {
  const { trust, signed } = await readTrustAndSigned(connect, options)
  const before = trust.root
  const changes = await readRoles(options)
  if (options.holders !== undefined) changes.root = await readHolders('--holders', options.holders)
  const roles = withoutEmpty({ ...holdersByRole(before), ...changes })
  if (options.vouch === true && signed === undefined)
    throw new Refusal('Usage', '--vouch needs the list of signed documents: pass --peer ADDRESS')
  if (signed === undefined && options.lapseAll !== true && Object.keys(changes).some((role) => role !== 'root'))
    throw new Refusal(
      'Usage',
      'documents signed by the old keys will lapse unless the new root vouches for them: pass --peer ADDRESS to get the list, or --lapse-all to let everything lapse'
    )
  const { lapsing, marks } = selectLapsing(signed ?? [], roles, trust, options)
  const { entries, statements, left } = limitVouched(lapsing, options.vouch === true, MAX_VOUCHED - marks.length)
  const signers = await readSigners(options)
  const bytes = signRoot(
    {
      roles,
      expiresMs: expiry(options.expires, Date.now()),
      after: { root: before, entries, statements: [...statements, ...marks] }
    },
    signers
  )
  const next = parseRoot(bytes)
  const needs = signatureCounts(next, before)
  const complete = needs.every((one) => one.present >= one.threshold)
  // This validates the root in the same way as a peer, so that an invalid root is never written.
  if (complete) trust.withRoot(bytes)
  const out = options.out ?? `${next.version}.root.json`
  await writeWhole(out, bytes)
  const revoke = trust.isPrivate && next.isPrivate ? newlyReplaced(trust.roots, next) : []
  const more = left === 0 ? '' : `, and leaves ${left} to the next root`
  const then = complete
    ? `send it to a peer with "${formatCommand(upstart`inject ${out}`)}"`
    : `add the missing signatures with "${formatCommand(upstart`sign ${out} --key KEYFILE`)}"`
  return {
    json: {
      path: out,
      version: next.version,
      hash: next.hash,
      parent: before.hash,
      signatures: needs,
      complete,
      entries,
      statements,
      left,
      revoke
    },
    text: [
      `${out} written: root ${next.version} vouches for ${entries.length} entries and ${statements.length} statements${more}; signatures: ${signaturesText(needs)}; ${then}`,
      ...revoke.map(
        (id) =>
          `if the replaced key has a ticket, the ticket stays valid; after injecting the root, revoke it with: ${formatCommand(upstart`revoke ${id}`)}`
      )
    ].join('\n')
  }
}

/** Returns the key holders that lose their last role with the new root. */
function newlyReplaced(roots: readonly ParsedRoot[], next: ParsedRoot): string[] {
  const known = new Set(replacedHolders(roots))
  return replacedHolders([...roots, next]).filter((id) => !known.has(id))
}

const withoutEmpty = (roles: Record<string, Holders | undefined>): RootInit['roles'] =>
  Object.fromEntries(Object.entries(roles).filter(([, holders]) => holders !== undefined)) as RootInit['roles']

/**
 * Fetches the current trust configuration and the signed entries and statements from a peer. Without a peer, it returns only
 * the trust configuration in the root file.
 */
async function readTrustAndSigned(
  connect: Connect,
  options: ConnectionOptions
): Promise<{ trust: Trust; signed?: SignedItem[] }> {
  if (options.peer === undefined) return { trust: await readTrust(options.root) }
  return await withConnection(connect, options, async (connection) => ({
    trust: await connection.trust(),
    signed: await connection.signed()
  }))
}

/**
 * Selects the entries and statements that the new root has to vouch for (SPEC T14). An item is selected if no root vouches for
 * it yet and it would become invalid under the new roles. With `--vouch`, items that would stay valid are selected too.
 *
 * `marks` records the items that the operator deliberately allows to become invalid. Later roots omit the marked items as well,
 * unless `--vouch` is given.
 */
function selectLapsing(
  items: readonly SignedItem[],
  roles: RootInit['roles'],
  trust: Trust,
  { lapse: but = [], lapseAll, vouch }: RotateOptions
): { lapsing: SignedItem[]; marks: string[] } {
  for (const hash of but)
    if (!items.some((item) => item.hash.startsWith(hash)))
      throw new Refusal('Usage', `--lapse ${hash}: the peer has no entry or statement with this hash`, {
        fix: advise('inspect', 'look up the hashes', upstart`history`)
      })
  if (lapseAll === true) return { lapsing: [], marks: [LAPSE_ALL] }
  const vouched = new Set(trust.roots.flatMap(vouchedIn))
  const isNamed = (item: SignedItem): boolean => but.some((hash) => item.hash.startsWith(hash))
  const lasting = items.find((item) => isNamed(item) && (vouched.has(item.hash) || covers(roles, item)))
  if (lasting !== undefined)
    throw new Refusal(
      'Usage',
      `--lapse ${lasting.hash.slice(0, 16)}: ${vouched.has(lasting.hash) ? 'an earlier root vouches for it, so it does not lapse; omit the option' : `its signers keep their role in the new root, so it does not lapse; specify other keys (--${lasting.what === 'upgrade' ? 'release' : 'operator'})`}`
    )
  const lapsing = items.filter(
    (item) =>
      !vouched.has(item.hash) &&
      !isNamed(item) &&
      (vouch === true || (!covers(roles, item) && !isLeftOut(trust.roots, item)))
  )
  return { lapsing, marks: items.filter(isNamed).map(({ hash }) => lapseMarkOf(hash)) }
}

/**
 * Limits the items to the capacity of one root, which is `MAX_VOUCHED` entries and `MAX_VOUCHED` statements. A fleet with more
 * items needs several roots, and only the last root may change keys.
 */
function limitVouched(
  items: readonly SignedItem[],
  isPartial: boolean,
  room: number
): { entries: string[]; statements: string[]; left: number } {
  const entries = items.filter((one) => one.what === 'upgrade').map((one) => one.hash)
  const statements = items.filter((one) => one.what !== 'upgrade').map((one) => one.hash)
  const most = Math.max(entries.length, statements.length)
  if (most > room && !isPartial) {
    const roots = Math.max(1, Math.ceil(most / MAX_VOUCHED) - 1)
    throw new Refusal(
      'Oversize',
      `${items.length} entries and statements would lapse, but one root vouches for at most ${MAX_VOUCHED} of each`,
      {
        fix: advise(
          'repair',
          `first create ${roots === 1 ? 'one root' : `${roots} roots`} without new keys`,
          upstart`root rotate --vouch --sign KEYFILE`
        )
      }
    )
  }
  const vouched = { entries: entries.slice(0, MAX_VOUCHED), statements: statements.slice(0, room) }
  return { ...vouched, left: items.length - vouched.entries.length - vouched.statements.length }
}

export interface SignatureCount {
  /** The version of the root whose keys are counted. */
  root: number
  present: number
  threshold: number
}

/**
 * Counts the signatures that a root has and needs, both under the previous root's keys and under its own keys. A signature from
 * a key without the root role is refused, because it would make the file invalid regardless of later signatures. For every root
 * except the first, checking the role requires `before`.
 */
export function signatureCounts(root: ParsedRoot, before?: ParsedRoot): SignatureCount[] {
  const judges = before === undefined ? [root] : [before, root]
  if (root.version === 1 || before !== undefined) checkSignatures(judges, 'root', root.metadata, `root ${root.version}`)
  return judges.map((judge) => ({ root: judge.version, ...countSignatures(judge, 'root', root.metadata) }))
}

export const signaturesText = (counts: readonly SignatureCount[]): string =>
  counts.map(({ root, present, threshold }) => `${present} of ${threshold} that root ${root} needs`).join(', ')

interface ShowOptions extends ConnectionOptions {
  out?: string
}

async function show(connect: Connect, options: ShowOptions): Promise<Answer> {
  const trust =
    options.peer === undefined
      ? await readTrust(options.root)
      : await withConnection(connect, options, (connection) => connection.trust())
  if (options.out !== undefined) await writeWhole(options.out, encodeRoots(trust))
  const written =
    options.out === undefined
      ? []
      : [`${trust.roots.length === 1 ? 'it is' : `all ${trust.roots.length} roots are`} written to ${options.out}`]
  return {
    json: {
      fleet: trust.fleet,
      roots: trust.roots.map(rootJson),
      ...(options.out === undefined ? {} : { path: options.out })
    },
    text: [
      `fleet ${trust.fleet}`,
      ...trust.roots.map(rootText),
      ...holderLines(trust.root, await keyNamesFor(options)),
      ...written
    ].join('\n')
  }
}

function rootJson(root: ParsedRoot): Record<string, unknown> {
  const roles = Object.entries(holdersByRole(root)).map(([role, holders]) => [
    role,
    { keys: holderIds(holders), threshold: holders!.threshold }
  ])
  return {
    version: root.version,
    hash: root.hash,
    expires: new Date(root.expires).toISOString(),
    keys: Object.keys(root.metadata.signatures),
    roles: Object.fromEntries(roles),
    entries: root.rotation?.entries ?? [],
    statements: (root.rotation?.statements ?? []).filter((hash) => !isMark(hash))
  }
}

function rootText(root: ParsedRoot): string {
  const { version, hash, expires } = root
  const vouched = vouchedIn(root).length
  const ends = `${expires <= Date.now() ? 'expired' : 'expires'} ${new Date(expires).toISOString().slice(0, 10)}`
  return `root ${version}  ${hash.slice(0, 16)}  ${ends}${vouched === 0 ? '' : `  vouches for ${vouched}`}`
}

function holderLines(root: ParsedRoot, names: KeyNames): string[] {
  return Object.entries(holdersByRole(root)).map(([role, holders]) => {
    const ids = holderIds(holders).map((id) => `${id.slice(0, 16)}${names.has(id) ? ` (${names.get(id)})` : ''}`)
    return `  ${(role === 'targets' ? 'release' : role).padEnd(9)} ${holders!.threshold} of ${ids.length}: ${ids.join(', ')}`
  })
}

async function verify(connect: Connect, path: string, options: Partial<ConnectionOptions>): Promise<Answer> {
  const bytes = await readBounded(
    path,
    MAX_ROOTS_BYTES,
    'specify a file that contains one root or all roots of a fleet'
  )
  const trust = await openVerified(connect, path, bytes, options)
  const { version, hash, expires } = trust.root
  const late =
    expires <= Date.now()
      ? `; it has expired: create the next root with "${formatCommand(upstart`root rotate --sign KEYFILE`)}"`
      : ''
  return {
    json: { path, fleet: trust.fleet, version, hash, expires: new Date(expires).toISOString() },
    text: `${path}: root ${version} of fleet ${trust.fleet} is signed correctly${late}`
  }
}

async function openVerified(
  connect: Connect,
  path: string,
  bytes: Uint8Array,
  { root, peer }: Partial<ConnectionOptions>
): Promise<Trust> {
  const isNext = bytes[0] !== '['.charCodeAt(0) && ofFile(path, () => parseRoot(bytes)).version > 1
  if (!isNext) return ofFile(path, () => openTrust(bytes))
  if (root === undefined)
    throw new Refusal(
      'Usage',
      `${path} is not the first root; specify the earlier roots with --root FILE (or set UPSTART_ROOT)`
    )
  const { trust } = await readTrustAndSigned(connect, { root, peer })
  return ofFile(path, () => trust.withRoot(bytes))
}

const holderIds = (holders: Holders | undefined): string[] => holders?.keys.map(keyIdOf) ?? []

/** Adds the options that set the keys of each role. */
const withRoles = (command: Command, defaultOf: (role: RoleName) => string): Command =>
  ROLES.reduce(
    (described, [option, role, may]): Command =>
      described.option(`--${option} <keys>`, `keys that may ${may} (default: ${defaultOf(role)})`),
    command.option(
      '--open',
      'admit every peer, and let all clients that reach a peer read the status and call services'
    )
  ).option('--expires <time>', 'when the root expires, as a duration or a time', ROOT_LIFETIME)

export const rootNewCommand = defineCommand<NewOptions>({
  name: 'root new',
  summary: 'write the first root.json of a fleet',
  description:
    'write the first root.json of a fleet; write <keys> as [THRESHOLD:]KEYFILE[,KEYFILE…], like 2:a.pub,b.pub,c.pub',
  examples: {
    'root new --root root.pub --release 2:alice.pub,bob.pub --operator operator.pub --sign root':
      'create a root that requires two signatures on each upgrade'
  },
  answer: { path: '', fleet: '', signatures: '', threshold: '' },
  options: (command) =>
    withSigning(withRoles(command, (role) => (OPTIONAL_ROLES.has(role) ? 'none' : 'the keys of --root')))
      .requiredOption('--root <keys>', 'keys that may change the root')
      .addOption(outOption('file to write').default('root.json')),
  run: newRoot
})

export const rootRotateCommand = defineCommand<RotateOptions>({
  name: 'root rotate',
  summary: 'change keys, thresholds or expiry',
  description:
    'write the next root.json, with new keys, thresholds or expiry; with --peer, documents signed by the old keys stay valid',
  examples: { 'root rotate --release 2:alice.pub,carol.pub --sign root': "replace bob's key with carol's" },
  answer: {
    path: '',
    version: '',
    hash: '',
    parent: 'hash of the old root',
    signatures: '`present` and `threshold`, counted separately for the old and the new keys',
    complete: 'whether it can be injected',
    entries: 'hashes of old upgrades that stay valid',
    statements: 'hashes of old statements that stay valid',
    left: 'number of upgrades and statements that become invalid unless another root confirms them',
    revoke: 'ids of holders whose keys were replaced; revoke their tickets with `upstart revoke`'
  },
  like: 'root new',
  changesFleet: true,
  options: (command) =>
    withSigning(
      withRoles(withFleet(command), (role) =>
        OPTIONAL_ROLES.has(role) ? 'as before; "none" removes the role' : 'as before'
      )
    )
      .option('--holders <keys>', 'keys that may change the root (default: as before)')
      .option(
        '--lapse <hash>',
        'let this upgrade or statement lapse, so that peers no longer accept its signatures from the old keys (repeatable)',
        collect
      )
      .option('--lapse-all', 'let all documents signed by the old keys lapse')
      .option(
        '--vouch',
        `vouch for all documents signed so far, before you change keys; one root can list up to ${MAX_VOUCHED} upgrades and ${MAX_VOUCHED} statements, so a fleet with more needs several roots`
      )
      .addOption(outOption('file to write (default: VERSION.root.json)')),
  run: (options, _, { connect }) => rotate(connect, options)
})

export const rootShowCommand = defineCommand<ShowOptions>({
  name: 'root show',
  summary: 'show what each key is allowed to do',
  description: "show a fleet's roots, as read from --root or from the peer given by --peer",
  examples: { 'root show': 'show the root file that UPSTART_ROOT points to' },
  answer: {
    fleet: '',
    roots:
      'for each root: `version`, `hash`, `expires`, the `keys` that signed it, `roles`, and the old `entries` and `statements` that it keeps valid',
    'path?': ''
  },
  options: (command) => withFleet(command).addOption(outOption('write all roots to one file, which --root accepts')),
  run: (options, _, { connect }) => show(connect, options)
})

export const rootVerifyCommand = defineCommand<Partial<ConnectionOptions>>({
  name: 'root verify',
  summary: 'check the signatures of a root',
  description: 'check the signatures of a root, of the next root, or of all roots in one file',
  examples: { 'root verify 2.root.json --root root.json': 'verify a new root before you inject it' },
  answer: { path: '', fleet: '', version: '', hash: '', expires: '' },
  options: (command) => command.argument('<file>').addOption(rootOption()).addOption(peerOption()),
  run: (options, [file], { connect }) => verify(connect, file!, options)
})
