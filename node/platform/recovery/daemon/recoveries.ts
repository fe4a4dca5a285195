/** Serves the requests of `upstart recover`, and gives the supervisor the attempts of recoveries (SPEC L57). */

import { setTimeout as delay } from 'node:timers/promises'
import { errorMessage } from '../../../../src/error-codes.ts'
import { Refusal } from '../../../../src/errors.ts'
import type { OrderedRecovery } from '../../../../src/overlay/protocol/events.ts'
import type { Selection } from '../../../../src/statements/recovery-order.ts'
import { downloadOrderOf } from '../../../../src/statements/statement.ts'
import { explainUnrecoverable } from '../../../../src/upgrade/version-facts.ts'
import { removeTreeSync } from '../../../base/files/removed-trees.ts'
import { readDescription } from '../../../peer/bundles/description-file.ts'
import { listEarlierStates } from '../../../peer/daemon/objects/earlier-states.ts'
import type { AttemptExtension, AttemptId } from '../../../peer/daemon/objects/extension.ts'
import type { RecoveryRequests } from '../../../peer/daemon/platform-requests.ts'
import { currentLink } from '../../../peer/processes/chain-plan.ts'
import type { DownloadPart, HostStates, Survey } from '../../../peer/status/applications/recovery-report.ts'
import { RecoveryAttempt } from './recovery-attempt.ts'
import { type SurveyingPeer, SurveySession, workIn } from './survey-session.ts'

/** A request for work that takes longer gets no result yet, and the client asks again. */
const POLL_MS = 5_000
/** The work of a client that has not asked for this long is ended. A slow link needs some of that time for a part of a download. */
const IDLE_MS = 40_000

/** What one command reads. It has one piece of work in progress at a time. */
interface Visit {
  readonly client: string
  readonly session: SurveySession
  readonly ended: AbortController
  readonly idle: NodeJS.Timeout
  work?: Promise<unknown> | undefined
}

/** An object has one visit at a time, because each holds a snapshot. A later command ends the visit of an earlier one. */
export class Recoveries implements RecoveryRequests {
  readonly #peer: SurveyingPeer
  readonly #visits = new Map<string, Visit>()
  /** The directives whose downloads have begun. A new visit would begin again with the first part. */
  readonly #downloads = new Set<string>()
  readonly #attempts = new Map<string, { hash: string; attempt: RecoveryAttempt }>()

  constructor(peer: SurveyingPeer) {
    this.#peer = peer
    // A crash may have left snapshots, and nothing is using the directory yet.
    removeTreeSync(workIn(peer.options.data))
  }

  begin(id: AttemptId, { hash, selection }: OrderedRecovery): AttemptExtension {
    void this.#endVisit(id.object)
    const attempt = new RecoveryAttempt(this.#peer, id, selection)
    this.#attempts.set(id.object, { hash, attempt })
    return attempt
  }

  async describe(object: string): Promise<HostStates> {
    const { core, options, loop } = this.#peer
    const { link, upgrade } = await this.#findRunning(object)
    const { recovery } = core.objects.get(object)!.state
    const last = this.#attempts.get(object)
    const isKnown = recovery?.outcome === 'done' && last?.hash === recovery.order
    const { volumes = {}, data, database } = readDescription(link.module!) ?? {}
    return {
      at: Math.floor(loop.time()),
      incarnation: core.view.get(core.id)!.incarnation,
      version: link.version,
      isServing: core.objects.get(object)!.isServing,
      states: listEarlierStates(options.data, object).map(({ path: _, ...state }) => state),
      refusal: explainUnrecoverable(upgrade),
      outside: {
        volumes: Object.keys(volumes),
        hasData: data?.length !== 0,
        hasDatabase: typeof database === 'object'
      },
      last: recovery && { ...recovery, lacks: isKnown ? last.attempt.lacks : undefined },
      waitsFor: core.annexOf(core.id).turn?.reason
    }
  }

  async survey(object: string, client: string, selection: Selection): Promise<Survey | undefined> {
    const refusal = explainUnrecoverable((await this.#findRunning(object)).upgrade)
    if (refusal !== undefined) throw new Refusal('NoKeptData', refusal.problem, refusal)
    const survey = await this.#poll(object, client, async (session) => {
      const found = await session.survey(selection)
      return selection.only.length === 0 ? found : { ...found, lacks: await session.tryOut() }
    })
    // A trial has written to the snapshot.
    if (survey !== undefined && selection.only.length > 0) void this.#endVisit(object)
    return survey
  }

  async download(hash: string, client: string): Promise<DownloadPart | undefined> {
    const { core, loop } = this.#peer
    const directive = core.directives.find((one) => one.hash === hash && !one.isLapsed)
    const order = directive && downloadOrderOf(directive.body)
    if (order?.peer !== core.id || order.client !== client)
      throw new Refusal('Unsigned', 'the release keys have not allowed this client to download a state')
    const { object } = order
    const isOver = this.#downloads.has(hash) || loop.time() >= 1000 * order.until
    if (isOver && this.#visits.get(object)?.client !== client)
      throw new Refusal('Expired', 'the download was interrupted', { fix: 'run the command again' })
    this.#downloads.add(hash)
    const part = await this.#poll(object, client, async (session) => {
      const { className, module } = (await this.#findRunning(object)).link
      return await session.readPart(order.state, { className, module: module!, owner: undefined })
    })
    if (part?.skipped !== undefined) void this.#endVisit(object)
    return part
  }

  async close(): Promise<void> {
    await Promise.all([...this.#visits.keys()].map((object) => this.#endVisit(object)))
  }

  async #findRunning(object: string) {
    const { core, loop } = this.#peer
    const current = core.objects.get(object)?.state.current
    if (current == null) throw new Refusal('NoKeptData', `the host does not run ${object}`)
    const schema = core.log.schemaOf(current.entry)
    const link = await currentLink(schema, object, current.version, (sha256) => loop.bundles.codeOf(sha256))
    return { link, upgrade: schema.at(object, current.version)!.upgrade }
  }

  /** Begins the work unless it is in progress, and resolves with undefined if it takes long. */
  async #poll<Result>(object: string, client: string, work: (session: SurveySession) => Promise<Result>) {
    const visit = this.#visit(object, client)
    visit.idle.refresh()
    visit.work ??= work(visit.session)
    try {
      const result = await Promise.race([visit.work as Promise<Result>, delay(POLL_MS, undefined, { ref: false })])
      if (result !== undefined) visit.work = undefined
      return result
    } catch (cause) {
      const isDisplaced = visit.ended.signal.aborted
      if (!isDisplaced) void this.#endVisit(object)
      if (cause instanceof Refusal) throw cause
      const reason = isDisplaced ? 'another command has begun to read it' : errorMessage(cause)
      throw new Refusal('NoKeptData', `the data of ${object} could not be read: ${reason}`, { cause })
    }
  }

  #visit(object: string, client: string): Visit {
    const known = this.#visits.get(object)
    if (known?.client === client) return known
    void this.#endVisit(object)
    const ended = new AbortController()
    const session = new SurveySession(this.#peer, object, ended.signal)
    const visit = { client, session, ended, idle: setTimeout(() => void this.#endVisit(object), IDLE_MS).unref() }
    this.#visits.set(object, visit)
    return visit
  }

  async #endVisit(object: string): Promise<void> {
    const visit = this.#visits.get(object)
    if (visit === undefined) return
    this.#visits.delete(object)
    clearTimeout(visit.idle)
    visit.ended.abort()
    await Promise.allSettled([visit.work])
    await visit.session.end()
  }
}
