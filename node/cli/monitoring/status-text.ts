/**
 * Formats the output of `upstart status` in the order and the words of the dashboard: the verdict, each problem once
 * with its remedy, the steps of the roll-out, and a short row for each peer. `--verbose` appends the details.
 */

import { formatCount, formatSome } from '../../../src/format.ts'
import { type Remedy, usualOptions } from '../../../src/remedy.ts'
import { formatDuration } from '../../../src/schedule/duration.ts'
import { inOneLine, wrapped, wrappedTable } from '../../base/os/text-layout.ts'
import { type KeyNames, NO_NAMES } from '../../peer/keys/key-names.ts'
import { describeHangs } from '../../peer/status/health/fleet-health.ts'
import { describeProgress, findUnlisted, verdictOf } from '../../peer/status/health/headline.ts'
import { remedyForPause } from '../../peer/status/remedies/remedies.ts'
import { areOffAsAllowed, isOffAsAllowed } from '../../peer/status/report/absent-hosts.ts'
import { describeWorker, isGone, listWorkers, nameOf, namesIn } from '../../peer/status/report/peer-status.ts'
import {
  describePatches,
  describeRestored,
  describeStandings,
  lacksRollback
} from '../../peer/status/report/service-summary.ts'
import type { Concern, PeerStatus, Status } from '../../peer/status/report/status.ts'
import { describeRebootNeeds, describeTurns } from '../../peer/status/report/turns.ts'
import { Activities, compareNames, figureOf } from '../../peer/status/rollout/rollout-activity.ts'
import { findNewestInUse } from '../../peer/status/rollout/upgrade-end.ts'
import { remedyLines } from '../remedy-text.ts'
import { stepSections } from './rollout-text.ts'
import { detailSections, pausedText } from './status-details.ts'

export interface StatusLayout {
  /** @default no limit */
  columns?: number | undefined
  /** Whether to list every row, instead of collapsing those that are alike. */
  all?: boolean | undefined
  verbose?: boolean | undefined
  names?: KeyNames
  /** The lines of the error behind a problem, by the key of that problem. */
  errors?: ReadonlyMap<string, readonly string[]> | undefined
}

const MARKS = { bad: 'BAD ', poor: 'look', asks: 'asks' } as const
const MAX_CONCERNS = 8
/** A table with more rows than this collapses the rows that differ only in their peer. */
const MAX_UNFOLDED = 12
/** This many rows of unreachable peers are never collapsed, because each has its own time. */
const MAX_UNREACHABLE = 20
const INDENT = '     '

function verdictLine(status: Status): string {
  const { text, leftMs } = describeProgress(status)
  // A problem may stall the roll-out, so there is then no estimate.
  if (status.concerns.length || findUnlisted(status)) return `${verdictOf(status)} (${text})`
  return `${verdictOf(status)}: ${text}${leftMs === null ? '' : `; about ${formatDuration(leftMs)} left at this pace`}`
}

function newestLines(status: Status): string[] {
  const newest = findNewestInUse(status)
  if (newest === undefined) return removedLines(status)
  const classes = newest.classes
    .filter(({ removed }) => !removed)
    .map(({ name }) => name)
    .join(', ')
  const restored = describeRestored(status, newest)
  const remark = restored === undefined && lacksRollback(status) ? '; it has no rollback' : ''
  const title = `version ${newest.version}: ${restored ?? newest.description} (${classes})${remark}`
  return [
    [title, ...describeStandings(status, newest)].join('; '),
    ...(areOffAsAllowed(status, status.forecast?.following ?? []) ? [] : [status.forecast!.text]),
    ...removedLines(status)
  ]
}

function removedLines(status: Status): string[] {
  const removals = (status.directives ?? []).filter(({ object }) => object !== undefined)
  const names = [...Map.groupBy(removals, ({ object }) => object!)].map(([object, some]) => {
    const { pending, cannotObey } = some.at(-1)!
    const others = [...pending, ...cannotObey]
    return others.length === 0 ? object : `${object} (not yet on ${namesIn(status, others)})`
  })
  return names.length === 0 ? [] : [`removed: ${names.join(', ')}`]
}

function problemLines(status: Status, columns: number, { verbose, names = NO_NAMES, errors }: StatusLayout): string[] {
  const { concerns, pauses } = status
  const labelled = (label: string, text: string): string =>
    wrappedTable([[label, text]], columns).replace(`${label} `, label)
  const block = (
    mark: string,
    { text, cause }: Pick<Concern, 'text' | 'cause'>,
    remedy: Remedy,
    keys: readonly string[] = []
  ): string[] => [
    labelled(mark, text),
    ...(cause === null ? [] : [wrapped(`${INDENT}cause: ${cause}`, columns)]),
    ...keys.flatMap((key) => errors?.get(key) ?? []).map((line) => wrapped(INDENT + line, columns)),
    ...remedyLines(verbose === true ? remedy : usualOptions(remedy), columns, `${INDENT}fix: `),
    ...(verbose !== true && usualOptions(remedy).length < remedy.length
      ? [`${INDENT}--verbose lists every option`]
      : [])
  ]
  const unlisted = findUnlisted(status)
  // As on the dashboard, the list of pauses stands for their problems, because it also has the pauses that hold no peer yet.
  const others = concerns.filter(({ kind }) => kind !== 'pause')
  const shown = verbose === true ? others : others.slice(0, MAX_CONCERNS)
  return [
    ...shown.flatMap((one) => block(MARKS[one.grade], one.heading, one.remedy, one.keys)),
    ...(unlisted === undefined ? [] : block(MARKS.asks, unlisted, unlisted.remedy)),
    ...(others.length > shown.length ? [`… and ${others.length - shown.length} more; --verbose lists them`] : []),
    ...pauses.flatMap((one) => [
      ...(one.holds > 0 ? [labelled(MARKS.asks, `a pause holds ${formatCount(one.holds, 'peer')}`)] : []),
      wrapped(`${one.holds > 0 ? INDENT : ''}${pausedText(one, status, names)}`, columns),
      ...remedyLines(remedyForPause(one), columns, `${INDENT}fix: `)
    ]),
    ...status.unobserved.flatMap((one) => [labelled('?   ', one.text), ...remedyLines(one.remedy, columns, INDENT)]),
    ...[
      ...describeTurns(status),
      ...describeHangs(status),
      ...describeRebootNeeds(status),
      ...describePatches(status)
    ].map((line) => wrapped(line, columns))
  ]
}

/** With `--verbose`, a row also has the peer's group, the versions that it knows and serves, and its own words. */
function buildRow(status: Status, activities: Activities, peer: PeerStatus, object: string, verbose: boolean) {
  const { version = 0, target = 0, lowest, highest, phase, reason, failed = [] } = peer.objects[object] ?? {}
  const activity = activities.inFleet(peer, object)
  const figure = figureOf(activity, Date.parse(status.at))
  const state = figure === undefined ? activity.text : `${activity.text} (${figure})`
  const cells = [object || '-', `${version || 'none'}${target > 0 ? `→${target}` : ''}`]
  if (!verbose) return { peer, cells, state, text: activity.text }
  cells.push(
    lowest === highest ? `${lowest || '-'}` : `${lowest}–${highest}`,
    peer.group ?? '-',
    `${peer.head.version}`
  )
  const cause = peer.missed ? peer.unreached?.text : reason || failed.findLast((one) => one.version > version)?.reason
  if (cause === undefined || isGone(peer)) return { peer, cells, state, text: activity.text }
  const isOwnWait = phase === 'waiting' && cause === reason && activity.state !== 'failed' && !activity.share
  const text = isOwnWait ? cause : `${state}: ${cause}`
  return { peer, cells, state: text, text }
}

type Row = ReturnType<typeof buildRow>

/** Groups the rows that are alike. It leaves out the peers that are offline as allowed, which the first line counts. */
function foldRows(rows: readonly Row[]): Row[][] {
  const shown = rows.filter(({ peer }) => !isOffAsAllowed(peer))
  const single = shown.filter(({ peer }) => peer.missed).slice(0, MAX_UNREACHABLE)
  return [...Map.groupBy(shown, (row) => (single.includes(row) ? row : `${row.cells} ${row.text}`)).values()]
}

function peersText(status: Status, columns: number, { all = false, verbose = false }: StatusLayout): string {
  const activities = new Activities(status)
  const rows = status.peers
    .toSorted((a, b) => compareNames(a.group ?? '', b.group ?? '') || compareNames(nameOf(a), nameOf(b)))
    .flatMap((peer) => {
      const objects = Object.keys(peer.objects).sort()
      return (objects.length === 0 ? [''] : objects).map((one) => buildRow(status, activities, peer, one, verbose))
    })
  const isFolded = !all && rows.length > MAX_UNFOLDED
  const alike = isFolded ? foldRows(rows) : rows.map((row) => [row])
  const lines = alike.map((some) => {
    const { peer, cells, state, text } = some[0]!
    const names = some.map((one) => activities.nameOf(one.peer.peer))
    return some.length === 1 ? [nameOf(peer), ...cells, state] : [formatSome(names, 2), ...cells, text]
  })
  const offline = status.peers.some(isOffAsAllowed) ? ', including the offline peers' : ''
  const head = ['PEER', 'SERVICE', 'VERSION', ...(verbose ? ['SERVES', 'GROUP', 'LOG'] : []), 'STATE']
  return [
    wrappedTable([head, ...lines], columns),
    ...(lines.length < rows.length ? [`--all lists every row${offline}`] : [])
  ].join('\n')
}

/** Peers on which a worker is in the same state share a row. The last report of an unreachable peer is not shown. */
function workersText(status: Status, columns: number, { all = false }: StatusLayout): string {
  const rows = status.peers
    .filter((peer) => !isGone(peer) && !isOffAsAllowed(peer))
    .flatMap((peer) =>
      Object.keys(peer.workers ?? {}).flatMap((object) =>
        listWorkers(peer, object).map((worker) => ({
          peer: nameOf(peer),
          cells: [object, worker.name, peer.missed ? 'unknown' : describeWorker(worker)]
        }))
      )
    )
  const lines = [...Map.groupBy(rows, ({ cells }) => cells.join(' '))]
    .sort(([a], [b]) => compareNames(a, b))
    .map(([, some]) => {
      const names = some.map(({ peer }) => peer).sort(compareNames)
      return [...some[0]!.cells, all ? names.join(', ') : formatSome(names)]
    })
  return lines.length === 0 ? '' : wrappedTable([['SERVICE', 'WORKER', 'STATE', 'PEERS'], ...lines], columns)
}

export function statusText(told: Status, layout: StatusLayout = {}): string {
  const { columns = Number.POSITIVE_INFINITY, all = false, verbose = false } = layout
  const status = inOneLine(told)
  const sections = [
    wrapped([verdictLine(status), ...newestLines(status)].join('\n'), columns),
    problemLines(status, columns, layout).join('\n'),
    ...stepSections(status, columns, verbose),
    ...(verbose ? detailSections(status, columns, all) : []),
    peersText(status, columns, layout),
    workersText(status, columns, layout)
  ]
  return sections.filter((text) => text !== '').join('\n\n')
}
