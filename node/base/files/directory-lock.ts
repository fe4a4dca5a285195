/**
 * Locks a directory with `flock`. Such a lock belongs to its descriptor, whereas a process loses SQLite's locks on a file as soon
 * as it closes any descriptor of that file. The system releases the lock when the process exits.
 */
import { spawnSync } from 'node:child_process'
import { closeSync, constants, openSync } from 'node:fs'
import { hasCode } from '../../../src/error-codes.ts'
import { type CallC, loadCLibrary } from '../os/c-library.ts'

type Mode = 'shared' | 'exclusive'

const OPERATIONS: Readonly<Record<Mode, number>> = { shared: 1, exclusive: 2 }
const LOCK_NB = 4
/** The errors of file systems that cannot lock a directory. */
const UNSUPPORTED = ['ENOLCK', 'ENOTSUP', 'ENOSYS', 'EINVAL', 'EBADF']
/** The exit code of the program `flock` if somebody else has the lock. */
const EXIT_TAKEN = 1

/**
 * Returns the lock, or undefined if somebody else has it. A host that has no `flock` grants every
 * request, so this lock can only add to another one.
 */
export function tryLockDirectory(directory: string, mode: Mode): Disposable | undefined {
  const descriptor = openSync(directory, constants.O_RDONLY | constants.O_DIRECTORY)
  using opened = new DisposableStack()
  opened.defer(() => closeSync(descriptor))
  const call = loadCLibrary()
  const isRefused = call === undefined ? isRefusedToProgram(descriptor, mode) : isRefusedToCall(call, descriptor, mode)
  return isRefused ? undefined : opened.move()
}

function isRefusedToCall(call: CallC, descriptor: number, mode: Mode): boolean {
  try {
    call('int flock(int, int)', descriptor, OPERATIONS[mode] | LOCK_NB)
    return false
  } catch (error) {
    if (!hasCode(error, 'EAGAIN', ...UNSUPPORTED)) throw error
    return hasCode(error, 'EAGAIN')
  }
}

/** The child locks the descriptor that it inherits, so the lock outlives the child. */
function isRefusedToProgram(descriptor: number, mode: Mode): boolean {
  const flags = ['-n', mode === 'shared' ? '-s' : '-x', '0']
  const { status, error } = spawnSync('flock', flags, { stdio: [descriptor, 'ignore', 'ignore'] })
  if (error !== undefined && !hasCode(error, 'ENOENT')) throw error
  return status === EXIT_TAKEN
}
