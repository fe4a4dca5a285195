/**
 * Implements `maintain` (SPEC X24). It waits for this host's turn, runs a command or reboots, and waits until the host's services
 * are ready again. The command runs with the caller's permissions, and never in the peer.
 */

import { spawn } from 'node:child_process'
import { basename, resolve } from 'node:path'
import { convertProcessSignalToExitCode } from 'node:util'
import { errorMessage } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import { formatCommand, formatRemedy, option, type Remedy, step, upstart } from '../../../src/remedy.ts'
import { formatDuration } from '../../../src/schedule/duration.ts'
import { pollUntil } from '../../base/os/polling.ts'
import { findProgram, nameOf } from '../../base/os/processes.ts'
import { repeatWithoutOverlap } from '../../base/os/repeating.ts'
import { findShutdown } from '../../base/os/shutdown.ts'
import { checkPeerExists } from '../../peer/store/data-directory.ts'
import { removeRequest } from '../../platform/hosts/turn-files.ts'
import { type Answer, EXIT_CODES, printMessage, type Terminal, withNotes } from '../command-output.ts'
import { conflict } from '../options.ts'
import { CommandProcesses } from './command-processes.ts'
import {
  awaitTurnEnd,
  type HostTurn,
  LOST_PERMIT,
  type NoTurn,
  refuseSilentPeer,
  TURN_VARIABLE,
  type TurnWish,
  takeHostTurn
} from './host-turn.ts'

export interface MaintainOptions {
  data: string
  for: number
  reason?: string
  reboot?: boolean
  /** True for `--wait`, and false for `--no-wait`. */
  wait?: boolean
  end?: boolean
  force?: boolean
  unlessLeader?: boolean
  peerOnly?: boolean
  json?: boolean
  /** The request is withdrawn unless this holds throughout the wait, and when the turn is granted. `isMet` must not reject. */
  condition?: { isMet(): Promise<boolean>; everyMs: number }
  /** How long to wait for the processes of an interrupted command, in milliseconds. @default `for` */
  exitWaitMs?: number
}

/** EX_TEMPFAIL from sysexits.h, with which a `beforeStop` hook also says "not yet". */
const LEADER_CODE = 75
const REBOOT = ['systemctl', 'reboot']
const PROCESS_POLL_MS = 250
const LATE_SIGNAL_MS = 1_000
const MAX_NAMED_PROCESSES = 5
const LAPSED = 'the condition of its request no longer holds'

const BEGINNINGS: Readonly<Record<HostTurn['basis'], string>> = {
  permit: "this host has its group's permit",
  alone: 'this host needs no permit, because it has no other members to wait for',
  down: 'this host needs no permit, because its services are down',
  forced: 'this host goes ahead without a permit',
  nested: 'this command shares the turn of the command that started it'
}

type Waits = Pick<TurnWish, 'data' | 'waitMs' | 'waiting'>

export async function maintain(
  given: readonly string[],
  options: MaintainOptions,
  terminal: Terminal
): Promise<Answer> {
  const data = resolve(options.data)
  const words = chooseCommand(given, options)
  checkPeerExists(data)
  let said = ''
  const waiting = (reason: string): void => {
    if (reason !== said && reason !== '') printMessage(terminal, `waiting: ${reason}`)
    said = reason
  }
  const waits = { data, waitMs: options.for, waiting }
  if (words === undefined) {
    if (options.end === true) {
      removeRequest(data)
      const shutdown = findShutdown()
      if (shutdown !== undefined) printMessage(terminal, `warning: the turn ends although ${shutdown.text}`)
    }
    return await finish(waits, undefined, { ran: false }, options)
  }
  const turn = await awaitTurn(waits, words, options)
  if ('outcome' in turn) return describeNoTurn(turn, options)
  // With these options, nothing has verified that the services are down.
  const isUnverified = turn.basis === 'down' && (options.force === true || options.peerOnly === true)
  printMessage(terminal, `${BEGINNINGS[isUnverified ? 'forced' : turn.basis]}; running ${basename(words[0]!)}`)
  if (turn.basis !== 'permit') return await work(turn, words, waits, options)
  return await watchPermit(turn, terminal, work(turn, words, waits, options))
}

/** The command is not interrupted if the permit is lost, because it may be in the middle of an installation (SPEC P10). */
async function watchPermit(turn: HostTurn, terminal: Terminal, working: Promise<Answer>): Promise<Answer> {
  let isLost = false
  const look = (): void => {
    if (isLost || !turn.hasLostPermit()) return
    isLost = true
    printMessage(terminal, `warning: ${LOST_PERMIT}`)
  }
  const timer = setInterval(() => {
    try {
      look()
    } catch (error) {
      // An error must not end this process while the command runs. The last look tries again.
      clearInterval(timer)
      printMessage(terminal, `warning: the permit cannot be watched: ${errorMessage(error)}`)
    }
  }, PROCESS_POLL_MS)
  const answer = await working.finally(() => clearInterval(timer))
  look()
  if (!isLost) return answer
  const reason = 'the command ran, but this host lost its permit during the turn, probably because it was excluded'
  const json = { ...answer.json, outcome: 'failed', reason }
  return { json, text: `${reason}; ${answer.text}`, next: [formatCommand(upstart`status`)], code: answer.code || 1 }
}

/** Returns the command to run, or undefined if the options ask only for the end of a turn. */
function chooseCommand(
  given: readonly string[],
  { reboot, wait, end }: MaintainOptions
): readonly string[] | undefined {
  const words = given.length === 0 && reboot === true ? REBOOT : given
  if (end === true && words.length > 0) throw conflict('--end ends a turn, so it cannot run a command or reboot')
  if (words.length === 0 && (end === true || wait === true)) return undefined
  if (words.length === 0)
    throw new Refusal('Usage', 'there is no command to run', {
      fix: 'put it after "--", as in "upstart maintain -- apt-get -y upgrade", or pass --reboot'
    })
  if (reboot === true && process.platform !== 'linux')
    throw new Refusal('Usage', '--reboot needs Linux, because the peer recognizes the reboot by the boot id')
  const [program] = words as [string]
  // Nothing is handed over for a command that cannot start.
  if ((program.includes('/') ? findProgram(basename(program), resolve(program, '..')) : findProgram(program)) === null)
    throw new Refusal('Usage', `${program} was not found, or is not executable`, {
      fix: `check its name; to run a line of shell code, write: upstart maintain -- sh -c '…'`
    })
  return words
}

/** A signal ends the wait in an orderly way, so that a turn that is granted at that moment is not left behind. */
async function awaitTurn(waits: Waits, words: readonly string[], options: MaintainOptions): Promise<HostTurn | NoTurn> {
  const interruption = new AbortController()
  using _ = handleSignals(() => interruption.abort())
  const { condition } = options
  const check = async (): Promise<void> => {
    if ((await condition?.isMet()) === false) interruption.abort(LAPSED)
  }
  const endChecks = condition && repeatWithoutOverlap(condition.everyMs, check)
  const turn = await takeHostTurn({
    ...waits,
    purpose: options.reboot === true ? 'reboot' : 'maintenance',
    // The arguments are not published, because they may hold secrets.
    note: options.reason ?? (options.reboot === true ? '' : basename(words[0]!)),
    unlessLeader: options.unlessLeader === true,
    isPeerOnly: options.peerOnly,
    isForced: options.force === true,
    done: process.env['UPSTART_DONE']?.match(/[^\s,]+/g) ?? undefined,
    signal: interruption.signal
  }).finally(endChecks)
  if (!('outcome' in turn)) await check()
  if (!interruption.signal.aborted) return turn
  if (!('outcome' in turn)) {
    if (turn.basis !== 'nested') turn.setPurpose('maintenance')
    turn.end()
  }
  if (interruption.signal.reason === LAPSED) return { outcome: 'time is over', reason: LAPSED }
  return { outcome: 'failed', reason: 'the command was interrupted' }
}

function handleSignals(handle: (signal: NodeJS.Signals) => void): Disposable {
  const signals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const
  for (const signal of signals) process.on(signal, handle)
  return {
    [Symbol.dispose]: () => {
      for (const signal of signals) process.off(signal, handle)
    }
  }
}

function describeNoTurn({ outcome, reason, service }: NoTurn, options: MaintainOptions): Answer {
  if (outcome === 'silent') throw refuseSilentPeer(reason)
  if (outcome === 'failed')
    throw new Refusal('HostFailed', `nothing was run, because this host did not get its turn: ${reason}`, {
      fix: 'correct the cause and run the command again, or add --force to skip the permit and the hooks'
    })
  const json = { outcome, ran: false, reason }
  if (outcome === 'leader') {
    const role = reason === '' ? 'is the leader' : `may be the leader (${reason})`
    return {
      json: { ...json, service },
      text: `nothing was run, because a server on this host ${role}`,
      code: LEADER_CODE
    }
  }
  const text = `time is over: nothing was run, because this host did not get its turn within ${formatDuration(options.for)} (${reason})`
  return { json, text, code: EXIT_CODES['time is over'] }
}

async function work(turn: HostTurn, words: readonly string[], waits: Waits, options: MaintainOptions): Promise<Answer> {
  // The outer command looks for a shutdown when all of its work is done.
  const look = turn.basis === 'nested' ? () => undefined : findShutdown
  const earlier = look()
  const isOuterReboot = turn.basis === 'nested' && turn.awaitsReboot()
  if (options.reboot === true) turn.setPurpose('reboot')
  const { code, hasFailed, unfinished } = await runCommand(words, turn, waits, options)
  const shutdown = look()
  // A reboot that somebody else has scheduled may be days away, and would block the group until then.
  const isDue = shutdown !== undefined && (shutdown.state === 'begun' || shutdown.evidence !== earlier?.evidence)
  if (isDue) turn.setPurpose('reboot')
  else if (options.reboot === true && hasFailed && !isOuterReboot) turn.setPurpose('maintenance')
  const facts = { ran: true, exitCode: code, basis: turn.basis }
  let answer: Answer
  if (unfinished !== undefined && !isDue) {
    turn.keep()
    answer = describeUnfinished(facts, unfinished, waits)
  } else if (turn.end()) {
    // In a broken cluster, a member becomes ready only after other hosts have been repaired too.
    answer =
      turn.basis === 'down'
        ? describeDone(facts, 'the peer or its services were down before, so the command did not wait for them')
        : await finish(waits, turn.id, facts, options)
    if (shutdown !== undefined) answer = withNotes(answer, [`${shutdown.text}, and this host holds no permit for it`])
  } else if (turn.basis === 'nested' && (options.reboot !== true || hasFailed))
    answer = describeDone(facts, 'the turn of this host continues')
  else {
    const guess = code === 0 || hasFailed ? 'this host is rebooting' : 'the command was killed, possibly by a reboot'
    answer = describeReboot(facts, isDue ? shutdown.text : guess, waits)
  }
  if (!hasFailed) return answer
  const text = `${basename(words[0]!)} failed with exit code ${code}; ${answer.text}`
  return { json: { ...answer.json, outcome: 'failed' }, text, code }
}

const describeDone = (facts: object, text: string): Answer => ({ json: { outcome: 'done', ...facts }, text })

const adviseEnd = (when: string, data: string): Remedy => [
  option('proceed', when, step('end the turn', upstart`maintain --end --data ${data}`))
]

function describeReboot(facts: object, reason: string, { data }: Waits): Answer {
  const remedy = adviseEnd('if the host stays up after all', data)
  return {
    json: { outcome: 'rebooting', ...facts, reason, remedy },
    text: `${reason}, so the turn lasts until the host has booted and its services are ready again; ${formatRemedy(remedy)}`
  }
}

function describeUnfinished(facts: object, reason: string, { data }: Waits): Answer {
  const remedy = adviseEnd('when the work is over', data)
  return {
    json: { outcome: 'time is over', ...facts, reason, remedy },
    text: `this host keeps its turn, because ${reason}; ${formatRemedy(remedy)}`,
    code: EXIT_CODES['time is over']
  }
}

async function finish(waits: Waits, id: string | undefined, facts: object, options: MaintainOptions): Promise<Answer> {
  if (options.wait === false) return describeDone(facts, 'this host keeps its turn until its services are ready')
  const obstacle = await awaitTurnEnd(waits, id)
  if (obstacle === undefined) return describeDone(facts, 'the turn of this host is over')
  const { reason, crashing } = obstacle
  if (crashing !== undefined)
    return {
      json: { outcome: 'waits for you', ...facts, reason },
      text: `waits for you: ${reason}. The host keeps its turn until its services are ready`,
      next: [formatCommand(upstart`logs ${crashing} --data ${waits.data}`)],
      code: EXIT_CODES['waits for you']
    }
  return {
    json: { outcome: 'time is over', ...facts, reason },
    text: `time is over: the turn of this host has not ended after ${formatDuration(options.for)} (${reason}). The host keeps it until its services are ready`,
    next: [formatCommand(upstart`doctor --data ${waits.data}`)],
    code: EXIT_CODES['time is over']
  }
}

/**
 * Runs the command to its end, whatever happens to this process in the meantime. SIGTERM is passed on to the command, but not to
 * its children, since one may be in the middle of an installation. A terminal sends the other signals by itself.
 * @returns `unfinished` says why the work may still be going on
 */
async function runCommand(
  [program, ...args]: readonly string[],
  turn: HostTurn,
  waits: Waits,
  options: MaintainOptions
): Promise<{ code: number; hasFailed: boolean; unfinished?: string | undefined }> {
  let wasSignalled = false
  using _ = handleSignals((signal) => {
    wasSignalled = true
    // Some processes can be recognized only while their parents are alive.
    processes?.list()
    if (signal === 'SIGTERM') child.kill(signal)
  })
  const env = { ...process.env, [TURN_VARIABLE]: turn.id }
  const child = spawn(program!, args, { env, stdio: [0, options.json === true ? 2 : 1, 2] })
  const mark = turn.basis === 'nested' ? undefined : `${TURN_VARIABLE}=${turn.id}`
  const processes = child.pid === undefined ? undefined : new CommandProcesses(child.pid, mark)
  const code = await new Promise<number>((resolve) => {
    child.on('error', (error) => {
      // 126 is the code with which a shell reports a program that it cannot execute.
      if (processes === undefined) resolve(126)
      else waits.waiting(`the command is still running, and cannot be signalled (${error.message})`)
    })
    child.once('exit', (code, signal) => resolve(code ?? convertProcessSignalToExitCode(signal!)))
  })
  // A shutdown kills the command that has asked for it, so only an exit code shows that there will be no reboot.
  if (options.reboot === true && (code === 0 || child.signalCode !== null)) return { code, hasFailed: false }
  // Ctrl-C reaches both processes, and the exit may be reported first. That signal must not count as a second Ctrl-C.
  if (code === convertProcessSignalToExitCode('SIGINT'))
    await pollUntil(() => wasSignalled, PROCESS_POLL_MS, LATE_SIGNAL_MS)
  // A shell reports a step that was killed as 128 plus the number of the signal, of which there are 64.
  const isInterrupted = processes !== undefined && (wasSignalled || (code > 128 && code <= 128 + 64))
  const waitMs = options.exitWaitMs ?? waits.waitMs
  return {
    code,
    hasFailed: code !== 0,
    unfinished: isInterrupted ? await awaitExits(processes, turn, { ...waits, waitMs }) : undefined
  }
}

/** Waits for what an interrupted command has left running. Returns what remains if the time is up or the user presses Ctrl-C. */
async function awaitExits(processes: CommandProcesses, turn: HostTurn, waits: Waits): Promise<string | undefined> {
  const interruption = new AbortController()
  using _ = handleSignals((signal) => signal === 'SIGINT' && interruption.abort())
  let reason: string | undefined
  const isOver = (): boolean => {
    const pids = turn.stands() ? processes.list() : []
    reason = describeRemaining(pids)
    if (reason === undefined || pids === undefined || interruption.signal.aborted) return true
    waits.waiting(reason)
    return false
  }
  await pollUntil(isOver, PROCESS_POLL_MS, waits.waitMs)
  return reason
}

function describeRemaining(pids: readonly number[] | undefined): string | undefined {
  if (pids === undefined) return 'this system does not show whether the interrupted command has left processes running'
  if (pids.length === 0) return undefined
  const names = pids.slice(0, MAX_NAMED_PROCESSES).map((pid) => `${pid} (${nameOf(pid)})`)
  return `the interrupted command has left processes running: ${names.join(', ')}${pids.length > names.length ? ', …' : ''}`
}
