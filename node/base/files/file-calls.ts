/**
 * System calls that Node does not expose: extended attributes, sparse file lookups, reflinks, `syncfs`, locks and inotify. They
 * require 64-bit Linux and either the `koffi` package or Node's FFI module. Without them, copies lose their extended attributes.
 */
import { constants } from 'node:os'
import { getSystemErrorName } from 'node:util'
import { findKoffi } from '../os/c-library.ts'

export interface FileCalls {
  /** Returns the names of a file's extended attributes, or an empty list if the file system does not support them. */
  attributes(descriptor: number): string[]
  /** Returns the value of an attribute, or undefined if it does not exist. */
  attribute(descriptor: number, name: string): Buffer | undefined
  /** @throws an error with the system's error code */
  setAttribute(descriptor: number, name: string, value: Buffer): void
  removeAttribute(descriptor: number, name: string): void
  /** Returns the offset of the first byte at or after `at` that is not in a hole, or undefined if there is none. */
  nextData(descriptor: number, at: number): number | undefined
  nextHole(descriptor: number, at: number): number
  /** Makes an empty file share the blocks of another file (a reflink). @throws if the file system cannot do that */
  clone(source: number, target: number): void
  /**
   * Syncs the whole file system that contains an open file. Returns false if that is not possible, in which case the caller
   * must sync each file individually.
   */
  syncFileSystem(descriptor: number): Promise<boolean>
  /**
   * Takes a read lock, and returns false if another program has a write lock on the range. The lock belongs to the descriptor.
   * A traditional POSIX lock would belong to the process, and would be dropped when any descriptor of the file is closed.
   */
  tryReadLock(descriptor: number, range: ByteRange): boolean
  unlock(descriptor: number, range: ByteRange): void
  isWriteLocked(descriptor: number, range: ByteRange): boolean
  /** Starts recording the names that appear in a directory. */
  watchNewNames(directory: Buffer): NewNames
  /** Starts recording what happens to the files in a directory. */
  watchFiles(directory: Buffer): FileEvents
}

export interface ByteRange {
  at: number
  length: number
}

/** Unlike `fs.watch`, this is read synchronously and reports lost events, so it can prove that a name did not appear. */
export interface NewNames extends Disposable {
  /** Returns the byte names that were created or moved in since the last call, or undefined if the kernel has dropped some. */
  take(): string[] | undefined
}

export interface FileEvent {
  /** A byte name. */
  name: string
  /** A file that is renamed is deleted under one name, and created under the other. */
  kind: 'created' | 'opened' | 'written' | 'deleted'
}

export interface FileEvents extends Disposable {
  /** Returns the events since the last call in their order, or undefined if the kernel has dropped some. */
  take(): FileEvent[] | undefined
}

/** Linux's size limit for an attribute value and for the list of attribute names. */
const MAX_ATTRIBUTE_BYTES = 65_536
/** The `whence` values for `lseek`. */
const SEEK_DATA = 3
const SEEK_HOLE = 4
/** The `ioctl` request that creates a reflink. */
const FICLONE = 0x40049409
/** The `fcntl` commands for open file description locks, and the types of a lock. */
const F_OFD_GETLK = 36
const F_OFD_SETLK = 37
const F_RDLCK = 0
const F_UNLCK = 2
/** The inotify masks: IN_CREATE and IN_MOVED_TO, IN_OPEN, IN_MODIFY, and IN_DELETE and IN_MOVED_FROM. */
const EVENT_MASKS = { created: 0x180, opened: 0x20, written: 0x2, deleted: 0x240 } as const
const EVENT_KINDS = Object.keys(EVENT_MASKS) as FileEvent['kind'][]
const IN_Q_OVERFLOW = 0x4000
const IN_NONBLOCK = 0o4000
const IN_CLOEXEC = 0o2000000
/** The size of `struct inotify_event` without its name. */
const EVENT_BYTES = 16
const { EACCES, EAGAIN, ENODATA, ENOTSUP, ENXIO, EINVAL } = constants.errno

/** The reason to report when these calls are unavailable. */
export const MISSING_LIBRARY = 'this requires the optional package koffi, or Node.js 26.1 or later'

/** The signatures of the C library functions. Files are passed as descriptors, and strings are NUL-terminated. */
const FUNCTIONS = {
  flistxattr: { return: 'int64', arguments: ['int32', 'buffer', 'int64'] },
  fgetxattr: { return: 'int64', arguments: ['int32', 'buffer', 'buffer', 'int64'] },
  fsetxattr: { return: 'int32', arguments: ['int32', 'buffer', 'buffer', 'int64', 'int32'] },
  fremovexattr: { return: 'int32', arguments: ['int32', 'buffer'] },
  ioctl: { return: 'int32', arguments: ['int32', 'int64', 'int32'] },
  lseek: { return: 'int64', arguments: ['int32', 'int64', 'int32'] },
  fcntl: { return: 'int32', arguments: ['int32', 'int32', 'buffer'] },
  inotify_init1: { return: 'int32', arguments: ['int32'] },
  inotify_add_watch: { return: 'int32', arguments: ['int32', 'buffer', 'int32'] },
  read: { return: 'int64', arguments: ['int32', 'buffer', 'int64'] },
  close: { return: 'int32', arguments: ['int32'] }
} as const
type Name = keyof typeof FUNCTIONS

interface Library {
  call: Record<Name, (...args: (number | Buffer)[]) => number>
  /** Returns the errno of the last failed call. */
  errno(): number
  syncFileSystem(descriptor: number): Promise<boolean>
}

let calls: FileCalls | null | undefined

export function fileCalls(): FileCalls | undefined {
  calls ??= process.platform === 'linux' && ['x64', 'arm64', 'riscv64'].includes(process.arch) ? load() : null
  return calls ?? undefined
}

function load(): FileCalls | null {
  // `upstart check` runs migrations under Node's permission model, which forbids both koffi and FFI.
  if (process.permission !== undefined) return null
  const library = loadWithKoffi() ?? loadWithFfi()
  return library === undefined ? null : wrapLibrary(library)
}

function mapFunctions<To>(change: (name: Name) => To): Record<Name, To> {
  return Object.fromEntries(Object.keys(FUNCTIONS).map((name) => [name, change(name as Name)])) as Record<Name, To>
}

function loadWithKoffi(): Library | undefined {
  const koffi = findKoffi()
  if (koffi === undefined) return undefined
  const system = koffi.load(null)
  const types = { int32: 'int32_t', int64: 'int64_t', buffer: 'void *' }
  const definitionOf = (name: Name): string => {
    const { return: result, arguments: values } = FUNCTIONS[name]
    return `${types[result]} ${name}(${values.map((one) => types[one]).join(', ')})`
  }
  const sync = system.func('int syncfs(int)')
  return {
    call: mapFunctions((name) => system.func(definitionOf(name))),
    errno: () => koffi.errno(),
    syncFileSystem: (file) =>
      new Promise((resolve, reject) => {
        sync.async(file, (error: Error | null, result: number) => {
          if (error === null && result === 0) resolve(true)
          else reject(error ?? new Error('the file system reported a failed write (syncfs)'))
        })
      })
  }
}

/**
 * Loads the functions through Node's experimental FFI module. Early releases of Node 26 need `--experimental-ffi`.
 */
function loadWithFfi(): Library | undefined {
  const ffi = withoutWarning(() => process.getBuiltinModule('node:ffi'))
  if (ffi === undefined) return undefined
  const { functions } = ffi.dlopen(null, {
    ...FUNCTIONS,
    __errno_location: { return: 'pointer', arguments: [] }
  })
  return {
    call: mapFunctions((name) => {
      const call = functions[name] as (...args: unknown[]) => number | bigint
      const types = FUNCTIONS[name].arguments
      return (...args) => Number(call(...args.map((one, at) => (types[at] === 'int64' ? BigInt(one as number) : one))))
    }),
    errno: () => ffi.getInt32(functions.__errno_location()),
    // Run `sync` as a child process, because an FFI call would block the event loop. If `sync` fails, the caller syncs each
    // file individually, which reports the cause.
    syncFileSystem: (file) =>
      new Promise((resolve) => {
        const { execFile } = process.getBuiltinModule('node:child_process')
        execFile('sync', ['-f', `/proc/${process.pid}/fd/${file}`], (error) => resolve(error === null))
      })
  }
}

/** Suppresses Node's warning about experimental features, which users cannot act on. */
function withoutWarning<Result>(act: () => Result): Result {
  const { emitWarning } = process
  process.emitWarning = () => undefined
  try {
    return act()
  } finally {
    process.emitWarning = emitWarning
  }
}

function wrapLibrary({ call, errno: lastError, syncFileSystem }: Library): FileCalls {
  const { flistxattr: list, fgetxattr: get, fsetxattr: set, fremovexattr: remove, lseek: seek } = call
  const space = Buffer.alloc(MAX_ATTRIBUTE_BYTES)

  /** Throws if a call has failed. @param expected the errno values for which undefined is returned instead */
  const checked = (name: string, result: number, ...expected: number[]): number | undefined => {
    if (result >= 0) return result
    const errno = lastError()
    if (expected.includes(errno)) return undefined
    const code = getSystemErrorName(-errno)
    throw Object.assign(new Error(`${code}: ${name}`), { code, errno: -errno, syscall: name })
  }
  const text = (name: string): Buffer => Buffer.from(`${name}\0`, 'latin1')
  const watchFiles = (directory: Buffer, kinds = EVENT_KINDS): FileEvents => {
    const mask = kinds.reduce((sum, kind) => sum | EVENT_MASKS[kind], 0)
    const queue = checked('inotify_init1', call.inotify_init1(IN_NONBLOCK | IN_CLOEXEC))!
    try {
      const path = text(directory.toString('latin1'))
      checked('inotify_add_watch', call.inotify_add_watch(queue, path, mask))
    } catch (error) {
      call.close(queue)
      throw error
    }
    const read = (): Buffer => space.subarray(0, checked('read', call.read(queue, space, space.length), EAGAIN) ?? 0)
    return { take: () => readEvents(read), [Symbol.dispose]: () => void call.close(queue) }
  }
  const watchNewNames = (directory: Buffer): NewNames => {
    const events = watchFiles(directory, ['created'])
    return { ...events, take: () => events.take()?.map(({ name }) => name) }
  }
  return {
    attributes: (file) => {
      const length = checked('flistxattr', list(file, space, MAX_ATTRIBUTE_BYTES), ENOTSUP) ?? 0
      return length === 0 ? [] : space.toString('latin1', 0, length - 1).split('\0')
    },
    attribute: (file, name) => {
      const length = checked('fgetxattr', get(file, text(name), space, MAX_ATTRIBUTE_BYTES), ENODATA)
      return length === undefined ? undefined : Buffer.from(space.subarray(0, length))
    },
    setAttribute: (file, name, value) => void checked('fsetxattr', set(file, text(name), value, value.length, 0)),
    removeAttribute: (file, name) => void checked('fremovexattr', remove(file, text(name)), ENODATA),
    nextData: (file, at) => {
      const found = seek(file, at, SEEK_DATA)
      if (found >= 0) return found
      // Some file systems cannot report holes, so treat everything as data.
      return lastError() === EINVAL ? at : checked('lseek', found, ENXIO)
    },
    nextHole: (file, at) => {
      const found = seek(file, at, SEEK_HOLE)
      return found < 0 && lastError() === EINVAL ? Number.POSITIVE_INFINITY : (checked('lseek', found) ?? at)
    },
    clone: (source, target) => void checked('ioctl', call.ioctl(target, FICLONE, source)),
    syncFileSystem,
    tryReadLock: (file, range) =>
      checked('fcntl', call.fcntl(file, F_OFD_SETLK, encodeLock(F_RDLCK, range)), EAGAIN, EACCES) !== undefined,
    unlock: (file, range) => void checked('fcntl', call.fcntl(file, F_OFD_SETLK, encodeLock(F_UNLCK, range))),
    isWriteLocked: (file, range) => {
      const lock = encodeLock(F_RDLCK, range)
      checked('fcntl', call.fcntl(file, F_OFD_GETLK, lock))
      return lock.readInt16LE(0) !== F_UNLCK
    },
    watchNewNames,
    watchFiles
  }
}

/** Encodes `struct flock`, which has the same layout on all supported architectures. */
function encodeLock(type: number, { at, length }: ByteRange): Buffer {
  const lock = Buffer.alloc(32)
  lock.writeInt16LE(type, 0)
  lock.writeBigInt64LE(BigInt(at), 8)
  lock.writeBigInt64LE(BigInt(length), 16)
  return lock
}

/** @param read returns the next inotify events, or an empty buffer if there are none */
function readEvents(read: () => Buffer): FileEvent[] | undefined {
  const found: FileEvent[] = []
  let isComplete = true
  for (let events = read(); events.length > 0; events = read())
    for (let at = 0; at < events.length;) {
      const end = at + EVENT_BYTES + events.readUInt32LE(at + 12)
      const mask = events.readUInt32LE(at + 4)
      if ((mask & IN_Q_OVERFLOW) !== 0) isComplete = false
      const kind = EVENT_KINDS.find((one) => (mask & EVENT_MASKS[one]) !== 0) ?? 'deleted'
      found.push({ name: events.toString('latin1', at + EVENT_BYTES, end).split('\0', 1)[0]!, kind })
      at = end
    }
  return isComplete ? found : undefined
}
