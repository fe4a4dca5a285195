/** Reloads the configuration when its file changes. A running peer applies only some settings, such as its listeners and labels. */
import { stat } from 'node:fs/promises'
import { Refusal } from '../../../src/errors.ts'
import { stampOf } from '../../base/files/copied-files.ts'
import { repeat } from '../../base/os/repeating.ts'
import type { Problem } from './setting-problems.ts'
import type { Configuration } from './settings.ts'

const POLL_MS = 2_000

export interface ConfigurationSource {
  /** The path of the configuration file. */
  file: string
  /** Rereads the file, and merges it with the flags and variables from startup. @throws Refusal */
  read(): Promise<Configuration>
}

/**
 * Polls the configuration file and calls `onChange` after each change. An invalid file never stops the peer. The previous
 * settings stay in effect, and `problems` reports the error until a later change succeeds.
 */
export class ConfigurationWatch {
  readonly #source: ConfigurationSource
  readonly #onChange: (configuration: Configuration) => Promise<void>
  readonly #endPolls: () => void
  #seen: string | undefined
  #refusal: Refusal | undefined

  /** @param onChange May throw a Refusal, which is reported like an error in the file. */
  constructor(source: ConfigurationSource, onChange: (configuration: Configuration) => Promise<void>) {
    this.#source = source
    this.#onChange = onChange
    this.#endPolls = repeat(POLL_MS, () => void this.#poll())
    void this.#poll()
  }

  problems(): Problem[] {
    if (this.#refusal === undefined) return []
    const { problem, fix = '' } = this.#refusal
    const cause = `${problem}; the peer keeps its current listeners and labels`
    return [{ source: '--config', value: this.#source.file, grade: 'bad', cause, fix }]
  }

  close(): void {
    this.#endPolls()
  }

  async #poll(): Promise<void> {
    // The file may be missing briefly while an editor replaces it. If it stays missing, that is reported by the peer's next start.
    const found = await stat(this.#source.file).catch(() => undefined)
    // A file that has only just changed has no stamp yet, and is read by a later poll.
    const state = found && stampOf(found)
    if (state === undefined || state === this.#seen) return
    // The first poll also reads the file, because it may have changed while the peer was starting.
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
