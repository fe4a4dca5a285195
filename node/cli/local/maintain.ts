/**
 * Implements `maintain` (SPEC X24). It waits for this host's turn, runs a command or reboots, and waits until the host's services
 * are ready again. The command runs with the caller's permissions, and never in the peer.
 */

import { spawn } from 'node:child_process'
import { constants } from 'node:os'
import { basename, resolve } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import { formatCommand, upstart } from '../../../src/remedy.ts'
import { formatDuration } from '../../../src/schedule/duration.ts'
import { removeRequest } from '../../daemon/turns/turn-files.ts'
import { findProgram } from '../../os/processes.ts'
import { checkPeerExists } from '../../store/data-directory.ts'
import { type Answer, EXIT_CODES, printMessage, type Terminal } from '../command-output.ts'
import { conflict } from '../options.ts'
import {
  awaitTurnEnd,
  type HostTurn,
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
}

/** EX_TEMPFAIL from sysexits.h, with which a `beforeStop` hook also says "not yet". */
const LEADER_CODE = 75
const REBOOT = ['systemctl', 'reboot']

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
    if (reason !== said && reason !== 'waits for the peer') printMessage(terminal, `waiting: ${reason}`)
    said = reason
  }
  const waits = { data, waitMs: options.for, waiting }
  if (words === undefined) {
    if (options.end === true) removeRequest(data)
    return await finish(waits, undefined, { ran: false }, options)
  }
  const turn = await awaitTurn(waits, words, options)
  if ('outcome' in turn) return describeNoTurn(turn, options)
  printMessage(terminal, `${BEGINNINGS[turn.basis]}; running ${basename(words[0]!)}`)
  return await work(turn, words, waits, options)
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
  const turn = await takeHostTurn({
    ...waits,
    purpose: options.reboot === true ? 'reboot' : 'maintenance',
    // The arguments are not published, because they may hold secrets.
    note: options.reason ?? (options.reboot === true ? '' : basename(words[0]!)),
    unlessLeader: options.unlessLeader === true,
    isPeerOnly: options.peerOnly,
    isForced: options.force === true,
    signal: interruption.signal
  })
  if (!interruption.signal.aborted) return turn
  if (!('outcome' in turn)) {
    if (turn.basis !== 'nested') turn.setPurpose('maintenance')
    turn.end()
  }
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

function describeNoTurn({ outcome, reason }: NoTurn, options: MaintainOptions): Answer {
  if (outcome === 'silent') throw refuseSilentPeer(reason)
  if (outcome === 'failed')
    throw new Refusal('HostFailed', `nothing was run, because this host did not get its turn: ${reason}`, {
      fix: 'correct the cause and run the command again, or add --force to skip the permit and the hooks'
    })
  const json = { outcome, ran: false, reason }
  if (outcome === 'leader') {
    const role = reason === '' ? 'is the leader' : `may be the leader (${reason})`
    return { json, text: `nothing was run, because a server on this host ${role}`, code: LEADER_CODE }
  }
  const text = `time is over: nothing was run, because this host did not get its turn within ${formatDuration(options.for)} (${reason})`
  return { json, text, code: EXIT_CODES['time is over'] }
}

async function work(turn: HostTurn, words: readonly string[], waits: Waits, options: MaintainOptions): Promise<Answer> {
  const isReboot = options.reboot === true
  if (isReboot) turn.setPurpose('reboot')
  const { code, wasKilled } = await runCommand(words, turn.id, options.json === true)
  // A shutdown kills the command that has asked for it, so only an exit code shows that there will be no reboot.
  const hasFailed = code !== 0 && !(isReboot && wasKilled)
  if (isReboot && hasFailed) turn.setPurpose('maintenance')
  const isOver = turn.end()
  const facts = { ran: true, exitCode: code, basis: turn.basis }
  // In a broken cluster, a member becomes ready only after other hosts have been repaired too.
  const isAwaited = isOver && turn.basis !== 'down'
  const answer = isAwaited
    ? await finish(waits, turn.id, facts, options)
    : describeEarlyEnd(facts, !isOver && !hasFailed && (isReboot || turn.basis !== 'nested'))
  if (!hasFailed) return answer
  const text = `${basename(words[0]!)} failed with exit code ${code}; ${answer.text}`
  return { json: { ...answer.json, outcome: 'failed' }, text, code }
}

function describeEarlyEnd(facts: { basis: HostTurn['basis'] }, isRebooting: boolean): Answer {
  if (isRebooting) {
    const text = 'this host is rebooting, and keeps its turn until its services are ready again'
    return { json: { outcome: 'rebooting', ...facts }, text }
  }
  const text =
    facts.basis === 'down'
      ? 'the services of this host were down before, so the command did not wait for them'
      : 'the turn of this host continues'
  return { json: { outcome: 'done', ...facts }, text }
}

async function finish(waits: Waits, id: string | undefined, facts: object, options: MaintainOptions): Promise<Answer> {
  if (options.wait === false)
    return { json: { outcome: 'done', ...facts }, text: 'this host keeps its turn until its services are ready' }
  const reason = await awaitTurnEnd(waits, id)
  if (reason === undefined) return { json: { outcome: 'done', ...facts }, text: 'the turn of this host is over' }
  return {
    json: { outcome: 'time is over', ...facts, reason },
    text: `time is over: the turn of this host has not ended after ${formatDuration(options.for)} (${reason}). The host keeps it until its services are ready`,
    next: [formatCommand(upstart`doctor --data ${waits.data}`)],
    code: EXIT_CODES['time is over']
  }
}

/**
 * Runs the command to its end, whatever happens to this process in the meantime. SIGTERM is passed on. A terminal sends the other
 * signals to the command by itself.
 * @param isQuiet whether stdout is reserved for the result
 */
async function runCommand(
  [program, ...args]: readonly string[],
  turn: string,
  isQuiet: boolean
): Promise<{ code: number; wasKilled: boolean }> {
  const env = { ...process.env, [TURN_VARIABLE]: turn }
  const child = spawn(program!, args, { env, stdio: [0, isQuiet ? 2 : 1, 2] })
  using _ = handleSignals((signal) => signal === 'SIGTERM' && child.kill(signal))
  return await new Promise((resolve) => {
    // 126 is the code with which a shell reports a program that it cannot execute.
    child.once('error', () => resolve({ code: 126, wasKilled: false }))
    child.once('exit', (code, signal) =>
      resolve({ code: code ?? 128 + constants.signals[signal!], wasKilled: signal !== null })
    )
  })
}
