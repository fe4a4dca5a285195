/**
 * The shared implementation of commands that produce a statement, which is a signed operator command. The statement
 * is signed with the keys of `--sign`. It is then sent to a peer (`--peer`), or written to a file (`--out`) so that others can
 * add signatures. Acceptances and directives are documents of other types, which are made in the same way.
 */

import { randomInt } from 'node:crypto'
import { type Command, Option } from 'commander'
import { explain } from '../../../src/canonical-json.ts'
import { attempt, Refusal } from '../../../src/errors.ts'
import { formatCount } from '../../../src/format.ts'
import { shortHash } from '../../../src/names.ts'
import { advise, formatRemedy, option, type Remedy, step, upstart } from '../../../src/remedy.ts'
import { formatDuration } from '../../../src/schedule/duration.ts'
import { describeDirective, describeStatement, NO_END } from '../../../src/statements/describe.ts'
import { directiveBodySchema, statementBodySchema } from '../../../src/statements/statement.ts'
import {
  COMMAND_PARSERS,
  type CommandBody,
  type CommandKind,
  signAcceptance,
  signDirective,
  signStatement
} from '../../../src/trust/signed-metadata.ts'
import { openTrust, type Trust } from '../../../src/trust/trust.ts'
import { acceptanceBodySchema } from '../../../src/upgrade/peer-rehearsal.ts'
import { writeWhole } from '../../base/files/whole-file.ts'
import { type KeyNames, keyNamesFor } from '../../peer/keys/key-names.ts'
import type { Status } from '../../peer/status/report/status.ts'
import { type CommandDefinition, defineCommand } from '../command.ts'
import { type Answer, withNotes } from '../command-output.ts'
import {
  type Connect,
  type Connection,
  type ConnectionOptions,
  checkDocument,
  connected,
  INJECTORS
} from '../connection.ts'
import { expiry, outOption, readRoot, readSigners, type SigningOptions, withFleet, withSigning } from '../options.ts'
import type { Content } from './command-effect.ts'

export interface StatementOptions extends ConnectionOptions, SigningOptions {
  out?: string
  note: string
  expires: string
}

export type { Content }

/** Fetches the status of the peer given with `--peer`. @throws Refusal if no peer was given. */
export type AskStatus = () => Promise<Status & { keyNames?: KeyNames }>

/** The context that a command can use while it builds its statement. */
export interface Making extends Pick<Remarks, 'note' | 'follows' | 'describe'> {
  /** The IDs of the signing keys, sorted like `PauseStatus.keys`. */
  readonly keys: readonly string[]
  /** The current time, in milliseconds since the Unix epoch. */
  readonly now: number
}

/** The result to print instead of making a statement that would change nothing. */
export interface Settled {
  settled: Answer
}

type ContentOf<Options> = (
  options: Options,
  args: string[],
  status: AskStatus,
  making: Making
) => Promise<Content | Settled>

/** Returns the action of a command that makes exactly one statement. */
export const sendStatement =
  <Options extends StatementOptions>(content: ContentOf<Options>): CommandDefinition<Options>['run'] =>
  (options, args, { connect }) =>
    makeStatement(connect, options, (status, making) => content(options, args, status, making))

/** The output fields of every command that signs a statement. */
export const STATEMENT_ANSWER: CommandDefinition['answer'] = {
  what: 'kind of the statement',
  'hash?': '',
  statement: 'the signed statement',
  'injected?': 'true if a peer accepted it; false if it was not sent because it would have no effect',
  'already?':
    'true if the command had already taken effect, so nothing was sent; for a pause, `hash` identifies the active pause',
  'answer?': '',
  'path?': '',
  'signatures?': '',
  'notes?': '',
  'obstacles?': '',
  'remedy?': ''
}

export const STATEMENT_DEFAULTS = { note: '', expires: '366d' }
const STATEMENT = 'Statement:'

interface StatementDefinition<Options> extends Omit<CommandDefinition<Options>, 'answer'> {
  /** The output fields in addition to `STATEMENT_ANSWER`. */
  answer?: CommandDefinition['answer']
  /** Whether it is a pause or a hold. Other statements stay in effect even after their expiry time (SPEC T7). @default false */
  isPause?: boolean
}

const expiresOption = (isPause = false): Option =>
  !isPause
    ? new Option(
        '--expires <time>',
        'expiry time recorded in the signed metadata; the statement remains in effect even after this time'
      )
        .default(STATEMENT_DEFAULTS.expires)
        .helpGroup(STATEMENT)
    : new Option(
        '--expires <time>',
        'when the pause ends: a duration like 2h, or a time like 2030-01-31T12:00:00Z'
      ).default(NO_END, 'never')

/** Declares a command that signs a statement, with the options and output fields that all such commands have. */
export function defineStatement<Options extends StatementOptions>(definition: StatementDefinition<Options>) {
  const withShared = (command: Command): Command =>
    withSigning(withFleet(command))
      .addOption(outOption('write the statement to this file instead of sending it to a peer').helpGroup(STATEMENT))
      .addOption(
        new Option('--note <text>', 'reason, shown to operators')
          .default(STATEMENT_DEFAULTS.note, 'none')
          .helpGroup(STATEMENT)
      )
      .addOption(expiresOption(definition.isPause))
  return defineCommand({
    role: 'operator',
    ...definition,
    answer: { ...STATEMENT_ANSWER, ...definition.answer },
    options: (command) => definition.options(withShared(command))
  })
}

/**
 * Returns a sequence number that is unique among the statements of one key: the time in microseconds, with the last three
 * digits chosen at random.
 */
export const sequenceAt = (now: number): number => now * 1000 + randomInt(1000)

/** Clock differences below this threshold are ignored. */
const SAME_TIME_MS = 60_000

/**
 * Returns the time to use for signing. If this host's clock differs from the peer's, the peer's time is used, because peers
 * expire pauses by their own clocks.
 */
export function chooseSigningTime({ at }: Status, notes: string[]): number {
  const own = Date.now()
  const theirs = Date.parse(at)
  const aheadMs = own - theirs
  if (Math.abs(aheadMs) < SAME_TIME_MS) return own
  const how = `${formatDuration(Math.abs(aheadMs))} ${aheadMs > 0 ? 'ahead of' : 'behind'}`
  notes.push(
    `the clock of this host is ${how} the peer's clock, so the peer's time was used; correct the clock that is wrong`
  )
  return theirs
}

interface Signed {
  kind: CommandKind
  body: CommandBody
  bytes: Uint8Array
  hash: string
}

const SCHEMAS = { statement: statementBodySchema, acceptance: acceptanceBodySchema, directive: directiveBodySchema }

function signBody(body: CommandBody, expires: number, signers: Parameters<typeof signStatement>[2]): Uint8Array {
  if ('role' in body) return signDirective(body, expires, signers)
  return body.what === 'accept' ? signAcceptance(body, expires, signers) : signStatement(body, expires, signers)
}

/** @throws Refusal */
function sign(
  fields: Content,
  { expires: time }: StatementOptions,
  now: number,
  signers: Parameters<typeof signStatement>[2]
): Signed {
  const kind = 'role' in fields ? 'directive' : fields.what === 'accept' ? 'acceptance' : 'statement'
  const body = SCHEMAS[kind].safeParse(fields)
  if (!body.success) throw new Refusal('Usage', `the statement is not valid: ${explain(body.error)}`)
  const expires = expiry(time, now)
  if (body.data.what === 'pause' && expires <= now)
    throw new Refusal('Usage', `--expires ${time}: this time is in the past, so nothing would be paused`, {
      fix: 'specify a later time'
    })
  const bytes = signBody(body.data, expires, signers)
  return { kind, body: body.data, bytes, hash: COMMAND_PARSERS[kind](bytes).hash }
}

async function describeBody(body: CommandBody, said: Content, { log }: Status): Promise<string> {
  const { findFinished } = await import('./command-effect.ts')
  if ('role' in body) return describeDirective(body)
  if (body.what === 'accept') return `accept ${body.ids.join(', ')}`
  const versionOf = (target: string) => log.find((one) => one.hash === target)?.version
  return describeStatement(body, versionOf, findFinished(said, { log })?.version)
}

/** If only other people's signatures are missing, writes the document to a file, so that they can add them. @throws Refusal */
async function checkSignatures(trust: Trust, { kind, body, bytes, hash }: Signed): Promise<void> {
  const refusal = attempt(() => checkDocument(trust, kind, bytes))
  if (!(refusal instanceof Refusal)) return
  if (refusal.code !== 'UnderThreshold') throw refusal
  const path = `${body.what}-${shortHash(hash)}.json`
  await writeWhole(path, bytes)
  const steps = [
    step('have another key holder sign it', upstart`sign ${path} --key KEYFILE`),
    step('send it', upstart`inject ${path}`)
  ]
  throw new Refusal('UnderThreshold', `${refusal.problem}, so it was not sent`, {
    fix: [option('proceed', null, ...steps)]
  })
}

/** Collects what a command wants to tell the operator while it builds its statement. */
class Remarks {
  readonly notes: string[] = []
  readonly consequences: string[] = []
  description: string | undefined
  readonly #remedy: Remedy = []

  /** Adds a note for the operator to the output. This does not prevent the statement from being created. */
  readonly note = (text: string, remedy?: Remedy): void => {
    this.notes.push(remedy === undefined ? text : `${text}; ${formatRemedy(remedy)}`)
    this.#remedy.push(...(remedy ?? []))
  }
  /** Adds a clause to the output that describes a consequence of the statement. */
  readonly follows = (text: string): void => void this.consequences.push(text)
  /** Replaces the usual description of the statement after it has been sent. */
  readonly describe = (text: string): void => {
    this.description = text
  }

  addTo({ json, text }: Answer): Answer {
    return withNotes({ json: this.#remedy.length === 0 ? json : { ...json, remedy: this.#remedy }, text }, this.notes)
  }
}

export async function makeStatement(
  connect: Connect,
  options: StatementOptions,
  content: (status: AskStatus, making: Making) => Promise<Content | Settled>
): Promise<Answer> {
  const rootBytes = await readRoot(options.root)
  const signers = await readSigners(options)
  if (options.out === undefined && options.peer === undefined)
    throw new Refusal(
      'Usage',
      'no destination for the statement: pass --peer ADDRESS to send it, or --out FILE to write it'
    )
  if (options.out === undefined && signers.length === 0)
    throw new Refusal(
      'Unsigned',
      'the statement has no signature: pass --sign KEYFILE, or --out FILE to have others sign the file'
    )
  const make = async (connection: Connection | null): Promise<Answer> => {
    const remarks = new Remarks()
    let asked: ReturnType<AskStatus> | undefined
    const ask: AskStatus = async () => {
      if (connection === null)
        throw new Refusal('Usage', 'this command needs the status of a peer: pass --peer ADDRESS')
      asked ??= connection.status().then(async (one) => ({ ...one, keyNames: await keyNamesFor(options) }))
      return await asked
    }
    const now = connection === null ? Date.now() : chooseSigningTime(await ask(), remarks.notes)
    const keys = signers.map(({ keyid }) => keyid).sort()
    const { note, follows, describe } = remarks
    const said = await content(ask, { keys, now, note, follows, describe })
    if ('settled' in said) return said.settled
    // A statement that is written to a file may be sent much later, so there is no point in checking what effect it would have
    // now.
    const { predictEffect, settledAnswer } = await import('./command-effect.ts')
    const settled =
      connection === null || options.out !== undefined
        ? undefined
        : settledAnswer(said, predictEffect(said, await ask()))
    const { findObstacles, withObstacles } = await import('./obstacles.ts')
    const warn = async (answer: Answer) => withObstacles(answer, await findObstacles(connection!, said, await ask()))
    if (settled !== undefined) return settled.json['already'] === true ? await warn(settled) : settled
    const common = { format: 1, fleet: openTrust(rootBytes).fleet, sequence: sequenceAt(now), note: options.note }
    const signed = sign({ ...common, ...said }, options, now, signers)
    const { body, bytes, hash } = signed
    const json = { what: body.what, hash, statement: body }
    if (options.out !== undefined) {
      await writeWhole(options.out, bytes)
      const text = `${options.out} written: statement ${hash}, ${formatCount(signers.length, 'signature')}`
      return remarks.addTo({ json: { ...json, path: options.out, signatures: signers.length }, text })
    }
    // These checks mirror the peer's checks, so that an invalid statement is never sent.
    const trust = await connection!.trust()
    if (said.what === 'revoke' && !trust.isPrivate)
      throw new Refusal('Usage', 'the fleet is open, so there is no ticket to revoke', {
        fix: advise('remove-peer', 'take the peer out instead', upstart`leave ${said.peer}`)
      })
    await checkSignatures(trust, signed)
    const answer = await connection![INJECTORS[signed.kind]](bytes)
    const what = await describeBody(body, said, await ask())
    const parts = ['it is accepted and being distributed', ...remarks.consequences, `statement ${shortHash(hash)}`]
    const text = remarks.description ?? `${what}: ${parts.join('; ')}`
    return await warn(remarks.addTo({ json: { ...json, injected: true, answer }, text }))
  }
  return options.peer === undefined ? make(null) : connected(connect, rootBytes, options.peer, make)
}

/** Resolves a version number, a hash, or a hash prefix of at least 8 characters to the hash of a log entry. */
export async function findEntryHash(name: string, status: AskStatus): Promise<string> {
  if (/^[0-9a-f]{64}$/.test(name)) return name
  const { log } = await status()
  const found = log.find((one) => String(one.version) === name || (name.length >= 8 && one.hash.startsWith(name)))
  if (found !== undefined) return found.hash
  throw new Refusal(
    'Usage',
    `${name} is not a version in the peer's upgrade log (${log.map((one) => one.version).join(', ') || 'empty'})`,
    { fix: 'specify a version or an entry hash' }
  )
}
