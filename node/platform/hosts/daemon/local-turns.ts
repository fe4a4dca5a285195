/** The daemon's side of `upstart maintain` and of a backup's turn (SPEC X24). It passes the request to the core, and reports the turn. */

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { crashesOf } from '../../../../src/overlay/protocol/recorded-kill.ts'
import type { LocalRequest } from '../../../../src/overlay/protocol/turn.ts'
import type { Resources } from '../../../peer/daemon/resources.ts'
import type { RunningCore } from '../../../peer/daemon/running-core.ts'
import { ReportFile } from '../../../peer/status/report-files/report-file.ts'
import { TURN_FILES } from '../../../peer/store/data-directory.ts'
import { GRANTS_FILE } from '../../servers/root-agent/grants.ts'
import { readRequest, removeRequest, type TurnReport, tryTurnLock } from '../turn-files.ts'

export type LocalTurnsInit = Pick<RunningCore, 'core' | 'post'> & {
  options: Pick<Resources['options'], 'data' | 'log'>
}

export class LocalTurns {
  readonly #init: LocalTurnsInit
  readonly #file: ReportFile<TurnReport>
  /** The last request that was passed to the core, as JSON. It is undefined until the first poll. */
  #posted: string | undefined
  #seen: string | undefined

  constructor(init: LocalTurnsInit) {
    const { data, log } = init.options
    this.#init = init
    this.#file = new ReportFile({
      path: join(data, TURN_FILES.report),
      removesStale: false,
      failed: (error) =>
        log.warn({ error }, `${TURN_FILES.report} cannot be written, so "upstart maintain" cannot work`)
    })
  }

  get hasNewRequest(): boolean {
    const { data } = this.#init.options
    return existsSync(join(data, TURN_FILES.request)) && (readRequest(data)?.id ?? this.#seen) !== this.#seen
  }

  /** @throws if the request cannot be read, in which case the turn stays as it is */
  poll(): void {
    const request = this.#readStanding()
    const text = JSON.stringify(request)
    if (text === this.#posted) return
    this.#posted = text
    this.#seen = request?.id
    this.#init.post({ type: 'turn', request })
  }

  /** Called after each step of the core has become durable. A command goes ahead on this report, so it is built at once. */
  onSettled(): void {
    const { turn, isAway } = this.#init.core
    const report = { ...turn, seen: this.#seen, isAway, crashing: turn?.held && this.#findCrashing() }
    void this.#file.update(() => report)
  }

  close(): void {
    this.#file.close()
  }

  #findCrashing(): TurnReport['crashing'] {
    return [...this.#init.core.objects]
      .map(([object, one]) => ({ object, crashes: crashesOf(one.record()) ?? 0 }))
      .sort((a, b) => b.crashes - a.crashes)
      .find(({ crashes }) => crashes > 0)
  }

  /**
   * A request is void once its command has exited. Maintenance that has begun is the exception: the command's children may still
   * be working, or the reboot may still be to come. The pause of a backup ends by itself when its command is killed.
   */
  #readStanding(): LocalRequest | null {
    const { options, core } = this.#init
    const file = existsSync(join(options.data, TURN_FILES.request)) ? readRequest(options.data) : undefined
    if (file === undefined) return null
    const { id, purpose, note, unlessLeader, isPeerOnly, isForced, done } = file
    const hasBegun = isForced || core.turn?.held?.id === id
    const lock = hasBegun && purpose !== 'backup' ? undefined : tryTurnLock(options.data)
    if (lock === undefined)
      return { id, purpose, note, unlessLeader, isPeerOnly, isForced, done, hasManagedUnit: existsSync(GRANTS_FILE) }
    try {
      if (readRequest(options.data)?.id === id) removeRequest(options.data)
    } finally {
      lock.close()
    }
    return null
  }
}
