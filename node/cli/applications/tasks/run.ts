/** Implements `upstart run` (SPEC Y40). The peer runs the command, and this process only lends it its streams. */
import { convertProcessSignalToExitCode } from 'node:util'
import { z } from 'zod'
import { Refusal } from '../../../../src/errors.ts'
import {
  bytesSchema,
  listingSchema,
  type RunResult,
  runResultSchema
} from '../../../platform/applications/daemon/tasks/task-protocol.ts'
import type { Invocation } from '../../command.ts'
import { type Answer, Exit, printMessage, type Terminal, writeFailure } from '../../command-output.ts'
import { OwnStreams } from './own-streams.ts'
import { PeerSession } from './peer-session.ts'
import { findTarget, type HostOptions, refuseChoice, type Target } from './task-host.ts'

/** The peer ends a task after a minute without a ping. */
const PING_MS = 5_000
/** The exit code with which a shell reports a command that it cannot find. */
const NOT_FOUND = 127

const outputSchema = z.tuple([z.enum(['stdout', 'stderr']), bytesSchema])

/** Commander drops the "--", so only the whole command line shows where the command begins. */
function splitArguments(args: readonly string[], line: readonly string[]): { service?: string; words: string[] } {
  const words = line.includes('--') ? line.slice(line.indexOf('--') + 1) : []
  const [service, extra] = args.slice(0, args.length - words.length)
  const fix = 'write it after "--", as in "upstart run -- python3 manage.py shell"'
  if (words.length === 0 || words[0] === '') throw new Refusal('Usage', 'there is no command to run', { fix })
  if (extra !== undefined) throw new Refusal('Usage', `${extra} is neither an option nor part of the command`, { fix })
  return { ...(service !== undefined && { service }), words }
}

async function runOn(target: Target, words: string[], isJson: boolean, terminal: Terminal): Promise<RunResult> {
  const { service, rivals } = target
  const link = await target.open()
  let hasStarted = false
  let givenUpFor: NodeJS.Signals | Error | undefined
  using streams = new OwnStreams({
    isJson,
    giveUp: (cause) => {
      givenUpFor ??= cause
      link.close()
    }
  })
  using session: PeerSession = new PeerSession(link, {
    waiting: ([reason]) => printMessage(terminal, `waiting: ${reason}`),
    started: () => {
      hasStarted = true
      streams.attach(session.channel)
    },
    output: (args) => streams.write(...outputSchema.parse(args))
  })
  using _pings = link.isRemote ? setInterval(() => session.channel.notify('ping'), PING_MS) : undefined
  try {
    if (rivals !== undefined && (await session.ask('list', { service }, listingSchema)).hasData)
      throw refuseChoice(service!, rivals, ', and each host has its own data')
    const request = { service, words, ...streams.setting, ...(link.isRemote && { pingMs: PING_MS }) }
    return await session.ask('run', request, runResultSchema)
  } catch (cause) {
    if (typeof givenUpFor === 'string') throw new Exit(convertProcessSignalToExitCode(givenUpFor))
    if (givenUpFor !== undefined) throw givenUpFor
    if (!hasStarted) throw cause
    throw new Refusal('Unreachable', 'the connection to the peer was lost, which ends the task', {
      fix: 'check what the task has done before you run it again',
      cause
    })
  }
}

export async function run(
  args: readonly string[],
  options: HostOptions,
  { terminal, connect, words: line }: Invocation,
  dataSource: string | undefined
): Promise<Answer> {
  const { service, words } = splitArguments(args, line)
  const isJson = options.json === true
  const target = await findTarget({ ...options, service, dataSource, connect })
  const result = await runOn(target, words, isJson, terminal).catch((error: unknown) => {
    if (!(error instanceof Refusal && error.code === 'NotRunnable')) throw error
    writeFailure(terminal, isJson, error)
    throw new Exit(NOT_FOUND)
  })
  const { task, exitCode, endedBecause } = result
  if (endedBecause !== undefined) printMessage(terminal, `upstart: task ${task} was ended, because ${endedBecause}`)
  if (!isJson) throw new Exit(exitCode)
  return { json: result, text: '', code: exitCode }
}
