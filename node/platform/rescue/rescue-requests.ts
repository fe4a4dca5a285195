/** The daemon's side of `upstart rescue` (SPEC D44). The peer does all the work, so the command may be killed at any moment. */
import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { errorMessage } from '../../../src/error-codes.ts'
import type { PeerQueries } from '../../../src/overlay/peer-queries.ts'
import type { RescueWish } from '../../../src/overlay/protocol/turn.ts'
import { removeFile } from '../../base/files/removed-trees.ts'
import { readJson, writeJson } from '../../peer/store/adoption-directory.ts'
import { RESCUE_FILES } from '../../peer/store/data-directory.ts'
import {
  lacksData,
  REQUEST,
  RESPONSE,
  type RescueRequest,
  type RescueResponse,
  rescueRequestSchema
} from '../../peer/store/rescue-files.ts'
import type { StateLoss } from './state-loss.ts'
import type { StateWatch } from './state-watch.ts'

const POLL_MS = 100

interface Guard {
  watchOf(object: string): StateWatch
  wish(object: string, wish: RescueWish | undefined): void
}

type Outcome = RescueResponse['outcome']

export class RescueRequests {
  readonly #directory: string
  readonly #core: PeerQueries
  readonly #guard: Guard
  /** The present response to each request that is in progress. */
  readonly #responses = new Map<string, RescueResponse>()
  /** The newest request for each object. It takes the place of an earlier one, whose command may have been killed. */
  readonly #newest = new Map<string, string>()

  constructor(data: string, core: PeerQueries, guard: Guard) {
    this.#directory = join(data, RESCUE_FILES.requests)
    this.#core = core
    this.#guard = guard
  }

  async poll(): Promise<void> {
    const names = readdirSync(this.#directory).filter((one) => one.endsWith(REQUEST))
    const ids = names.map((name) => name.slice(0, -REQUEST.length))
    const begun = ids.filter((id) => !this.#responses.has(id)).map((id) => this.#begin(id))
    // Every backup asks, and should not have to wait for the next poll.
    if (begun.length > 0) await Promise.race([Promise.all(begun), delay(POLL_MS, undefined, { ref: false })])
    for (const id of ids) {
      const response = this.#responses.get(id)!
      // The time shows the command that the peer is still at work.
      writeJson(join(this.#directory, id + RESPONSE), { ...response, at: Date.now() }, false)
      if (response.outcome === 'waiting') continue
      removeFile(join(this.#directory, id + REQUEST))
      this.#responses.delete(id)
    }
  }

  async #begin(id: string): Promise<void> {
    const response: RescueResponse = { outcome: 'waiting', reason: '', paths: [] }
    this.#responses.set(id, response)
    await this.#perform(id, response).then(
      (outcome) => Object.assign(response, { outcome }),
      (error: unknown) => Object.assign(response, { outcome: 'failed', reason: errorMessage(error) })
    )
  }

  async #perform(id: string, response: RescueResponse): Promise<Outcome> {
    const request = rescueRequestSchema.parse(readJson(join(this.#directory, id + REQUEST)))
    const { object, action, until } = request
    if (this.#core.objects.get(object)?.state.current == null) return 'unknown'
    if (Date.now() >= until) return 'time is over'
    const watch = this.#guard.watchOf(object)
    await watch.look()
    const { loss } = watch
    if (loss?.record === undefined) return 'intact'
    response.paths = loss.record.paths
    response.copiedAt = loss.isClosed ? loss.record.copy?.at : undefined
    const hasCopy = action === 'use copy' && response.copiedAt !== undefined
    const isPossible = !loss.isClosed || loss.isBack || action === 'discard' || hasCopy
    if (action === 'look' || !isPossible) return loss.isClosed ? 'closed' : 'open'
    this.#newest.set(object, id)
    loss.choice = action === 'rescue' ? undefined : action
    loss.isAwaited = true
    try {
      return await this.#restart(id, request, loss, response)
    } finally {
      if (this.#newest.get(object) === id) {
        loss.choice = undefined
        loss.isAwaited = false
        this.#guard.wish(object, undefined)
      }
    }
  }

  async #restart(id: string, request: RescueRequest, loss: StateLoss, response: RescueResponse): Promise<Outcome> {
    const { object, action, isForced, until } = request
    const core = this.#core
    loss.failure = undefined
    response.reason = 'copies the files'
    if (action !== 'discard' && core.objects.get(object)!.isServing) await loss.copyEarly()
    if (loss.failure !== undefined) throw new Error(loss.failure)
    if (this.#newest.get(object) === id) this.#guard.wish(object, { id, isForced })
    for (; ; await delay(POLL_MS, undefined, { ref: false })) {
      const hosted = core.objects.get(object)!
      const isInTurn = core.outage?.id === id
      const isOver = Date.now() >= until || !existsSync(join(this.#directory, id + REQUEST))
      response.reason = (isInTurn ? core.turn?.held?.reason : core.turn?.reason) || hosted.reason
      if (loss.record === undefined) {
        if (loss.result === undefined) return 'intact'
        const { verdict, ...findings } = loss.result
        const isHopeless = hosted.service === 'failing' && lacksData(findings, response.paths)
        if (!hosted.isUp && !isOver && !isHopeless) continue
        Object.assign(response, findings)
        response.reason = hosted.isUp ? '' : response.reason || 'it is starting'
        return verdict === 'discard' ? 'discarded' : 'rescued'
      }
      if (this.#newest.get(object) !== id) throw new Error('a later command has taken its place')
      const failure =
        hosted.host.deletedFiles?.refusalOf(object, id) ?? (hosted.service === 'failing' ? loss.failure : undefined)
      if (failure !== undefined) throw new Error(failure)
      if (isOver && (!isInTurn || hosted.service === 'failing')) return 'time is over'
    }
  }
}
