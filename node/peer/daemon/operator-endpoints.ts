/**
 * The top layer of the daemon: the control protocol and the dashboard, through which operators read the status and submit
 * upgrades and commands.
 */

import { timingSafeEqual } from 'node:crypto'
import { Refusal } from '../../../src/errors.ts'
import { heldEntry } from '../../../src/overlay/routing/view-directory.ts'
import { checkFindingsAccess } from '../../../src/trust/findings-access.ts'
import { openForcedRestart } from '../../../src/trust/forced-restart.ts'
import { RELEASE } from '../../base/startup/package.ts'
import { PendingSubmissions } from '../bundles/pending-submissions.ts'
import { RECORD_FILE } from '../bundles/release-record.ts'
import { ROLLBACK_MANIFEST } from '../bundles/rollback.ts'
import { placeOf } from '../config/http-address.ts'
import type { ObservedPeer } from '../dashboard/readiness.ts'
import { DashboardTokens, withToken } from '../dashboard/tokens.ts'
import { createPeerKey, localSeed, localToken } from '../keys/peer-key.ts'
import { type ControlHandlers, type LockChange, serveControl } from '../network/operator-protocol.ts'
import { Onsets } from '../status/problems/problem.ts'
import { historyOf, signedIn } from '../status/report/history.ts'
import type { Status, StatusRequest } from '../status/report/status.ts'
import { describePage, type StatusInit, statusOf } from '../status/report/status-report.ts'
import type { PageReader } from '../status/report/whole-log.ts'
import { RolloutProgress } from '../status/rollout/rollout-progress.ts'
import type { LocalListeners } from './calls/local-listeners.ts'
import { DashboardPort } from './dashboard-port.ts'
import { FleetHistory } from './history/fleet-history.ts'
import type { TicketService } from './joining/ticket-service.ts'
import type { Monitors } from './monitors.ts'
import type { ObjectsAndCalls } from './objects-and-calls.ts'
import type { LostPeers } from './reports/lost-peers.ts'
import { sourceOf } from './reports/settings-monitor.ts'
import type { Resources } from './resources.ts'
import type { RunningCore } from './running-core.ts'

type Below = Resources &
  RunningCore &
  Monitors &
  ObjectsAndCalls & {
    listeners: Pick<LocalListeners, 'configured'>
    lostPeers: Pick<LostPeers, 'isUnreachable'>
  }

export class OperatorEndpoints {
  readonly submissions: PendingSubmissions
  readonly #below: Below
  readonly #tokens: DashboardTokens
  readonly #rollout = new RolloutProgress((peer) => this.#below.lostPeers.isUnreachable(peer))
  readonly #onsets = new Onsets()
  readonly #history: FleetHistory
  readonly #startedAt = performance.now()
  /** Undefined in an open fleet, which does not load the code for tickets. */
  #tickets: TicketService | undefined
  #page: DashboardPort | undefined
  /** What each client's last status has shown. */
  readonly #seen = new WeakMap<object, string>()

  constructor(below: Below) {
    const { bundles, core, loop, upcalls } = below
    this.#below = below
    this.#tokens = new DashboardTokens(core, below.key.seed)
    this.submissions = new PendingSubmissions({
      peer: core,
      bundles,
      makeRoom: (bundle) => loop.makeRoom(bundle, true),
      inject: (topic, bytes) => loop.inject(topic, bytes)
    })
    upcalls.on('settled', () => this.#rollout.poll(core))
    this.#history = new FleetHistory(below.options)
    below.problems.add(() => this.#history.problems())
  }

  /** The URL of the dashboard, or null if there is none. */
  get pageUrl(): string | null {
    return this.#page?.url ?? null
  }

  /** Returns the dashboard's token for an admitted client, or for this host if there is no ticket. It is undefined if none is needed. */
  issueToken(ticket?: string): string | undefined {
    if (this.#page === undefined || !this.#tokens.areRequired) return undefined
    return ticket === undefined ? this.#tokens.own : this.#tokens.issue(this.#below.core.roots.trust.openTicket(ticket))
  }

  /** @throws Refusal if the dashboard's address cannot be opened */
  async start(): Promise<void> {
    const { options, network, settings } = this.#below
    if (this.#below.trust.isPrivate)
      this.#tickets = new (await import('./joining/ticket-service.ts')).TicketService(this.#below)
    await this.#tickets?.start()
    await serveControl(network, this.#controlHandlers((await createPeerKey(localSeed(this.#below.key.seed))).peer))
    const place = placeOf(options.http) ?? null
    if (place === null) return
    const page = new DashboardPort(place, this.#observedPeer(), options.log)
    this.#page = page
    settings.add(() => page.problems(sourceOf(options.sources, 'http'), options.http))
    await page.open(options.awaitsPorts === true)
  }

  /** Closes the dashboard. The control protocol is closed together with the network. */
  async close(): Promise<void> {
    this.#tickets?.close()
    this.#history.close()
    await this.#page?.close()
  }

  /** Returns the status, and records in the history what has changed. Called once in each report interval. */
  pollStatus(): Status {
    const status = this.status({ abridged: true })
    this.#history.observe(status)
    return status
  }

  status(request?: StatusRequest): Status {
    const { options, sandbox, bundles, network, core, loop, problems, joining, dials, listeners } = this.#below
    const { objects, progress, authorization, incomingCalls, callerSideCalls, router, locality } = this.#below
    const init: StatusInit = {
      tally: this.#rollout.of(core),
      peer: core,
      now: loop.time(),
      release: RELEASE,
      http: this.pageUrl,
      proxies: listeners.configured.proxy,
      gateways: listeners.configured.gateway,
      isUnreachable: (peer) => this.#below.lostPeers.isUnreachable(peer),
      sandbox,
      problems: problems.current(),
      onsets: this.#onsets,
      joined: joining.isIn,
      failure: (peer) => dials.failure(peer),
      alarms: loop.alarms,
      sent: loop.sent,
      relaying: network.relays?.report(),
      bundles: {
        usedBytes: bundles.usedBytes,
        quotaBytes: options.bundleQuotaMib * 2 ** 20,
        sentBytes: loop.bundles.uploads.sentBytes
      },
      recordIn: this.#recordIn,
      rollbackIn: ({ content }) => bundles.textIn(content.bundle.sha256, ROLLBACK_MANIFEST),
      upMs: performance.now() - this.#startedAt,
      calls: router.counts(),
      answered: incomingCalls.answered(),
      served: this.#below.served.counts(),
      guests: callerSideCalls.counts(),
      operators: authorization.operators(),
      expiring: this.#tickets?.listExpiring() ?? [],
      unavailable: (object) => objects.unavailable(object),
      progress: (object) => progress.get(object) ?? 0
    }
    const separateData = [...core.log.schema.lineages.keys()].filter(
      (object) => !core.removed.has(object) && locality.hasSeparateData(object)
    )
    return statusOf({ ...init, separateData, omittedAddresses: network.omittedAddresses() }, request)
  }

  readonly #recordIn: NonNullable<StatusInit['recordIn']> = ({ bundle }) =>
    this.#below.bundles.textIn(bundle.sha256, RECORD_FILE)

  readonly #readPage: PageReader = (head, from) =>
    describePage({ peer: this.#below.core, recordIn: this.#recordIn }, head, from)

  /** @param ownHost the identity of the programs that can read this peer's key, which need no ticket */
  #controlHandlers(ownHost: string): ControlHandlers {
    const { options, bundles, core, loop, authorization, platform } = this.#below
    const { submissions } = this
    return {
      admit: ({ peer, ticket }) => {
        if (peer !== ownHost) authorization.check(peer, ticket)
      },
      status: (client, request) => {
        this.#seen.set(client, this.#markProgress())
        const isOwn = client.peer === ownHost || client.peer === core.id
        const httpToken = this.issueToken(isOwn ? undefined : client.ticket)
        const status = this.status(request)
        return { ...status, http: withToken(status.http, httpToken) }
      },
      logPage: this.#readPage,
      untilChanged: async (ms, client) => {
        const findChange = () => this.#markProgress() !== this.#seen.get(client) || undefined
        if (findChange() === undefined) await this.#below.changes.until(findChange, ms)
      },
      strayFiles: (object, rules) => platform.applications.findStrayFiles(object, rules),
      history: () => {
        this.#history.catchUp(this.status({ abridged: true }))
        return { ...historyOf(core), events: this.#history.events }
      },
      findings: (proof, { peer: client }) => {
        checkFindingsAccess(core.roots.trust.root.bytes, { peer: core.id, client }, proof)
        options.log.info({ client }, "an operator has read the examples of this peer's rehearsals")
        return platform.listFindings()
      },
      earlierStates: async ({ proof, object, selection }, { peer: client }) => {
        checkFindingsAccess(core.roots.trust.root.bytes, { peer: core.id, client }, proof, ['operator', 'targets'])
        if (selection === undefined) return await platform.recoveries.describe(object)
        const survey = await platform.recoveries.survey(object, client, selection)
        if (survey !== undefined) options.log.info({ client, object }, 'an operator has compared an earlier state')
        return survey
      },
      download: (order, client) => platform.recoveries.download(order, client.peer),
      keptData: (object, version) => platform.applications.describeKeptData(object, version),
      testNotification: (token) => {
        // Anyone can connect to a peer of an open fleet, and must not be able to fill the operators' chat.
        if (this.#below.trust.isPrivate || this.#isLocal(token ?? ''))
          return this.#history.testNotification(this.status({ abridged: true }))
        throw new Refusal(
          'Unsigned',
          "in an open fleet, only programs that can read this peer's data directory may test its notifications"
        )
      },
      forceRestart: (order) => this.#forceRestart(order),
      fault: (error) => options.log.error({ error }, 'could not handle a request from an operator'),
      injectEntry: (bytes, client) => submissions.entry(bytes, client),
      injectPiece: (bundle, index, bytes, client) => submissions.piece(bundle, index, bytes, client),
      injectStatement: (bytes) => submissions.statement(bytes),
      injectAcceptance: (bytes) => loop.inject('acceptance', bytes),
      injectDirective: (bytes) => loop.inject('directive', bytes),
      injectRoot: (bytes) => loop.inject('root', bytes),
      signed: (from) => signedIn(core).slice(from),
      entry: (hash) => heldEntry(core, hash),
      piece: (bundle, index) => bundles.read(bundle, index),
      roots: (after) => core.roots.trust.roots.slice(after).map((root) => root.bytes),
      lock: (token, name, change) => this.#lock(token, name, change)
    }
  }

  /** Returns a string that changes with every step of a roll-out, on this peer or on another one. */
  #markProgress(): string {
    const { view, log, statements, versionVector } = this.#below.core
    return JSON.stringify([view.changes, log.size, statements.size, versionVector])
  }

  #forceRestart(bytes: Uint8Array): void {
    const { core, trust, options, loop, post } = this.#below
    const own = { fleet: trust.fleet, peer: core.id }
    const { object, sequence, run, incarnation, note } = openForcedRestart(
      bytes,
      core.roots.trust.root.bytes,
      own,
      loop.time()
    )
    options.log.warn({ object, note }, 'an operator has ordered a restart without a permit')
    post({ type: 'forced-restart', incarnation, note, order: { object, sequence, run, isReload: false, isLast: true } })
  }

  /** Whether a token proves that the caller can read this peer's data directory. */
  #isLocal(token: string): boolean {
    const own = Buffer.from(localToken(this.#below.key.seed))
    return token.length === own.length && timingSafeEqual(Buffer.from(token), own)
  }

  /** Sets or releases an upgrade lock. */
  async #lock(token: string, name: string, change: LockChange | null): Promise<string> {
    if (this.#isLocal(token)) return this.#below.loop.lock(name, change)
    throw new Refusal('Unsigned', "only programs that can read this peer's data directory may lock its upgrades")
  }

  #observedPeer(): ObservedPeer {
    const { options, metering, core, loop, joining, conflict, counters, served, lostPeers } = this.#below
    return {
      core,
      timeline: this.#rollout.timeline,
      injection: this.submissions,
      outside: () => (conflict.withdrawal === undefined ? joining.obstacle : `serves no calls: ${conflict.withdrawal}`),
      isFailing: (object) => served.isFailing(object),
      isUnreachable: (peer) => lostPeers.isUnreachable(peer),
      allowedHosts: [...options.allowedHosts, ...options.proxyNames],
      mayRead: (token) => this.#tokens.accepts(token, loop.time()),
      events: () => this.#history.events,
      metering,
      counters: () => counters.loaded,
      status: (request) => this.status(request),
      logPage: this.#readPage,
      injectRoot: (bytes) => loop.inject('root', bytes)
    }
  }
}
