/** Implements `keygen` and `sign`. Both commands work offline. */

import { attempt, Refusal } from '../../../src/errors.ts'
import { formatCount } from '../../../src/format.ts'
import type { Signer } from '../../../src/trust/keys.ts'
import { addRootSignatures, isRoot, parseRoot, type RoleName } from '../../../src/trust/root.ts'
import {
  addSignature,
  COMMAND_PARSERS,
  type DocumentKind,
  documentKind,
  type Envelope,
  parseEntry,
  parseTicket
} from '../../../src/trust/signed-metadata.ts'
import { rolesOf, type Trust } from '../../../src/trust/trust.ts'
import { MAX_ENTRY_BYTES } from '../../../src/upgrade/manifest.ts'
import { readBounded } from '../../base/files/bounded-file.ts'
import { writeWhole } from '../../base/files/whole-file.ts'
import { ofFile } from '../../base/os/system-errors.ts'
import { openUpgradeFile, writeUpgradeFile } from '../../peer/bundles/upgrade-file.ts'
import { generateKeyFiles } from '../../peer/keys/operator-keys.ts'
import { readPassphrase } from '../../peer/keys/passphrase.ts'
import { COMMON, defineCommand } from '../command.ts'
import { type Answer, printMessage, withNotes } from '../command-output.ts'
import { isDocument, readSigners, readTrust, rootOption, type SigningOptions, withSigning } from '../options.ts'
import { signatureCounts, signaturesText } from './root.ts'

interface Signed {
  kind: DocumentKind
  hash: string
  present: number
  /** The number of signatures required, or null if no root was given. */
  threshold: number | null
  /** For an upgrade with servers, a summary of what the servers are allowed to do. */
  notes?: string[]
}

function countSignatures(trust: Trust | null, kind: DocumentKind, bytes: Uint8Array): Signed {
  const { envelope, roles } = openDocument(kind, bytes)
  const { fleet } = envelope.content
  if (trust !== null && fleet !== trust.fleet) {
    const text = `the ${kind} is for fleet ${fleet.slice(0, 16)}…, but --root belongs to fleet ${trust.fleet.slice(0, 16)}…`
    throw new Refusal('WrongFleet', text, { fix: 'specify the root.json of the right fleet' })
  }
  const found = trust?.signatures(findSigningRole(trust, roles, envelope) ?? roles[0]!, envelope)
  return { kind, hash: envelope.hash, present: envelope.keys.length, threshold: found?.threshold ?? null }
}

/** Returns the first role that includes every key that has signed the document. */
const findSigningRole = (trust: Trust, roles: readonly RoleName[], envelope: Envelope<{ fleet: string }>) =>
  roles.find((role) => !(attempt(() => trust.signatures(role, envelope)) instanceof Refusal))

/** Parses a document, and returns it with the roles that may sign it. */
function openDocument(
  kind: DocumentKind,
  bytes: Uint8Array
): { envelope: Envelope<{ fleet: string }>; roles: RoleName[] } {
  if (kind === 'entry') return { envelope: parseEntry(bytes), roles: ['targets'] }
  if (kind === 'ticket') return { envelope: parseTicket(bytes), roles: ['admission'] }
  const envelope = COMMAND_PARSERS[kind](bytes)
  return { envelope, roles: rolesOf(envelope.content) }
}

/**
 * Refuses a document that is already signed by a key without the required role, such as a key that was rotated out. No peer
 * would accept the document, whatever other signatures it has.
 */
function checkEarlier(trust: Trust | null, kind: DocumentKind, bytes: Uint8Array): void {
  const { envelope, roles } = openDocument(kind, bytes)
  if (trust === null || envelope.keys.length === 0 || envelope.content.fleet !== trust.fleet) return
  if (findSigningRole(trust, roles, envelope) !== undefined) return
  const again = kind === 'entry' ? 'pack the upgrade' : `create the ${kind}`
  const text = `the ${kind} is signed by a key that does not have the required role in root ${trust.root.version}`
  throw new Refusal('Lapsed', text, { fix: `${again} again, and sign the new file` })
}

export async function signUpgradeFile(path: string, signers: readonly Signer[], trust: Trust | null): Promise<Signed> {
  await using file = await openUpgradeFile(path)
  // The signature also covers the bundle, so the bundle in the file must match the entry.
  await file.verify()
  checkEarlier(trust, 'entry', file.envelope.bytes)
  const entry = signers.reduce(addSignature, file.envelope.bytes)
  const signed = countSignatures(trust, 'entry', entry)
  await writeUpgradeFile(path, entry, file.bundle(), file.bundleLength)
  const { describeServers } = await import('../rollout/server-summary.ts')
  const notes = describeServers(file.envelope.content)
  return notes.length === 0 ? signed : { ...signed, notes }
}

async function signRootFile(
  path: string,
  bytes: Uint8Array,
  signers: readonly Signer[],
  trust: Trust | null
): Promise<Answer> {
  const signed = ofFile(path, () => addRootSignatures(bytes, signers))
  const root = parseRoot(signed)
  const previous = trust?.roots[root.version - 2]
  const needs = ofFile(path, () => signatureCounts(root, previous))
  await writeWhole(path, signed)
  const { present, threshold } = needs.at(-1)!
  const isPreviousKnown = root.version === 1 || previous !== undefined
  const more = isPreviousKnown
    ? ''
    : '; to count the signatures that the previous root requires, pass that root with --root'
  const json = { path, kind: 'root', hash: root.hash, present, threshold, needs }
  return { json, text: `${path} signed: ${signaturesText(needs)}${more}` }
}

async function signDocument(path: string, signers: readonly Signer[], trust: Trust | null): Promise<Answer> {
  const bytes = await readBounded(path, MAX_ENTRY_BYTES, 'specify an upgrade file, a statement or a root.json')
  if (isRoot(bytes)) return await signRootFile(path, bytes, signers, trust)
  const kind = ofFile(path, () => documentKind(bytes))
  checkEarlier(trust, kind, bytes)
  const signed = signers.reduce(addSignature, bytes)
  const result = countSignatures(trust, kind, signed)
  await writeWhole(path, signed)
  return describeSigned(path, result)
}

interface SignOptions extends Omit<SigningOptions, 'sign'> {
  key?: string[]
  root?: string
}

async function sign(path: string, { key, root, ...external }: SignOptions): Promise<Answer> {
  const signers = await readSigners({ ...external, ...(key === undefined ? {} : { sign: key }) })
  if (signers.length === 0)
    throw new Refusal('Usage', 'no key to sign with: pass --key KEYFILE, or --sign-with COMMAND --as KEYFILE.pub')
  const trust = root === undefined ? null : await readTrust(root)
  if (await isDocument(path)) return await signDocument(path, signers, trust)
  return describeSigned(path, await signUpgradeFile(path, signers, trust))
}

function describeSigned(path: string, signed: Signed): Answer {
  const { present, threshold } = signed
  const text = threshold === null ? formatCount(present, 'signature') : `${present} of ${threshold} signatures`
  const unchecked = threshold === null ? '; add --root root.json to check that these keys may sign it' : ''
  return withNotes(
    { json: { path, ...signed }, text: `${path} signed: it has ${text}${unchecked}` },
    signed.notes ?? []
  )
}

export const keygenCommand = defineCommand<{ encrypt?: true }>({
  name: 'keygen',
  summary: 'generate a key pair',
  description: 'generate a key pair: the private key FILE (mode 0600) and the public key FILE.pub',
  examples: {
    'keygen alice --encrypt': 'write the private key alice, encrypted with a passphrase, and the public key alice.pub'
  },
  answer: { privatePath: '', publicPath: '', keyid: '', encrypted: '' },
  options: (command) =>
    command
      .argument('<file>')
      .option(
        '--encrypt',
        'encrypt the private key with a passphrase, which is read from UPSTART_PASSPHRASE_FILE, UPSTART_PASSPHRASE or the terminal'
      ),
  run: async ({ encrypt = false }, [file], { terminal }) => {
    const made = await generateKeyFiles(file!, encrypt ? await readPassphrase(file!, true) : undefined)
    const note = encrypt ? 'encrypted' : 'keep it secret'
    const { describeUnignored, excludeKeys } = await import('../../peer/keys/work-tree.ts')
    const unignored = excludeKeys([made.privatePath])[0] ?? (await describeUnignored(made.privatePath))
    if (unignored !== undefined) printMessage(terminal, `warning: ${unignored}`)
    return {
      json: { ...made, encrypted: encrypt },
      text: `${made.privatePath} (${note}) and ${made.publicPath}; key ${made.keyid}`
    }
  }
})

export const signCommand = defineCommand<SignOptions>({
  name: 'sign',
  summary: 'add signatures to a file',
  description: 'add signatures to an upgrade file, a statement, a ticket or a root.json',
  examples: {
    'sign v1.upgrade --key bob --root root.json':
      'sign, check the key against the root, and print how many signatures are missing'
  },
  answer: {
    path: '',
    kind: '`entry`, `statement`, `ticket` or `root`',
    hash: '',
    present: COMMON.signatures,
    threshold: '',
    'needs?': 'for a root: `present` and `threshold`, counted separately for the old and the new keys',
    'notes?': ''
  },
  options: (command) => withSigning(command, '--key').argument('<file>').addOption(rootOption()),
  run: (options, [file]) => sign(file!, options)
})
