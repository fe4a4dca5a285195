/** Finds out why the process of an object has exited, without reading its output, which may hold users' data. */
import { readFileSync } from 'node:fs'
import { isSystemError } from '../../../../src/error-codes.ts'
import type { CrashCause } from '../../../../src/overlay/protocol/annex-reports.ts'
import type { ObjectProcess } from '../../process-protocol/host.ts'

/** Returns how many processes the kernel has killed for lack of memory, in any control group, or NaN if that is not known. */
function countMemoryKills(): number {
  try {
    return Number(/^oom_kill (\d+)$/m.exec(readFileSync('/proc/vmstat', 'latin1'))?.[1])
  } catch (error) {
    if (isSystemError(error)) return Number.NaN
    throw error
  }
}

/** Collects the evidence about one process. The kernel does not say whom it has killed, so only a recent kill counts. */
export class CrashEvidence {
  isKilledAsHung = false
  readonly #countKills: () => number
  /** The counts at the last two health checks. The exit of a server may be reported only after one more check. */
  #kills: [earlier: number, last: number]

  constructor(countKills = countMemoryKills) {
    this.#countKills = countKills
    const count = countKills()
    this.#kills = [count, count]
  }

  onCheck(): void {
    this.#kills = [this.#kills[1], this.#countKills()]
  }

  /**
   * Returns undefined if the process has exited by itself.
   * @param isUnit whether a systemd unit runs the process, in which case `interrupted` does not cover a kill by the kernel
   */
  causeOf(
    { crash, interrupted }: Pick<ObjectProcess, 'crash' | 'interrupted'>,
    isUnit = false
  ): CrashCause | undefined {
    if (crash === 'out-of-memory') return 'memory-limit'
    if (this.isKilledAsHung) return 'hang'
    if ((interrupted || isUnit) && this.#countKills() > this.#kills[0]) return 'out-of-memory'
    return interrupted === true ? 'killed' : undefined
  }
}
