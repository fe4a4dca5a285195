/**
 * Finds readable names for signing keys. A root stores no names, so they are taken from the operator's local public
 * key files.
 */

import { readdir, stat } from 'node:fs/promises'
import { basename, dirname, join, resolve } from 'node:path'
import { isSystemError } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import { keyIdOf } from '../../../src/trust/keys.ts'
import { readPublicKey } from './operator-keys.ts'

/** The maximum number of files to read per directory, and the maximum size of each file. */
const MAX_FILES = 256
const MAX_BYTES = 4096

/** Maps a key ID to the name of its file, without `.pub`. */
export type KeyNames = ReadonlyMap<string, string>
export const NO_NAMES: KeyNames = new Map()

/** Collects key names from the working directory and from the directories of the root file and the operator's own key. */
export async function keyNamesFor({ root, identity }: { root?: string; identity?: string }): Promise<KeyNames> {
  const names = new Map<string, string>()
  const places = [root, identity].flatMap((file) => (file === undefined ? [] : [dirname(resolve(file))]))
  for (const place of new Set([process.cwd(), ...places])) {
    const found = (await readdir(place).catch(() => [])).filter((name) => name.endsWith('.pub'))
    for (const name of found.sort().slice(0, MAX_FILES)) {
      const keyid = await keyIn(join(place, name))
      if (keyid !== undefined && !names.has(keyid)) names.set(keyid, basename(name, '.pub'))
    }
  }
  return names
}

/** Returns the ID of the key in a file, or undefined if the file has another format, such as an ssh key. */
async function keyIn(file: string): Promise<string | undefined> {
  try {
    const status = await stat(file)
    return status.isFile() && status.size <= MAX_BYTES ? keyIdOf(await readPublicKey(file)) : undefined
  } catch (error) {
    if (error instanceof Refusal || isSystemError(error)) return undefined
    throw error
  }
}

/** Formats signers like `anna, key 18de44ac`. A key without a name is shown as a prefix of its ID. */
export const signersText = (keys: readonly string[], names: KeyNames): string =>
  keys.map((key) => names.get(key) ?? `key ${key.slice(0, 8)}`).join(', ')
