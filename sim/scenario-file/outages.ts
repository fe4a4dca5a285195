/** Parses a trace of when hosts go down and come back, and turns it into the faults of a run. */
import { FieldError, show } from '../../src/field-issues.ts'
import { Generator } from '../../src/prng.ts'
import { listedPeer } from '../inventory.ts'
import type { Fault, Scenario } from '../scenario.ts'
import { malformed } from './input-files.ts'
import type { PeerList } from './inventory.ts'
import type { Document } from './schema.ts'
import type { TableRow } from './table.ts'
import { cellOf, isBlank, MAX_TITLE_ROWS, parseTimedRows, splitUnit, TimedTable } from './timed-table.ts'
import { parseLocalTime } from './times-of-day.ts'

/** The times count from the start of the run. `upMs` is Infinity if the host never returns. */
interface Outage {
  downMs: number
  upMs: number
}

/** The outages of each host, in order and without overlaps. */
export type OutageTrace = Map<string, Outage[]>

/** "start" and "end" are missing on purpose, because many traces use them for the time in which a host is up. */
const COLUMNS = {
  host: /^(host|peer|node|machine|server)(name|id)?$|^name$/,
  down: /^(goes|went)?(down|offline)(at|from|since)?$/,
  up: /^(comes|came)?(up|back|online)(at|again)?$/,
  duration: /^(duration|downfor)$/
}
const FORM = 'write one row for each outage, under the header "host,down,up" or "host,down,duration"'
/** No run lasts ten years, so a later time is a Unix time. */
const FIRST_DATE_MS = 10 * 365 * 86_400_000
const OUTAGES_STREAM = 97

function findColumns(file: string, { cells, number }: TableRow): Record<keyof typeof COLUMNS, number> {
  const titles = cells.map((cell) => splitUnit(cell).title)
  const find = (name: keyof typeof COLUMNS): number => {
    const [first = -1, second] = [...titles.keys()].filter((at) => COLUMNS[name].test(titles[at]!))
    if (second === undefined) return first
    throw malformed(
      file,
      `row ${number}: ${show(cells[first])} and ${show(cells[second])} both mean "${name}"`,
      'rename one of them'
    )
  }
  return { host: find('host'), down: find('down'), up: find('up'), duration: find('duration') }
}

/** Reads the forms of a date in which the day cannot be mistaken for the month. */
function parseDate(text: string, zone: string): number | undefined {
  const iso = text
    .replace(/^(\d\d)\.(\d\d)\.(\d{4})/, '$3-$2-$1')
    .replaceAll('/', '-')
    .replace(/ (?=\d:)/, ' 0')
    .replace(/ UTC$/, 'Z')
    .replace(/:\d\d(\.\d+)?[+-]\d\d$/, '$&:00')
  const [fraction = ''] = /(?<=:\d\d:\d\d)\.\d+/.exec(iso) ?? []
  const ms = parseLocalTime(iso.replace(fraction, ''), zone)
  return ms === undefined ? undefined : ms + Number(fraction) * 1000
}

function readOutages(file: string, rows: readonly TableRow[], zone: string): OutageTrace {
  const head = rows.slice(0, MAX_TITLE_ROWS).findIndex((row) => {
    const { host, down, up, duration } = findColumns(file, row)
    return Math.min(host, down, Math.max(up, duration)) >= 0
  })
  if (head < 0) throw malformed(file, 'it lacks one of the columns "host", "down" and "up"', FORM)
  const { host, down, up, duration } = findColumns(file, rows[head]!)
  const end = up < 0 ? duration : up
  const table = new TimedTable(file, rows.slice(head), [down, end])
  let hasDates: boolean | undefined
  const readTime = (row: TableRow, column: number): number => {
    const ms = parseDate(cellOf(row, column), zone) ?? table.readMs(row, column)
    if (ms === undefined)
      throw table.refusal(row, column, 'is not a time', 'write it like 90s, 1h30m or 2026-03-14 08:00:30')
    hasDates ??= ms >= FIRST_DATE_MS
    if (ms >= FIRST_DATE_MS === (hasDates && column !== duration)) return ms
    throw table.refusal(row, column, 'mixes dates with durations', 'use one form for all times')
  }
  const trace: OutageTrace = new Map()
  for (const row of table.body) {
    const name = cellOf(row, host)
    if (name === '' || row.cells.length === 1) throw table.refusal(row, host, 'is not a host with its times', FORM)
    if (!trace.has(name)) trace.set(name, [])
    const isFinal = isBlank(cellOf(row, end)) || /^(never|inf|infinity)$/i.test(cellOf(row, end))
    if (isFinal && isBlank(cellOf(row, down))) continue
    const downMs = readTime(row, down)
    const upMs = isFinal ? Number.POSITIVE_INFINITY : readTime(row, end) + (up < 0 ? downMs : 0)
    if (upMs < downMs) throw table.refusal(row, end, 'is before the host goes down', FORM)
    trace.get(name)!.push({ downMs, upMs })
  }
  if (trace.size === 0) throw malformed(file, 'it lists no hosts', FORM)
  return trace
}

/** @throws Refusal Malformed, with the row, the column, the cause and a fix */
export function parseOutages(
  file: string,
  bytes: Uint8Array,
  { startsAt, timezone }: Pick<Document, 'startsAt' | 'timezone'>
): OutageTrace {
  const zone = typeof timezone === 'string' ? timezone : 'UTC'
  const trace = readOutages(file, parseTimedRows(file, bytes), zone)
  const firstMs = [...trace.values()]
    .flat()
    .reduce((least, { downMs }) => Math.min(least, downMs), Number.POSITIVE_INFINITY)
  const startMs = startsAt === undefined ? firstMs : parseLocalTime(startsAt, zone)!
  const originMs = firstMs < FIRST_DATE_MS ? 0 : startMs
  return new Map([...trace].map(([host, outages]) => [host, joinOverlaps(outages, originMs)]))
}

/** Also counts the times from `originMs`, and drops what lies before it. */
function joinOverlaps(outages: readonly Outage[], originMs: number): Outage[] {
  const joined: Outage[] = []
  for (const one of outages.toSorted((a, b) => a.downMs - b.downMs)) {
    const downMs = Math.max(0, one.downMs - originMs)
    const upMs = one.upMs - originMs
    const last = joined.at(-1)
    if (last !== undefined && downMs <= last.upMs) last.upMs = Math.max(last.upMs, upMs)
    else if (upMs > 0) joined.push({ downMs, upMs })
  }
  return joined
}

/** Returns the host of the trace that each peer stands for. @throws FieldError */
function assignHosts(hosts: string[], scenario: Scenario, inventory: PeerList | undefined): (string | undefined)[] {
  const names = new Set(inventory?.peers.flatMap(({ name }) => name ?? []))
  if (names.size === 0) {
    const areNumbers = hosts.every((host) => /^(0|[1-9]\d*)$/.test(host) && Number(host) < scenario.peers)
    if (areNumbers) return Array.from({ length: scenario.peers }, (_, node) => String(node))
    // The order of the file would put all unreliable hosts into the same few groups.
    const places = Array.from({ length: Math.max(hosts.length, scenario.peers) }, (_, at) => hosts[at])
    return new Generator(scenario.seed, OUTAGES_STREAM).shuffle(places).slice(0, scenario.peers)
  }
  const unknown = hosts.find((host) => !names.has(host))
  if (unknown !== undefined)
    throw new FieldError(
      ['outages', 'file'],
      `the inventory has no peer ${show(unknown)}; use the same names in both files`
    )
  return Array.from({ length: scenario.peers }, (_, node) => listedPeer(scenario, node)?.name ?? undefined)
}

/** @param untilMs the time at which the trace is cut off, and all hosts that would ever return do so */
export function replayOutages(
  trace: OutageTrace,
  scenario: Scenario,
  inventory: PeerList | undefined,
  untilMs = Number.POSITIVE_INFINITY
): Fault[] {
  return assignHosts([...trace.keys()].sort(), scenario, inventory).flatMap((host = '', node) =>
    (trace.get(host) ?? [])
      .filter(({ downMs }) => downMs < untilMs)
      .map(
        ({ downMs: atMs, upMs }): Fault =>
          Number.isFinite(upMs)
            ? { atMs, what: 'crash', node, downMs: Math.min(upMs, untilMs) - atMs, isTraced: true }
            : { atMs, what: 'depart', node }
      )
  )
}
