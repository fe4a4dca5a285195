/**
 * Runs a program written in any language as a transform function. Environment variables tell the program which
 * directories to read and write.
 */

import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { onCode } from '../../../src/error-codes.ts'
import { START_EARLY } from '../../../src/http-method.ts'
import type { TransformProgram } from '../../../src/upgrade/program.ts'
import type { LinkState, TransformContext, TransformFunction, Value } from '../../../src/versions/author-api.ts'
import { removeFile } from '../../base/files/removed-trees.ts'
import { checkEarly } from './early-check.ts'
import { hostVariables } from './host-variables.ts'
import type { Installer } from './installation.ts'
import { fromJson, toJson } from './json-values.ts'
import { endBy, ProgramProcess } from './process.ts'

/** The file through which a program reads and writes the entries of `context.state`, as a single JSON object. */
const ENTRIES = 'upstart-entries.json'
const PROGRESS = /^progress (\d*\.?\d+)$/

export function transformOf(program: TransformProgram, bundle: string, installer?: Installer): TransformFunction {
  const { command, files, environment } = program
  const transform = async (context: TransformContext): Promise<void> => {
    const said = (line: string, stream: 'stdout' | 'stderr'): void => {
      const fraction = Number(stream === 'stdout' ? PROGRESS.exec(line.trim())?.[1] : Number.NaN)
      if (fraction >= 0 && fraction <= 1) context.progress(fraction)
      else context.log(line, { stream })
    }
    const { old, future, new: next, past, skipped } = context
    for (const read of [old, future, ...skipped.map((one) => one.future)]) if (read !== null) await writeEntries(read)
    const running = await ProgramProcess.start({
      command,
      files,
      bundle,
      installer,
      environment: { ...hostVariables(environment), ...environmentOf(context) },
      said
    })
    const { code, killer, reason } = await running.ended
    if (killer !== null) await endBy(killer, reason)
    if (code !== 0) throw new Error(reason)
    for (const written of [next, past, ...skipped.map((one) => one.past)]) await readEntries(written)
  }
  return Object.assign(transform, { [START_EARLY]: () => checkEarly(program, bundle) })
}

function environmentOf({ from, to, peer, group, old, future, past, new: next, skipped }: TransformContext) {
  const ofSkipped = skipped.flatMap((one) => [
    [`UPSTART_PAST_STATE_${one.version}`, one.past.directory],
    ...(one.future === null ? [] : [[`UPSTART_FUTURE_STATE_${one.version}`, one.future.directory]])
  ])
  return {
    ...(Object.fromEntries(ofSkipped) as Record<string, string>),
    UPSTART_PEER: peer,
    UPSTART_GROUP: group ?? '',
    UPSTART_FROM: String(from),
    UPSTART_TO: String(to),
    UPSTART_OLD_STATE: old.directory,
    UPSTART_NEW_STATE: next.directory,
    UPSTART_PAST_STATE: past.directory,
    ...(future === null ? {} : { UPSTART_FUTURE_STATE: future.directory })
  }
}

/** Writes the entries into the state's directory. This is safe because the directory is a private copy. */
async function writeEntries({ directory, state }: LinkState): Promise<void> {
  const entries = Object.fromEntries(state.entries())
  if (Object.keys(entries).length > 0) await writeFile(join(directory, ENTRIES), toJson(entries, 'state'))
}

async function readEntries({ directory, state }: LinkState): Promise<void> {
  const file = join(directory, ENTRIES)
  const text = await readFile(file, 'utf8').catch(onCode('{}', 'ENOENT'))
  for (const [key, value] of Object.entries(fromJson(text) as Record<string, Value>)) state.put(key, value)
  removeFile(file)
}
