/** Commands that show the state of a fleet: `status`, `history`, `explain` and `wait`. */

import { existsSync } from 'node:fs'
import { setTimeout as delay } from 'node:timers/promises'
import { Refusal } from '../../../src/errors.ts'
import { shortHash } from '../../../src/names.ts'
import { formatDuration } from '../../../src/schedule/duration.ts'
import { describeDirective, describeStatement } from '../../../src/statements/describe.ts'
import type { StatementBody } from '../../../src/statements/statement.ts'
import { isAcceptance } from '../../../src/upgrade/peer-rehearsal.ts'
import { cut, heightCut, inOneLine, wrapped } from '../../base/os/text-layout.ts'
import { type KeyNames, keyNamesFor, signersText } from '../../peer/keys/key-names.ts'
import { listReturnable } from '../../peer/status/remedies/rollback-choice.ts'
import type { AcceptedFindings, HistoryItem, ReceivedDirective } from '../../peer/status/report/history.ts'
import { findLogged } from '../../peer/status/report/logged-versions.ts'
import { listHalting } from '../../peer/status/report/rehearsal-status.ts'
import { formatStanding, withStandings } from '../../peer/status/report/service-summary.ts'
import type { Status } from '../../peer/status/report/status.ts'
import { listNewestInUse } from '../../peer/status/rollout/upgrade-end.ts'
import { defineCommand, type Invocation } from '../command.ts'
import { type Answer, Exit, failureOf, jsonLine, printable, scoped, type Terminal } from '../command-output.ts'
import {
  type Connect,
  type ConnectionOptions,
  connected,
  fetchStatus,
  toUnreachable,
  withAbridgedStatus,
  withConnection
} from '../connection.ts'
import {
  AskedHostOption,
  intervalOption,
  readRoot,
  settleOption,
  waitOption,
  wholeNumber,
  withFleet
} from '../options.ts'
import { type StatusLayout, statusText } from './status-text.ts'
import type { WaitOptions } from './wait.ts'

const columnsOf = (terminal: Terminal): number => terminal.columns?.() || Number.POSITIVE_INFINITY

/** The summary is also read in logs and pagers, so it is wrapped there too. The details are not, so that they can be searched. */
const statusColumns = (terminal: Terminal, { verbose }: StatusLayout): number | undefined =>
  terminal.columns?.() || (verbose === true ? undefined : 100)

interface StatusOptions extends ConnectionOptions {
  watch?: boolean
  all?: boolean
  verbose?: boolean
  interval: number
  json?: boolean
}

async function status(invocation: Invocation, options: StatusOptions): Promise<Answer> {
  const { connect, terminal } = invocation
  const source = options.json === true ? connect : withAbridgedStatus(connect)
  if (options.watch) return watch(source, terminal, options)
  const found = await fetchStatus(source, options)
  const layout = { ...options, columns: statusColumns(terminal, options), names: await keyNamesFor(options) }
  const errors = options.json === true ? undefined : await quoteRehearsals(invocation, options, found)
  return { json: { ...found }, text: statusText(found, { ...layout, errors }) }
}

/** The error of a rehearsal may quote users' data, so no status has it. The holder of an operator key asks the peer for it. */
async function quoteRehearsals(
  invocation: Invocation,
  options: StatusOptions,
  found: Status
): Promise<StatusLayout['errors']> {
  const halts = found.fleetProblems.filter(({ kind }) => kind === 'rehearsal-finding')
  if (halts.length === 0 || !invocation.context?.keysOf('operator').some((key) => existsSync(key))) return undefined
  const [{ Steps }, { quoteRehearsal }] = await Promise.all([
    import('../fleet/steps.ts'),
    import('../deploy/deploy-halt.ts')
  ])
  const steps = new Steps(invocation, options)
  const errors = new Map<string, string[]>()
  for (const { key, subject } of halts) {
    const reachable = listHalting(found, subject.version!).find(({ peer }) => !peer.missed)
    if (reachable !== undefined) errors.set(key, await quoteRehearsal(steps, found, reachable))
  }
  return errors
}

/**
 * Polls until interrupted. On a terminal, it redraws the screen. If the output is a pipe, it appends each status, which takes
 * one line with `--json`. After the first response, an unreachable peer is tolerated, because it may just be restarting.
 */
async function watch(connect: Connect, terminal: Terminal, options: StatusOptions): Promise<never> {
  const rootBytes = await readRoot(options.root)
  const { createLogUpdate } = await import('log-update')
  const isScreen = terminal.columns?.() !== undefined
  const draw = isScreen ? createLogUpdate(process.stdout) : (text: string) => terminal.out(`${text}\n\n`)
  let last: Status | undefined
  const names = await keyNamesFor(options)
  return connected(connect, rootBytes, options.peer, async (connection) => {
    while (terminal.closed?.aborted !== true) {
      const found = await connection.status().catch(toUnreachable)
      if (!(found instanceof Refusal)) last = found
      if (last === undefined) throw found
      if (options.json) terminal.out(jsonLine(found instanceof Refusal ? { error: failureOf(found) } : found))
      else draw(printable(terminal, scoped(terminal, frameOf(last, found, terminal, { ...options, names }))))
      await delay(options.interval)
    }
    throw new Exit(0)
  })
}

/** Renders one frame of `--watch`: the latest status, truncated to the screen height, and a footer with its time. */
export function frameOf(last: Status, found: Status | Refusal, terminal: Terminal, layout: StatusLayout = {}): string {
  const columns = columnsOf(terminal)
  const at = `${last.at.slice(11, 19)}Z`
  const footer =
    found instanceof Refusal
      ? `failed: status of ${at}; the peer has not responded since: ${found.message}`
      : `${at}; press Ctrl-C to exit`
  const rows = (terminal.rows?.() || Number.POSITIVE_INFINITY) - 3
  return `${heightCut(statusText(last, { ...layout, columns: statusColumns(terminal, layout) }), rows)}\n\n${cut(footer, columns)}`
}

async function history(
  connect: Connect,
  options: ConnectionOptions & { last: number },
  columns: number
): Promise<Answer> {
  const {
    peer,
    items,
    judged,
    returnable,
    events = [],
    acceptances,
    directives
  } = await withConnection(connect, options, async (connection) => {
    const told = await connection.history()
    const status = await connection.status()
    return { ...told, judged: withStandings(told.items, status), returnable: listAllReturnable(status) }
  })
  const all = [...judged, ...(acceptances ?? []), ...(directives ?? []), ...events].sort((a, b) =>
    (a.at ?? '').localeCompare(b.at ?? '')
  )
  const newest = all.slice(-options.last)
  const names = await keyNamesFor(options)
  const versions = new Map(items.flatMap((item) => (item.kind === 'entry' ? [[item.hash, item.version] as const] : [])))
  const lines = newest
    .map(inOneLine)
    .map((item) =>
      wrapped(`${timeText(item)}  ${'event' in item ? item.text : itemText(item, versions, names)}`, columns)
    )
  const older = all.length - newest.length
  if (older > 0) lines.unshift(`… ${older} older; --last ${all.length} shows them`)
  // The releases that matter in an incident may be older than the listed items.
  for (const [service, releases] of Map.groupBy(returnable, (one) => one.service)) {
    lines.push('', `"upstart undo --to VERSION" can return ${service} to:`)
    for (const { version, description } of releases) lines.push(wrapped(`  ${version}  ${description}`, columns))
  }
  // The lists are cut separately, so that events never displace the items that existing programs read.
  const json = {
    peer,
    items: items.slice(-options.last),
    // An item never changes, so a program may recognize it by its contents. A standing does change.
    standings: judged
      .slice(-options.last)
      .filter((item) => item.kind === 'entry')
      .flatMap(({ version, standing, fault }) => (standing === undefined ? [] : { version, standing, fault })),
    returnable,
    events: events.slice(-options.last),
    ...(acceptances && { acceptances: acceptances.slice(-options.last) }),
    ...(directives && { directives: directives.slice(-options.last) })
  }
  return { json, text: lines.join('\n') || 'nothing has happened yet' }
}

/** Lists the releases that `undo --to` accepts without `--force`, with the newest of each application first. */
function listAllReturnable(status: Status): { service: string; version: number; description: string }[] {
  const applications = listNewestInUse(status).filter(({ application }) => application !== undefined)
  return applications.flatMap(({ classes }) => {
    const { name: service, object } = classes[0]!
    const releases = listReturnable(status, object).map((version) => findLogged(status, version)!)
    return releases
      .reverse()
      .map(({ version, description }) => ({ service, version, description: description.split('\n')[0]! }))
  })
}

const timeText = ({ at }: Pick<HistoryItem, 'at'>): string =>
  at === null ? 'earlier            ' : at.slice(0, 19).replace('T', ' ')

/** Returns undefined unless the statement is the special `approve` that `upstart accept` sends. */
function describeAcceptance(body: StatementBody, versions: ReadonlyMap<string, number>): string | undefined {
  if (body.what !== 'approve') return undefined
  const accepted = [...versions].find(([hash]) => isAcceptance(body, hash))
  return accepted && `the findings of the rehearsals of upgrade ${accepted[1]} are accepted`
}

function itemText(
  item: HistoryItem | AcceptedFindings | ReceivedDirective,
  versions: ReadonlyMap<string, number>,
  names: KeyNames
): string {
  switch (item.kind) {
    case 'entry': {
      const standing = item.standing === undefined ? '' : ` (${formatStanding(item)})`
      return `entry ${item.version} ${shortHash(item.hash)}: ${item.description.split('\n')[0]}${standing}${keysText(item.keys, names)}`
    }
    case 'statement': {
      const { note } = item.statement
      const text =
        describeAcceptance(item.statement, versions) ??
        describeStatement(item.statement, (hash) => versions.get(hash), item.finishes)
      return `${shortHash(item.hash)}: ${text}${note === '' ? '' : ` (${note})`}${keysText(item.keys, names)}`
    }
    case 'acceptance': {
      const upgrade = versions.get(item.entry) ?? shortHash(item.entry)
      const scope = `only ${item.ids.join(', ')}${item.note && `; ${item.note}`}`
      return `${shortHash(item.hash)}: the findings of the rehearsals of upgrade ${upgrade} are accepted (${scope})${keysText(item.keys, names)}`
    }
    case 'directive': {
      const { note } = item.directive
      return `${shortHash(item.hash)}: ${describeDirective(item.directive)}${note && ` (${note})`}${keysText(item.keys, names)}`
    }
    case 'root':
      return `root ${item.version} ${shortHash(item.hash)}${keysText(item.keys, names)}`
    case 'upgrade': {
      const phases = Object.entries(item.phases).map(([phase, ms]) => `${phase} ${formatDuration(ms)}`)
      const result = item.result === 'upgraded' ? 'upgraded here' : `${item.result} here: ${item.reason}`
      return `${item.object} ${item.from}→${item.version} ${result}${phases.length === 0 ? '' : ` (${phases.join(', ')})`}`
    }
  }
}

const keysText = (keys: readonly string[], names: KeyNames): string =>
  keys.length === 0 ? '' : `; by ${signersText(keys, names)}`

export const statusCommand = defineCommand<StatusOptions>({
  name: 'status',
  summary: 'show how far each peer has upgraded',
  description:
    'show how far each peer has upgraded, and why peers are waiting; to get an exit code, use "upstart wait"',
  examples: {
    'status --watch': 'refresh until interrupted',
    'status --verbose': 'add the traffic, the releases, the backups and the address of the dashboard',
    'status --all': 'list all peers of a large fleet',
    'status --json | jq .head.version': 'print the newest version that this peer knows'
  },
  answer: { '…': 'a `Status`: [docs/reference/api.md](api.md#status); with `--watch`, one per line' },
  asksAnyPeer: true,
  options: (command) =>
    withFleet(command)
      .addOption(new AskedHostOption('ask'))
      .option('-w, --watch', 'refresh until interrupted')
      .option('-a, --all', 'list every service of every peer; without it, similar rows of a long table are collapsed')
      .option('-v, --verbose', "also show the traffic, releases, backups, alarms and each peer's complete reason")
      .addOption(intervalOption('polling interval of --watch')),
  run: (options, _, invocation) => status(invocation, options)
})

export const historyCommand = defineCommand<ConnectionOptions & { last: number }>({
  name: 'history',
  summary: 'list upgrades, operator commands and past problems',
  description: 'list what a peer has seen: upgrades, operator commands, problems, crashes, turns and reboots',
  examples: { 'history --last 100': 'show the newest 100 items' },
  answer: {
    peer: '',
    items: 'oldest first: [`HistoryItem`](api.md#history)',
    standings: 'the `version`, `standing` and `fault` of each listed upgrade whose standing is known',
    returnable: 'the `service`, `version` and `description` of each release that `undo --to` can return to',
    events: 'problems, crashes and ends of roll-outs, oldest first: [`FleetEvent`](api.md#history)'
  },
  asksAnyPeer: true,
  options: (command) =>
    withFleet(command)
      .addOption(new AskedHostOption('ask'))
      .option('--last <n>', 'number of recent items to show', wholeNumber, 40),
  run: (options, _, { connect, terminal }) => history(connect, options, columnsOf(terminal))
})

export const explainCommand = defineCommand<ConnectionOptions>({
  name: 'explain',
  summary: 'show why a peer is waiting, and what to do about it',
  description:
    'explain why a peer is waiting or has failed, how long this has lasted, which peers it is waiting for, and what to do',
  examples: {
    explain: 'explain the peer given by --peer',
    'explain web-2': 'explain another peer, given by its name or the end of its id'
  },
  answer: {
    peer: '',
    name: '',
    group: '',
    labels: '',
    asked: 'id of the peer that responded',
    at: 'time on that peer',
    connected: 'whether the two peers are connected',
    left: 'whether the peer left the fleet',
    gone: 'whether it left or was excluded',
    faults: 'problems on its host: `kind`, `grade`, `text`, `fix`',
    problems: 'all problems that concern the peer, the worst first',
    forecast: 'the forecast for the most urgent roll-out, or null',
    objects:
      'for each service: `version`, `target` (0 if none), `phase`, `serving`, `reason` and its `kind`, `since`, `waitsFor`, the `statement` that pauses it, `failed` versions, `unwell` (symptoms), `mends` (what to do)'
  },
  asksAnyPeer: true,
  options: (command) =>
    withFleet(command).argument(
      '[host]',
      'the peer, by its name or the end of its id (default: the peer given by --peer)'
    ),
  run: async (options, [name], { connect, terminal }) =>
    (await import('./explain.ts')).explain(connect, options, name, columnsOf(terminal))
})

export const waitCommand = defineCommand<WaitOptions & { peers?: number; acceptAbsent?: boolean }>({
  name: 'wait',
  heartbeat: 'without JSON',
  summary: 'wait for the outcome of an upgrade',
  description:
    'wait for the outcome of an upgrade. Exit codes: 0 every peer runs it, 3 rolled back, 4 aborted, 5 waits for you, 6 time is over',
  examples: {
    'wait 2 --for 30m': 'exit with 0 once every peer runs version 2, or report why that did not happen',
    'wait 2 --json | jq -r .outcome': 'print `done`, `rolled back`, `aborted`, `waits for you` or `time is over`',
    'wait --peers 3 --for 1m': 'wait until three peers are connected'
  },
  answer: {
    outcome:
      '`done`, `rolled back`, `aborted`, `waits for you` or `time is over`; with `--accept-absent` or `may-be-off` also `continues`',
    'following?': 'with `continues`: the offline hosts that have yet to follow (`peer`, `name`)',
    version: '',
    hash: '',
    done: 'number of peers that run it',
    of: 'number of peers that should run it',
    reason: '',
    remedy: 'what to do next, as [options with commands](../tasks/incidents.md#remedies-in-scripts)',
    canaries: 'what the canaries have served: `object`, `peers`, `served`, `required`, `text`',
    halt: 'why a guard has halted the version (`cause`, `blamesVersion`, `text`, `peers`), or null',
    suspect: 'the likely cause of its failures: `version`, `host`, `shared`, `migration` or `none`',
    forecast:
      '`state` (`done`, `moving`, `waiting`, `needs-operator`, `replaced` or `removed`), `until`, `text` and `cause`',
    otherConcerns: 'problems of the fleet that do not concern this version'
  },
  asksAnyPeer: true,
  options: (command) =>
    withFleet(command)
      .argument('[upgrade]', 'version or entry hash (default: the newest)')
      .addOption(waitOption())
      .addOption(intervalOption())
      .addOption(settleOption())
      .option('--accept-absent', 'for an application: exit with 0 although offline hosts have yet to follow')
      .option(
        '--peers <n>',
        'wait until this many peers are connected, instead of waiting for an upgrade',
        wholeNumber
      ),
  run: async ({ peers, ...options }, [upgrade], { connect, terminal }) => {
    if (peers === undefined)
      return await (await import('./wait.ts')).waitForExpected(connect, upgrade, options, terminal)
    if (options.acceptAbsent === true) throw new Refusal('Usage', 'specify either --accept-absent or --peers, not both')
    if (upgrade !== undefined) throw new Refusal('Usage', 'specify either an upgrade or --peers, not both')
    return await (await import('./wait-peers.ts')).waitForPeers(connect, peers, options, terminal)
  }
})
