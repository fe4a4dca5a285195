/**
 * Narrows what a version may access during a rehearsal. It gets no network. It can read the files that it needs, but it does not
 * see the Unix sockets and named pipes among them, because a read-only mount does not keep a process from using those.
 *
 * A socket can appear at any time, so no directory of the host is mounted. The code sees a private replica of each directory,
 * which has only subdirectories, symlinks and regular files. The largest files are mounted into the replica, and the rest are copied.
 */

import {
  constants,
  copyFileSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readlinkSync,
  statSync,
  symlinkSync,
  utimesSync,
  writeFileSync
} from 'node:fs'
import { join } from 'node:path'
import { unlessCode } from '../../../../src/error-codes.ts'
import { areNested, listWritable } from '../../../../src/upgrade/application/volumes.ts'
import { grantedNeeds, type Needs } from '../../../../src/upgrade/permissions.ts'
import { locateSecrets } from '../../../library/program/host-variables.ts'

/** The maximum number of files that are mounted into one replica. Each mount slows down the start of a sandbox. */
const MAX_MOUNTS = 256
/** A tree with more entries, or with more bytes to copy, is withheld as a whole. */
const MAX_ENTRIES = 200_000
const MAX_COPIED_BYTES = 1024 * 1024 * 1024
/** `EINVAL` means that a symlink has been replaced by something else. */
const UNREADABLE = ['ENOENT', 'EACCES', 'ENOTDIR', 'ELOOP', 'ENAMETOOLONG', 'EINVAL']

export interface Isolation {
  /** The paths that the host must allow. */
  allowed: string[]
  /** The replica of each directory in `allowed`. */
  substitutes: Map<string, string>
  /** Whether the code lacks something that it would have on this peer, which may explain a failure. `narrow` may set it. */
  isWithheld: boolean
  /** Returns what a process gets in place of its declared needs. */
  narrow(needs: Needs | undefined): Needs
}

/** What a rehearsal gets for one path that a version needs. */
interface Provided {
  mounts: string[]
  replica?: string
  /** Whether nothing has been left out. */
  isWhole: boolean
}

/** The entries of a directory tree. Their names are relative to its root, and each directory precedes its children. */
interface Tree {
  directories: string[]
  symlinks: string[]
  files: { name: string; bytes: number; modifiedAt: Date }[]
  /** Whether the tree has no socket, pipe, device or unreadable entry. */
  isWhole: boolean
}

/**
 * @param allowed the permissions that the operator has granted to this peer's code
 * @param directory a new directory for the replicas, which the caller deletes
 */
export function prepareIsolation(
  needs: readonly (Needs | undefined)[],
  allowed: readonly string[],
  directory: string
): Isolation {
  const granted = needs.map((one) => grantedNeeds(one, allowed))
  const paths = [...new Set(granted.flatMap(({ files }) => files))]
  mkdirSync(directory, { recursive: true, mode: 0o700 })
  // A volume is never copied, even if a version may also read it (SPEC Y60).
  const hasVolume = (path: string): boolean => listWritable(allowed).some((one) => areNested(path, one))
  const withheld: Provided = { mounts: [], isWhole: false }
  const found = new Map(
    paths.map((path, at) => [path, hasVolume(path) ? withheld : provide(path, join(directory, String(at)))])
  )
  let hasLostFile = false
  /** A file may have been deleted, or replaced by a socket, since an earlier process started. */
  const mountsOf = ({ mounts, replica }: Provided): string[] => {
    const left = mounts.filter((path, at) => (at === 0 && replica !== undefined) || isFile(path))
    hasLostFile ||= left.length < mounts.length
    return left
  }
  return {
    allowed: [...found.values()].flatMap(({ mounts }) => mounts),
    substitutes: new Map([...found].flatMap(([path, { replica }]) => (replica === undefined ? [] : [[path, replica]]))),
    get isWithheld() {
      return (
        hasLostFile ||
        granted.some(({ network }) => network !== false) ||
        [...found.values()].some((one) => !one.isWhole)
      )
    },
    narrow: (declared) => ({
      files: (declared?.files ?? []).flatMap((path) => found.get(path) ?? []).flatMap(mountsOf)
    })
  }
}

const isFile = (path: string): boolean => unlessCode(() => statSync(locateSecrets(path)).isFile(), false, ...UNREADABLE)

function provide(path: string, replica: string): Provided {
  const status = unlessCode(() => statSync(locateSecrets(path)), undefined, ...UNREADABLE)
  if (status === undefined) return { mounts: [], isWhole: true }
  if (!status.isDirectory()) return { mounts: status.isFile() ? [path] : [], isWhole: status.isFile() }
  // The replica of a directory that contains the rehearsal itself would lack the mount points of the sandboxes.
  const tree = replica.startsWith(join(path, '/')) ? undefined : listTree(path)
  const files = tree?.files.toSorted((a, b) => b.bytes - a.bytes) ?? []
  const mounted = files.slice(0, MAX_MOUNTS)
  const copied = files.slice(MAX_MOUNTS)
  if (tree === undefined || copied.reduce((sum, { bytes }) => sum + bytes, 0) > MAX_COPIED_BYTES)
    return { mounts: [], isWhole: false }
  for (const name of tree.directories) mkdirSync(join(replica, name))
  for (const { name } of mounted) writeFileSync(join(replica, name), '')
  // In the sandbox, a symlink leads only to other mounts.
  const linked = tree.symlinks.map((name) =>
    isDone(() => symlinkSync(readlinkSync(join(path, name)), join(replica, name)))
  )
  const written = copied.map(({ name, modifiedAt }) =>
    isDone(() => {
      copyFileSync(join(path, name), join(replica, name), constants.COPYFILE_FICLONE)
      utimesSync(join(replica, name), modifiedAt, modifiedAt)
    })
  )
  // A directory without files probably exists for a socket that has not been created yet.
  const isWhole = tree.isWhole && files.length > 0 && [...linked, ...written].every(Boolean)
  return { mounts: [path, ...mounted.map(({ name }) => join(path, name))], replica, isWhole }
}

/** Returns false if the step fails because an entry cannot be read or has changed since it was listed. */
const isDone = (step: () => void): boolean => unlessCode(step, null, ...UNREADABLE) !== null

/** Returns undefined if the tree has too many entries. */
function listTree(root: string): Tree | undefined {
  const tree: Tree = { directories: [''], symlinks: [], files: [], isWhole: true }
  let entries = 0
  for (const directory of tree.directories) {
    const names = unlessCode(() => readdirSync(join(root, directory)), undefined, ...UNREADABLE)
    if (names === undefined) tree.isWhole = false
    entries += names?.length ?? 0
    if (entries > MAX_ENTRIES) return undefined
    for (const name of (names ?? []).map((one) => join(directory, one))) {
      const status = unlessCode(() => lstatSync(join(root, name)), undefined, ...UNREADABLE)
      if (status?.isDirectory()) tree.directories.push(name)
      else if (status?.isSymbolicLink()) tree.symlinks.push(name)
      else if (status?.isFile()) tree.files.push({ name, bytes: status.size, modifiedAt: status.mtime })
      else tree.isWhole = false
    }
  }
  return tree
}
