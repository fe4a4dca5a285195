/**
 * Simulates a process that runs the code under check. The simulation runs inside the checker's own process. The
 * check can suspend a call or kill the simulated process before each file change and in the middle of each write.
 *
 * AsyncLocalStorage attributes each change to the process that makes it. Changes by native code, such as a database that the
 * object opens itself, are not intercepted.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import fs from 'node:fs'
import type { FileHandle } from 'node:fs/promises'
import { syncBuiltinESMExports } from 'node:module'
import type { Hooks } from '../../../src/spec/stages/stage.ts'

type Operation = (...args: any[]) => any
type Operations = Record<string, Operation>

const processes = new AsyncLocalStorage<SimulatedProcess>()
/** Returns a promise that never settles. Code in a killed process awaits this promise, and so never resumes. */
const never = (): Promise<never> => new Promise(() => undefined)

/**
 * Tracks the file operations and open handles of one simulated process. After the process has been killed, it starts no further
 * file changes.
 */
export class SimulatedProcess {
  readonly #hooks: Hooks
  #isKilled = false
  /** The operations that the operating system has not completed yet. */
  readonly #pending = new Set<Promise<unknown>>()
  readonly #open = new Set<FileHandle>()

  constructor(hooks: Hooks) {
    this.#hooks = hooks
    interceptFileChanges()
  }

  /** Runs `work` as part of this process, including any file changes that it makes asynchronously. */
  run<Result>(work: () => Result): Result {
    return processes.run(this, work)
  }

  /** Kills the process. Resolves when the operations that it had already started are complete. */
  async end(): Promise<void> {
    this.#isKilled = true
    await Promise.allSettled(this.#pending)
    // Node crashes the real process if it garbage-collects an open handle.
    for (const handle of this.#open) if (handle.fd !== -1) await handle.close()
    this.#open.clear()
  }

  /** Performs a file change, after giving the check a chance to suspend the call. */
  async change<Result>(perform: () => Promise<Result>): Promise<Result> {
    if (this.#isKilled) return await never()
    await this.#hooks.point?.()
    if (this.#isKilled) return await never()
    // Leave the async context, so that Node's internal operations for this change are not intercepted again.
    const running = processes.exit(perform)
    this.#pending.add(running)
    try {
      return await running
    } finally {
      this.#pending.delete(running)
    }
  }

  changeNow<Result>(perform: () => Result): Result {
    this.#isKilled ||= this.#hooks.isKilled?.() === true
    if (this.#isKilled) throw new Error('the check killed this process')
    return processes.exit(perform)
  }

  opened(handle: FileHandle): FileHandle {
    this.#open.add(handle)
    return handle
  }
}

/** The functions of node:fs that change files by path. */
const CHANGES = ['copyFile', 'cp', 'link', 'mkdir', 'rename', 'rm', 'rmdir', 'symlink', 'truncate', 'unlink'] as const
/** The callback and synchronous APIs also have functions that change an open file. */
const PLAIN_CHANGES = [...CHANGES, 'appendFile', 'ftruncate', 'write', 'writeFile', 'writev'] as const
/** The functions that write a whole file, with the flag that each uses to open it. */
const WHOLE_WRITES = { writeFile: 'w', appendFile: 'a' } as const

let isIntercepting = false

function interceptFileChanges(): void {
  if (isIntercepting) return
  isIntercepting = true
  const promises = fs.promises as unknown as Operations
  const plain = fs as unknown as Operations
  for (const name of CHANGES) replace(promises, name, (original) => interceptPromise(original))
  const openFile = promises['open']!
  replace(promises, 'open', (original) => interceptOpen(original))
  for (const [name, flags] of Object.entries(WHOLE_WRITES)) {
    replace(promises, name, (original) => interceptWriteFile(original, openFile, flags))
    replace(plain, `${name}Sync`, (original) => interceptWriteFileSync(original, flags))
  }
  for (const name of PLAIN_CHANGES) {
    replace(plain, name, (original) => interceptCallback(original))
    if (!Object.hasOwn(WHOLE_WRITES, name)) replace(plain, `${name}Sync`, (original) => interceptSync(original))
  }
  replace(plain, 'open', (original) => interceptCallback(original, changesFile))
  replace(plain, 'openSync', (original) => interceptSync(original, changesFile))
  syncBuiltinESMExports()
}

function replace(operations: Operations, name: string, by: (original: Operation) => Operation): void {
  const original = operations[name]!
  const replaced = by(original)
  // `promisify` needs the symbol properties of the original function.
  for (const symbol of Object.getOwnPropertySymbols(original))
    Object.defineProperty(replaced, symbol, Object.getOwnPropertyDescriptor(original, symbol)!)
  operations[name] = replaced
}

const interceptPromise = (original: Operation): Operation =>
  function (this: unknown, ...args) {
    return processes.getStore()?.change(() => original.apply(this, args)) ?? original.apply(this, args)
  }

const interceptSync = (original: Operation, isChange = (..._args: unknown[]) => true): Operation =>
  function (this: unknown, ...args) {
    const process = isChange(...args) ? processes.getStore() : undefined
    return process === undefined ? original.apply(this, args) : process.changeNow(() => original.apply(this, args))
  }

const interceptCallback = (original: Operation, isChange = (..._args: unknown[]) => true): Operation =>
  function (this: unknown, ...args) {
    const process = isChange(...args) ? processes.getStore() : undefined
    const callback = args.at(-1)
    if (process === undefined || typeof callback !== 'function') return original.apply(this, args)
    const perform = () =>
      new Promise<unknown[]>((resolve) =>
        original.apply(this, [...args.slice(0, -1), (...results: unknown[]) => resolve(results)])
      )
    void process.change(perform).then((results) => callback(...results))
  }

/** Returns whether `open` with these flags may create or truncate a file. */
function changesFile(_path: unknown, flags: unknown): boolean {
  if (typeof flags === 'number') return (flags & (fs.constants.O_CREAT | fs.constants.O_TRUNC)) !== 0
  return typeof flags === 'string' && /^[wa]/.test(flags)
}

const interceptOpen = (original: Operation): Operation =>
  async function (this: unknown, ...args) {
    const process = processes.getStore()
    if (process === undefined) return await original.apply(this, args)
    const perform = (): Promise<FileHandle> => original.apply(this, args)
    const handle = process.opened(changesFile(args[0], args[1]) ? await process.change(perform) : await perform())
    interceptHandles(handle)
    return handle
  }

/**
 * Splits `writeFile` into opening the file, which creates or truncates it, and writing to it. The process can then be killed
 * between the two steps.
 */
const interceptWriteFile = (original: Operation, openFile: Operation, defaultFlag: string): Operation =>
  async function (this: unknown, file, content, options) {
    const process = processes.getStore()
    const { encoding, mode, flag = defaultFlag, flush = false } = parseOptions(options)
    if (process === undefined || bytesOf(content, encoding) === null)
      return await original.call(this, file, content, options)
    if (typeof file === 'object' && typeof file.writeFile === 'function') return await file.writeFile(content, options)
    const handle: FileHandle = process.opened(await process.change(() => openFile(file, flag, mode)))
    interceptHandles(handle)
    try {
      await handle.writeFile(content, options)
      if (flush) await handle.sync()
    } finally {
      await handle.close()
    }
  }

/** Splits `writeFileSync` into three steps: creating or truncating the file, writing the first half, and writing the second half. */
const interceptWriteFileSync = (original: Operation, defaultFlag: string): Operation =>
  function (this: unknown, file, content, options) {
    const process = processes.getStore()
    const { encoding, mode, flag = defaultFlag } = parseOptions(options)
    const bytes = process === undefined || typeof file === 'number' ? null : bytesOf(content, encoding)
    if (process === undefined || bytes === null) return original.call(this, file, content, options)
    const opened = process.changeNow(() => fs.openSync(file, flag, mode))
    try {
      const half = bytes.length >> 1
      for (const part of [bytes.subarray(0, half), bytes.subarray(half)])
        if (part.length > 0) process.changeNow(() => original.call(this, opened, part))
    } finally {
      processes.exit(() => fs.closeSync(opened))
    }
  }

/** The options of a write may be given as an object or as just the encoding. */
const parseOptions = (options: any) => (typeof options === 'string' ? { encoding: options } : (options ?? {}))

function bytesOf(content: unknown, encoding: unknown): Buffer | null {
  if (typeof content === 'string') return Buffer.from(content, (encoding ?? 'utf8') as BufferEncoding)
  return ArrayBuffer.isView(content) ? Buffer.from(content.buffer, content.byteOffset, content.byteLength) : null
}

let areHandlesIntercepted = false

/**
 * Intercepts the methods of FileHandle. Node does not export that class, so its prototype is taken from the first handle that
 * is opened.
 */
function interceptHandles(handle: FileHandle): void {
  if (areHandlesIntercepted) return
  areHandlesIntercepted = true
  const prototype = Object.getPrototypeOf(handle) as Operations
  for (const name of ['truncate', 'write', 'writev']) replace(prototype, name, interceptPromise)
  for (const name of ['writeFile', 'appendFile']) replace(prototype, name, writeInHalves)
}

/** Splits a write in two, so that a kill can leave only half of the bytes written. */
const writeInHalves = (original: Operation): Operation =>
  async function (this: FileHandle, content, options) {
    const process = processes.getStore()
    const bytes = bytesOf(content, parseOptions(options).encoding)
    if (process === undefined || bytes === null) return await original.call(this, content, options)
    const half = bytes.length >> 1
    if (half > 0) await process.change(() => original.call(this, bytes.subarray(0, half)))
    await process.change(() => original.call(this, bytes.subarray(half)))
  }
