/** The way to switch a server, whose clients and fellow members reach it directly (SPEC X3, X7, X26). */
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import type { Claim, Work } from '../outages/outage-work.ts'
import type { ObjectHost } from '../rollout-components.ts'
import type { ServerMember } from '../servers/server-member.ts'
import { StopFirstSwitch, type StoppingObject } from './stop-first.ts'
import type { SwitchControls } from './switch.ts'

type Server = Pick<ServerMember, 'assessment' | 'inPlace' | 'isUnit' | 'orderFor' | 'onStoppedForUpgrade'>
type Host = Pick<ObjectHost, 'outage' | 'forced' | 'turnLimit'>

/**
 * A server also stops first, with three differences. A version that changes nothing about the process is committed while the server
 * runs. Otherwise the server's hooks must agree to the stop. And the commit begins a trial, during which the member keeps its permit.
 */
export class ServerSwitch extends StopFirstSwitch {
  readonly #server: Server
  readonly #host: Host

  constructor(
    attempt: SwitchControls,
    object: StoppingObject & { host: Host },
    server: Server,
    longPause: string | undefined
  ) {
    super(attempt, object, longPause)
    this.#server = server
    this.#host = object.host
  }

  override begin(target: LineageVersion, now: number): void {
    const claim = this.attempt.claim(target, now)
    const skipsTurn = claim !== undefined && this.#server.assessment.skipsTurn(this.attempt.id.attempt, claim, now)
    if (skipsTurn) this.#keepProcess()
    else super.begin(target, now)
  }

  /** The outage runs the hooks. Until they have agreed, it may still cancel the work, and the server keeps running. */
  protected override beginOutage(target: LineageVersion, claim: Claim, now: number): void {
    const { attempt } = this.attempt.id
    const isKept = this.#server.assessment.keepsProcess(attempt, claim)
    const hooks = isKept ? [] : (this.#server.orderFor(target)?.listHooks(attempt, now) ?? [])
    const work: Work = {
      hooks: hooks.map((hook) => ({ hook, entry: target.entry.hash })),
      claim: (at) => this.#claimAgain(target, at),
      isUndecided: (at) => this.attempt.awaitsAnswer(target, at),
      start: () => (isKept ? this.#keepProcess() : this.stop()),
      cancel: () => (this.#isHandingOver ? this.attempt.waitAgain() : undefined)
    }
    this.awaits = 'hooks'
    this.attempt.beginOutage(work, claim, now)
  }

  get #isHandingOver(): boolean {
    return this.awaits === 'hooks' && this.attempt.belongsTo(this)
  }

  #claimAgain(target: LineageVersion, now: number): Claim | undefined {
    if (!this.#isHandingOver || this.#host.forced !== undefined) return undefined
    return this.attempt.confirmTarget(now) && this.attempt.claim(target, now)
  }

  #keepProcess(): void {
    this.attempt.commit(this.inPlace?.inPlace, { keepsProcess: true })
  }

  protected override onStopped(): void {
    this.#server.onStoppedForUpgrade()
  }

  protected override commit(): void {
    const { object, current } = this.attempt.state
    if (current !== null) this.#host.outage.setTrial(object, { hasBeenReady: false, hasCrashed: false })
    this.attempt.commit(this.inPlace?.inPlace)
  }

  /** A unit that was upgraded without a permit because it was stopped may have started since, and then needs the permit. */
  protected override confirmPermit(now: number): number {
    const { outage, turnLimit } = this.#host
    const takesTurns = this.#server.isUnit && turnLimit !== null
    const wasDown = outage.record?.basis === 'down' && !outage.keepsPermit
    const lacksPermit = takesTurns && wasDown
    if (!lacksPermit || this.attempt.state.current === null) return super.confirmPermit(now)
    this.attempt.rollBack('its peer restarted, and its unit may be running again')
    return Number.POSITIVE_INFINITY
  }

  protected override get inPlace(): { inPlace: number } | undefined {
    return this.#server.inPlace
  }
}
