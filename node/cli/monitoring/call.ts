/** Implements `call`, which calls one method in the same way as a client outside the fleet. */

import { InvalidArgumentError } from 'commander'
import { CallError, Refusal, toRefusal } from '../../../src/errors.ts'
import type { CallRequest, CallTarget } from '../../../src/versions/author-api.ts'
import type { Status } from '../../peer/status/report/status.ts'
import { defineCommand } from '../command.ts'
import { type Answer, printMessage, type Terminal } from '../command-output.ts'
import { type Connect, type Connection, type ConnectionOptions, withConnection } from '../connection.ts'
import { findPeer } from '../named-peer.ts'
import { conflict, durationOption, wholeNumber, withFleet } from '../options.ts'
import type { CallArguments } from './call-arguments.ts'

interface CallOptions extends ConnectionOptions {
  at: number
  host?: string
  group?: string
  key?: string
  roster?: number
  id?: string
  timeout: number
}

function chooseTarget({ host, group, key, roster }: CallOptions): CallTarget['to'] {
  if (host !== undefined && roster !== undefined) throw conflict('--host and --roster both select the peer to call')
  if (roster !== undefined && (group === undefined || key === undefined))
    throw new Refusal('Usage', '--roster needs both --group and --key')
  if (host !== undefined) return host === 'any' ? host : { peer: host }
  if (group !== undefined)
    return { group, ...(key === undefined ? {} : { key }), ...(roster === undefined ? {} : { roster }) }
  if (key !== undefined)
    throw new Refusal('Usage', '--key chooses a member of a group', { fix: 'specify the group with --group' })
  return undefined
}

/**
 * Keeps a call without a target with the object of the contacted peer (SPEC N29). A fallback does not count, because the same
 * command would then reach other data whenever the first peer is down.
 */
function findOwnPeer(status: Status, request: CallRequest, [first]: readonly string[] = []): CallTarget['to'] {
  const { peer, peers, log, separateData } = status
  const { classes } = log.find(({ version }) => version === request.version) ?? {}
  const object = classes?.find(({ name }) => name === request.class)?.object
  if (object === undefined || !separateData.includes(object) || !first?.endsWith(peer)) return undefined
  return peers.some((one) => one.peer === peer && one.objects[object]?.version) ? { peer } : undefined
}

/**
 * Returns a more specific error if the requested version does not exist. The last attempt may simply have timed out, which
 * would hide the real cause.
 */
function missingVersion(error: unknown, { class: name, version }: CallRequest, newest: number): CallError | undefined {
  if (!(error instanceof CallError) || error.name !== 'Unavailable') return undefined
  if (version <= newest) return undefined
  const text = `there is no version ${version} of ${name}: the newest upgrade is version ${newest}; not executed`
  return new CallError('Unavailable', text, { cause: error })
}

/** Reads the arguments as the method declares them. The code for that includes a parser, so it is loaded only here. */
async function buildArguments(
  connection: Connection,
  status: Status,
  called: Pick<CallRequest, 'class' | 'version' | 'method'>,
  words: readonly string[]
): Promise<CallArguments> {
  const { readArguments } = await import('./call-arguments.ts')
  const { findDeclaredMethod } = await import('./declared-method.ts')
  const declared = await findDeclaredMethod(connection, status, called).catch(toRefusal)
  if (!(declared instanceof Refusal)) return readArguments(words, declared)
  const { args, notes } = readArguments(words, undefined)
  return { args, notes: [`the arguments are not checked against their declared types: ${declared.problem}`, ...notes] }
}

async function call(
  connect: Connect,
  [className, method, ...args]: string[],
  options: CallOptions,
  terminal: Terminal
): Promise<Answer> {
  const to = chooseTarget(options)
  const called = {
    class: className!,
    version: options.at,
    method: method!,
    timeoutMs: options.timeout,
    ...(options.id === undefined ? {} : { id: options.id })
  }
  const result = await withConnection(connect, options, async (connection) => {
    // Request the status first, because that fails immediately if the peer is down or belongs to another fleet. A call would
    // keep retrying until it timed out.
    const status = await connection.status()
    const built = await buildArguments(connection, status, called, args)
    for (const note of built.notes) printMessage(terminal, `upstart: ${note}`)
    const request: CallRequest = { ...called, args: built.args }
    const named = typeof to === 'object' && 'peer' in to ? { peer: await findPeer(to.peer, async () => status) } : to
    return await connection
      .call({ ...request, to: named ?? findOwnPeer(status, request, options.peer) })
      .catch((error: unknown) => {
        throw missingVersion(error, request, status.head.version) ?? error
      })
  })
  const { toJson, toRawOutput } = await import('./call-result.ts')
  const json = toJson(result)
  const text = typeof json === 'string' ? json : JSON.stringify(json, null, 2)
  return {
    json: { result: json },
    text: result === undefined ? 'done' : text,
    content: toRawOutput(result)
  }
}

function version(text: string): number {
  if (!/^[1-9]\d{0,5}$/.test(text)) throw new InvalidArgumentError('use a version from 1 to 999999.')
  return Number(text)
}

export const callCommand = defineCommand<CallOptions>({
  name: 'call',
  printsData: true,
  summary: 'call a method of a service',
  description: 'call a method of a service; if the output is a file or a pipe, the raw result is written',
  examples: {
    'call KV get greeting --at 1': 'call the method as a version 1 client would',
    'call KV put user/1 \'{"name":"ann"}\' --at 1 --group shop --key user/1':
      'pass a JSON argument, and prefer the member that the key selects',
    'call Seats book 12A ann --at 1 --group shop --key 12A --roster 3':
      'call only the member that the key selects in roster 3'
  },
  answer: {
    result: 'bytes as `{ base64 }`, large integers as strings'
  },
  options: (command) =>
    withFleet(command)
      .argument('<service>')
      .argument('<method>')
      .argument('[args...]', 'one for each declared parameter: plain strings, or JSON for other types')
      .requiredOption('--at <version>', 'version of the service to call', version)
      .option(
        '--host <name>',
        'call this peer, by its name or the end of its id, or "any" (default: the contacted peer, or else the only host)'
      )
      .option('--group <group>', 'call a member of this group')
      .option('--key <key>', 'prefer the member of the group that this key selects')
      .option('--roster <n>', 'call only the member that the key selects in this roster of the group', wholeNumber)
      .option('--id <id>', 'id of the call, which lets the service recognize a retry')
      .addOption(durationOption('--timeout <time>', 'time limit for the call, including all retries', '10s')),
  run: (options, args, { connect, terminal }) => call(connect, args, options, terminal)
})
