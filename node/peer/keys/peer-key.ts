/** The identity of a peer (SPEC N1): an Ed25519 key in its data directory, readable by its owner only. */

import { createHash, randomBytes } from 'node:crypto'
import { closeSync, constants, existsSync, openSync, readSync, statSync } from 'node:fs'
import { chmod, stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { hasCode, onCode } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import { peerIdOf, privateKeyFromSeed } from '../../../src/trust/keys.ts'
import { writeAtomically } from '../../base/files/whole-file.ts'

const SEED_BYTES = 32
const MAX_FILE_BYTES = 4096
/** A peer on somebody else's libp2p node has this file instead of `peer.key`. */
const TOKEN_FILE = 'local.token'

export interface PeerKey {
  /** The peer's id in base58: `12D3Koo…`. */
  readonly peer: string
  /** The 32-byte secret, which `authority()` uses to sign records. */
  readonly seed: Uint8Array
}

/** Creates a peer key from a seed, which is random by default. */
export async function createPeerKey(seed: Uint8Array = randomBytes(SEED_BYTES)): Promise<PeerKey> {
  return { peer: peerIdOf(privateKeyFromSeed(seed)), seed }
}

/**
 * Reads the key in `path`, or creates it with mode 0600. A new key is synced to disk before it is used.
 * @param known The peer that owns the directory, if any. A missing or different key is then an error, because a new key would
 * create a different peer that is in no roster.
 * @throws Refusal
 */
export async function loadPeerKey(path: string, known?: string): Promise<PeerKey> {
  const existing = await readSeed(path)
  if (existing === undefined && known !== undefined) throw lost(path, 'is missing', known)
  if (existing !== undefined) {
    // If other users can read the key, the peer corrects the permissions instead of refusing to start.
    if (((await stat(path)).mode & 0o777) !== 0o600) await chmod(path, 0o600)
    const key = await createPeerKey(existing)
    if (known !== undefined && key.peer !== known) throw lost(path, `is the key of another peer, ${key.peer}`, known)
    return key
  }
  const seed = randomBytes(SEED_BYTES)
  // The write is durable, because an operator may admit this peer before anything else is written to the directory.
  writeAtomically(path, `${seed.toString('hex')}\n`, { mode: 0o600, keepsExisting: true })
  // If two processes created a key at the same time, both use the key whose file was hard-linked into place first.
  return createPeerKey((await readSeed(path)) ?? seed)
}

/**
 * Accepts the key of the libp2p node on which a peer runs. The data directory gets only the token for local programs.
 * @param known The peer that owns the directory, if any.
 * @throws Refusal
 */
export function useBorrowedKey(data: string, key: PeerKey, known: string | undefined): PeerKey {
  if (known !== undefined && known !== key.peer)
    throw new Refusal('Usage', `${data} belongs to peer ${known}, but this libp2p node is ${key.peer}`, {
      fix: 'pass the same privateKey to createLibp2p at every start, because libp2p otherwise generates a new key. If the earlier key is lost, follow "Replace a lost key" in docs/tasks/backups.md'
    })
  writeAtomically(join(data, TOKEN_FILE), `${key.peer} ${localToken(key.seed)}\n`, { mode: 0o600 })
  return key
}

/** Returns the peer of a data directory, and the token with which local programs prove that they can read it. @throws Refusal */
export async function readLocalToken(data: string): Promise<{ peer: string; token: string }> {
  const path = join(data, TOKEN_FILE)
  const text = await readKeyFile(path).catch(onCode(undefined, 'ENOENT'))
  if (text === undefined) {
    const { peer, seed } = await readPeerKey(join(data, 'peer.key'))
    return { peer, token: localToken(seed) }
  }
  const [, peer, token] = /^(\w+) ([0-9a-f]{64})$/.exec(text.trim()) ?? []
  if (peer !== undefined && token !== undefined) return { peer, token }
  throw new Refusal('DamagedStore', `${path} is damaged`, { fix: 'restart the peer, which writes the file again' })
}

/** Reads an existing key. @throws Refusal if the file is missing. */
export async function readPeerKey(path: string): Promise<PeerKey> {
  const seed = await readSeed(path)
  if (seed === undefined)
    throw new Refusal('Usage', `${path} is missing`, {
      fix: 'specify the data directory of a running peer with --data'
    })
  return createPeerKey(seed)
}

/** Derives the token with which a local program proves that it can read the peer's key. */
export function localToken(seed: Uint8Array): string {
  return createHash('sha256').update('upstart-peer: programs of this host\n').update(seed).digest('hex')
}

/**
 * Derives the key with which a local program reads the status of its peer without a ticket. Unlike a token, a key is
 * never sent, so a command that goes on to contact other peers reveals nothing to them. Only the local peer accepts the key,
 * and only for the control protocol.
 */
export function localSeed(seed: Uint8Array): Uint8Array {
  return createHash('sha256').update('upstart-peer: the identity of this host\n').update(seed).digest()
}

const RESTORE = 'restore the key from a backup. Otherwise follow "Replace a lost key" in docs/tasks/backups.md'

const START_NODE = "that peer runs on another program's libp2p node, which has the key, so start that program instead"

function lost(path: string, what: string, known: string): Refusal {
  return new Refusal('DamagedStore', `${path} ${what}, but its directory has been used by peer ${known}`, {
    fix: existsSync(join(dirname(path), TOKEN_FILE)) ? START_NODE : RESTORE
  })
}

/** Root reads the key too, also from a timer. A symlink must not lead it to a file that the owner of the directory may not open. */
async function openKey(path: string): Promise<number> {
  const flags = constants.O_RDONLY | constants.O_NONBLOCK
  try {
    return openSync(path, flags | constants.O_NOFOLLOW)
  } catch (error) {
    if (!hasCode(error, 'ELOOP')) throw error
    const { withRightsOf } = await import('../../base/files/owner-rights.ts')
    return withRightsOf(statSync(dirname(path)), () => openSync(path, flags))
  }
}

async function readKeyFile(path: string): Promise<string> {
  const descriptor = await openKey(path)
  try {
    const bytes = Buffer.alloc(MAX_FILE_BYTES)
    return bytes.toString('utf8', 0, readSync(descriptor, bytes))
  } finally {
    closeSync(descriptor)
  }
}

async function readSeed(path: string): Promise<Uint8Array | undefined> {
  const text = await readKeyFile(path).catch(onCode(undefined, 'ENOENT'))
  if (text === undefined) return undefined
  const hex = text.trim()
  if (!/^[0-9a-f]{64}$/.test(hex)) {
    throw new Refusal('DamagedStore', `${path} is not a peer key: expected 64 hex digits`, { fix: RESTORE })
  }
  return Uint8Array.from(Buffer.from(hex, 'hex'))
}
