/**
 * Implements `leave --export DIR` (SPEC Z12), which runs on the peer's host. The peer leaves the fleet, and its programs and
 * the state of its classes are written to DIR. After a crash, running the command again resumes the export.
 */

import { existsSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { Refusal, toRefusal } from '../../../src/errors.ts'
import { formatCount, shortPeer } from '../../../src/format.ts'
import { formatCommand, formatOption, ITS_HOST, option, type Remedy, step, upstart } from '../../../src/remedy.ts'
import { quoted } from '../../../src/shell-words.ts'
import { withUnfinishedFile } from '../../base/files/temporary-directories.ts'
import { lacksSpace, obstacle } from '../../base/os/system-errors.ts'
import { isOwnHost, pinnedOf } from '../../peer/config/http-address.ts'
import { isGone } from '../../peer/status/report/peer-status.ts'
import type { PeerStatus } from '../../peer/status/report/status.ts'
import { checkPlace } from '../../platform/backups/backup.ts'
import { untilLeft, untilObjectsEnded } from '../../platform/export/departure.ts'
import { Export, type Exported } from '../../platform/export/export.ts'
import { checkWhole, readMark } from '../../platform/export/export-files.ts'
import { type HeldData, readHeld } from '../../platform/export/held-objects.ts'
import { isRunning, takeOut } from '../../platform/export/stopped-peer.ts'
import { type Answer, noteLines, printMessage, type Terminal } from '../command-output.ts'
import { askEach, type Connect, fetchStatus } from '../connection.ts'
import { findPeer } from '../named-peer.ts'
import { conflict, readRoot } from '../options.ts'
import type { StatementOptions } from '../rollout/statement.ts'
import { sendLeave } from './leave.ts'

/** How long to wait for a `leave` statement that was sent elsewhere to reach this peer. */
const STATEMENT_WAIT_MS = 5_000
/** How often to check that the leaving peer still runs. The check is rare, because it briefly locks the store of a stopped peer. */
const ALIVE_CHECK_MS = 20_000

export interface LeaveOptions extends StatementOptions {
  export?: string
  data?: string
  force?: boolean
}

/** What the fleet knew about the peer when it left. */
interface Known {
  /** The peer's `--proxy` listeners. */
  proxies: readonly string[]
  /** The peers that remain in the fleet. */
  others: readonly PeerStatus[]
}

/** Whether the fleet still counts the peer. The output says this once, and only as far as the command has observed it. */
interface Standing {
  text: string
  remedy: Remedy
}

const UNCOUNTED: Standing = { text: 'the fleet no longer counts this peer', remedy: [] }

export async function leaveWithExport(
  connect: Connect,
  options: LeaveOptions & { export: string },
  name: string | undefined,
  terminal: Terminal
): Promise<Answer> {
  if (options.data === undefined)
    throw new Refusal('Usage', '--export copies the data of the peer on this host', {
      fix: 'specify its data directory with --data, or omit --export'
    })
  if (options.out !== undefined) throw conflict('--out and --export cannot be used together')
  const data = resolve(options.data)
  const to = resolve(options.export)
  checkPlace(data, to)
  const isSigned = (options.sign ?? options.signWith) !== undefined
  const held = isSigned ? await readHeld(data) : await waitForLeaveStatement(data)
  checkWhole(data)
  checkHeld(held, data, name === undefined ? undefined : await resolvePeerId(connect, options, held, name))
  const say = (text: string): void => printMessage(terminal, text)
  let known: Known | undefined
  const ports = (className: string, version: number) => findPort((known ?? held).proxies, className, version)
  const exporting = new Export({ data, to, ports, say })
  const { draft } = exporting
  // Ctrl-C removes the unfinished export only during this first copy, which runs while the peer is still serving.
  const copyAhead = () => withUnfinishedFile(draft.path, () => exporting.copyAhead())
  let standing = UNCOUNTED
  try {
    const isOwned = isRunning(data)
    if (!held.isAway && isOwned) {
      if (!held.isLeaving) checkSigned(options, data)
      known = await askFleet(connect, options, held)
      await copyAhead()
      if (!held.isLeaving) say((await sendLeave(connect, options, held.peer, true)).text)
      say('waiting until the peer has left')
      await untilLeft(data, reporter(connect, options, held, say))
    } else if (!held.isAway) {
      await copyAhead()
      if (!takeOut(data))
        throw new Refusal('Locked', `the peer in ${data} was started during the export`, {
          fix: 'run the command again'
        })
    }
    // An earlier run may have taken the peer out without telling the fleet.
    if (held.isAway || !isOwned) standing = await tellFleet(connect, options, held)
    await untilObjectsEnded(data)
    return buildAnswer(await exporting.complete(), { held, to, data, known, standing })
  } catch (cause) {
    const isFull = !(cause instanceof Refusal) && lacksSpace(cause)
    // The path in the error may be a temporary file on a different disk from the export.
    const { path = to } = cause as NodeJS.ErrnoException
    const error = isFull
      ? new Refusal('NoSpace', obstacle(cause), { fix: `free some space for ${path}`, cause })
      : cause
    // Reading the store needs a temporary copy, which can fail on a full disk. In that case the draft is kept.
    const isAway = await readHeld(data).then(
      (now) => now.isAway,
      () => undefined
    )
    if (isAway === false) await draft.drop()
    throw (isAway ?? held.isAway) ? afterLeaving(error as Error, data, draft.path) : error
  }
}

/** Wraps an error that occurred after the peer left. The operator has to know that nothing is serving on this host now. */
function afterLeaving(error: Error, data: string, draft: string): Refusal {
  const [code, problem] = error instanceof Refusal ? [error.code, error.problem] : (['Usage', error.message] as const)
  const first = error instanceof Refusal && error.fix !== undefined ? error.fix : 'fix the cause'
  return new Refusal(code, `the peer has left and keeps its data, but nothing was exported: ${problem}`, {
    fix: [
      option('repair', null, step(first), step(`run this command again, which resumes the export from ${draft}`)),
      option(
        'repair',
        'to let the peer serve again instead',
        step('run', upstart`return --data ${data}`, ITS_HOST),
        step('delete the unfinished export')
      )
    ],
    cause: error
  })
}

/** Resolves a peer name to an ID. This needs a connection, because only the fleet knows the names. */
async function resolvePeerId(
  connect: Connect,
  options: LeaveOptions,
  { peer }: HeldData,
  name: string
): Promise<string> {
  if (peer.endsWith(name)) return name
  if (options.peer === undefined)
    throw new Refusal(
      'Usage',
      `${name} is not the id of the peer in ${options.data}, and only the fleet knows the names of peers`,
      {
        fix: 'omit the name, because --data already identifies the peer, or pass --peer ADDRESS'
      }
    )
  return await findPeer(name, () => fetchStatus(connect, options))
}

/** Reads the peer's state, and waits briefly in case a `leave` statement from another host is still in transit. */
async function waitForLeaveStatement(data: string): Promise<HeldData> {
  for (const end = performance.now() + STATEMENT_WAIT_MS; ; await pause(STATEMENT_WAIT_MS / 10)) {
    const held = await readHeld(data)
    if (held.isAway || held.isLeaving || performance.now() > end || !isRunning(data)) return held
  }
}

function checkHeld({ objects, peer, isAway }: HeldData, data: string, name: string | undefined): void {
  if (name !== undefined && !peer.endsWith(name))
    throw new Refusal('Usage', `${data} belongs to peer ${peer}, not to ${name}`, {
      fix: 'run the command on the host of the peer that should leave'
    })
  if (objects.length === 0)
    throw new Refusal('Usage', `the peer in ${data} has no data to export`, { fix: 'omit --export' })
  const earlier = readMark(data)
  if (isAway && earlier !== undefined && existsSync(earlier.to))
    throw new Refusal(
      'Usage',
      `${earlier.to} already contains an export of this peer from ${earlier.at}, and the exported data may have changed since then`,
      {
        fix: 'copy that directory if you need its current data, or move it away to export the data as it was when the peer left'
      }
    )
}

function checkSigned({ sign, signWith, peer }: LeaveOptions, data: string): void {
  if ((sign === undefined && signWith === undefined) || peer === undefined)
    throw new Refusal('Unsigned', `the peer in ${data} is running, so it needs a signed command to leave`, {
      fix: 'pass --sign KEYFILE and --peer ADDRESS, or stop the peer first'
    })
}

/** Tries to tell the fleet about a peer that cannot announce its own departure, so that other peers do not wait for it. */
async function tellFleet(connect: Connect, options: LeaveOptions, { peer }: HeldData): Promise<Standing> {
  const status = await fetchStatus(connect, options).catch(toRefusal)
  const isUnknown = status instanceof Refusal
  if (!isUnknown && status.peers.some((one) => one.peer === peer && isGone(one))) return UNCOUNTED
  const untold = (why: string): Standing => ({
    text: `the fleet ${isUnknown ? 'may still count' : 'still counts'} this peer (${why})`,
    remedy: [
      option(
        'remove-peer',
        isUnknown ? 'if it does' : null,
        step('tell another peer', upstart`leave ${peer.slice(-8)}`)
      )
    ]
  })
  if ((options.sign ?? options.signWith) === undefined)
    return untold(isUnknown ? 'no peer could be asked' : 'no key was given')
  const sent = isUnknown ? status : await sendLeave(connect, options, peer).catch(toRefusal)
  return sent instanceof Refusal ? untold(sent.problem) : UNCOUNTED
}

/**
 * Asks the fleet about the peer. Returns undefined if `--peer` was not given, which is allowed if the peer has already been
 * told to leave.
 */
async function askFleet(connect: Connect, options: LeaveOptions, { peer }: HeldData): Promise<Known | undefined> {
  if (options.peer === undefined) return undefined
  const { status, own } = await fetchStatuses(connect, options, peer)
  const others = status.peers.filter((one) => one.peer !== peer && !one.left)
  return { proxies: own?.proxies ?? [], others }
}

/** Fetches the status of the peer given with `--peer`, and the leaving peer's own status (`own`). */
async function fetchStatuses(connect: Connect, options: LeaveOptions, peer: string) {
  const status = await fetchStatus(connect, options)
  if (status.peer === peer) return { status, own: status }
  const contact = status.peers.filter((one) => one.peer === peer)
  const [own] = await askEach(connect, await readRoot(options.root), contact, (connection) => connection.status())
  return { status, own }
}

function findPort(proxies: readonly string[], className: string, version: number): number | undefined {
  const own = proxies.map((text) => pinnedOf(text)!).filter((one) => one.class === className && 'port' in one.place)
  // A listener without a version is the usual port of a service, whichever release it runs.
  const { place } = own.find((one) => one.version === version) ?? own.find((one) => one.version === undefined) ?? {}
  return place !== undefined && 'port' in place ? place.port : undefined
}

/**
 * Warns about listeners that were open to other hosts. If a program binds to loopback, other hosts could reach it only through
 * the peer.
 */
function publicListeners(proxies: readonly string[], objects: Exported['objects']): string[] {
  return proxies.flatMap((text) => {
    const { class: name, place } = pinnedOf(text)!
    if ('path' in place || isOwnHost(place) || !objects.some((one) => one.className === name && one.unit !== null))
      return []
    return [
      `clients on other hosts reached ${name} through the peer at ${text.split('=')[1]}; check that the program itself now listens on that address`
    ]
  })
}

/** Returns a function that prints why the peer has not left yet, whenever the reason changes. It throws if the peer has died. */
function reporter(
  connect: Connect,
  options: LeaveOptions,
  { peer }: HeldData,
  say: (text: string) => void
): () => Promise<void> {
  let last: string | null = null
  let checkedAt = performance.now()
  return async () => {
    if (performance.now() - checkedAt >= ALIVE_CHECK_MS) {
      checkedAt = performance.now()
      const data = resolve(options.data!)
      if (!isRunning(data) && !(await readHeld(data)).isAway)
        throw new Refusal('Unreachable', `the peer in ${data} stopped before it had left`, {
          fix: 'run this command again, which also works for a stopped peer'
        })
    }
    if (options.peer === undefined) return
    const statuses = await fetchStatuses(connect, options, peer).catch(toRefusal)
    // A refusal is expected here, because the peer may be exiting right now.
    if (statuses instanceof Refusal) return
    const reason = statuses.own?.leaving ?? null
    if (reason !== null && reason !== last) say(`the peer ${reason}`)
    last = reason
  }
}

interface Left {
  held: HeldData
  to: string
  data: string
  known: Known | undefined
  standing: Standing
}

function buildAnswer({ objects, notes }: Exported, { held, to, data, known, standing }: Left): Answer {
  const lines = objects.map(({ className, version, unit, workers = [], port, entries }) => {
    const what = `${className} ${version}`
    if (unit === null) return `${what}: ${entries} ${entries === 1 ? 'entry' : 'entries'} in ${join(to, className)}`
    return `${what}: run it with "systemctl enable --now ${[unit, ...workers].map((one) => quoted(one)).join(' ')}"${port === null ? '' : `; it listens on port ${port}`}`
  })
  const callers = held.objects.flatMap(({ object, className, isServer }) => {
    if (known === undefined || isServer) return []
    const count = known.others.filter((one) => (one.objects[object]?.version ?? 0) > 0).length
    return count === 0
      ? [`no other peer has ${className}: calls to it fail from now on`]
      : [`calls to ${className} reach ${formatCount(count, 'other peer')}`]
  })
  const isChangeable = objects.some(({ unit }) => unit !== null)
  const back = upstart`return --data ${data} ${isChangeable ? ['--from', to] : []}`
  const when = `to rejoin the fleet${isChangeable ? ' and keep later writes' : ''}`
  const remedy = [...standing.remedy, option('repair', when, step('run', back, ITS_HOST))]
  const text = [
    `note: ${[standing.text, ...standing.remedy.map(formatOption)].join('; ')}`,
    `${to}: the data of peer ${shortPeer(held.peer)} as it was when the peer left`,
    ...lines,
    ...callers,
    ...noteLines([...publicListeners((known ?? held).proxies, objects), ...notes]),
    `${when}: ${formatCommand(back)}`
  ]
  return {
    json: { path: to, peer: held.peer, objects, notes: [...notes, standing.text], remedy },
    text: text.join('\n')
  }
}
