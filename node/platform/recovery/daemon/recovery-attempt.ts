/** Puts data of an earlier state into the directory that an attempt builds for the running version (SPEC L57). */
import type { Selection } from '../../../../src/statements/recovery-order.ts'
import type { AttemptExtension, AttemptId } from '../../../peer/daemon/objects/extension.ts'
import { findFormatObstacle, type Lack } from '../../../peer/status/applications/recovery-report.ts'
import { type SurveyingPeer, SurveySession } from './survey-session.ts'

/**
 * The survey and the copying of files happen while the object serves. During the downtime, only the places that the survey has found
 * are compared again and written, so a write that has arrived in between stays. A table without a rowid or a key is read whole.
 */
export class RecoveryAttempt implements AttemptExtension {
  /** What has been put back. It is known once the new state is complete. */
  lacks: Lack[] | undefined
  readonly #peer: SurveyingPeer
  readonly #object: string
  readonly #directory: string
  readonly #selection: Selection
  readonly #ended = new AbortController()
  #session: SurveySession | undefined
  #surveyed: Promise<SurveySession> | undefined

  constructor(peer: SurveyingPeer, { object, attempt }: AttemptId, selection: Selection) {
    this.#peer = peer
    this.#object = object
    this.#directory = peer.objects.directoryOf(object, attempt)
    this.#selection = selection
  }

  async beforeCopy(): Promise<void> {
    await this.#surveyOnce()
  }

  async afterCopy(): Promise<void> {
    await (await this.#surveyOnce()).stage(this.#directory)
  }

  async afterTransform(): Promise<void> {
    this.lacks = await (await this.#surveyOnce()).putBack(this.#directory)
    // The process has closed the databases, and clients need not wait for its exit.
    void this.end()
  }

  async end(): Promise<void> {
    this.#ended.abort()
    await this.#session?.end()
  }

  #surveyOnce(): Promise<SurveySession> {
    this.#surveyed ??= this.#survey()
    return this.#surveyed
  }

  async #survey(): Promise<SurveySession> {
    if (this.#selection.only.length === 0) throw new Error('the command selects nothing')
    const session = new SurveySession(this.#peer, this.#object, this.#ended.signal, [this.#directory])
    this.#session = session
    const obstacle = findFormatObstacle(await session.survey(this.#selection), this.#selection)
    if (obstacle !== undefined) throw new Error(obstacle)
    await session.dropSnapshot()
    return session
  }
}
