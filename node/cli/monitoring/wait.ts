/**
 * Implements `wait`, which blocks until the outcome of an upgrade is certain. Each outcome has a one-line message
 * and its own exit code, so scripts do not have to poll the status. Meanwhile, the command shows what each peer is doing.
 * The outcome is that of the forecast, and `Settling` decides when it is final.
 */

import { setTimeout as delay } from 'node:timers/promises'
import { Refusal, toRefusal } from '../../../src/errors.ts'
import { formatCount } from '../../../src/format.ts'
import { usualOptions } from '../../../src/remedy.ts'
import { formatDuration } from '../../../src/schedule/duration.ts'
import { wrapped } from '../../base/os/text-layout.ts'
import { countdown } from '../../peer/process-protocol/deadlines.ts'
import { formatForecast } from '../../peer/status/health/headline.ts'
import { areOffAsAllowed } from '../../peer/status/report/absent-hosts.ts'
import { findLogged } from '../../peer/status/report/logged-versions.ts'
import type { Forecast, Status } from '../../peer/status/report/status.ts'
import {
  type Outcome,
  type Reading,
  type Review,
  readOutcome,
  Settling,
  type UpgradeReading,
  type WaitResult
} from '../../peer/status/rollout/outcome.ts'
import { findNewestInUse } from '../../peer/status/rollout/upgrade-end.ts'
import { type Answer, EXIT_CODES, printMessage, type Terminal } from '../command-output.ts'
import {
  type Connect,
  type Connection,
  type ConnectionOptions,
  toUnreachable,
  withAbridgedStatus,
  withConnection
} from '../connection.ts'
import { openPeerProgress, type ProgressFrame } from '../peer-progress.ts'
import { remedyLines } from '../remedy-text.ts'
import { findEntryHash } from '../rollout/statement.ts'
import { describeStage, listOtherProblems, listPeerLines } from './wait-progress.ts'

export type { Reading }

export interface WaitOptions extends ConnectionOptions {
  for: number
  /** What is left of `for`, if an earlier step of the command has used a part of it. */
  timeLeft?: () => number
  interval: number
  /** Whether the peer is asked to end an interval as soon as something has changed. @default false */
  followsChanges?: boolean
  /** The value of `--settle`. @default SETTLED_MS */
  settle?: number
  json?: boolean
}

/** Offline hosts may follow days later, so a command can count a roll-out as done once the reachable hosts are. */
export const withoutOffline = (forecast: Forecast): Forecast =>
  forecast.following === undefined ? forecast : { ...forecast, outcome: 'done' }

/** Whether a command succeeds although offline hosts have yet to follow. */
export const acceptsFollowers = ({ following = [] }: Forecast, status: Status, acceptAbsent = false): boolean =>
  acceptAbsent || areOffAsAllowed(status, following)

/** Returns the fields of the JSON output that say which offline hosts have yet to follow, or undefined if there are none. */
export function describeFollowers({ following }: Forecast, { peers }: Pick<Status, 'peers'>) {
  const named = following?.map((peer) => ({ peer, name: peers.find((one) => one.peer === peer)?.name ?? null }))
  return named && { outcome: 'continues', following: named }
}

/** Gives each part its own line. */
function formatForTerminal({ text, cause, remedy }: Forecast, notes: readonly string[], columns: number): string {
  const details = [...(cause === null ? [] : [`cause: ${cause}`]), ...notes].map((line) => `  ${line}`)
  const fixes = remedyLines(usualOptions(remedy), columns, '  fix: ')
  return [wrapped([text, ...details].join('\n'), columns), ...fixes].join('\n')
}

/** What one poll has found. */
export interface Poll<Read> {
  status: Status
  reading: Read
  /** Why the status is out of date, or undefined if a peer has just sent it. */
  silence: string | undefined
  /** Whether the outcome is final, so that no further poll follows. */
  isFinal: boolean
  /** See `Settling`. */
  patienceMs: number
}

/** A large fleet changes all the time. The command then leaves its peer this multiple of the time that a status takes. */
const REST_PER_STATUS = 3

/** Waits for at most `ms`. A peer that is restarting cannot end the wait early. */
async function untilChanged(connection: Connection, ms: number, statusMs: number): Promise<void> {
  const timeLeft = countdown(ms)
  await delay(Math.min(ms, REST_PER_STATUS * statusMs))
  const refusal = await connection.untilChanged?.(Math.max(0, timeLeft())).catch(toRefusal)
  if (connection.untilChanged === undefined || refusal !== undefined) await delay(Math.max(0, timeLeft()))
}

/**
 * Polls the status until the outcome is final or the time runs out. After the first response, an unreachable peer is tolerated,
 * because it may only be restarting.
 * @param read Determines the outcome from one status.
 * @param show Displays each poll. By default, a terminal shows the reading's text next to a progress bar.
 */
export async function pollOutcome<Read extends Reading>(
  connect: Connect,
  options: WaitOptions,
  terminal: Terminal,
  read: (status: Status, isLast: boolean) => Read | Promise<Read>,
  show = ({ reading: { text, done, of } }: Poll<Read>): void => terminal.progress?.(text, of === 0 ? 0 : done / of)
): Promise<Read & { outcome: Outcome }> {
  const { timeLeft = countdown(options.for) } = options
  return await withConnection(connect, options, async (connection) => {
    const settling = new Settling(options.settle)
    let silence: string | undefined
    let statusMs = 0
    for (let status = await connection.status(); ;) {
      const isLast = timeLeft() <= 0
      const reading = await read(status, isLast)
      const isFinal = silence === undefined && settling.isFinal(reading, Date.parse(status.at), isLast)
      show({ status, reading, silence, isFinal, patienceMs: settling.patienceMs })
      if (isFinal) return { ...reading, outcome: reading.outcome! }
      if (isLast) {
        const text = `after ${formatDuration(options.for)} ${reading.text}${silence === undefined ? '' : `; ${silence}`}`
        return { ...reading, outcome: 'time is over', text }
      }
      const pauseMs = Math.min(options.interval, Math.max(0, timeLeft()))
      if (options.followsChanges === true && silence === undefined) await untilChanged(connection, pauseMs, statusMs)
      else await delay(pauseMs)
      const askedAt = performance.now()
      const next = await connection.status().catch(toUnreachable)
      statusMs = performance.now() - askedAt
      silence =
        next instanceof Refusal ? `no peer has responded since ${status.at.slice(11, 19)}Z: ${next.message}` : undefined
      if (!(next instanceof Refusal)) status = next
    }
  })
}

function frameOf({ status, reading, silence, isFinal, patienceMs }: Poll<UpgradeReading>): ProgressFrame {
  const { state, text } = reading.forecast
  const logged = status.log.find(({ hash }) => hash === reading.hash)
  const lines = logged === undefined ? [] : listPeerLines(status, logged)
  if (logged === undefined || lines.length === 0) return { title: 'waiting', lines, note: silence ?? text }
  const title = [`version ${logged.version}: ${reading.done} of ${formatCount(reading.of, 'peer')}`]
  if (reading.outcome === undefined) title.push(...describeStage(status, logged))
  const frame = { title: title.join(' · '), lines }
  if (silence !== undefined || isFinal) return { ...frame, note: silence }
  if (patienceMs > 0) {
    const note = `clients have abandoned requests; waiting up to ${formatDuration(patienceMs)} to see whether that passes`
    return { ...frame, note }
  }
  if (reading.outcome !== undefined && !reading.awaitsPeer)
    return { ...frame, note: 'waiting to see whether this state lasts' }
  // In a large fleet, the known peers can all be done while the census still counts others.
  const isHidden = state === 'needs-operator' || lines.every((line) => line.state === 'done')
  return { ...frame, note: isHidden ? formatForecast(reading.forecast) : undefined }
}

const VERSION_NUMBER = /^[1-9]\d{0,6}$/

/** @param show displays the progress in place of the command's own display, and nothing else is printed then */
export async function wait(
  connect: Connect,
  upgrade: string | undefined,
  options: WaitOptions,
  terminal: Terminal,
  show?: (frame: ProgressFrame) => void,
  review?: Review
): Promise<Answer<WaitResult>> {
  // A version number is not validated, because the upgrade may not have reached this peer yet.
  let name = VERSION_NUMBER.test(upgrade ?? '') ? upgrade : undefined
  const read = async (status: Status, isLast: boolean): Promise<UpgradeReading> => {
    name ??= await nameOfUpgrade(upgrade, status)
    return readOutcome(status, name, review, isLast)
  }
  // A script that runs `wait --json` may read stdout and stderr together.
  const isQuiet = options.json === true && terminal.screen?.() === undefined
  const progress = show === undefined ? await openPeerProgress(terminal) : { show, close: () => undefined }
  let hasWaited = false
  const onPoll = (poll: Poll<UpgradeReading>): void => {
    hasWaited ||= !poll.isFinal
    if (hasWaited && (show !== undefined || !isQuiet)) progress.show(frameOf(poll))
  }
  const source = withAbridgedStatus(connect, (status) => !mayBeOmitted(status, name ?? upgrade))
  const reading = await pollOutcome(source, options, terminal, read, onPoll).finally(() => progress.close())
  const {
    outcome,
    text,
    notes,
    hasRestarted,
    mayRecover,
    awaitsPeer,
    awaitsGuard,
    awaitsResponses,
    awaitsSuspect,
    ...result
  } = reading
  // The outcome comes last, where scripts and people look for it.
  if (!isQuiet && show === undefined)
    for (const line of listOtherProblems(result.otherConcerns)) printMessage(terminal, line)
  // The released name of the outcome `rolled back` would suggest that the version had been installed.
  const prefix = outcome === 'done' ? '' : `${outcome === 'rolled back' ? 'failed' : outcome}: `
  const columns = terminal.columns?.() || undefined
  const isOneLine = columns === undefined || outcome === 'time is over'
  return {
    json: { outcome, reason: text, ...result },
    text: isOneLine
      ? prefix + text
      : formatForTerminal({ ...result.forecast, text: prefix + result.forecast.text }, notes, columns),
    code: EXIT_CODES[outcome]
  }
}

/** Waits like `wait`, but not for hosts that are offline as allowed, and with `acceptAbsent` for no offline host that will follow. */
export async function waitForExpected(
  connect: Connect,
  upgrade: string | undefined,
  options: WaitOptions & { acceptAbsent?: boolean },
  terminal: Terminal
): Promise<Answer> {
  let followers: ReturnType<typeof describeFollowers>
  const review: Review = (forecast, status) => {
    followers = describeFollowers(forecast, status)
    return acceptsFollowers(forecast, status, options.acceptAbsent) ? withoutOffline(forecast) : forecast
  }
  const answer = await wait(connect, upgrade, options, terminal, undefined, review)
  return answer.json.outcome === 'done' ? { ...answer, json: { ...answer.json, ...followers } } : answer
}

/** Whether a version number or a hash may belong to a release that an abridged status leaves out. */
function mayBeOmitted({ log, head }: Status, name: string | undefined): boolean {
  if (name === undefined) return false
  if (!VERSION_NUMBER.test(name)) return !log.some(({ hash }) => hash.startsWith(name))
  return Number(name) <= head.version && findLogged({ log }, Number(name)) === undefined
}

async function nameOfUpgrade(upgrade: string | undefined, status: Status): Promise<string> {
  if (upgrade !== undefined) return await findEntryHash(upgrade, async () => status)
  if (status.head.version > 0) return (findNewestInUse(status) ?? status.head).hash
  throw new Refusal('Usage', 'the fleet has no upgrade yet', {
    fix: 'inject an upgrade, or specify the number of the version that you expect'
  })
}
