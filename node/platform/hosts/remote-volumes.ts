/** Examines the directories of volumes on a systemd host, and lets the peer's unit write to them (SPEC Y62). */
import { hash } from 'node:crypto'
import { dirname } from 'node:path'
import { isWithin } from '../../base/files/byte-paths.ts'
import { listMountsAbove, type Mount, parseMounts } from '../../base/os/mount-table.ts'
import { findOwnPath } from '../../peer/processes/volumes/own-directories.ts'
import { describeError, describeOwn, HANGING, type VolumeFault } from '../../peer/processes/volumes/volume-faults.ts'
import { Facts, scriptOf } from './remote-host.ts'
import type { Ssh } from './ssh/ssh.ts'

export interface RemoteVolume {
  directory: string
  /** Its path without symlinks, as far as that is known. */
  real: string
  /** The mounts other than the root that it is on or below, outermost first. */
  mounts: Mount[]
  /** Why the directory cannot be a volume, apart from its ownership. */
  fault: Pick<VolumeFault, 'cause' | 'fix'> | undefined
  isWritable: boolean
  /** The user id of the peer's account, if that exists. */
  account: string | undefined
}

/** `ProtectHome`, `PrivateTmp` and `PrivateDevices` hide these from the peer. */
const HIDDEN: readonly string[] = ['/home', '/root', '/run/user', '/tmp', '/var/tmp', '/dev']
/** The file systems that depend on no server. */
const LOCAL = /^(ext[234]|xfs|btrfs|zfs|f2fs|bcachefs|tmpfs|overlay)$/

const call = async (ssh: Ssh, step: string, words: readonly string[]): Promise<Facts> =>
  new Facts(await ssh.run(step, scriptOf(words, 'volumes.sh')))

function findFault(directory: string, real: string | undefined): RemoteVolume['fault'] {
  const hidden = HIDDEN.find((one) => isWithin(directory, one) || isWithin(real ?? directory, one))
  if (hidden !== undefined)
    return { cause: `is in ${hidden}, which the peer's unit hides`, fix: 'mount it below /mnt or /srv' }
  if (real === undefined) return describeError(directory, 'ENOENT')
  const own = findOwnPath(real, [])
  return own === undefined ? undefined : describeOwn(own)
}

export async function inspectVolume(ssh: Ssh, directory: string): Promise<RemoteVolume> {
  const facts = await call(ssh, `examining ${directory}`, ['inspect_volume', directory])
  const real = facts.text('real') ?? directory
  return {
    directory,
    real,
    mounts: listMountsAbove(real, parseMounts(facts.text('mounts') ?? '')),
    fault: facts.has('hangs') ? HANGING : findFault(directory, facts.text('real')),
    isWritable: facts.has('writable'),
    account: facts.text('account')
  }
}

/**
 * Returns the path that the unit makes writable. systemd looks at that path before it starts the peer, and would wait for a file server
 * that is down. For such a mount it is therefore the directory above, where the peer can still write only to what its account owns.
 */
export function chooseWritablePath({ real, mounts }: Pick<RemoteVolume, 'real' | 'mounts'>): {
  path: string
  mayHang: boolean
} {
  const point = mounts.find(({ type }) => !LOCAL.test(type))?.point
  if (point === undefined) return { path: real, mayHang: false }
  const mayHang = findOwnPath(dirname(point), []) !== undefined
  return { path: mayHang ? point : dirname(point), mayHang }
}

/** With the minus, the peer also starts without the directory. `RequiresMountsFor` would stop it together with the mount. */
export function formatDropIn(volume: Pick<RemoteVolume, 'directory' | 'real' | 'mounts'>): string {
  const path = JSON.stringify(`-${chooseWritablePath(volume).path}`).replaceAll('%', '%%')
  return `# "upstart host add" has written this file for allow=write:${volume.directory}\n[Service]\nReadWritePaths=${path}`
}

/**
 * Writes the drop-ins of the examined directories, and removes those of the directories that are no longer allowed.
 * @returns whether the peer has to restart, which is also the case if one of those directories has been replaced
 */
export async function arrangeUnit(
  ssh: Ssh,
  allowed: readonly string[],
  examined: readonly RemoteVolume[]
): Promise<boolean> {
  for (const { real, isWritable } of examined)
    if (isWritable) await call(ssh, `examining ${real} in the peer's unit`, ['mark_pinned', real])
  const words = allowed.flatMap((directory) => {
    const volume = examined.find((one) => one.directory === directory)
    return [hash('sha256', directory).slice(0, 16), volume === undefined ? '' : formatDropIn(volume)]
  })
  return (await call(ssh, "arranging the peer's unit", ['arrange_volumes', ...words])).has('restart')
}
