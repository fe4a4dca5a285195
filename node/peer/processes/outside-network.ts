/**
 * Gives sandboxed code access to other hosts, but not to this host's loopback interface (SPEC H11). An outer bubblewrap creates
 * a network namespace, and the sandbox starts inside it. slirp4netns connects that namespace to the host's network in user
 * space, so no privileges are needed.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Readable, Writable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { obstacle } from '../../base/os/system-errors.ts'

/**
 * File descriptors 5 and 6 of the outer bubblewrap. Bubblewrap writes the PID of the network namespace's owner to descriptor 5,
 * and waits on descriptor 6 until the network is ready.
 */
export const NETWORK_PIPES = ['pipe', 'pipe'] as const
const INFO = 5
const READY = 6
/** The outer bubblewrap maps the user to root in a new user namespace, which the inner bubblewrap needs in order to create the sandbox. */
export const OUTER_FLAGS: readonly string[] = [
  ...['--unshare-user', '--unshare-net', '--uid', '0', '--gid', '0', '--cap-add', 'ALL', '--die-with-parent'],
  ...['--dev-bind', '/', '/', '--info-fd', String(INFO), '--block-fd', String(READY), '--']
]

/** The address at which slirp4netns forwards DNS queries to the host's name servers. */
const NAME_SERVER = '10.0.2.3'

/** Returns the flags that map the sandbox back to the peer's user and make it use the slirp4netns name server. */
export function nameServerFlags(workDirectory: string): string[] {
  const file = join(workDirectory, 'resolv.conf')
  writeFileSync(file, `nameserver ${NAME_SERVER}\n`)
  const [uid, gid] = [process.getuid!(), process.getgid!()].map(String) as [string, string]
  return ['--uid', uid, '--gid', gid, '--ro-bind', file, '/etc/resolv.conf']
}

/**
 * Connects a waiting sandbox to the network. slirp4netns exits together with the sandbox.
 * @throws Error with the message from slirp4netns
 */
export async function connectNetwork(child: ChildProcess): Promise<void> {
  try {
    await connect(child)
  } catch (error) {
    child.kill('SIGKILL')
    throw error
  }
}

async function connect(child: ChildProcess): Promise<void> {
  const stdio = child.stdio as readonly unknown[]
  const info = stdio[INFO] as Readable
  const ready = stdio[READY] as Writable
  const flags = ['--configure', '--disable-host-loopback', '--exit-fd=3', '--ready-fd=4']
  const slirp = spawn('slirp4netns', [...flags, String(await processIn(info)), 'tap0'], {
    stdio: ['ignore', 'ignore', 'pipe', 'pipe', 'pipe'],
    detached: true
  })
  await once(slirp, 'spawn').catch((cause: Error) => {
    throw new Error(`--allow outside-network requires slirp4netns, which could not be started: ${obstacle(cause)}`, {
      cause
    })
  })
  const said = text(slirp.stderr!)
  const lives = slirp.stdio[3]!
  const connected = slirp.stdio[4]!
  // slirp4netns exits when this descriptor is closed, so it also exits if the daemon dies.
  child.once('exit', () => lives.destroy())
  const ended = once(slirp, 'exit')
  const isReady = await Promise.race([once(connected, 'data').then(() => true), ended.then(() => false)])
  if (!isReady) throw new Error(`slirp4netns could not set up the network: ${(await said).trim().split('\n').at(-1)}`)
  ready.end('1')
}

/** Reads the PID of the first process in the new network namespace. Bubblewrap writes it as JSON and does not close the descriptor. */
async function processIn(info: Readable): Promise<number> {
  let said = ''
  for await (const chunk of info) {
    said += String(chunk)
    if (said.trimEnd().endsWith('}')) return (JSON.parse(said) as { 'child-pid': number })['child-pid']
  }
  throw new Error('bubblewrap could not create a network namespace')
}
