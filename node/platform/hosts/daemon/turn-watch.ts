/** Watches the data directory for requests for a turn (SPEC X24). Most peers never get one, so the rest is loaded on demand. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { errorMessage } from '../../../../src/error-codes.ts'
import { repeatWithoutOverlap } from '../../../base/os/repeating.ts'
import type { RunningCore } from '../../../peer/daemon/running-core.ts'
import { TURN_FILES } from '../../../peer/store/data-directory.ts'
import type { LocalTurns, LocalTurnsInit } from './local-turns.ts'
import { createOrderReader } from './secrets-orders.ts'

/** Polling is what wakes an idle peer most often, so a peer polls less often until its first request. */
const POLL_MS = 500
const IDLE_POLL_MS = 1_000

/** Returns a function that ends the watch. */
export function watchTurns(
  init: LocalTurnsInit & Pick<RunningCore, 'upcalls'> & { stateGuard?: { lookAtAll(): Promise<void> } }
): () => void {
  const { options, core, upcalls } = init
  const has = (name: string): boolean => existsSync(join(options.data, name))
  let turns: LocalTurns | undefined
  let isClosed = false
  let failure = ''
  const poll = async (): Promise<void> => {
    if (turns === undefined) {
      if (core.turn?.held === undefined && !has(TURN_FILES.request) && !has(TURN_FILES.report)) return
      const { LocalTurns } = await import('./local-turns.ts')
      if (isClosed) return
      turns ??= new LocalTurns(init)
      endPolls()
      endPolls = repeatWithoutOverlap(POLL_MS, pollAndLog)
    }
    // A file may have been deleted since the last periodic scan.
    if (turns.hasNewRequest) await init.stateGuard?.lookAtAll()
    if (!isClosed) turns.poll()
    failure = ''
  }
  const pollAndLog = (): Promise<void> =>
    poll().catch((error: unknown) => {
      if (failure !== errorMessage(error)) options.log.warn({ error }, 'the request for a turn cannot be read')
      failure = errorMessage(error)
    })
  upcalls.on('settled', () => turns?.onSettled())
  upcalls.on('settled', createOrderReader(init, options.log))
  void pollAndLog()
  let endPolls = repeatWithoutOverlap(IDLE_POLL_MS, pollAndLog)
  return () => {
    isClosed = true
    endPolls()
    turns?.close()
  }
}
