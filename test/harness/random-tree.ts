/**
 * Generates random directory trees, and describes trees so that they can be compared. The trees have arbitrary bytes in names,
 * symlinks, hard links, holes, times, modes and attributes.
 */
import { createHash } from 'node:crypto'
import {
  chmodSync,
  closeSync,
  ftruncateSync,
  futimesSync,
  linkSync,
  lstatSync,
  lutimesSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  symlinkSync,
  writeSync
} from 'node:fs'
import { fileCalls } from '../../node/base/files/file-calls.ts'
import type { Generator } from '../../src/prng.ts'

/** Paths are strings with one character for each byte. */
const at = (path: string): Buffer => Buffer.from(path, 'latin1')
const NAMES = [
  'caf\xe9',
  '\xe2\x80\xa8',
  'a\nb',
  '\\',
  '-rf',
  ' ',
  '\xc3\xa9',
  'x'.repeat(255),
  "'",
  '*',
  '\x7f\x01',
  '...'
]

export class RandomTree {
  readonly #root: string
  readonly #random: Generator
  readonly #files: string[] = []
  readonly #directories: string[]
  #made = 0

  constructor(root: string, random: Generator) {
    this.#root = Buffer.from(root).toString('latin1')
    this.#random = random
    this.#directories = [this.#root]
  }

  grow(entries: number): void {
    for (let count = 0; count < entries; count++) this.#add()
  }

  /** Makes random changes, as a program might between two passes of a copy. */
  change(times: number): void {
    for (let count = 0; count < times; count++) {
      const file = this.#pick(this.#files)
      const found = file === undefined ? undefined : lstatSync(at(file), { throwIfNoEntry: false })
      if (file === undefined || found === undefined) continue
      const what = this.#random.below(5)
      if (what === 0) rmSync(at(file))
      else if (what === 1) this.#add()
      else if (what === 2) this.#write(file, 'r+')
      else if (what === 3) this.#describe(file)
      else {
        // Give the name a new file, because the old file may have another hard link.
        rmSync(at(file))
        this.#write(file, 'wx')
      }
    }
  }

  #add(): void {
    const random = this.#random
    const name = random.below(3) === 0 ? this.#pick(NAMES)! : `n${this.#made++}`
    const path = `${this.#pick(this.#directories)}/${name}`
    if (lstatSync(at(path), { throwIfNoEntry: false }) !== undefined) return
    const what = random.below(10)
    if (what < 2) {
      mkdirSync(at(path))
      this.#directories.push(path)
      this.#describe(path)
    } else if (what === 2 && this.#files.length > 0) {
      const other = this.#pick(this.#files)!
      if (lstatSync(at(other), { throwIfNoEntry: false }) === undefined) return
      linkSync(at(other), at(path))
      this.#files.push(path)
    } else if (what === 3) {
      const targets = ['nowhere', '.', '../up', '/usr', `${this.#root}/n0`, this.#pick(NAMES)!]
      symlinkSync(at(this.#pick(targets)!), at(path))
      lutimesSync(at(path), ...this.#times())
    } else {
      this.#write(path, 'wx')
      this.#files.push(path)
    }
  }

  #write(path: string, flag: 'wx' | 'r+'): void {
    const random = this.#random
    const file = openSync(at(path), flag)
    const size = this.#pick([0, 1, 100, 5_000, 70_000])!
    const bytes = Buffer.alloc(size, random.below(256))
    for (let part = 0; part < 2; part++) writeSync(file, bytes, 0, size, this.#pick([0, 0, 300_000, 2_000_000])!)
    if (random.below(4) === 0) ftruncateSync(file, this.#pick([0, 10, 60_000, 3_000_000])!)
    closeSync(file)
    this.#describe(path)
  }

  #describe(path: string): void {
    const random = this.#random
    const file = openSync(at(path), 'r')
    const calls = fileCalls()
    if (random.below(3) === 0) calls?.setAttribute(file, `user.n${random.below(3)}`, Buffer.from([random.below(256)]))
    if (random.below(8) === 0) calls?.setAttribute(file, 'system.posix_acl_access', accessList(random.below(7)))
    for (const name of calls?.attributes(file) ?? []) if (random.below(4) === 0) calls!.removeAttribute(file, name)
    futimesSync(file, ...this.#times())
    closeSync(file)
    const isDirectory = lstatSync(at(path)).isDirectory()
    chmodSync(at(path), isDirectory ? 0o700 + random.below(64) : 0o600 + random.below(64))
  }

  /** Some of the times are before 1970. */
  #times(): [string, string] {
    const second = this.#random.below(4_000_000_000) - 2_000_000_000
    return [String(second), `${second}.25`]
  }

  #pick<One>(from: readonly One[]): One | undefined {
    return from[this.#random.below(from.length)]
  }
}

/** Encodes an ACL in the kernel's format, with entries for the owner, one more user, the group, the mask and others. */
function accessList(rights: number): Buffer {
  const entries = [
    [1, 6, -1],
    [2, rights, 1234],
    [4, 4, -1],
    [16, 6, -1],
    [32, 0, -1]
  ] as const
  const bytes = Buffer.alloc(4 + 8 * entries.length)
  bytes.writeUInt32LE(2)
  for (const [index, [tag, allowed, id]] of entries.entries()) {
    bytes.writeUInt16LE(tag, 4 + 8 * index)
    bytes.writeUInt16LE(allowed, 6 + 8 * index)
    bytes.writeInt32LE(id, 8 + 8 * index)
  }
  return bytes
}

/** Describes each path with everything that a copy has to preserve. Equal trees have equal descriptions. */
export function describeTree(root: string): Map<string, string> {
  const top = Buffer.from(root).toString('latin1')
  const described = new Map<string, string>()
  const names = new Map<number, string>()
  const calls = fileCalls()
  const visit = (path: string): void => {
    const status = lstatSync(at(path))
    const shown = path.slice(top.length)
    const common = `${(status.mode & 0o177777).toString(8)} ${status.uid} ${Math.round(status.mtimeMs * 100)}`
    if (status.isSymbolicLink()) {
      const text = readlinkSync(at(path), 'latin1')
      described.set(shown, `${common} → ${text.startsWith(top) ? `ROOT${text.slice(top.length)}` : text}`)
      return
    }
    const file = openSync(at(path), 'r')
    const attributes = (calls?.attributes(file) ?? []).sort().map((name) => {
      return `${name}=${calls!.attribute(file, name)!.toString('hex')}`
    })
    closeSync(file)
    if (status.isDirectory()) {
      described.set(shown, `${common} ${attributes}`)
      for (const name of readdirSync(at(path), 'latin1').sort()) visit(`${path}/${name}`)
      return
    }
    // A file with several hard links is identified by its first name.
    const same = names.get(status.ino)
    names.set(status.ino, same ?? shown)
    const contents = createHash('sha256')
      .update(readFileSync(at(path)))
      .digest('hex')
      .slice(0, 12)
    const hasHoles = status.size - status.blocks * 512 > 1_000_000
    described.set(shown, `${common} ${attributes} ${same ?? ''} ${status.size} ${contents} ${hasHoles}`)
  }
  visit(top)
  return described
}
