/**
 * Reads the passphrase of an encrypted key from a file, the environment, or the terminal. The passphrase is never
 * accepted on the command line, because every user of the host can read a command line.
 */

import { createInterface } from 'node:readline/promises'
import { Writable } from 'node:stream'
import { Refusal } from '../../../src/errors.ts'
import { MAX_SHORT_FILE_BYTES, readBounded } from '../../base/files/bounded-file.ts'

const MIN_LENGTH = 8
const MAX_LENGTH = 1024

let fromEnvironment: string | undefined
/** Caches the typed passphrase of each key file, because a command with several steps reads a key several times. */
const typed = new Map<string, string>()

/** Removes the passphrase from the environment, so that child processes do not inherit it. */
export function takePassphrase(environment: NodeJS.ProcessEnv = process.env): void {
  fromEnvironment = environment['UPSTART_PASSPHRASE'] ?? fromEnvironment
  delete environment['UPSTART_PASSPHRASE']
}

/** Returns the passphrase for a key. @param what The name of the key file, as shown in the prompt. */
export async function readPassphrase(what: string, isNew = false): Promise<string> {
  takePassphrase()
  const file = process.env['UPSTART_PASSPHRASE_FILE']
  if (file !== undefined) {
    const text = String(await readBounded(file, MAX_SHORT_FILE_BYTES, 'check the path in UPSTART_PASSPHRASE_FILE'))
    return checked(text.replace(/\r?\n$/, ''), isNew, file)
  }
  if (fromEnvironment !== undefined) return checked(fromEnvironment, isNew, 'UPSTART_PASSPHRASE')
  if (!process.stdin.isTTY) {
    const text = `${what} is encrypted, and there is no terminal to ask for its passphrase`
    throw new Refusal('Usage', text, {
      fix: 'set UPSTART_PASSPHRASE_FILE (or UPSTART_PASSPHRASE), or run this in a terminal'
    })
  }
  const passphrase = typed.get(what) ?? checked(await ask(`passphrase of ${what}: `), isNew, 'the passphrase')
  typed.set(what, passphrase)
  if (isNew && (await ask('repeat the passphrase: ')) !== passphrase)
    throw new Refusal('Usage', 'the passphrases do not match, so nothing was written', { fix: 'try again' })
  return passphrase
}

function checked(passphrase: string, isNew: boolean, where: string): string {
  if (passphrase.length > MAX_LENGTH || (isNew && passphrase.length < MIN_LENGTH))
    throw new Refusal('Usage', `${where}: a passphrase must have ${MIN_LENGTH} to ${MAX_LENGTH} characters`, {
      fix: 'choose another one'
    })
  return passphrase
}

/** Reads a line from the terminal without echoing it. */
async function ask(question: string): Promise<string> {
  process.stderr.write(question)
  const silent = new Writable({ write: (_chunk, _encoding, done) => done() })
  const terminal = createInterface({ input: process.stdin, output: silent, terminal: true })
  const interrupted = new AbortController()
  terminal.on('SIGINT', () => interrupted.abort())
  try {
    return await terminal.question('', { signal: interrupted.signal })
  } catch (cause) {
    throw new Refusal('Usage', 'no passphrase was given; nothing was written', { cause })
  } finally {
    terminal.close()
    process.stderr.write('\n')
  }
}
