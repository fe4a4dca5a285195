/** The direct connection of `recover` to its host. No other peer sees the examples, which are users' data. */
import { Refusal, UsageRefusal } from '../../../src/errors.ts'
import { formatSome } from '../../../src/format.ts'
import { advise, type RemedyCommand, upstart } from '../../../src/remedy.ts'
import type { Selection } from '../../../src/statements/recovery-order.ts'
import { directiveBodySchema } from '../../../src/statements/statement.ts'
import { signFindingsAccess } from '../../../src/trust/findings-access.ts'
import type { Signer } from '../../../src/trust/keys.ts'
import { parseRoot } from '../../../src/trust/root.ts'
import { parseDirective, signDirective } from '../../../src/trust/signed-metadata.ts'
import type { Trust } from '../../../src/trust/trust.ts'
import type { Control } from '../../peer/network/operator-protocol.ts'
import {
  type HostStates,
  hostStatesSchema,
  labelOf,
  type Survey,
  surveySchema
} from '../../peer/status/applications/recovery-report.ts'
import { nameOf } from '../../peer/status/report/peer-status.ts'
import type { PeerStatus, Status } from '../../peer/status/report/status.ts'
import { findPeer } from '../named-peer.ts'
import { sequenceAt } from '../rollout/statement.ts'

/** The time in which an order has to reach its host, if it is sent at once, and if other people have yet to sign it. */
const SENT_MS = 2 * 60_000
const UNSIGNED_MS = 24 * 3_600_000

export type KeptState = HostStates['states'][number]

/** @throws Refusal unless one host is meant, runs the service, and can recover */
export async function chooseHost(status: Status, object: string, given: string | undefined): Promise<PeerStatus> {
  const peer = given === undefined ? undefined : await findPeer(given, async () => status)
  const running = status.peers.filter(({ objects }) => (objects[object]?.version ?? 0) > 0)
  const [host, other] = running.filter((one) => one.peer === (peer ?? one.peer))
  const names = formatSome(running.map(nameOf))
  if (host === undefined)
    throw new UsageRefusal(
      'NoHost',
      given === undefined ? `no host runs ${object}` : `${given} does not run ${object}`,
      {
        fix: running.length === 0 ? 'check the name of the service' : `pass --host with one of ${names}`
      }
    )
  if (other !== undefined)
    throw new UsageRefusal('SeveralHosts', `each host of ${object} has its own data`, {
      fix: `pass --host with one of ${names}`
    })
  if (host.obeys?.includes('recover') === false)
    throw new UsageRefusal(
      'PeerTooOld',
      `${nameOf(host)} runs upstart-peer ${host.release}, which cannot recover data`,
      {
        fix: advise('repair', 'update it, which keeps its earlier states', upstart`host update`)
      }
    )
  return host
}

export interface RecoveryHostInit {
  control: Control
  /** The id of this end of the connection. */
  client: string
  trust: Trust
  signers: readonly Signer[]
  host: PeerStatus
  /** What `--host` takes for it. */
  argument: string
  object: string
  /** The name under which the operator knows the service. */
  service: string
}

export class RecoveryHost {
  readonly control: Control
  readonly client: string
  readonly object: string
  readonly peer: string
  readonly name: string
  readonly #init: RecoveryHostInit
  readonly #proof: Uint8Array

  constructor(init: RecoveryHostInit) {
    this.#init = init
    this.control = init.control
    this.client = init.client
    this.object = init.object
    this.peer = init.host.peer
    this.name = nameOf(init.host)
    const holders = [this.#holdersOf('operator'), this.#holdersOf('targets')].find(({ isEnough }) => isEnough)
    if (holders === undefined)
      throw new Refusal(
        'Unsigned',
        `the earlier states hold users' data, so only enough operator or release keys can read them`,
        {
          fix: 'pass each key with --sign KEYFILE'
        }
      )
    this.#proof = signFindingsAccess(init.trust.fleet, this, sequenceAt(Date.now()), holders.signers)
  }

  get hasReleaseKeys(): boolean {
    return this.#holdersOf('targets').isEnough
  }

  /** Returns `upstart recover` for this service and this host. */
  commandWith(...words: string[]): RemedyCommand {
    return upstart`recover ${this.#init.service} --host ${this.#init.argument} ${words}`
  }

  async describe(): Promise<HostStates> {
    return hostStatesSchema.parse(await this.control.earlierStates(this.#proof, this.object))
  }

  async survey(selection: Selection): Promise<Survey> {
    for (;;) {
      const found = await this.control.earlierStates(this.#proof, this.object, selection)
      if (found !== null) return surveySchema.parse(found)
    }
  }

  /** @param at the time of the host, by which it judges the order */
  sign(what: 'recover' | 'download', fields: object, at: number): { bytes: Uint8Array; hash: string } {
    const untilMs = at + (this.hasReleaseKeys ? SENT_MS : UNSIGNED_MS)
    const common = { format: 1, fleet: this.#init.trust.fleet, sequence: sequenceAt(at), note: '', role: 'targets' }
    const order = { what, object: this.object, peer: this.peer, until: Math.ceil(untilMs / 1000), ...fields }
    const body = directiveBodySchema.parse({ ...common, ...order })
    const bytes = signDirective(body, untilMs, this.#holdersOf('targets').signers)
    return { bytes, hash: parseDirective(bytes).hash }
  }

  /** @throws Refusal unless the argument of a flag names exactly one state */
  findState(flag: string, text: string, states: readonly KeptState[]): KeptState {
    const named = states.filter(({ name, version }) => [name, String(version)].includes(text))
    if (named.length === 1) return named[0]!
    const labels = (named.length === 0 ? states : named).map((one) => labelOf(one, states))
    const problem = named.length === 0 ? `keeps no state ${text}` : `keeps several states of version ${text}`
    throw new Refusal('NoKeptData', `${this.name} ${problem} of ${this.object}`, {
      fix: `pass ${flag} with one of ${labels.join(', ')}`
    })
  }

  /** A document is refused if it has a signature of another role. */
  #holdersOf(role: 'operator' | 'targets'): { signers: Signer[]; isEnough: boolean } {
    const { keyIDs = [], threshold = 1 } = parseRoot(this.#init.trust.root.bytes).metadata.signed.roles[role] ?? {}
    const signers = keyIDs.flatMap((id) => this.#init.signers.find(({ keyid }) => keyid === id) ?? [])
    return { signers, isEnough: signers.length >= threshold }
  }
}
