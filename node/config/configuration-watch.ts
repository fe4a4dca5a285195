/** Reads the configuration again when its file changes, for the settings that a running peer follows: its listeners for programs (SPEC J1). */
import { stat } from 'node:fs/promises'
import { Refusal } from '../../src/errors.ts'
import { stampOf } from '../files/copied-files.ts'
import { repeat } from '../os/repeating.ts'
import type { Problem } from './setting-problems.ts'
import type { Configuration } from './settings.ts'

const POLL_MS = 2_000

export interface ConfigurationSource {
  /** Path of the file. */
  file: string
  /** Reads the file, with the flags and variables of the start. @throws Refusal */
  read(): Promise<Configuration>
}

export class ConfigurationWatch {
  readonly #source: ConfigurationSource
  readonly #onChange: (configuration: Configuration) => Promise<void>
  readonly #endPolls: () => void
  #seen: string | undefined
  #refusal: Refusal | undefined

  /** @param onChange may throw a Refusal, which is reported like one of the file */
  constructor(source: ConfigurationSource, onChange: (configuration: Configuration) => Promise<void>) {
    this.#source = source
    this.#onChange = onChange
    this.#endPolls = repeat(POLL_MS, () => void this.#poll())
    void this.#poll()
  }

  problems(): Problem[] {
    if (this.#refusal === undefined) return []
    const { problem, fix = '' } = this.#refusal
    const cause = `${problem}; the listeners stay as they are`
    return [{ source: '--config', value: this.#source.file, grade: 'bad', cause, fix }]
  }

  close(): void {
    this.#endPolls()
  }

  async #poll(): Promise<void> {
    // While an editor replaces the file there is none, which is no failure to be reported by the peer.
    const found = await stat(this.#source.file).catch(() => undefined)
    // A file that has only just changed has no stamp yet, and is read by a later poll.
    const state = found && stampOf(found)
    if (state === undefined || state === this.#seen) return
    // At first it is read as well: it may have changed while the peer started with what it read before.
    this.#seen = state
    try {
      await this.#onChange(await this.#source.read())
      this.#refusal = undefined
    } catch (error) {
      if (!(error instanceof Refusal)) throw error
      this.#refusal = error
    }
  }
}
