/**
 * Converts the values of a replicated class to the form of the running version. Members convert values only when
 * they are read, so a store contains several forms, and converting them requires code from the bundle. That code runs in a
 * child process as the peer's user, without permission to write files or start programs. This file is also the entry point of
 * that child process.
 */
import { spawnSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { pathToFileURL } from 'node:url'
import { deserialize, serialize } from 'node:v8'
import { errorMessage } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import type { Value } from '../../../src/versions/author-api.ts'
import type { Owner } from '../../base/files/owner-rights.ts'
import { type Form, formKey } from '../../library/replicated/form.ts'
import { type FormedEntry, valueIn } from '../../library/replicated/formed-entry.ts'

const BOUND_MS = 300_000
/** The file descriptor for the response. Stdout is not used, because the class's code may print to it. */
const RESPONSE = 3

export interface ClassCode {
  className: string
  /** The absolute path of its built module. */
  module: string
  /** The account that the peer runs as, if root runs this process. */
  owner: Owner | undefined
}

export type Converted = { value: Value } | { failure: string }

interface Response {
  /** The key of the class's form, or undefined if the class is not replicated. */
  form: string | undefined
  values: Converted[]
}

/** @throws Refusal if the code of the class cannot be run */
export function convertValues(code: ClassCode, entries: readonly FormedEntry[]): Response {
  const flags = ['--permission', '--allow-fs-read=*', '--no-warnings']
  const { status, signal, output, stderr, error } = spawnSync(process.execPath, [...flags, import.meta.filename], {
    input: serialize({ code, entries }),
    stdio: ['pipe', 'ignore', 'pipe', 'pipe'],
    env: {},
    timeout: BOUND_MS,
    killSignal: 'SIGKILL',
    maxBuffer: Number.POSITIVE_INFINITY
  })
  if (status === 0) return deserialize(output[RESPONSE]!) as Response
  const cause = error?.message ?? signal ?? stderr.toString().trim().split('\n').at(-1)
  throw new Refusal('Usage', `the code that converts the values of ${code.className} could not be run: ${cause}`, {
    fix: 'start the peer so that it repairs its bundles, then run the command again'
  })
}

async function respond(): Promise<void> {
  const { code, entries } = deserialize(readFileSync(0)) as { code: ClassCode; entries: FormedEntry[] }
  if (code.owner !== undefined) {
    process.setgroups!([code.owner.gid])
    process.setgid!(code.owner.gid)
    process.setuid!(code.owner.uid)
  }
  const { default: Class } = (await import(pathToFileURL(code.module).href)) as { default: { form?: Form } }
  const form = typeof Class.form?.number === 'number' ? Class.form : undefined
  const values = entries.map((entry): Converted => {
    if (form === undefined) return { failure: 'this version is not replicated' }
    try {
      return { value: valueIn(entry, form) as Value }
    } catch (error) {
      return { failure: errorMessage(error) }
    }
  })
  writeFileSync(RESPONSE, serialize({ form: form && formKey(form), values } satisfies Response))
}

if (process.argv[1] === import.meta.filename) {
  await respond().catch((error: unknown) => {
    console.error(errorMessage(error).split('\n', 1)[0])
    process.exit(1)
  })
  // Exit explicitly, because the imported module may have started timers.
  process.exit(0)
}
