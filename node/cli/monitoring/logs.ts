/** Implements `upstart logs`, which reads an object's output from a peer's data directory. */

import { existsSync } from 'node:fs'
import { readdir } from 'node:fs/promises'
import { resolve } from 'node:path'
import { stripVTControlCharacters } from 'node:util'
import { didYouMean } from '../../../src/did-you-mean.ts'
import { Refusal } from '../../../src/errors.ts'
import { formatSome } from '../../../src/format.ts'
import { escaped } from '../../base/os/control-characters.ts'
import { unreadable } from '../../base/os/system-errors.ts'
import {
  followLines,
  HIDE_CHECKS,
  type LineSelection,
  lastLines,
  type OutputLine,
  outputDirectory,
  printingObjects,
  withoutSecrets
} from '../../peer/processes/output-log.ts'
import { type Answer, jsonLine, printable, printMessage, type Terminal } from '../command-output.ts'
import type { Connect } from '../connection.ts'
import { findContext } from '../fleet-selection.ts'
import { findConfigurationFile } from '../host-defaults.ts'
import { conflict } from '../options.ts'
import type { RunScript } from './journal.ts'
import { type Batches, followLogs, type HostLine, mergeLogs, readEachHost } from './merged-logs.ts'
import type { Past, PastSource } from './past-logs.ts'

/** The largest value of `--last` that a host accepts. A peer stores fewer lines. */
const ALL_LINES = 9_999_999
/** `--json` prints one document, which has to fit into memory. */
const MAX_JSON_LINES = 200_000

export interface LogsOptions {
  data?: string | undefined
  /** The name of a host in the context file. */
  host?: string
  /** The hosts whose logs are merged, if the service has several and the command names none. */
  hosts?: string[]
  /** The value of `--context`. */
  context?: string
  last: number
  /** A Unix time in milliseconds. */
  since?: number
  all?: boolean
  follow?: boolean
  json?: boolean
}

/** Formats one log entry. Continuation lines are indented, so that an object's output cannot pass for the peer's own log entries. */
export function lineText({ at, host, by, text, fields = {} }: HostLine): string {
  const { stack, stream: _, link: __, ...others } = fields
  const named = Object.entries(others).map(([name, value]) => `${name}=${String(value)}`)
  const source = host === undefined ? by : `${host}  ${by}`
  const first = `${at.slice(0, 19).replace('T', ' ')}  ${source}  ${[text, ...named].join('  ')}`
  const plain = stripVTControlCharacters(typeof stack === 'string' ? `${first}\n${stack}` : first)
  return escaped(plain.replace(/\r+$/gm, '').trimEnd()).replaceAll('\n', '\n  ')
}

/** Resolves a name to an object. An object is named after its first class, but the name of a later class is accepted too. */
async function findObject(directory: string, name: string): Promise<string> {
  const objects = await printingObjects(directory)
  if (objects.includes(name)) return name
  for (const object of objects) {
    const lines = await lastLines(directory, object, { last: Number.POSITIVE_INFINITY })
    if (lines.some(({ by }) => by.startsWith(`${name}@`))) return object
  }
  const known = objects.length === 0 ? 'no service has started' : `the services are ${objects.join(', ')}`
  throw new Refusal(
    'Usage',
    `${name}: there is no output from this service in ${directory}; ${known}${didYouMean(name, objects)}`
  )
}

/** Scripts that read the JSON get every line. */
const selectLines = ({ last, all, json }: LogsOptions): LineSelection => ({
  last,
  hidesChecks: all !== true && (json !== true || process.env[HIDE_CHECKS] === '1')
})

async function* readLocalLog(options: LogsOptions, name: string, closed?: AbortSignal): Batches {
  const { data, follow } = options
  if (data === undefined)
    throw new Refusal('Usage', 'the command does not specify whose log to read', {
      fix: 'pass --data DIR for a peer on this host, or --host NAME for a host in the context file'
    })
  const fix = 'specify the data directory of a peer on this host with --data, and use the account that the peer runs as'
  await readdir(data).catch(unreadable(data, fix))
  const directory = outputDirectory(data)
  const object = await findObject(directory, name)
  if (follow === false) yield { object, lines: await lastLines(directory, object, selectLines(options)) }
  else for await (const lines of followLines(directory, object, selectLines(options), closed)) yield { lines }
}

async function openLog(options: LogsOptions, name: string, closed?: AbortSignal): Promise<Batches> {
  const { host, data, follow, context } = options
  if (host === undefined) return readLocalLog(options, name, closed)
  const fleet = await findContext(context)
  // The peers of a practice fleet run on this machine.
  if (fleet?.hosts.some((one) => one.name === host && one.ssh === undefined) === true) {
    const { LocalPeer } = await import('../practice/local-peer.ts')
    const local = new LocalPeer(fleet.pathOf(host)).data
    if (existsSync(local)) return readLocalLog({ ...options, data: local }, name, closed)
  }
  const { readRemoteLog } = await import('./remote-logs.ts')
  return readRemoteLog(fleet, { host, name, data, ...selectLines(options), follows: follow !== false }, closed)
}

/** Returns the lines without the service's secrets, because the output of other commands ends up in the logs of CI jobs. */
export async function readLastLines(options: LogsOptions, name: string): Promise<OutputLine[]> {
  for await (const { lines } of await openLog({ ...options, follow: false }, name)) return lines.map(withoutSecrets)
  return []
}

/** Adds the hosts that run the service, unless the options say whose log to read. */
export async function selectHosts(
  connect: Connect,
  options: LogsOptions,
  name: string,
  terminal: Terminal
): Promise<LogsOptions> {
  if (options.host !== undefined || options.data !== undefined) return options
  const context = await findContext(options.context)
  if (context === undefined || context.hosts.length === 0) return options
  const { chooseLogs } = await import('./service-hosts.ts')
  const { chosen, omitted } = await chooseLogs(connect, context, name)
  if (omitted.length > 0)
    printMessage(terminal, `note: this leaves out ${formatSome(omitted)}; to read one host's log, pass --host NAME`)
  return chosen.length + omitted.length === 1 ? { ...options, host: chosen[0]! } : { ...options, hosts: chosen }
}

async function openLogs(options: LogsOptions, name: string, terminal: Terminal): Promise<Batches> {
  const { hosts, follow } = options
  if (hosts === undefined) return await openLog(options, name, terminal.closed)
  return (follow === false ? mergeLogs : followLogs)({
    hosts,
    open: (host) => openLog({ ...options, host }, name, terminal.closed),
    warn: (text) => printMessage(terminal, `warning: ${text}`)
  })
}

/** Returns undefined unless the log is that of the peer which the host runs as its systemd unit. */
async function findJournalHost({ host, data, context }: LogsOptions, name: string): Promise<RunScript | undefined> {
  if (host === undefined) {
    const file = findConfigurationFile()
    if (file === undefined) return undefined
    const { readInstalledPeer } = await import('../../platform/hosts/installed-peer.ts')
    return readInstalledPeer(file).data === resolve(data!) ? (await import('./journal.ts')).runLocally : undefined
  }
  const fleet = await findContext(context)
  if (data !== undefined || fleet?.hosts.some((one) => one.name === host && one.ssh === undefined)) return undefined
  const [{ Ssh }, { findDestination }] = await Promise.all([
    import('../../platform/hosts/ssh/ssh.ts'),
    import('./remote-logs.ts')
  ])
  const ssh = new Ssh(findDestination(fleet, host, name))
  return (script) => ssh.stream('reading the journal', script)
}

/** The selection is left to this machine. */
async function readPastSource(options: LogsOptions, name: string): Promise<PastSource> {
  const source: PastSource = { object: name, stored: [], run: await findJournalHost(options, name) }
  const everything = { ...options, last: ALL_LINES, all: true, follow: false }
  for await (const { object = name, lines } of await openLog(everything, name))
    return { ...source, object, stored: lines }
  return source
}

async function logsSince(options: LogsOptions, since: number, name: string, terminal: Terminal): Promise<Answer> {
  const { describeReach, mergePasts, openPast } = await import('./past-logs.ts')
  const { hosts, json } = options
  const hidesChecks = selectLines(options).hidesChecks === true
  const pasts: Past[] = []
  let object = name
  const open = async (host?: string): Promise<void> => {
    const source = await readPastSource(host === undefined ? options : { ...options, host }, name)
    object = source.object
    pasts.push(await openPast(host === undefined ? source : { ...source, host }, since, hidesChecks))
  }
  if (hosts === undefined) await open()
  else await readEachHost({ hosts, warn: (text) => printMessage(terminal, `warning: ${text}`) }, open)
  const lines: HostLine[] = []
  for await (const line of mergePasts(pasts)) {
    if (terminal.closed?.aborted === true) break
    if (json !== true) terminal.out(printable(terminal, `${lineText(line)}\n`))
    else if (lines.push(line) > MAX_JSON_LINES)
      throw new Refusal('Usage', `there are more than ${MAX_JSON_LINES} lines since then`, {
        fix: 'choose a later time, or omit --json'
      })
  }
  const searched = pasts.map(({ reach }) => reach)
  // The empty content sends this text to stderr if the lines go to a pipe, so that grep does not hide it.
  return { json: { object, lines, searched }, text: searched.map(describeReach).join('\n'), content: '' }
}

export async function logs(options: LogsOptions, name: string, terminal: Terminal): Promise<Answer> {
  const { follow, json, since } = options
  if (since !== undefined && follow === true) throw conflict('--since exits after the last line, and --follow does not')
  if (since !== undefined) return await logsSince(options, since, name, terminal)
  // A script that reads the output to its end would wait forever, so a hint is printed if stdout is not a terminal.
  let needsHint = follow === undefined && terminal.columns?.() === undefined
  for await (const { object, lines } of await openLogs(options, name, terminal)) {
    if (follow === false)
      return { json: { object, lines }, text: lines.map(lineText).join('\n') || 'the service has printed nothing' }
    if (needsHint) terminal.error('upstart: following new output; to exit after the last line, add --no-follow\n')
    needsHint = false
    for (const line of lines) terminal.out(json === true ? jsonLine(line) : printable(terminal, `${lineText(line)}\n`))
  }
  return { json: {}, text: '' }
}
