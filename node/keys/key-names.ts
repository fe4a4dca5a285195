/** What operators call the keys that have signed: the names of the public key files that they have (SPEC C46). Roots have no names. */

import { readdir, stat } from 'node:fs/promises'
import { basename, dirname, join, resolve } from 'node:path'
import { isSystemError } from '../../src/error-codes.ts'
import { Refusal } from '../../src/errors.ts'
import { keyIdOf } from '../../src/trust/keys.ts'
import { readPublicKey } from './operator-keys.ts'

/** So many files are read in a directory, each of at most so many bytes. */
const [MAX_FILES, MAX_BYTES] = [256, 4096]

/** Id of a key → name of its file, without `.pub`. */
export type KeyNames = ReadonlyMap<string, string>
export const NO_NAMES: KeyNames = new Map()

/** Looks into the working directory, beside the root, and beside the own key. */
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

/** Undefined for what is no key, such as one of ssh. */
async function keyIn(file: string): Promise<string | undefined> {
  try {
    const status = await stat(file)
    return status.isFile() && status.size <= MAX_BYTES ? keyIdOf(await readPublicKey(file)) : undefined
  } catch (error) {
    if (error instanceof Refusal || isSystemError(error)) return undefined
    throw error
  }
}

/** `anna, key 18de44ac`: the beginning of an id where no file has its key. */
export const signersText = (keys: readonly string[], names: KeyNames): string =>
  keys.map((key) => names.get(key) ?? `key ${key.slice(0, 8)}`).join(', ')
