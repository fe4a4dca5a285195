/** Connects to the socket on which a peer takes tasks, on this machine or over ssh (SPEC Y40). */
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { resolve } from 'node:path'
import type { Duplex } from 'node:stream'
import { hasCode } from '../../../../src/error-codes.ts'
import { Refusal, toRefusal } from '../../../../src/errors.ts'
import { openStandardInput } from '../../../base/os/shared-descriptors.ts'
import { unreadable } from '../../../base/os/system-errors.ts'
import { asPeer } from '../../../peer/store/adoption-directory.ts'
import { holdSocketPath } from '../../../platform/applications/daemon/tasks/task-protocol.ts'
import { Ssh } from '../../../platform/hosts/ssh/ssh.ts'

export interface PeerLink {
  stream: Duplex
  /** Whether the connection can die without the peer's kernel noticing. */
  isRemote: boolean
  /** Returns why the connection has closed, if more is known than that. */
  explainLoss(): Promise<Refusal | undefined>
  close(): void
}

/** The peer's account can replace the socket with a symlink, so root connects with the permissions of that account. */
async function connectTo(data: string): Promise<Socket> {
  const socket = asPeer(data, (at) => {
    using held = holdSocketPath(at)
    // Node connects to a Unix socket at once, and only reports the result later.
    return connect(held.path)
  })
  await once(socket, 'connect')
  return socket
}

/** @throws Refusal */
export async function linkLocally(directory: string): Promise<PeerLink> {
  const data = resolve(directory)
  const stream = await connectTo(data).catch((cause: unknown) => {
    if (hasCode(cause, 'EACCES', 'EPERM'))
      throw new Refusal('Usage', `${data} belongs to another account`, { fix: 'run the command with sudo', cause })
    if (!hasCode(cause, 'ENOENT', 'ECONNREFUSED')) return unreadable(data, 'correct --data')(cause)
    throw new Refusal('Unreachable', `no peer that runs an application is listening in ${data}`, {
      fix: 'deploy the application first, and check that its peer runs',
      cause
    })
  })
  return { stream, isRemote: false, explainLoss: async () => undefined, close: () => stream.destroy() }
}

const RELAY = 'runuser -u upstart-peer -- upstart tasks --relay'

export function linkOverSsh(destination: string): PeerLink {
  const { stream, ended, stop } = new Ssh(destination).connect('connecting to its peer', RELAY)
  const failure = ended.then(() => undefined, toRefusal)
  return { stream, isRemote: true, explainLoss: () => failure, close: stop }
}

/** The host's end of `linkOverSsh`. It resolves when the peer has closed the connection. */
export async function relay(data: string): Promise<void> {
  const { stream } = await linkLocally(data)
  process.stdout.once('error', () => stream.destroy())
  const input = openStandardInput()
  input.pipe(stream).pipe(process.stdout)
  // The other end learns of an error from the end of the connection.
  await new Promise((resolve) => stream.on('error', () => undefined).once('close', resolve))
  input.destroy()
}
