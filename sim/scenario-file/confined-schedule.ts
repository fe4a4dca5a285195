/**
 * Runs the code of a custom condition in a process of its own, because an upgrade file may come from anybody. If bubblewrap works,
 * the process has no network. In any case, Node's permission model denies it files and child processes.
 */
import { execFileSync, spawn } from 'node:child_process'
import { closeSync, mkdtempDisposableSync, openSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { extname, join } from 'node:path'
import type { ScheduleCode } from '../scenario.ts'
import { LineChannel, type Reply } from './schedule-process.ts'

type Decide = ScheduleCode[string]

const MODULE = join(import.meta.dirname, `schedule-process${extname(import.meta.filename)}`)
/** The permission model does not cover the files that SQLite opens. */
const NODE_ARGUMENTS = ['--permission', `--allow-fs-read=${MODULE}`, '--no-experimental-sqlite', MODULE]
const VISIBLE = ['/usr', '/lib', '/lib64', '/etc/ld.so.cache', '/etc/localtime', process.execPath, MODULE]
const SANDBOX_FLAGS = [
  ...['--unshare-all', '--die-with-parent', '--cap-drop', 'ALL', '--dev', '/dev'],
  ...VISIBLE.flatMap((path) => ['--ro-bind-try', path, path])
]
const VARIABLES: readonly string[] = ['now', 'callsPerSecond', 'random']

/** A run never yields, and the pipes of `spawn` cannot be read synchronously. */
function openPipe(): { reading: number; writing: number } {
  using directory = mkdtempDisposableSync(join(tmpdir(), 'upstart-sim-'))
  const path = join(directory.path, 'pipe')
  execFileSync('mkfifo', [path])
  // Opening one end would block until the other is open.
  const both = openSync(path, 'r+')
  const ends = { reading: openSync(path, 'r'), writing: openSync(path, 'w') }
  closeSync(both)
  return ends
}

/** Returns undefined if the process does not start. It exits when this process does. */
function start(command: string, args: string[], output: 'ignore' | 'inherit'): LineChannel | undefined {
  const requests = openPipe()
  const replies = openPipe()
  // It is detached, or Ctrl-C would look like a failure of the function.
  const stdio = ['ignore', 'inherit', output, requests.reading, replies.writing] as const
  const child = spawn(command, args, { env: { PATH: process.env['PATH'] }, stdio: [...stdio], detached: true })
  // A missing program is noticed below, because it sends no greeting.
  child.on('error', () => undefined).unref()
  for (const end of [requests.reading, replies.writing]) closeSync(end)
  const channel = new LineChannel(replies.reading, requests.writing)
  if (channel.receive() !== undefined) return channel
  for (const end of [replies.reading, requests.writing]) closeSync(end)
  return undefined
}

function startConfined(): LineChannel {
  const sandboxed = start('bwrap', [...SANDBOX_FLAGS, '--', process.execPath, ...NODE_ARGUMENTS], 'ignore')
  const channel = sandboxed ?? start(process.execPath, NODE_ARGUMENTS, 'inherit')
  if (channel === undefined) throw new Error('the process for the function did not start')
  return channel
}

/** @param context answers the questions of the function */
function request(channel: LineChannel, message: unknown, context?: Parameters<Decide>[0]): unknown {
  for (channel.send(message); ;) {
    const reply = channel.receive() as Reply | undefined
    if (reply === undefined) throw new Error('it has ended its process')
    if ('failure' in reply) throw new Error(reply.failure)
    if (!('reads' in reply)) return reply.value
    channel.send(reply.reads === 'random' ? context?.random() : context?.[reply.reads])
  }
}

const loaded = new Map<string, Decide>()

/**
 * Loads a bundled module, and returns its default export as a synchronous function.
 * @throws Error if the default export is not a function
 */
export function loadSchedule(text: string): Decide {
  const known = loaded.get(text)
  if (known !== undefined) return known
  const channel = startConfined()
  request(channel, text)
  const decide: Decide = (context) => {
    const names = Object.keys(context).filter((name) => !VARIABLES.includes(name))
    const facts = Object.fromEntries(names.map((name) => [name, Reflect.get(context, name)]))
    return request(channel, facts, context) as ReturnType<Decide>
  }
  loaded.set(text, decide)
  return decide
}
