/** Options that several commands share, and helpers for reading the files, keys and times that those options specify. */

import { spawnSync } from 'node:child_process'
import { open } from 'node:fs/promises'
import { type Command, InvalidArgumentError, Option } from 'commander'
import { hasCode } from '../../src/error-codes.ts'
import { Refusal } from '../../src/errors.ts'
import { DURATION_FORM, parseDuration, parseTime, TIME_FORM } from '../../src/schedule/duration.ts'
import { MAX_DELAY_MS } from '../../src/schedule/schedule.ts'
import { keyIdOf, type PublicKey, publicKeyFromRaw, type Signer, verifyEd25519 } from '../../src/trust/keys.ts'
import type { RootInit } from '../../src/trust/root.ts'
import { MAX_ROOTS_BYTES, openTrust, type Trust } from '../../src/trust/trust.ts'
import { readBounded } from '../base/files/bounded-file.ts'
import { ofFile, unreadable } from '../base/os/system-errors.ts'
import { readPublicKey, readSigner } from '../peer/keys/operator-keys.ts'

/** An argument parser that collects the values of a repeatable option. */
export const collect = (value: string, before: string[] | undefined): string[] => [...(before ?? []), value]

/** The headings of option groups in a command's help. `docs/reference/commands.md` describes the options of each group only once. */
const FLEET = 'Which fleet:'
const SIGNING = 'Signing:'

/**
 * Returns the name of the environment variable for an option. It falls back to the variable of `upstart-peer`, which may be the
 * only one set on a peer's host.
 */
function variable(name: 'ROOT' | 'DATA'): string {
  const own = `UPSTART_${name}`
  const ofPeer = `UPSTART_PEER_${name}`
  return process.env[own] === undefined && process.env[ofPeer] ? ofPeer : own
}

/** An optional `--root`, for commands that also work without a root. */
export const rootOption = (): Option => new Option('--root <file>', 'root.json of the fleet').env(variable('ROOT'))
export const requiredRootOption = (): Option => rootOption().makeOptionMandatory().helpGroup(FLEET)
export const peerOption = (): Option =>
  new Option(
    '--peer <address>',
    'connect to this peer: /ip4/…/tcp/…/p2p/12D3KooW… (repeat the option to add fallbacks)'
  )
    .env('UPSTART_PEER')
    .argParser(collect)
    .helpGroup(FLEET)

/** Selects the peer to ask by the name of its host. `FleetSelection` turns it into `--peer`. */
export class AskedHostOption extends Option {
  constructor(action: string) {
    super('--host <name>', `${action} the peer on this host of the context file`)
  }
}

export const dataOption = (): Option =>
  new Option('--data <dir>', 'data directory of the peer on this host').env(variable('DATA'))
export const outOption = (description: string): Option => new Option('-o, --out <file>', description)

/** Adds the options of commands that connect to a fleet. */
export const withFleet = (command: Command): Command => command.addOption(requiredRootOption()).addOption(peerOption())

export interface SigningOptions {
  sign?: string[] | undefined
  signWith?: string | undefined
  as?: string | undefined
}

/** Adds the options of commands that sign. */
export const withSigning = (command: Command, flag = '--sign'): Command =>
  command
    .addOption(
      new Option(`${flag} <keyfile>`, 'sign with this private key (repeatable)')
        .argParser(collect)
        .helpGroup(flag === '--sign' ? SIGNING : 'Options:')
    )
    .addOption(
      new Option(
        '--sign-with <command>',
        'sign with this command: it reads the bytes to sign from stdin and writes the signature to stdout'
      ).helpGroup(SIGNING)
    )
    .addOption(new Option('--as <keyfile>', 'public key that matches the signatures of --sign-with').helpGroup(SIGNING))

/** Loads the signers one at a time, because each encrypted key may prompt for its passphrase. */
export async function readSigners({ sign, signWith, as }: SigningOptions): Promise<Signer[]> {
  if ((signWith === undefined) !== (as === undefined))
    throw new Refusal('Usage', '--sign-with COMMAND and --as KEYFILE.pub must be used together')
  const signers: Signer[] = []
  for (const path of sign ?? []) signers.push(await readSigner(path))
  if (signWith !== undefined) signers.push(commandSigner(signWith, await readPublicKey(as!)))
  return signers
}

const SIGNATURE_BYTES = 64
/** The timeout of `--sign-with`, which leaves enough time to find a hardware token and touch it. */
const SIGNING_TIMEOUT_MS = 300_000

/** Returns a signer that runs an external command, so that the private key can stay on a token, a key server or another host. */
export function commandSigner(command: string, key: PublicKey): Signer {
  const publicKey = publicKeyFromRaw(Buffer.from(key.keyval.public, 'hex'))
  return {
    key,
    keyid: keyIdOf(key),
    sign(message) {
      const signature = parseSignature(runSigningCommand(command, message))
      if (signature !== undefined && verifyEd25519(publicKey, message, signature)) return signature
      if (signature === undefined)
        throw new Refusal('WrongSignature', '--sign-with: the output of the command is not an Ed25519 signature', {
          fix: 'it must be 64 bytes, either raw or encoded as hex or base64'
        })
      throw new Refusal('WrongSignature', '--sign-with: the signature does not match the key given by --as', {
        fix: 'specify the public key that the command signs with'
      })
    }
  }
}

function runSigningCommand(command: string, message: Uint8Array): Buffer {
  const { stdout, status, signal, error } = spawnSync(command, {
    shell: true,
    input: message,
    stdio: ['pipe', 'pipe', 'inherit'],
    timeout: SIGNING_TIMEOUT_MS,
    maxBuffer: 64 * 1024
  })
  // A command may exit without reading all of its input (EPIPE). Only its exit code and its signature decide whether it
  // succeeded.
  const failure = hasCode(error, 'EPIPE') ? undefined : error
  if (failure === undefined && status === 0) return stdout
  const how = failure?.message ?? (status === null ? `ended by ${signal}` : `exit code ${status}`)
  throw new Refusal('Unsigned', `--sign-with: the command failed (${how})`, { fix: 'run it by hand to see why' })
}

function parseSignature(output: Buffer): Uint8Array | undefined {
  if (output.length === SIGNATURE_BYTES) return new Uint8Array(output)
  const text = output.toString('latin1').trim()
  const bytes = /^[0-9a-f]{128}$/i.test(text)
    ? Buffer.from(text, 'hex')
    : /^[\w+/-]{86}={0,2}$/.test(text)
      ? Buffer.from(text, 'base64')
      : undefined
  return bytes?.length === SIGNATURE_BYTES ? new Uint8Array(bytes) : undefined
}

/**
 * Returns whether the file is a JSON document (a statement, ticket or root). JSON starts with a brace, whereas an upgrade file
 * starts with the name `entry.json`.
 */
export async function isDocument(path: string): Promise<boolean> {
  const failed = unreadable(path, 'specify an upgrade file, a statement or a root.json')
  await using handle = await open(path, 'r').catch(failed)
  const { bytesRead, buffer } = await handle.read(Buffer.alloc(64), 0, 64, 0).catch(failed)
  return buffer.toString('latin1', 0, bytesRead).trimStart().startsWith('{')
}

export async function readRoot(path: string): Promise<Uint8Array> {
  const bytes = await readBounded(path, MAX_ROOTS_BYTES, 'specify the root.json that "upstart root new" wrote')
  ofFile(path, () => openTrust(bytes))
  return bytes
}

export async function readTrust(path: string): Promise<Trust> {
  return openTrust(await readRoot(path))
}

/**
 * Parses a list of key files with an optional threshold. 'alice.pub,bob.pub' requires one signature, and
 * '2:alice.pub,bob.pub,carol.pub' requires two.
 */
export async function readHolders(option: string, text: string): Promise<RootInit['roles']['root']> {
  const [, threshold, files] = /^(?:(\d{1,2}):)?(.+)$/.exec(text) ?? []
  if (files === undefined)
    throw new Refusal('Usage', `${option} ${text}: write [THRESHOLD:]KEYFILE[,KEYFILE…], like 2:a.pub,b.pub,c.pub`)
  const keys: PublicKey[] = await Promise.all(files.split(',').map(readPublicKey))
  const needed = Number(threshold ?? 1)
  if (needed < 1 || needed > keys.length)
    throw new Refusal(
      'Usage',
      `${option} ${text}: the threshold is ${needed}, but ${keys.length} key${keys.length === 1 ? ' is' : 's are'} given`,
      { fix: `use a threshold from 1 to ${keys.length}` }
    )
  return { keys, threshold: needed }
}

/** Parses labels of the form `region=eu`. */
export function readLabels(texts: readonly string[]): Record<string, string> {
  const pairs = texts.map((text): [string, string] => {
    const at = text.indexOf('=')
    if (at < 1) throw new Refusal('Usage', `--label ${text}: write it as NAME=VALUE, like region=eu`)
    return [text.slice(0, at), text.slice(at + 1)]
  })
  return Object.fromEntries(pairs)
}

export function wholeNumber(text: string): number {
  if (!/^[1-9]\d{0,6}$/.test(text)) throw new InvalidArgumentError('use a whole number from 1 to 9999999.')
  return Number(text)
}

export function milliseconds(text: string): number {
  const ms = parseDuration(text) ?? 0
  if (ms < 1) throw new InvalidArgumentError(`write ${DURATION_FORM}.`)
  return ms
}

/** Parses a time, or a duration before now, to Unix milliseconds. */
export function pastTime(text: string): number {
  const agoMs = parseDuration(text)
  const time = agoMs === undefined ? parseTime(text) : Math.max(0, Date.now() - agoMs)
  if (time === undefined) throw new InvalidArgumentError(`write a duration like 12h, or ${TIME_FORM}.`)
  if (time > Date.now()) throw new InvalidArgumentError('that time is in the future.')
  return time
}

/** An option whose value is a duration, which the command receives in milliseconds. */
export const durationOption = (flags: string, description: string, usual: string): Option =>
  new Option(flags, description).argParser(milliseconds).default(milliseconds(usual), usual)

export const waitOption = (usual = '30m', description = 'maximum time to wait'): Option =>
  durationOption('--for <duration>', description, usual)

export const intervalOption = (description = 'polling interval'): Option =>
  durationOption('--interval <time>', description, '1s')

export const settleOption = (): Option =>
  new Option(
    '--settle <duration>',
    'how long an outcome must last if a command in transit or another crash could still change it (default: 15s)'
  )
    .argParser(milliseconds)
    .env('UPSTART_SETTLE')

/** Returns the refusal for two mutually exclusive options. */
export const conflict = (problem: string): Refusal => new Refusal('Usage', problem, { fix: 'pass only one of them' })

export const hasOption = (command: Command | undefined, long: string): boolean =>
  command?.options.some((option) => option.long === long) === true

/** How long a packed upgrade can be injected by default. */
export const UPGRADE_LIFETIME = '30d'

/** Converts a duration from now ('30d') or an absolute time ('2030-01-31') to milliseconds since the Unix epoch. */
export function expiry(text: string, now: number): number {
  const ms = parseDuration(text)
  const time = ms === undefined ? parseTime(text) : now + ms
  if (time === undefined || (ms !== undefined && ms > MAX_DELAY_MS))
    throw new Refusal('Usage', `--expires ${text}: write ${DURATION_FORM} (at most 366d), or ${TIME_FORM}`)
  return time
}
