/**
 * What a host remembers about its patches (SPEC C65). Root writes the files, and the peer reads them and publishes a summary.
 * There is one file for each writer, so that a timer and an operator's command never overwrite each other's facts.
 */
import { chmodSync, existsSync, mkdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { z } from 'zod'
import { errorMessage, hasCode } from '../../../../src/error-codes.ts'
import {
  patchRunSchema,
  patchSettingsSchema,
  patchTimerSchema
} from '../../../../src/overlay/protocol/annex-reports.ts'
import { tryParseJson } from '../../../../src/text-decoding.ts'
import { writeAtomically } from '../../../base/files/whole-file.ts'
import { statusOf } from '../../../base/os/processes.ts'

const DIRECTORY = 'var/lib/upstart-patch'

const timeSchema = z.int().min(0).max(Date.UTC(9999, 0))
const processSchema = z.object({ pid: z.int().min(1), started: z.string() })
export type RecordedProcess = z.infer<typeof processSchema>

/** The last patch that has begun to change the host. It is written within the host's turn, before each change. */
const recordSchema = z.object({
  id: z.string(),
  at: timeSchema,
  process: processSchema,
  isUnattended: z.boolean(),
  /** Releases up to 0.5.0 omit this field. */
  settings: patchSettingsSchema.optional(),
  stage: z.enum(['installing', 'restarting', 'rebooting', 'done']),
  /** Why the stage has failed. A patch that was killed cannot say so. */
  failure: z.string().optional(),
  updates: z.array(z.object({ name: z.string(), from: z.string().nullable(), to: z.string() })),
  /** The packages that could not be installed, or else those whose files a restarted unit was using. */
  suspects: z.array(z.string()),
  restarted: z.array(z.string()),
  /** The managed units that ran before the patch, and therefore have to run after it. */
  running: z.array(z.string())
})

/** The last search for updates, which changes nothing on the host. */
const checkSchema = z.object({
  /** When the host was last found to have nothing to do. */
  currentAt: timeSchema.optional(),
  /** Why the last attempt has ended before its installation. */
  failure: z.object({ at: timeSchema, text: z.string() }).optional()
})

const SCHEMAS = {
  record: recordSchema,
  check: checkSchema,
  timer: patchTimerSchema.extend({ since: timeSchema }),
  run: patchRunSchema.extend({ process: processSchema })
}
type Contents = { [Name in keyof typeof SCHEMAS]: z.infer<(typeof SCHEMAS)[Name]> }

export type PatchRecord = Contents['record']
export type PatchCheck = Contents['check']
export type InstalledTimer = Contents['timer']

export const isUnfinished = ({ stage, failure }: PatchRecord): boolean =>
  failure !== undefined || stage === 'installing' || stage === 'restarting'

export const ownProcess = (): RecordedProcess => ({ pid: process.pid, started: statusOf(process.pid)?.started ?? '' })

/** Signal 0 also finds a process that /proc hides from this user. */
export function isAlive({ pid, started }: RecordedProcess): boolean {
  try {
    process.kill(pid, 0)
  } catch (error) {
    if (!hasCode(error, 'EPERM')) return false
  }
  const status = existsSync(`/proc/${pid}/stat`) ? statusOf(pid) : null
  return status === null || (status.started === started && status.state !== 'Z')
}

export class PatchFiles {
  readonly directory: string

  /** @param root the directory that contains `var` */
  constructor(root = '/') {
    this.directory = join(root, DIRECTORY)
  }

  /** Returns undefined if the file does not exist, and an error if it cannot be used. */
  read<Name extends keyof Contents>(name: Name): Contents[Name] | Error | undefined {
    const path = join(this.directory, `${name}.json`)
    try {
      const { data } = SCHEMAS[name].safeParse(tryParseJson(readFileSync(path, 'utf8')))
      return (data as Contents[Name] | undefined) ?? new Error(`${path} is damaged`)
    } catch (error) {
      return hasCode(error, 'ENOENT') ? undefined : new Error(errorMessage(error))
    }
  }

  write<Name extends keyof Contents>(name: Name, contents: Contents[Name]): void {
    mkdirSync(this.directory, { recursive: true })
    // Whatever root's umask is, the peer has to read the files. It takes a record that it cannot read for a failed patch.
    chmodSync(this.directory, 0o755)
    const draft = { mode: 0o644, suffix: `.${process.pid}.partial` }
    writeAtomically(join(this.directory, `${name}.json`), `${JSON.stringify(contents)}\n`, draft)
  }

  /** Records the result of a search or of a download, and keeps the time at which the host last had nothing to do. */
  noteCheck(result: 'current' | 'due' | Error, at = Date.now()): void {
    const earlier = this.read('check')
    const currentAt = result === 'current' ? at : earlier instanceof Error ? undefined : earlier?.currentAt
    this.write('check', { currentAt, failure: result instanceof Error ? { at, text: result.message } : undefined })
  }
}
