/**
 * Implements the directory of `--resume`, in which each study has a subdirectory with one file for each finished run. A file
 * appears whole or not at all, so any number of tasks can share the directory without locks, and can be killed at any instant.
 */
import { randomUUID } from 'node:crypto'
import { accessSync, constants, existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { z } from 'zod'
import { hasCode } from '../../src/error-codes.ts'
import { Refusal } from '../../src/errors.ts'
import { describeFileError, malformed, parseJson } from '../scenario-file/input-files.ts'
import { parseRuns } from './merge.ts'
import type { Run, Task } from './outcome.ts'

/** The tasks of a Slurm array that are numbered without gaps. */
const arraySchema = z.object({ first: z.int().min(0), count: z.int().min(1) })
export type TaskArray = z.infer<typeof arraySchema>

const ARRAY_FILE = 'slurm-array.json'

export class SavedRuns {
  readonly #directory: string

  /** Creates the study's directory. @throws Refusal if it is not writable */
  constructor(parent: string, study: string) {
    this.#directory = join(parent, study)
    this.#attempt(() => {
      mkdirSync(this.#directory, { recursive: true })
      accessSync(this.#directory, constants.W_OK)
    })
  }

  /** Returns the finished run of a task, unless it is damaged or was made by another commit of the simulator. */
  find({ run, commit }: Task): Run | undefined {
    const file = `${run!.number}.jsonl`
    const text = this.#read(file) ?? ''
    try {
      return parseRuns({ file, text }).find(({ outcome }) => outcome.commit === commit)
    } catch (error) {
      if (error instanceof Refusal) return undefined
      throw error
    }
  }

  save(run: Run): void {
    this.#write(`${run.outcome.run.number}.jsonl`, run)
  }

  /** Returns the Slurm array that began the study. */
  findArray(): TaskArray | undefined {
    const text = this.#read(ARRAY_FILE)
    if (text === undefined) return undefined
    const path = join(this.#directory, ARRAY_FILE)
    const fix = 'delete this file, and submit the whole array again'
    const { data } = arraySchema.safeParse(parseJson(path, text, fix))
    if (data === undefined) throw malformed(path, 'it does not describe an array', fix)
    return data
  }

  saveArray(array: TaskArray): void {
    this.#write(ARRAY_FILE, array)
  }

  #read(name: string): string | undefined {
    const path = join(this.#directory, name)
    return existsSync(path) ? this.#attempt(() => readFileSync(path, 'utf8')) : undefined
  }

  #write(name: string, value: object): void {
    const draft = join(this.#directory, `.${randomUUID()}`)
    this.#attempt(() => {
      writeFileSync(draft, `${JSON.stringify(value)}\n`, { flush: true })
      renameSync(draft, join(this.#directory, name))
    })
  }

  #attempt<T>(act: () => T): T {
    try {
      return act()
    } catch (error) {
      const code = hasCode(error, 'ENOSPC') ? 'NoSpace' : 'DiskFailure'
      throw new Refusal(code, `${this.#directory}: ${describeFileError(error)}`, {
        fix: 'give --resume a writable directory'
      })
    }
  }
}
